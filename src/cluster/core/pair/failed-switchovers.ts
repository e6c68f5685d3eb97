/**
 * Consequences of a failed switchover.
 *
 * One that was aborted costs a resync, so automatic work repeats it with a growing delay. One that rebooted the VM shows a fault
 * that every other VM may share, so automatic work stops for all of them until a user clears it.
 */
import { formatClearFaultsCommand } from "../../../api/remedies.ts";
import { requestAnnotations } from "../../../api/requests.ts";
import type { SideSwitchoverFailure, SwitchoverFailure } from "../../../api/switchover-failure.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { isCold, type PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import type { RebootNote } from "../../../api/work-notes.ts";

const RETRY_FIRST_MS = 120_000;
const RETRY_FACTOR = 4;
const RETRY_LAST_MS = 6 * 3_600_000;

/** The last switchover that the primary has aborted in this term. */
export function findAbortedSwitchover({ primary, term }: PairView): SideSwitchoverFailure | undefined {
  const failure = primary?.report?.switchoverFailure;
  return failure?.outcome === "Aborted" && failure.term === term ? failure : undefined;
}

export function planRebootNote(observed: Observed, view: PairView): RebootNote | undefined {
  const known = view.notes.reboot;
  const seen = findReboot(observed, view);
  const note = seen !== undefined && seen.term > (known?.term ?? 0) ? seen : known;
  return note && { ...note, isCleared: note.isCleared || isClearedByUser(observed, note) };
}

/** The status counts too, because it is written before the request to clear is removed, and the notes after that. */
function isClearedByUser({ previous, protectedVm }: Observed, { term }: RebootNote): boolean {
  const written = previous?.switchoverFailure;
  const isRequested = protectedVm.metadata.annotations?.[requestAnnotations.clearFaults] === "all";
  return written !== undefined && written.term >= term && (isRequested || !written.pausesPlannedWork);
}

function findReboot(observed: Observed<"nowMs">, view: PairView): RebootNote | undefined {
  const reported = view.sides.flatMap(({ node, report }) => {
    const { outcome, term = 0, at = "" } = report?.switchoverFailure ?? {};
    return outcome === "Rebooted" ? [{ term, node, at, isCleared: false }] : [];
  });
  return findColdTarget(observed, view) ?? reported.toSorted((left, right) => right.term - left.term)[0];
}

/** An agent that restarted during the switchover does not report the reboot. */
function findColdTarget({ nowMs }: Observed<"nowMs">, view: PairView): RebootNote | undefined {
  const { pair, primary, term } = view;
  if (primary === undefined || !isCold(primary) || pair.spec.mode === "HighAvailability") {
    return undefined;
  }
  const { node, report } = primary;
  const isForced = report?.override?.term === term;
  return isRequestedOwner(view, node) && !isForced
    ? { term, node, at: encodeTime(nowMs), isCleared: false }
    : undefined;
}

/** True until the notes have the new owner, which ends the operator's request. */
const isRequestedOwner = ({ pair: { spec }, notes: { owner } }: PairView, node: string): boolean =>
  owner !== undefined && owner.node !== node && spec.roles.primary === node && spec.roles.term > owner.term;

export const describeReboot = ({ node }: RebootNote): string =>
  `the switchover to ${node} failed: the VM lost its memory, and boots from its disks`;

/** Names what ends the pause of automatic work. `vm` is NAMESPACE/NAME. */
export function describePause(vm: string): string {
  const [namespace = "", name = ""] = vm.split("/");
  return `a switchover rebooted ${vm}; find the cause, then run: ${formatClearFaultsCommand({ name, namespace })}`;
}

/** Returns what all automatic work waits for, as a phrase that follows "it waits for". */
export function findPause(observed: Observed, view: PairView): string | undefined {
  const { namespace = "", name } = observed.protectedVm.metadata;
  const own = planRebootNote(observed, view)?.isCleared === false ? `${namespace}/${name}` : undefined;
  const vm = own ?? observed.others.find(({ rebootedVm }) => rebootedVm !== undefined)?.rebootedVm;
  return vm === undefined ? undefined : `a user, because ${describePause(vm)}`;
}

/** Returns what an automatic switchover waits for after a failure, as a phrase that follows "it waits for". */
export function findRetryDelay({ nowMs }: Observed<"nowMs">, view: PairView): string | undefined {
  const failure = findAbortedSwitchover(view);
  if (failure === undefined) {
    return undefined;
  }
  const delayMs = Math.min(RETRY_LAST_MS, RETRY_FIRST_MS * RETRY_FACTOR ** (failure.count - 1));
  const failedAtMs = Date.parse(failure.at);
  return elapsedSince(failedAtMs, nowMs) < delayMs
    ? `the next attempt at ${encodeTime(failedAtMs + delayMs)}, because ${failure.message}`
    : undefined;
}

/** A reboot stays in the status until it is cleared, even if a later switchover is aborted. */
export function reportSwitchoverFailure(observed: Observed, view: PairView | undefined): SwitchoverFailure | undefined {
  const written = observed.previous?.switchoverFailure;
  if (view === undefined) {
    return written;
  }
  const reboot = planRebootNote(observed, view);
  const aborted = reboot?.isCleared === false ? undefined : findAbortedSwitchover(view);
  if (aborted !== undefined) {
    const { outcome, at, term, message } = aborted;
    return { outcome, at, term, message, pausesPlannedWork: false };
  }
  if (reboot === undefined || (reboot.isCleared && written?.outcome === "Aborted")) {
    return written;
  }
  const { at, term, isCleared } = reboot;
  return { outcome: "Rebooted", at, term, message: describeReboot(reboot), pausesPlannedWork: !isCleared };
}

/** The message for the VM whose reboot pauses automatic work. */
export function describeOwnPause(
  { protectedVm }: Observed<"protectedVm">,
  failure: SwitchoverFailure | undefined,
): string | undefined {
  const { namespace = "", name } = protectedVm.metadata;
  return failure?.pausesPlannedWork === true
    ? `automatic work on all VMs is paused, because ${describePause(`${namespace}/${name}`)}`
    : undefined;
}
