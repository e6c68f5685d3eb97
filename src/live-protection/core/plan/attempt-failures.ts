/** Failure handling for migration attempts: reasons to cancel, and the next step after a failed attempt. */
import { MAX_PAUSE_MS_MAX, type SideLiveProtection } from "../../../api/live-protection.ts";
import { isFinal, isGoing, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { nameDevices } from "../../../cluster/core/objects/instance-outline.ts";
import { type Hindrance, type Setback } from "../../../cluster/core/objects/migration-notes.ts";
import { hasFetchFailed } from "../../../cluster/core/guest/fetch-notes.ts";
import { type GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import { isLost, isMaintained } from "../../../cluster/core/guest/pair-view.ts";
import { type Observed } from "../../../cluster/core/guest/plan-types.ts";
import { mayRestart } from "../../../cluster/core/sides/adoption.ts";
import { findStartFailure } from "../../../cluster/core/sides/start-failure.ts";
import { findLiveObstacle } from "./live-obstacles.ts";
import { knowsMigrations, type Migration } from "./migration-view.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

const ATTEMPTS_MAX = 3;
/** An agent reports within seconds, but even a current one may report another state first. */
const AGENT_KNOWN_WITHIN_MS = 30_000;
/** Includes provisioning volumes and pulling images. */
const TARGET_STARTS_WITHIN_MS = 600_000;

const TRY_AGAIN = "kubectl twinrun protect, or any change of the ProtectedVM's spec, tries again";

/** `source` is undefined if the VirtualMachine is gone, or cannot be protected any more. */
export function findCallOff(
  observed: Observed,
  migration: Migration,
  source: GuestSource | undefined,
): Setback | undefined {
  return (
    findChangeOfMind(observed, migration, source) ??
    findSourceSetback(observed, migration, source) ??
    findUnfitTarget(observed, migration) ??
    findOldAgent(observed, migration) ??
    findTargetSetback(observed, migration)
  );
}

const calledOff = (message: string): Setback => ({ reason: "CalledOff", message, sequel: "beginAnew" });

/** Detects that a migration of this VMI is no longer requested. */
function findChangeOfMind(
  observed: Observed,
  { note, source: side }: Migration,
  source: GuestSource | undefined,
): Setback | undefined {
  if (isGoing(observed.protectedVm)) {
    return calledOff("the ProtectedVM is being deleted");
  }
  if (source === undefined) {
    return calledOff("its VirtualMachine is gone, or cannot be protected any more");
  }
  if (mayRestart(observed)) {
    return calledOff("it may be restarted");
  }
  const isOther = side.vmi !== undefined && side.vmi.metadata.uid !== note.instanceUid;
  return isOther ? calledOff("it was restarted") : undefined;
}

const SOURCE_ENDED: Setback = { reason: "SourceNotFound", message: "its VMI has ended", sequel: "beginAnew" };

/** The source VMI also terminates after a successful migration, so its agent's report is awaited if there is an agent. */
function findSourceSetback(
  { nowMs }: Observed,
  migration: Migration,
  source: GuestSource | undefined,
): Setback | undefined {
  const { instance } = migration;
  if (instance === undefined) {
    return isLost(migration.source, nowMs) ? SOURCE_ENDED : undefined;
  }
  const obstacle = findPlugging(migration, instance) ?? (source && findLiveObstacle(source, instance));
  return obstacle === undefined || isOwnPause(migration, obstacle) ? undefined : { ...obstacle, sequel: "beginAnew" };
}

/** KubeVirt may take the stop before the switch for a pause. */
const isOwnPause = ({ ofSource }: Migration, { reason }: Hindrance): boolean =>
  reason === "GuestPaused" && ["Memory", "Switch"].includes(ofSource?.phase ?? "");

/** A device hotplugged into both the VirtualMachine and its VMI is no blocker, but the pair and the description omit it. */
function findPlugging({ note: { devices } }: Migration, { outline }: Vmi): Hindrance | undefined {
  return devices === undefined || outline === undefined || nameDevices(outline) === devices
    ? undefined
    : { reason: "InstanceDiffers", message: "a volume or an interface was plugged in or out during the migration" };
}

/** Maintenance of the source node does not cancel: the migration moves the guest off that node. */
function findUnfitTarget({ nowMs }: Observed, { target }: Migration): Setback | undefined {
  const { node, state, vmi, isEvacuated } = target;
  const isClosed = state.node?.spec?.unschedulable === true && vmi?.status?.phase !== "Running";
  const isUnfit = [isLost(target, nowMs), isMaintained(target), isEvacuated, isClosed].includes(true);
  const message = `${node} cannot take it: ${state.obstacle ?? "it is drained"}`;
  return isUnfit ? { reason: "TargetLost", message, sequel: "beginAnew" } : undefined;
}

function findOldAgent({ nowMs }: Observed, { note, view }: Migration): Setback | undefined {
  const old = view.sides.find((side) => side.report !== undefined && !knowsMigrations(side));
  if (old === undefined || elapsedSince(Date.parse(note.since), nowMs) < AGENT_KNOWN_WITHIN_MS) {
    return undefined;
  }
  const message =
    `the agent on ${old.node}, or the definition of GuestPair, is of a release that cannot migrate VMs; finish the ` +
    `upgrade of Twinrun, then ${TRY_AGAIN}`;
  return { reason: "AgentOutdated", message, sequel: "refuse" };
}

function findTargetSetback(observed: Observed, { target, instance }: Migration): Setback | undefined {
  const { dataVolumes, launchers, nowMs } = observed;
  const unfetched = dataVolumes.find((volume) => hasFetchFailed(volume, nowMs));
  if (unfetched !== undefined) {
    const message =
      `${target.node} cannot fetch volume ${unfetched.metadata.name} from its address, ` +
      "and the VM would read zeros from it";
    return { reason: "DiskNotCopied", message, sequel: "refuse" };
  }
  const { vmi, node } = target;
  if (vmi === undefined || !isFinal(vmi)) {
    return findDeletedTarget(vmi, node) ?? findOlderLauncher(instance, vmi, node);
  }
  const failure = findStartFailure(launchers, vmi);
  return failure?.gaveUpAtMs === undefined
    ? { reason: "TargetLost", message: `its VMI on ${node} has ended`, sequel: "retry" }
    : {
        reason: "TargetNotStarted",
        message: `its VMI on ${node} cannot start: ${failure.message}`,
        sequel: "retry",
      };
}

/** The QEMU of a deleted instance lives on for a while, and would take the guest with it. */
const findDeletedTarget = (vmi: Vmi | undefined, node: string): Setback | undefined =>
  vmi !== undefined && isGoing(vmi)
    ? { reason: "TargetLost", message: `its VMI on ${node} was deleted`, sequel: "retry" }
    : undefined;

/** QEMU may fail to load the state of a newer version. For images pinned by digest, the check is left to QEMU. */
function findOlderLauncher(source: Vmi | undefined, target: Vmi | undefined, node: string): Setback | undefined {
  const [own, other] = [source, target].map(
    (vmi) => /:v?([0-9]+[.][0-9]+)[.][0-9]+[^/:@]*$/.exec(vmi?.status?.launcherContainerImageVersion ?? "")?.[1],
  );
  if (own === undefined || other === undefined || other.localeCompare(own, "en", { numeric: true }) >= 0) {
    return undefined;
  }
  const message =
    `it runs in a launcher of KubeVirt ${own}, and ${node} has started one of ${other}; ` +
    `upgrade KubeVirt, then ${TRY_AGAIN}`;
  return { reason: "LauncherOlder", message, sequel: "refuse" };
}

/** `waitsFor` is what the attempt waits for while nothing is copied yet. */
export function findOverdue({ nowMs }: Observed, { note }: Migration, waitsFor: string): Setback | undefined {
  const message = `after ${TARGET_STARTS_WITHIN_MS / 60_000} minutes the migration still waited for ${waitsFor}; ${TRY_AGAIN}`;
  const isOverdue = elapsedSince(Date.parse(note.since), nowMs) >= TARGET_STARTS_WITHIN_MS;
  return isOverdue ? { reason: "TargetNotStarted", message, sequel: "refuse" } : undefined;
}

/** Evaluates an attempt that has definitely left the guest on the source. */
export function decideSequel(observed: Observed, migration: Migration, source: GuestSource | undefined): Setback {
  const unwanted = findChangeOfMind(observed, migration, source);
  if (unwanted !== undefined || migration.instance === undefined) {
    return unwanted ?? SOURCE_ENDED;
  }
  const cause = findCause(migration);
  if (cause.sequel === "refuse") {
    return cause;
  }
  if (migration.note.number >= ATTEMPTS_MAX) {
    const message = `${ATTEMPTS_MAX} attempts have failed, the last one because ${cause.message}; ${TRY_AGAIN}`;
    return { reason: cause.reason, message, sequel: "refuse" };
  }
  return findSourceSetback(observed, migration, source) ?? findUnfitTarget(observed, migration) ?? cause;
}

/** Prefers the source's own reason for aborting, unless the attempt was cancelled. */
function findCause({ note: { callOff, maxPauseMs }, ofSource }: Migration): Setback {
  const reported = ofSource?.phase === "Stayed" && ofSource.reason !== "CalledOff" ? ofSource : undefined;
  if (reported === undefined || callOff?.sequel === "refuse") {
    return callOff ?? calledOff("it was cancelled");
  }
  return judgeStay(reported, maxPauseMs);
}

function judgeStay(report: SideLiveProtection, maxPauseMs: number): Setback {
  const { reason = "Interrupted", message = "its agent aborted the migration", neededPauseMs } = report;
  if (["TargetLost", "Interrupted", "SourceNotFound"].includes(reason)) {
    return { reason, message, sequel: "retry" };
  }
  const remedy = reason === "MemoryTooBusy" ? sayLongerPause(maxPauseMs, neededPauseMs) : TRY_AGAIN;
  return { reason, message: `${message}; ${remedy}`, neededPauseMs, sequel: "refuse" };
}

function sayLongerPause(maxPauseMs: number, neededPauseMs: number | undefined): string {
  const field = "spec.liveProtection.maxPauseMs";
  if (neededPauseMs === undefined) {
    return `allow a longer pause than ${maxPauseMs} ms in ${field}`;
  }
  return neededPauseMs > MAX_PAUSE_MS_MAX
    ? `it would be paused for ${neededPauseMs} ms, longer than ${field} can allow; when it is less busy, ${TRY_AGAIN}`
    : `a pause of ${neededPauseMs} ms would do, in place of ${maxPauseMs} ms: set ${field} to that or more, or repeat kubectl twinrun protect when it is less busy`;
}
