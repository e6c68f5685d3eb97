/** What a courier fills at a vault, and what the vault wants of the courier that it listens to. */
import { type Whereabouts } from "../../../replication/core/journal/recovery-order.ts";
import { type ToVault } from "../../core/wire/vault-wire.ts";
import { type OpenStore } from "./open-store.ts";
import { type GuestStore } from "../store/guest-store.ts";
import { type StoredPoint, type NewPoint } from "../store/stored-point.ts";
import { type VaultRefusal } from "./vault-refusal.ts";

export type Hello = Extract<ToVault, { readonly tag: "hello" }>;

/** Couriers of the same node and term send from the same disks, so each may continue what the previous one began. */
export const nameSender = ({ node, term }: Hello): string => `${node} ${term}`;

/** What is known of a point when it arrives, and is not stored with it. `lastOf`: see `pointEnd`. */
export type PointArrival = { readonly lastOf: string | undefined; readonly incompressibleBytes: number };

/** The courier whose points the vault currently accepts. */
export interface ActiveCourier {
  /** Disconnects it with this reason. Resolves when its last write has ended. */
  leave(refusal: VaultRefusal): Promise<void>;
  /** Another site runs the guest by now. */
  supersede(): void;
  /** Tells the courier that the guest is to move to the vault's site, or with null that it no longer is. */
  tellSite(elsewhere: Whereabouts | null): void;
}

/** What couriers fill: the points of a guest's disks, or of its memory. */
export interface PointSink {
  readonly store: OpenStore;
  /** The size of its points when last measured. */
  usedBytes: number;
  /**
   * Listens only to this courier from now on. Resolves with true if another courier sent before, so that what arrived
   * since the newest point may not fit what comes now.
   */
  seat(courier: ActiveCourier, hello: Hello): Promise<boolean>;
  /**
   * Records that what is written from now on is this courier's. Call it only after another courier's writes were
   * dropped: a vault that ends in between would take them for this courier's, and keep them in its next point.
   */
  noteSender(hello: Hello): Promise<void>;
  unseat(courier: ActiveCourier): void;
  keep(store: GuestStore, point: NewPoint, arrival: PointArrival): Promise<StoredPoint>;
}
