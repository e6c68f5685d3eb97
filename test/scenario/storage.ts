/** Volume expansion in a simulated cluster, and the disk sizes that its engines report. Every disk starts with 9 GiB. */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { parseQuantity } from "../../src/lib/quantity.ts";
import { formatShortVolume } from "../../src/replication/core/short-volume.ts";

type Store = { listKind(kind: string): readonly { spec?: Json | undefined; status?: Json }[] };

const readCapacity = (claim: unknown): number | undefined =>
  parseQuantity(readText(claim, "status", "capacity", "storage") ?? "");

/** The API server's rule for a change of a claim's request, since Kubernetes 1.32. */
export function findRequestError(claim: unknown, patch: Json): string | undefined {
  const bytes = parseQuantity(readText(patch, "spec", "resources", "requests", "storage") ?? "") ?? Infinity;
  const before = parseQuantity(readText(claim, "spec", "resources", "requests", "storage") ?? "") ?? 0;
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
  readonly #store: Store;
  readonly #bytes = new Map<string, number>();

  constructor(store: Store) {
    this.#store = store;
  }

  run(): void {
    for (const claim of this.#store.listKind("PersistentVolumeClaim")) {
      const storage = readText(claim.spec, "resources", "requests", "storage") ?? "";
      const bytes = parseQuantity(storage) ?? 0;
      if (bytes > (readCapacity(claim) ?? Infinity) && bytes <= this.claimBytesMax) {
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
    return this.usableShare === undefined ? Infinity : this.usableShare * Math.min(...capacities);
  }
}
