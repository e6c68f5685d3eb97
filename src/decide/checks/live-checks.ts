/** Doctor's checks of a VirtualMachine that runs without Twinrun's hook: whether it can move while it runs, and how its move goes. */
import { vmiAnnotations } from "../../api/vmi-contract.ts";
import { writeAge } from "../../lib/age.ts";
import { valueOr } from "../../lib/known.ts";
import { awaitsRestart, isRestartAllowed } from "../operations/guest-changes.ts";
import { findMaxPauseMs, writeMigration } from "../operations/live-progress.ts";
import { findMigration, type ShownVm } from "../operations/shown-vms.ts";
import { type ClusterFacts, type GuestFacts } from "./facts.ts";
import { failure, type Finding, note } from "./findings.ts";

/** One restart of the VM mends every failure of this check. */
export const RESTART_CHECK = "Restart";

/** The status may be ten seconds old, so a switch is not stuck before it has lasted this much longer than its pause. */
const STUCK_AFTER_MS = 15_000;

export function checkLiveProtection(cluster: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const { vm, vmis } = guest;
  const migration = writeMigration(vm);
  if (migration !== undefined) {
    return [checkMigration(vm, migration, cluster.nowMs)];
  }
  const running = valueOr(vmis, []).find(
    ({ metadata, status }) => status?.phase === "Running" && metadata.annotations?.[vmiAnnotations.guest] === undefined,
  );
  if (running === undefined) {
    return [];
  }
  if (isRestartAllowed(vm)) {
    return [note(RESTART_CHECK, "the VM runs and is restarted once, to be started in a form that can be copied")];
  }
  // The condition Stalled has the operator's refusal with its remedies.
  return awaitsRestart(vm) ? [] : [note(RESTART_CHECK, MOVES)];
}

const MOVES =
  "the VM runs and needs no restart: it is copied to the second node, stands still for a moment, and goes on there";

function checkMigration(vm: ShownVm, says: string, nowMs: number): Finding {
  const { name, namespace = "default" } = vm.metadata;
  const { phase, since = "" } = findMigration(vm) ?? {};
  const lastsMs = nowMs - Date.parse(since);
  return phase === "Switch" && lastsMs > findMaxPauseMs(vm) + STUCK_AFTER_MS
    ? failure(
        "LiveProtection",
        `for ${writeAge(lastsMs)} ${says}`,
        "bring the quorum or the other node back; if that is lost for good, choose the node that goes on: " +
          `kubectl twinrun failover ${name} -n ${namespace} --force-owner NODE --reason TEXT`,
      )
    : note("LiveProtection", says);
}
