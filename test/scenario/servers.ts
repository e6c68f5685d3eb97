/** The servers of a simulated cluster as `replace-server` sees them: their local volumes, and the members of the quorum's etcd. */
import type { Node } from "../../src/cluster/core/objects/object-views.ts";
import type { PodView } from "../../src/cluster/core/objects/pod-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { readObjects, readText } from "../../src/lib/json-merge.ts";
import { known } from "../../src/lib/known.ts";
import type { ServerFacts } from "../../src/ui/core/server-checks.ts";
import type { ServerAction } from "../../src/ui/core/server-step.ts";
import type { SimulatedCluster, Stored } from "./cluster.ts";

const KINDS = {
  node: "Node",
  protectedVm: "ProtectedVM",
  configMap: "ConfigMap",
  claim: "PersistentVolumeClaim",
  dataVolume: "DataVolume",
  volume: "PersistentVolume",
  statefulSet: "StatefulSet",
  pod: "Pod",
};

export class SimulatedServers {
  /** The nodes of the chart's etcd. Without any, the quorum is external. */
  members: readonly string[] = [];
  /** A member stays Pending after its server was replaced, until a person replaces it too. */
  readonly lostMembers = new Set<string>();
  readonly #cluster: SimulatedCluster;
  readonly #namespace: string;

  constructor(cluster: SimulatedCluster, systemNamespace: string) {
    this.#cluster = cluster;
    this.#namespace = systemNamespace;
  }

  get hasMajority(): boolean {
    const working = this.members.filter((node) => !this.#cluster.isOff(node) && !this.lostMembers.has(node));
    return this.members.length === 0 || 2 * working.length > this.members.length;
  }

  /** The pod of a member is as ready as its node appears. */
  listQuorumPods(): readonly PodView[] {
    return this.members.map((nodeName, index) => {
      const labels = { "app.kubernetes.io/component": "etcd" };
      const head = { apiVersion: "v1", kind: "Pod", metadata: { name: `twinrun-etcd-${index}-0`, labels } };
      const [ready] = readObjects(this.#cluster.get("Node", { name: nodeName })?.status, "conditions");
      const conditions = [{ type: "Ready", status: readText(ready, "status") ?? "False" }];
      return this.lostMembers.has(nodeName) ? head : { ...head, spec: { nodeName }, status: { conditions } };
    });
  }

  /** As a local provisioner does: a claim gets its volume on the node of its first VMI, and a volume goes with its claim. */
  provision(): void {
    const cluster = this.#cluster;
    const claims = cluster.listKind("PersistentVolumeClaim");
    for (const { kind, metadata, spec } of cluster.listKind("PersistentVolume")) {
      const isBound = claims.some((claim) => claim.spec?.["volumeName"] === metadata.name);
      if (!isBound && spec?.["persistentVolumeReclaimPolicy"] !== "Retain") {
        cluster.erase(kind, metadata);
      }
    }
    const unbound = claims.filter(({ spec }) => spec?.["volumeName"] === undefined);
    for (const vmi of unbound.length === 0 ? [] : cluster.listKind("VirtualMachineInstance")) {
      const uids = cluster.hasQemu(vmi) ? cluster.volumes.listOf(vmi).map(({ uid }) => uid) : [];
      for (const claim of unbound.filter(({ metadata }) => uids.includes(metadata.uid ?? ""))) {
        const { status = {} } = claim;
        cluster.bindTo(claim, readText(vmi.status, "nodeName") ?? "");
        claim.status = { ...claim.status, ...status };
      }
    }
  }

  listClaimsOn(node: string): readonly Stored[] {
    const cluster = this.#cluster;
    return cluster.listKind("PersistentVolumeClaim").filter(({ spec }) => {
      const volume = cluster.get("PersistentVolume", { name: readText(spec, "volumeName") ?? "" });
      return JSON.stringify(volume?.spec ?? {}).includes(`"${node}"`);
    });
  }

  readFacts(name: string): ServerFacts {
    const cluster = this.#cluster;
    const readData = (map: string): ServerFacts["revocations"] => {
      const found = cluster.get("ConfigMap", { namespace: this.#namespace, name: map });
      return found && ((found as { data?: ServerFacts["revocations"] }).data ?? {});
    };
    return {
      name,
      to: undefined,
      nodes: cluster.listKind("Node") as readonly Node[],
      vms: cluster.listKind("ProtectedVM") as readonly ProtectedVmView[],
      pairs: cluster.listKind("GuestPair") as readonly GuestPairView[],
      machines: cluster.listKind("VirtualMachine"),
      // CDI's owner reference, which the simulation omits.
      claims: cluster.listKind("PersistentVolumeClaim").map((claim) => {
        const { name: owner, uid = "" } = cluster.get("DataVolume", claim.metadata)?.metadata ?? {};
        const ownerReferences = owner === undefined ? [] : [{ apiVersion: "v1", kind: "DataVolume", name: owner, uid }];
        return { ...claim, metadata: { ...claim.metadata, ownerReferences } };
      }),
      volumes: cluster.listKind("PersistentVolume"),
      agents: cluster.listKind("Pod").filter(({ metadata }) => metadata.namespace === this.#namespace),
      pods: known(this.listQuorumPods()),
      revocations: readData("twinrun-revoked"),
      nodeSettings: readData("twinrun-node-settings"),
      systemNamespace: this.#namespace,
      nowMs: cluster.nowMs,
    };
  }

  perform(action: ServerAction): void {
    const cluster = this.#cluster;
    if (action.done !== undefined) {
      cluster.log("plugin", action.done);
    }
    if (action.tag === "create") {
      cluster.put(cluster.get(action.object.kind, action.object.metadata) ?? action.object);
      return;
    }
    if (action.tag === "etcdctl" || action.tag === "forceSole") {
      throw new Error(`the simulation has no pod for ${action.tag}`);
    }
    const { kind, namespace = "", name } = action.target;
    if (action.tag === "patch") {
      cluster.patch(KINDS[kind], { namespace, name }, action.patch);
      return;
    }
    cluster.erase(KINDS[kind], { namespace, name });
    if (kind === "node") {
      // As the garbage collectors of Kubernetes and KubeVirt do.
      cluster.erase("Pod", { namespace: this.#namespace, name: `agent-${name}` });
      cluster
        .listKind("VirtualMachineInstance")
        .filter(({ status }) => status?.["nodeName"] === name)
        .forEach(({ metadata }) => cluster.erase("VirtualMachineInstance", metadata));
    }
  }
}
