/**
 * KubeVirt's part in the power operations of a simulated cluster. It follows the rules of the lab's stand-in. Further commands:
 *
 *   hang NODE    the VMIs there fail their liveness probes until they are reset
 *   no-reset     KubeVirt is too old to reset a VMI
 *   slow-reset   the calls to reset a VMI time out
 *   late-reset   KubeVirt carries out those calls
 */
import { locationAnnotations, POWER_ERROR_ANNOTATION, powerAnnotations } from "../../src/api/requests.ts";
import { GUEST_LABEL } from "../../src/api/vmi-contract.ts";
import type { Action, DesiredPair } from "../../src/cluster/core/guest/plan-types.ts";
import type { ClusterObject, ObjectName } from "../../src/cluster/core/objects/cluster-objects.ts";
import { encodeDelayedReset } from "../../src/cluster/core/objects/delayed-reset.ts";
import { readObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { planVm, planVmCommand, strategyOf, type Vm } from "../lab/kubernetes/kubevirt/vm-plan.ts";
import type { Vmi } from "../lab/kubernetes/kubevirt/vmi.ts";
import type { SimulatedCluster } from "./cluster.ts";

const read = (cluster: SimulatedCluster, name: ClusterObject["metadata"]): readonly [Vm, Vmi | undefined] => [
  cluster.get("VirtualMachine", name) as unknown as Vm,
  cluster.get("VirtualMachineInstance", name) as unknown as Vmi | undefined,
];

/**
 * VirtualMachines with a request from this second. A VMI and its pod take longer to disappear than a watch event takes to arrive, so
 * an operator that is running sees every request once.
 */
const newRequests = new WeakSet<object>();

/** Carries out requests, the strategy Halted, and any strategy for a VMI that is a replica. True if a VMI is to be created. */
export function runStateChanges(cluster: SimulatedCluster, { metadata }: ClusterObject): boolean {
  const [vm, vmi] = read(cluster, metadata);
  const isReplica = vmi?.metadata.labels?.[GUEST_LABEL] !== undefined;
  if (vm.status?.stateChangeRequests === undefined && !isReplica && strategyOf(vm) !== "Halted") {
    return false;
  }
  if (newRequests.delete(vm) && vmi === undefined) {
    return false;
  }
  const { action, requests } = planVm(vm, vmi);
  cluster.setStatus("VirtualMachine", metadata, { stateChangeRequests: requests.length === 0 ? null : requests });
  const isDenied = cluster.hasStopPolicy && isReplica && vmi.status?.phase === "Running";
  if (action === "removeVmi" && !isDenied) {
    cluster.remove("VirtualMachineInstance", metadata);
  }
  return action === "createVmi";
}

const withoutReset = new WeakSet<SimulatedCluster>();
const delayedResets = new WeakMap<SimulatedCluster, ObjectName[]>();

function resetInstance(cluster: SimulatedCluster, name: ObjectName): void {
  const count = Number(readPath(cluster.get("VirtualMachineInstance", name)?.status, "resetsCount") ?? 0);
  cluster.setStatus("VirtualMachineInstance", name, { hungAt: null, resetsCount: count + 1 });
}

export function runInstanceCommand(
  cluster: SimulatedCluster,
  { name, verb, delayed }: Extract<Action, { tag: "commandInstance" }>,
  vm: ClusterObject["metadata"],
): void {
  const queue = delayedResets.get(cluster);
  if (queue !== undefined && delayed !== undefined) {
    queue.push(name);
    const request = readText(vm.annotations, powerAnnotations.reset) ?? "";
    cluster.annotate(vm.name, "twinrun.dev/last-reset", encodeDelayedReset(delayed, request));
  } else if (verb === "restart") {
    cluster.patch("VirtualMachine", name, planVmCommand(verb, ...read(cluster, name)) ?? {});
  } else if (verb === "reset") {
    cluster.annotate(vm.name, "twinrun.dev/last-reset", vm.annotations?.[powerAnnotations.reset]);
    cluster.annotate(vm.name, powerAnnotations.reset, undefined);
    if (withoutReset.has(cluster)) {
      cluster.annotate(vm.name, POWER_ERROR_ANNOTATION, "KubeVirt did not reset the VM");
    } else {
      resetInstance(cluster, name);
    }
  } else {
    cluster.setStatus("VirtualMachineInstance", name, { guest: verb === "pause" ? "paused" : null });
  }
}

/** Such a patch follows every change of the primary, so timelines leave it out. The command `location` shows its effect. */
export const changesOnlyLocation = (action: Action): boolean =>
  action.tag === "patchObject" &&
  action.patch["spec"] === undefined &&
  locationAnnotations.node in readObject(action.patch, "metadata", "annotations");

export const formatPower = ({ spec: { power } }: DesiredPair): string =>
  power === undefined || power.state === "Running" ? "" : ` ${power.state}`;

function runVirtctl(cluster: SimulatedCluster, verb: string, name: ObjectName, isForced: boolean): void {
  const patch = planVmCommand(verb, ...read(cluster, name));
  cluster.log(
    "person",
    `runs virtctl ${verb} ${name.name}${isForced ? " --force" : ""}${patch === undefined ? ", which fails" : ""}`,
  );
  if (isForced) {
    cluster.patch("VirtualMachineInstance", name, {
      spec: { terminationGracePeriodSeconds: Number(verb === "restart") },
    });
  }
  cluster.patch("VirtualMachine", name, patch ?? {});
  if (verb === "stop") {
    newRequests.add(read(cluster, name)[0]);
  }
}

export const listPowerCommands = (
  cluster: SimulatedCluster,
  namespace: string,
): Readonly<Record<string, (args: readonly string[]) => void>> => ({
  virtctl: ([verb = "", name = "", force]) => runVirtctl(cluster, verb, { namespace, name }, force === "force"),
  hang: ([node]) => {
    for (const { metadata, status } of cluster.listKind("VirtualMachineInstance")) {
      if (readText(status, "nodeName") === node) {
        cluster.setStatus("VirtualMachineInstance", metadata, { hungAt: cluster.iso() });
      }
    }
  },
  "no-reset": () => void withoutReset.add(cluster),
  "slow-reset": () => void delayedResets.set(cluster, []),
  "late-reset": () =>
    delayedResets
      .get(cluster)
      ?.splice(0)
      .forEach((name) => resetInstance(cluster, name)),
  "no-stop-policy": () => {
    cluster.hasStopPolicy = false;
  },
  location: ([name = ""]) => {
    const { annotations = {} } = read(cluster, { namespace, name })[0].metadata;
    cluster.log(
      "location",
      Object.values(locationAnnotations)
        .map((each) => annotations[each] ?? "none")
        .join(" "),
    );
  },
});
