/** Doctor's checks of live protection: whether a running VirtualMachine can migrate, and the migration's progress. */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import { applyMasquerade } from "../../../api/pod-network.ts";
import { ALLOW_RESTART_ANNOTATION } from "../../../api/requests.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { formatAge } from "../../../lib/age.ts";
import { valueOr } from "../../../lib/known.ts";
import { summarizeInstance } from "../../../cluster/core/objects/instance-summary.ts";
import { readGuestSource } from "../../../cluster/core/guest/guest-source.ts";
import { findLiveBlocker, findTranslationBlocker } from "../../../live-protection/core/plan/live-blockers.ts";
import { decideLiveNodes } from "../../../live-protection/core/plan/live-start.ts";
import { decidePlacement } from "../../../cluster/core/pair/placement.ts";
import { encodeDraftInput } from "./placement-checks.ts";
import { awaitsRestart, isRestartAllowed } from "../../core/guest-changes.ts";
import { findMaxPauseMs, formatMigrationProgress } from "../../core/live-progress.ts";
import type { VmiView } from "../../../cluster/core/objects/object-views.ts";
import { findMigration, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { acceptsNetworkLoss, type ClusterFacts, type GuestFacts } from "./facts.ts";
import { failure, type Finding, note } from "./findings.ts";

/** One restart of the VM fixes every failure of this check. */
export const RESTART_CHECK = "Restart";

/** The status may be ten seconds old, so a switch is not stuck before it has lasted this much longer than its pause. */
const STUCK_AFTER_MS = 15_000;

export function checkLiveProtection(cluster: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const { vm, vmis } = guest;
  const migration = formatMigrationProgress(vm);
  if (migration !== undefined) {
    return [checkMigration(vm, migration, cluster.nowMs)];
  }
  const running = valueOr(vmis, []).find(
    ({ metadata, status }) => status?.phase === "Running" && metadata.labels?.[GUEST_LABEL] === undefined,
  );
  // After a refusal the condition Stalled has the operator's reason and its remedies.
  return running === undefined || vm.status?.primary !== undefined || awaitsRestart(vm)
    ? []
    : [checkRunning(cluster, guest, running)];
}

function checkRunning(cluster: ClusterFacts, guest: GuestFacts, instance: VmiView): Finding {
  if (isRestartAllowed(guest.vm)) {
    return note(RESTART_CHECK, "the VM is running and will be restarted once to enable replication");
  }
  const blocker =
    findBlocker(cluster, guest, instance) ??
    findOtherNode(guest.vm, instance) ??
    findNodeProblem(cluster, guest, instance);
  return blocker === undefined
    ? note(
        RESTART_CHECK,
        "the VM runs and needs no restart: it is copied to the second node, pauses briefly, and resumes there",
      )
    : failure(
        RESTART_CHECK,
        `the VM cannot be protected while it runs: ${blocker}`,
        `let Twinrun restart it once: protect --allow-restart, "Restart it once" in the console, or annotation ${ALLOW_RESTART_ANNOTATION}=true`,
      );
}

function findBlocker(
  cluster: ClusterFacts,
  guest: GuestFacts,
  { apiVersion, kind, metadata, spec = {}, status = {} }: VmiView,
): string | undefined {
  const { vm, virtualMachine, networks } = guest;
  if (virtualMachine.tag !== "known") {
    return undefined;
  }
  const machine = virtualMachine.value;
  const instance = { apiVersion, kind, metadata, outline: summarizeInstance(spec, status) };
  const source = readGuestSource(machine.spec, machine);
  // A bridge on the pod network that is refused has to become masquerade, so the VM needs a restart either way.
  const isMasqueraded = vm.spec?.allowMasquerade === true || !acceptsNetworkLoss(cluster, guest);
  const findAttachment = (key: string): object | undefined => valueOr(networks, undefined)?.get(key);
  const blocker =
    findTranslationBlocker({ protectedVm: vm, findAttachment }, source) ??
    findLiveBlocker({ ...source, spec: applyMasquerade(source.spec, isMasqueraded) }, instance, findMaxPauseMs(vm));
  return blocker?.message;
}

/** The node that runs the guest becomes one of its two sides. */
function findOtherNode({ spec }: ProtectedVmView, { status }: VmiView): string | undefined {
  const [nodes, node] = [spec?.placement?.nodes, status?.nodeName];
  return node === undefined || nodes === undefined || nodes.includes(node)
    ? undefined
    : `it runs on ${node}, which is neither ${nodes.join(" nor ")}; name ${node} as one of its two nodes`;
}

/** A placement that fails after a restart too is reported by the check Placement. */
function findNodeProblem(
  cluster: ClusterFacts,
  guest: GuestFacts,
  { spec = {}, status = {} }: VmiView,
): string | undefined {
  const input = encodeDraftInput(cluster, guest);
  const usual = decidePlacement(input);
  const live = usual.tag === "placed" ? decideLiveNodes(input, usual.first, summarizeInstance(spec, status)) : usual;
  return "tag" in live ? undefined : live.message;
}

function checkMigration(vm: ProtectedVmView, message: string, nowMs: number): Finding {
  const { name, namespace = "default" } = vm.metadata;
  const { phase, since = "" } = findMigration(vm) ?? {};
  const lastsMs = nowMs - Date.parse(since);
  return phase === "Switch" && lastsMs > findMaxPauseMs(vm) + STUCK_AFTER_MS
    ? failure(
        "LiveProtection",
        `for ${formatAge(lastsMs)} ${message}`,
        "restore the quorum or the other node; if it is permanently lost, choose the node that resumes the VM: " +
          formatForceOwnerCommand({ name, namespace }, "NODE"),
      )
    : note("LiveProtection", message);
}
