/** Texts about the recovery points of a protected VM. */
import { formatAge, formatAgeOf } from "../../lib/age.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatSize } from "../../lib/size.ts";
import { readOutageMessage } from "../../cluster/core/objects/operator-outage.ts";

type Recovery = NonNullable<NonNullable<ProtectedVmView["status"]>["disasterRecovery"]>;

export const hasPolicy = ({ spec }: ProtectedVmView): boolean => spec?.disasterRecovery !== undefined;

export const hasFreshPoint = (vm: ProtectedVmView): boolean =>
  findVmCondition(vm, "RecoveryPointFresh")?.status === "True";

/**
 * Points are listed once a minute, so the status may miss the latest one. While the RPO is met, use the reported age;
 * otherwise compute it from the newest listed point.
 */
function formatPointAge(vm: ProtectedVmView, { newestPoint, ageSeconds }: Recovery, nowMs: number): string | undefined {
  if (newestPoint === undefined) {
    return undefined;
  }
  return hasFreshPoint(vm) && ageSeconds !== undefined
    ? formatAge(1_000 * ageSeconds)
    : formatAgeOf(newestPoint, nowMs);
}

/** A cell of a table: `41s`, `5m12s (late)`, `none yet`; `<none>` without a DRPolicy. */
export function formatRecoveryPoint(vm: ProtectedVmView, nowMs: number): string {
  const recovery = vm.status?.disasterRecovery;
  if (!hasPolicy(vm)) {
    return "<none>";
  }
  const age = recovery && formatPointAge(vm, recovery, nowMs);
  const caveat = readOutageMessage(vm) === undefined ? " (late)" : " (unknown)";
  return age === undefined ? "none yet" : `${age}${hasFreshPoint(vm) ? "" : caveat}`;
}

type Field = readonly [name: string, value: string | undefined];

export function listRecoveryFields(vm: ProtectedVmView, nowMs: number): readonly Field[] {
  const recovery = vm.status?.disasterRecovery;
  return recovery === undefined
    ? [["Policy", vm.spec?.disasterRecovery?.policyRef.name]]
    : [
        ["Policy", `${recovery.policy} (RPO ${recovery.objectiveSeconds} s)`],
        ...listPointFields(vm, recovery, nowMs),
        ["Last violation", formatRpoViolation(recovery.lapses?.[0], nowMs)],
      ];
}

function listPointFields(vm: ProtectedVmView, recovery: Recovery, nowMs: number): readonly Field[] {
  const { newestPoint, backlogBytes, points = [] } = recovery;
  const listed = `${points.length} listed (kubectl twinrun recovery points ${vm.metadata.name})`;
  const age = formatPointAge(vm, recovery, nowMs);
  return [
    ["Newest point", newestPoint === undefined ? "none yet" : `${newestPoint} (${age ?? ""} old)`],
    ["Not sent yet", backlogBytes === undefined ? undefined : formatSize(backlogBytes)],
    ["Points", points.length === 0 ? undefined : listed],
    ["Frozen points", formatFrozen(recovery, nowMs)],
    ["Group's points", recovery.notTogether && `not simultaneous: ${recovery.notTogether.message}`],
  ];
}

/** Describes the points with frozen file systems; undefined if no such points are made. */
function formatFrozen({ points = [], notFrozen }: Recovery, nowMs: number): string | undefined {
  const newest = points.find(({ kind }) => kind === "Application");
  const made = newest && `the newest is ${formatAgeOf(newest.at, nowMs)} old`;
  const failed = notFrozen && `the VM was not frozen ${formatAgeOf(notFrozen.at, nowMs)} ago: ${notFrozen.message}`;
  return [made, failed].filter((part) => part !== undefined).join("; ") || undefined;
}

function formatRpoViolation(
  violation: NonNullable<Recovery["lapses"]>[number] | undefined,
  nowMs: number,
): string | undefined {
  if (violation === undefined) {
    return undefined;
  }
  const { from, until, reason } = violation;
  const lasts =
    until === undefined
      ? `ongoing for ${formatAgeOf(from, nowMs)}`
      : `lasted for ${formatAge(Date.parse(until) - Date.parse(from))}`;
  return `${from} (${reason}), ${lasts}`;
}
