/**
 * Saved memory of a guest: a separate store whose points have the ids of the disk points that they belong to. Few are
 * retained, because old memory is rarely needed. Each one protects its disk point from retention.
 */
import { join } from "node:path";
import type { Log } from "../../../platform/telemetry/log.ts";
import { OpenStore } from "./open-store.ts";
import type { GuestStore, StoreOptions } from "../store/guest-store.ts";
import type { StoredPoint, NewPoint, StoredDisk } from "../store/stored-point.ts";
import { type Hello, formatSenderId, type PointSink, type ActiveCourier } from "./point-sink.ts";
import { VaultRefusal } from "./vault-refusal.ts";

export type MemoryStoreOptions = {
  /** The guest's directory. */
  readonly directory: string;
  readonly points: readonly StoredPoint[];
  readonly storeOptions: () => Omit<StoreOptions, "disks">;
  /** True if the vault has this point of the disks. */
  readonly hasPoint: (id: string) => boolean;
  readonly usedBytes: number;
  /** Records the store's size for the next start of the vault, and resolves when that is done. */
  readonly recordUsage: (bytes: number) => Promise<void>;
  readonly log: Log;
};

const POINTS_MAX = 8;

export const memoryStoreOf = (directory: string): string => join(directory, "memory");

export class MemoryStore implements PointSink {
  readonly store: OpenStore;
  /** The size of the store when last measured. */
  usedBytes: number;
  readonly #options: MemoryStoreOptions;
  #disks: readonly StoredDisk[] = [];
  #courier: ActiveCourier | undefined;
  #sender = "";
  /** The id of the point whose memory is arriving now. */
  #incomingId: string | undefined;

  constructor(options: MemoryStoreOptions) {
    const { directory, points, storeOptions, log } = options;
    this.#options = options;
    this.usedBytes = options.usedBytes;
    const chooseOptions = (): StoreOptions => {
      const { retention, ...others } = storeOptions();
      const recentMax = Math.min(POINTS_MAX, retention.recentMax);
      return {
        ...others,
        disks: this.#disks,
        retention: { ...retention, recentMax, hourlyMs: 0, dailyMs: 0, weeklyMs: 0, monthlyMs: 0 },
      };
    };
    this.store = new OpenStore(memoryStoreOf(directory), points, chooseOptions, log);
  }

  /** Returns undefined if that point has no memory, so that the guest can only be booted from it. */
  find(id: string): StoredPoint | undefined {
    return this.store.points.find((point) => point.id === id);
  }

  /** True if that disk point must be retained. */
  needs(id: string): boolean {
    return id === this.#incomingId || this.find(id) !== undefined;
  }

  async registerCourier(courier: ActiveCourier, hello: Hello): Promise<boolean> {
    const before = this.#courier;
    this.#courier = courier;
    this.#incomingId = undefined;
    await before?.disconnect(new VaultRefusal("StaleTerm", "another DR sender now sends the VM's memory"));
    this.#disks = hello.disks;
    return this.#sender !== formatSenderId(hello);
  }

  recordSender(hello: Hello): Promise<void> {
    this.#sender = formatSenderId(hello);
    return Promise.resolve();
  }

  unregisterCourier(courier: ActiveCourier): void {
    if (this.#courier === courier) {
      this.#courier = undefined;
      this.#incomingId = undefined;
    }
  }

  expect(point: string): void {
    this.#assertPoint(point);
    this.#incomingId = point;
  }

  async commit(store: GuestStore, point: NewPoint): Promise<StoredPoint> {
    this.#assertPoint(point.id);
    const stored = await store.commit(point);
    this.usedBytes = (await store.usage()).usedBytes;
    await this.#options.recordUsage(this.usedBytes);
    return stored;
  }

  #assertPoint(id: string): void {
    if (!this.#options.hasPoint(id)) {
      throw new VaultRefusal("NotFound", `there is no disk point ${id} for this memory of the VM`);
    }
  }
}
