/** Live protection texts: progress, result, and remedies after a refusal. */
import { liveProtection, type LiveProtectionStatus, MAX_PAUSE_MS_DEFAULT } from "../../api/live-protection.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { formatAge, formatAgeOf } from "../../lib/age.ts";
import { formatSize } from "../../lib/size.ts";
import { isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import type { DescribedField } from "./described-fields.ts";
import { findMigration, findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

/** Returns an error message unless the value is valid for spec.liveProtection.maxPauseMs. */
export function validateMaxPause(maxPauseMs: number): string | undefined {
  const expected = liveProtection.safeParse({ maxPauseMs }).error?.issues[0]?.message;
  return expected === undefined ? undefined : `must be ${expected}`;
}

export const findMaxPauseMs = ({ spec }: ProtectedVmView): number =>
  spec?.liveProtection?.maxPauseMs ?? MAX_PAUSE_MS_DEFAULT;

/** The pause in milliseconds with which a refused guest could move; undefined where no allowed pause would help. */
export function findLongerPauseMs(vm: ProtectedVmView): number | undefined {
  const { phase, neededPauseMs = 0 } = vm.status?.liveProtection ?? {};
  const helps = phase === "Refused" && neededPauseMs > findMaxPauseMs(vm);
  return helps && validateMaxPause(neededPauseMs) === undefined ? neededPauseMs : undefined;
}

/** Formats the migration's current step, percentage and estimate; undefined outside a migration. */
export function formatMigrationProgress(vm: ProtectedVmView): string | undefined {
  const migration = findMigration(vm);
  if (migration === undefined) {
    return undefined;
  }
  const { phase, message = `phase ${phase}` } = migration;
  return phase === "Switch" ? `the VM is paused, ${message}` : `${message}${formatCopied(migration)}`;
}

/** Formats the percentage and the estimate as a suffix. */
export function formatCopied({ percent, secondsLeft }: Pick<LiveProtectionStatus, "percent" | "secondsLeft">): string {
  const rest = secondsLeft === undefined ? "" : `, about ${formatAge(secondsLeft * 1_000)} left`;
  return percent === undefined ? rest : `: ${Math.floor(percent)} %${rest}`;
}

/** Formats the target node and the pause; undefined unless the guest has moved. */
export function formatMigrationResult({ status }: ProtectedVmView): string | undefined {
  const { phase, targetNode = "the second node", pauseMs } = status?.liveProtection ?? {};
  const pause = pauseMs === undefined ? "" : `, and QEMU paused it for ${pauseMs} ms`;
  return phase === "Moved" ? `the VM has moved to ${targetNode} without a restart${pause}` : undefined;
}

/** Returns the migration's source node, which has the VirtualMachine's own VMI, while it is the standby. */
export function findVacatedNode({ status = {} }: ProtectedVmView): string | undefined {
  const { phase, sourceNode } = status.liveProtection ?? {};
  return phase === "Moved" && status.standby?.node === sourceNode ? sourceNode : undefined;
}

/** The vacated node, if the VM can move back there now, and the operator does not decide where it runs. */
export function findSwitchBackNode(vm: ProtectedVmView): string | undefined {
  const { failover, placement } = vm.spec ?? {};
  const isFree = (failover?.group ?? placement?.preferredNode) === undefined && !isTerminating(vm);
  return isFree && findVmCondition(vm, "Ready")?.status === "True" ? findVacatedNode(vm) : undefined;
}

/** Warns that KubeVirt's tools do not reach the guest by the VirtualMachine's name; `node` is what {@link findVacatedNode} found. */
export const formatVirtctlWarning = (vm: ProtectedVmView, node: string): string =>
  `KubeVirt shows VirtualMachine ${virtualMachineNameOf(vm) ?? vm.metadata.name} as Paused, and virtctl reaches its standby on ${node}`;

/** Empty for a guest that was started under protection. */
export function listLiveFields(vm: ProtectedVmView, nowMs: number): readonly DescribedField[] {
  const live = vm.status?.liveProtection;
  if (live === undefined) {
    return [];
  }
  const { phase, reason, since, sourceNode, attempt, leftBytes, message } = live;
  const age = since === undefined ? "" : `, since ${formatAgeOf(since, nowMs)}`;
  const migration = formatMigrationProgress(vm);
  return [
    ["Phase", `${phase}${reason === undefined ? "" : ` (${reason})`}${age}`],
    ["Message", migration ?? formatMigrationResult(vm) ?? message],
    ["Ran on", sourceNode],
    ["Attempt", attempt?.toString()],
    ["Left to copy", migration === undefined ? undefined : formatRemaining(leftBytes)],
    ["Pause", formatPauses(vm)],
  ];
}

const formatRemaining = (bytes: number | undefined): string | undefined =>
  bytes === undefined ? undefined : formatSize(bytes);

function formatPauses(vm: ProtectedVmView): string {
  const neededMs = vm.status?.liveProtection?.neededPauseMs;
  return `${findMaxPauseMs(vm)} ms allowed${neededMs === undefined ? "" : `, ${neededMs} ms needed`}`;
}
