/** Volume expansion in a simulated cluster, and the disk sizes that its engines report. Every disk starts with 9 GiB. */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { ObjectMeta } from "../../src/api/object-meta.ts";
import type { StorageClass } from "../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { parseQuantity } from "../../src/lib/quantity.ts";
import { formatShortVolume } from "../../src/replication/core/short-volume.ts";

type Stored = { metadata: ObjectMeta; spec?: Json | undefined; status?: Json };
type Store = { listKind(kind: string): readonly Stored[] };

export const LOCAL_PATH = "rancher.io/local-path";
/** The refusal of the admission plug-in PersistentVolumeClaimResize. test/kubernetes/kube.test.ts compares it with the real one. */
export const UNEXPANDABLE_CLAIM =
  "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";

const readCapacity = (claim: unknown): number | undefined =>
  parseQuantity(readText(claim, "status", "capacity", "storage") ?? "");

const readRequest = (claim: unknown): number | undefined =>
  parseQuantity(readText(claim, "spec", "resources", "requests", "storage") ?? "");

/** The API server's rules for a change of a claim's request, since Kubernetes 1.32. */
export function findRequestError(claim: unknown, patch: Json, storage: SimulatedStorage): string | undefined {
  const before = readRequest(claim) ?? 0;
  const bytes = readRequest(patch) ?? before;
  if (bytes > before && storage.findClassOf(claim)?.allowVolumeExpansion !== true) {
    return UNEXPANDABLE_CLAIM;
  }
  return bytes < before && bytes <= (readCapacity(claim) ?? 0)
    ? "spec.resources.requests.storage: Forbidden: field can not be less than status.capacity"
    : undefined;
}

export class SimulatedStorage {
  /** False for QEMUs that an earlier release has started. */
  reportsSizes = true;
  /** A larger request stays pending. */
  claimBytesMax = Infinity;
  /** The share of a claim that its file system leaves for an image. Only for a cluster with one disk. */
  usableShare: number | undefined;
  /** The space for an image on a file system that all volumes of a node share. */
  sharedBytes = Infinity;
  /** A class that is not listed can expand its volumes. Undefined stands for one that does not exist. */
  readonly classes = new Map<string, Omit<StorageClass, "apiVersion" | "kind"> | undefined>();
  /** False if the operator may not list the classes. */
  isListed = true;
  /** The class of claims that name none. */
  defaultClass: string | undefined;
  readonly #store: Store;
  readonly #bytes = new Map<string, number>();

  constructor(store: Store) {
    this.#store = store;
  }

  readonly findClass = (name: string): StorageClass | undefined => {
    const usual = { metadata: { name }, provisioner: "csi.example", allowVolumeExpansion: true };
    const found = this.classes.has(name) ? this.classes.get(name) : usual;
    return found && { apiVersion: "storage.k8s.io/v1", kind: "StorageClass", ...found };
  };

  findClassOf(claim: unknown): StorageClass | undefined {
    return this.findClass(readText(claim, "spec", "storageClassName") ?? "");
  }

  /** local-path has no resizer, also where its class allows expansion. */
  run(): void {
    for (const claim of this.#store.listKind("PersistentVolumeClaim")) {
      if (this.defaultClass !== undefined && claim.spec?.["storageClassName"] === undefined) {
        claim.spec = { ...claim.spec, storageClassName: this.defaultClass };
      }
      const hasResizer = this.findClassOf(claim)?.provisioner?.includes("local-path") !== true;
      const storage = readText(claim.spec, "resources", "requests", "storage") ?? "";
      const bytes = parseQuantity(storage) ?? 0;
      if (hasResizer && bytes > (readCapacity(claim) ?? Infinity) && bytes <= this.claimBytesMax) {
        claim.status = { ...claim.status, capacity: { storage } };
      }
    }
  }

  /** A disk grows only while both sides are in sync. */
  report({ spec }: GuestPair, disk: string, record: { readonly isInSync: boolean } | undefined): Json {
    const key = `${spec.guest}/${disk}`;
    const requested = record?.isInSync === true ? spec.diskSizes?.find(({ id }) => id === disk)?.bytes : undefined;
    const before = this.#bytes.get(key) ?? 9 * 2 ** 30;
    const bytes = Math.max(before, requested ?? 0);
    if (bytes > this.#usableBytes) {
      return { bytes: before, growth: formatShortVolume("node-a", this.#usableBytes, bytes) };
    }
    this.#bytes.set(key, bytes);
    return this.reportsSizes ? { bytes } : {};
  }

  /** Enlarges every image, as KubeVirt does when a VM starts. */
  enlargeImages(bytes: number): void {
    this.#bytes.forEach((_, key) => this.#bytes.set(key, bytes));
  }

  get #usableBytes(): number {
    const capacities = this.#store.listKind("PersistentVolumeClaim").map((claim) => readCapacity(claim) ?? Infinity);
    return this.usableShare === undefined ? this.sharedBytes : this.usableShare * Math.min(...capacities);
  }
}
