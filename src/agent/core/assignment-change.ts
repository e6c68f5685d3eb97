/**
 * Assignment diff: plans the actions that take this node's guests from the current to the desired assignments.
 *
 * A guest that has left the set is removed, with its QEMU if the agent owns it. Changes of the mode, latency contract,
 * detection timeout or recovery spec are sent to the running engine, as are release, full resync and verify requests.
 * Other settings that an engine reads at startup (links, port, peer, tracker) restart the engine, which briefly
 * interrupts protection but never the guest. Changes of QEMU's own configuration (qemu, disks) wait until that QEMU
 * exits: no reboot was requested, and an engine must not be given disks that its QEMU lacks. On Kubernetes the first
 * primary follows the operator's desired roles. It matters only while there is no quorum record, so it does not restart
 * the engine.
 */
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import type { TrialAssignment } from "./trial-pods.ts";

export type AssignmentAction =
  | { readonly tag: "startGuest"; readonly assignment: GuestAssignment }
  | { readonly tag: "reconfigureGuest"; readonly assignment: GuestAssignment }
  | { readonly tag: "restartEngine"; readonly assignment: GuestAssignment }
  | { readonly tag: "awaitNextStart"; readonly assignment: GuestAssignment }
  /** Follows the action that applies the assignment. */
  | { readonly tag: "reconcileRelease"; readonly guest: string }
  | { readonly tag: "removeGuest"; readonly guest: string };

export function planAssignmentChange(
  running: readonly GuestAssignment[],
  desired: readonly GuestAssignment[],
): readonly AssignmentAction[] {
  const byName = new Map(running.map((assignment) => [assignment.guest, assignment]));
  const desiredNames = new Set(desired.map(({ guest }) => guest));
  const removals = running
    .filter(({ guest }) => !desiredNames.has(guest))
    .map(({ guest }): AssignmentAction => ({ tag: "removeGuest", guest }));
  // Removals first: a port or a disk may pass from a removed guest to a new one.
  return [...removals, ...desired.flatMap((assignment) => planGuestChange(byName.get(assignment.guest), assignment))];
}

function planGuestChange(before: GuestAssignment | undefined, assignment: GuestAssignment): AssignmentAction[] {
  if (before === undefined) {
    return [{ tag: "startGuest", assignment }];
  }
  return [...planEngineChange(before, assignment), ...planRelease(before, assignment)];
}

function planEngineChange(before: GuestAssignment, assignment: GuestAssignment): AssignmentAction[] {
  if (differs(engineStartupConfigOf(before), engineStartupConfigOf(assignment))) {
    return [{ tag: "restartEngine", assignment }];
  }
  if (differs(qemuStartupConfigOf(before), qemuStartupConfigOf(assignment))) {
    return [{ tag: "awaitNextStart", assignment }];
  }
  return differs(liveSettingsOf(before), liveSettingsOf(assignment)) ? [{ tag: "reconfigureGuest", assignment }] : [];
}

function planRelease(before: GuestAssignment, { guest, isReleasing = false }: GuestAssignment): AssignmentAction[] {
  return isReleasing === (before.isReleasing ?? false) ? [] : [{ tag: "reconcileRelease", guest }];
}

function liveSettingsOf(assignment: TrialAssignment): unknown {
  const { mode, checkpoint, failover, firstPrimary, isReleasing = false, fullResync, verify, uplinks } = assignment;
  const { linkCapacity, recovery, migration, launcherPods } = assignment;
  const requests = [
    assignment.power,
    assignment.coldStart,
    assignment.diskSizes,
    assignment.claims,
    assignment.cd,
    isReleasing,
    fullResync,
    verify,
    migration,
    assignment.trialPods,
    assignment.liveness,
  ];
  return [mode, checkpoint, failover, firstPrimary, uplinks, linkCapacity, recovery, launcherPods, ...requests];
}

function qemuStartupConfigOf({ qemu, disks }: GuestAssignment): unknown {
  return [qemu, disks];
}

/** Fields that are sent to a running engine, or that it does not use. */
const NO_RESTART_FIELDS = new Set([
  "qemu",
  "disks",
  "diskSizes",
  "claims",
  "cd",
  "mode",
  "checkpoint",
  "failover",
  "isReleasing",
  "power",
  "coldStart",
  "fullResync",
  "verify",
  "uplinks",
  "linkCapacity",
  "recovery",
  "migration",
  "launcherPods",
  "trialPods",
  "liveness",
]);

function engineStartupConfigOf(assignment: GuestAssignment): unknown {
  const { firstPrimary, qemu } = assignment;
  const rest = Object.entries(assignment).filter(([field]) => !NO_RESTART_FIELDS.has(field));
  return { ...Object.fromEntries(rest), firstPrimary: qemu.tag === "pod" ? null : firstPrimary };
}

/** Compares by value. The order of keys counts; it is the same on both sides, because both come from one schema. */
function differs(left: unknown, right: unknown): boolean {
  return JSON.stringify(left) !== JSON.stringify(right);
}

/** Validates what depends on the node's name. Returns user-facing messages. */
export function listAssignmentProblems(
  assignments: readonly Pick<GuestAssignment, "guest" | "peerNode" | "firstPrimary">[],
  node: string,
): readonly string[] {
  return assignments.flatMap(({ guest, peerNode, firstPrimary }) => [
    ...(peerNode === node ? [`VM ${guest}: peerNode is this node, ${node}; name the other one`] : []),
    ...(firstPrimary === node || firstPrimary === peerNode
      ? []
      : [`VM ${guest}: firstPrimary is ${firstPrimary}; it must be this node, ${node}, or its peer, ${peerNode}`]),
  ]);
}
