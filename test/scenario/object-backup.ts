/**
 * A backup of all of the API server's objects, as that of etcd on a single control plane. The quorum's records and the contents of
 * volumes are elsewhere, and are not reverted with it.
 */
import { readText } from "../../src/lib/json-merge.ts";
import type { SimulatedCluster, Stored } from "./cluster.ts";

/** A control plane is not rebuilt in less. */
const OUTAGE_SECONDS = 400;

export class ObjectBackup {
  readonly #cluster: SimulatedCluster;
  readonly #objects: readonly Stored[];

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    this.#objects = structuredClone(this.#listAll());
  }

  has = (uid: string | undefined): boolean => this.#objects.some(({ metadata }) => metadata.uid === uid);

  /** A kubelet ends the pods that the API server does not have. A claim that returns has lost its data with its volume. */
  restore(): void {
    const cluster = this.#cluster;
    const present = this.#listAll();
    cluster.seconds += OUTAGE_SECONDS;
    cluster.leadingSinceMs = cluster.nowMs;
    const revived = this.#objects.filter(({ metadata }) => !present.some((each) => each.metadata.uid === metadata.uid));
    cluster.replaceAll(
      structuredClone(this.#objects).map((object) =>
        withLiveStatus(
          object,
          present.find(({ metadata }) => metadata.uid === object.metadata.uid),
        ),
      ),
    );
    for (const volume of cluster.volumes
      .list()
      .filter(({ uid }) => revived.some((each) => each.metadata.uid === uid))) {
      Object.assign(volume, { content: {}, record: undefined });
    }
    cluster.log("person", "restores the API server's objects from a backup");
  }

  #listAll(): readonly Stored[] {
    return this.#cluster.listKinds().flatMap((kind) => this.#cluster.listKind(kind));
  }
}

/** Kubelets and KubeVirt correct these at once. */
function withLiveStatus(object: Stored, live: Stored | undefined): Stored {
  if (!["Node", "Pod", "VirtualMachineInstance"].includes(object.kind)) {
    return object;
  }
  if (live !== undefined) {
    return { ...object, status: live.status ?? {} };
  }
  return readText(object.status, "phase") === "Running"
    ? { ...object, status: { ...object.status, qemu: "dead" } }
    : object;
}
