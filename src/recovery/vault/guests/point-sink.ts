/** Destination of a courier's writes (the disk store or the memory store), and the vault's handle on that courier. */
import type { GuestLocation } from "../../../replication/core/journal/recovery-spec.ts";
import type { ToVault } from "../../core/wire/vault-wire.ts";
import type { OpenStore } from "./open-store.ts";
import type { GuestStore } from "../store/guest-store.ts";
import type { StoredPoint, NewPoint } from "../store/stored-point.ts";
import type { VaultRefusal } from "./vault-refusal.ts";

export type Hello = Extract<ToVault, { readonly tag: "hello" }>;

/** Couriers of the same node and term send from the same disks, so each may continue what the previous one began. */
export const formatSenderId = ({ node, term }: Hello): string => `${node} ${term}`;

/** Metadata of an arriving point that is not stored with it. `lastOf`: see `pointEnd`. */
export type PointArrival = { readonly lastOf: string | undefined; readonly incompressibleBytes: number };

/** The courier whose points the vault currently accepts. */
export interface ActiveCourier {
  /** Disconnects it with this reason. Resolves when its last write has ended. */
  disconnect(refusal: VaultRefusal): Promise<void>;
  /** Notifies it that another site now runs the guest. */
  supersede(): void;
  /** Announces a planned move to the vault's site, or cancels it with null. */
  sendLocation(location: GuestLocation | null): void;
}

/** Stores the points of a guest's disks, or of its memory. */
export interface PointSink {
  readonly store: OpenStore;
  /** The size of its points when last measured. */
  usedBytes: number;
  /**
   * Makes this the only active courier. Resolves with true if another courier sent before, so that the data received
   * since the latest point may be inconsistent with what follows.
   */
  registerCourier(courier: ActiveCourier, hello: Hello): Promise<boolean>;
  /**
   * Attributes all further writes to this courier. Call it only after another courier's writes were dropped: a vault
   * that exits in between would attribute them to this courier, and commit them in its next point.
   */
  recordSender(hello: Hello): Promise<void>;
  unregisterCourier(courier: ActiveCourier): void;
  commit(store: GuestStore, point: NewPoint, arrival: PointArrival): Promise<StoredPoint>;
}
