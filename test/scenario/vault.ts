/**
 * Simulated vault and couriers: the first copy takes three seconds, and a point is created whenever half of the RPO has
 * passed. Only the operator's reaction matters here; the real components have their own tests.
 */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { CourierReport, PointSummary } from "../../src/replication/core/journal/recovery-spec.ts";

type Order = NonNullable<GuestPair["spec"]["recovery"]>;
type Guest = { readonly points: PointSummary[]; copiedSeconds: number };

/** Superseded: somebody started the guests there. */
export type VaultState = "on" | "off" | "full" | "superseded";

export class SimulatedVault {
  state: VaultState = "on";
  copySeconds = 3;
  /** The message with which the vault refuses every courier. */
  refusal: string | undefined;
  readonly #guests = new Map<string, Guest>();
  /** The points that each courier last received, by guest and node. */
  readonly #receivedPoints = new Map<string, readonly PointSummary[]>();

  /** Advances this node's courier by one second. */
  send({ guest: { uid }, objectiveSeconds }: Order, node: string, nowMs: number): CourierReport {
    const guest = this.#guests.get(uid) ?? { points: [], copiedSeconds: 0 };
    this.#guests.set(uid, guest);
    if (this.state === "on" && this.refusal === undefined) {
      this.#storePoint(guest, objectiveSeconds, nowMs);
    }
    const key = `${uid} ${node}`;
    if (this.state !== "off") {
      this.#receivedPoints.set(key, [...guest.points]);
    }
    const points = this.#receivedPoints.get(key) ?? [];
    const error = this.#findError();
    return {
      state: this.#stateOf(points),
      points,
      ageSeconds: points[0] === undefined ? null : (nowMs - Date.parse(points[0].at)) / 1_000,
      backlogBytes: 0,
      sentBytes: 0,
      clockSkewMs: 0,
      ...(error === undefined ? {} : { trouble: error }),
    };
  }

  /** Removes this node's courier and its state. */
  removeCourier({ guest: { uid } }: Order, node: string): void {
    this.#receivedPoints.delete(`${uid} ${node}`);
  }

  #storePoint(guest: Guest, objectiveSeconds: number, nowMs: number): void {
    guest.copiedSeconds += 1;
    const [newest] = guest.points;
    const isDue = newest === undefined || nowMs - Date.parse(newest.at) >= 500 * objectiveSeconds;
    if (guest.copiedSeconds > this.copySeconds && isDue) {
      const at = new Date(nowMs).toISOString();
      guest.points.unshift({ number: guest.points.length + 1, at, kind: "Crash", bytes: 4_096 });
    }
  }

  #stateOf(points: readonly PointSummary[]): CourierReport["state"] {
    if (this.state === "superseded") {
      return "standsStill";
    }
    return this.state === "off" ? "connecting" : points.length === 0 ? "copying" : "current";
  }

  #findError(): CourierReport["trouble"] {
    switch (this.state) {
      case "on":
        return this.refusal === undefined ? undefined : { reason: "Refused", message: this.refusal };
      case "off":
        return { reason: "VaultUnreachable", message: "connection refused" };
      case "full":
        return { reason: "VaultFull", message: "the vault has no room, and what it keeps is locked" };
      case "superseded":
        return { reason: "Superseded", message: "admin started it there: the hall is flooded" };
    }
  }
}
