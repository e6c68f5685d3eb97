/**
 * What the claims of a simulated cluster really contain, whatever the engines believe (replicas.ts). A running VM writes to each
 * disk once a second, and each write knows the one before it, so two contents can be compared like commits.
 */
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { hasPersistentState } from "../../src/cluster/core/objects/persistent-state.ts";
import { readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { findStateClaim } from "../lab/kubernetes/kubevirt/backend-storage.ts";
import type { Vmi as LabVmi } from "../lab/kubernetes/kubevirt/vmi.ts";
import type { SimulatedCluster } from "./cluster.ts";
import { parseOnce } from "./parse-once.ts";
import type { VolumeRecord } from "./replicas.ts";

export type Write = {
  /** Counts the writes of all VMs. */
  readonly number: number;
  readonly parent: Write | undefined;
  /** A word by which a test recognizes the data. Later writes inherit it. */
  readonly label: string;
};

export type Content = {
  /** Undefined for an empty volume. */
  readonly write?: Write | undefined;
  /** Set while something else overwrites a part of it. */
  readonly mixedBy?: "resync" | "restore" | undefined;
};

export type Volume = {
  /** The uid of its claim. */
  readonly uid: string;
  /** NAMESPACE/NAME of its claim. */
  readonly claim: string;
  /** The disk's name in the VM's spec. */
  readonly disk: string;
  /** The record of a block device is only on its node, so `record` just stands for the samples that this has. */
  isBlock?: boolean;
  content: Content;
  /** What the engines have stored on the volume itself. */
  record?: VolumeRecord | undefined;
};

export const FIRMWARE_DISK = "firmware-state";

/** True if `later` is `earlier`, or came from it by further writes. */
export function continues(later: Write | undefined, earlier: Write): boolean {
  let write = later;
  while (write !== undefined && write.number > earlier.number) {
    write = write.parent;
  }
  return write === earlier;
}

export const formatContent = ({ write, mixedBy }: Content): string =>
  mixedBy === undefined ? (write === undefined ? "nothing" : `write ${write.number}`) : `half of a ${mixedBy}`;

const listWritableClaims = parseOnce(({ spec }) => {
  const readOnly = readObjects(spec, "domain", "devices", "disks")
    .filter((disk) => disk["cdrom"] !== undefined || readPath(disk, "disk", "readonly") === true)
    .map(({ name }) => name);
  return readObjects(spec, "volumes").flatMap((volume) => {
    const name = readText(volume, "dataVolume", "name") ?? readText(volume, "persistentVolumeClaim", "claimName");
    return name === undefined || readOnly.includes(volume["name"]) ? [] : [{ disk: String(volume["name"]), name }];
  });
});

export class SimulatedVolumes {
  /** Is called before a VM's first write in this VMI, after a boot, a takeover or a migration. */
  onStart: (vmi: ClusterObject, how: "boot" | "resume") => void = () => {};
  /** Is called after each write of a VM, and after a restore. */
  onWrite: (volume: Volume) => void = () => {};
  /** The uids of claims that a backup tool has filled with data, but without Twinrun's records. */
  readonly restored = new Set<string>();
  readonly #cluster: SimulatedCluster;
  readonly #volumes = new Map<string, Volume>();
  /** By the uid of a VMI in which a VM has started: whether it still executes there. */
  readonly #started = new Map<string, boolean>();
  #writesCount = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** The volumes whose claims exist, and that a VMI has had. */
  list(): readonly Volume[] {
    return this.#cluster
      .listKind("PersistentVolumeClaim")
      .flatMap(({ metadata }) => this.#volumes.get(metadata.uid ?? "") ?? []);
  }

  /** The writable volumes of a VMI, with its firmware state. */
  listOf(vmi: ClusterObject | undefined): readonly Volume[] {
    const claims = vmi === undefined ? [] : [...listWritableClaims(vmi), ...this.#listStateClaims(vmi)];
    const { namespace = "" } = vmi?.metadata ?? {};
    return claims.flatMap(({ disk, name }) => {
      const claim = this.#cluster.get("PersistentVolumeClaim", { namespace, name });
      const uid = claim?.metadata.uid;
      if (uid === undefined) {
        return [];
      }
      const content = this.restored.has(uid) ? { write: { number: 0, parent: undefined, label: "restored" } } : {};
      const volume: Volume = this.#volumes.get(uid) ?? { uid, claim: `${namespace}/${name}`, disk, content };
      volume.isBlock = readText(claim?.spec, "volumeMode") === "Block";
      this.#volumes.set(uid, volume);
      return [volume];
    });
  }

  /** Gives a claim that no VMI has had the data of a user. */
  fill({ metadata: { uid = "", namespace = "", name } }: ClusterObject, disk: string): Volume {
    this.#writesCount += 1;
    const content = { write: { number: this.#writesCount, parent: undefined, label: "user" } };
    const volume = { uid, claim: `${namespace}/${name}`, disk, content };
    this.#volumes.set(uid, volume);
    return volume;
  }

  #listStateClaims(vmi: ClusterObject): readonly { readonly disk: string; readonly name: string }[] {
    const claims = hasPersistentState(vmi.spec ?? {}) ? this.#cluster.listKind("PersistentVolumeClaim") : [];
    const name = findStateClaim(vmi as unknown as LabVmi, claims as unknown as readonly Pick<LabVmi, "metadata">[]);
    return name === undefined ? [] : [{ disk: FIRMWARE_DISK, name }];
  }

  start(vmi: ClusterObject, how: "boot" | "resume"): void {
    this.#started.set(vmi.metadata.uid ?? "", true);
    this.onStart(vmi, how);
  }

  /** The guest OS has shut down, although its QEMU may remain. */
  stop({ metadata: { uid = "" } }: ClusterObject): void {
    this.#started.set(uid, false);
  }

  /** The VMIs in which a VM executes. One that KubeVirt has started without Twinrun's hook boots by itself. */
  listRunning(): readonly ClusterObject[] {
    const live = this.#cluster
      .listKind("VirtualMachineInstance")
      .filter((vmi) => this.#cluster.hasQemu(vmi) && !this.#cluster.isOff(readText(vmi.status, "nodeName") ?? ""));
    for (const vmi of live) {
      const { uid = "", annotations = {} } = vmi.metadata;
      if (!this.#started.has(uid) && !(vmiAnnotations.startedAs in annotations)) {
        this.start(vmi, "boot");
      }
    }
    return live.filter(({ metadata }) => this.#started.get(metadata.uid ?? "") === true);
  }

  /** One write to each of `volumes`, which the same disk among `mirrors` receives too. */
  write(volumes: readonly Volume[], mirrors: readonly Volume[] = [], label?: string): void {
    for (const volume of volumes) {
      const { write: parent } = volume.content;
      this.#writesCount += 1;
      volume.content = { write: { number: this.#writesCount, parent, label: label ?? parent?.label ?? "new" } };
      this.onWrite(volume);
    }
    this.copy(volumes, mirrors, true);
  }

  /** A step of a resync. */
  copy(sources: readonly Volume[], targets: readonly Volume[], isComplete: boolean): void {
    for (const target of targets) {
      const { content } = sources.find(({ disk }) => disk === target.disk) ?? target;
      target.content = isComplete || target.content === content ? content : { mixedBy: "resync" };
    }
  }

  beginRestore(volumes: readonly Volume[]): void {
    for (const volume of volumes) {
      volume.content = { ...volume.content, mixedBy: "restore" };
    }
  }
}
