/**
 * Client for a guest's quorums: a single one, or a preferred and an alternate of which one is active (quorum-seat.ts).
 * Callers see one quorum, with the outcomes of quorum-connection.ts.
 *
 * The last active quorum is tried first, and its live record is trusted. The other is read only if the first has none
 * or does not respond. Initially both are read, because a quorum that returns after an override still has a record that
 * looks live: a reader of both trusts the newer one and freezes the other.
 */
import type { EngineConfig, QuorumSeatFigures } from "../../core/assignment.ts";
import {
  mayChangeRecord,
  type QuorumChange,
  type QuorumRecord,
  type QuorumRequest,
  type QuorumSeat,
} from "../../core/quorum-record.ts";
import { findSeat, isLive, otherSeat, type SeatFinding } from "../../core/quorum-seat.ts";
import { QuorumConnection, type RequestOutcome, type QuorumReading } from "./quorum-connection.ts";
import { QuorumFailure } from "./quorum-link.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import { type Endpoint } from "../../../lib/endpoint.ts";

/** The required subset of {@link QuorumConnection}. */
export type SeatConnection = Pick<
  QuorumConnection,
  "ask" | "read" | "reachable" | "problem" | "latencyMs" | "setEndpoints" | "close"
>;

export type QuorumSeatsOptions = {
  readonly preferred: SeatConnection;
  /** Undefined if the guest has only one quorum. */
  readonly alternate: SeatConnection | undefined;
  readonly node: string;
  /** Different for every process; it is part of the ids of requests. */
  readonly nonce: string;
};

/**
 * A move between quorums needs two rounds. Both sides may be making it, and then each finds once or twice that the
 * other was quicker.
 */
const ROUNDS_MAX = 4;

type Asked = Pick<QuorumRequest, "guest" | "expectedVersion" | "change">;
type Readings = { readonly [Seat in QuorumSeat]: QuorumReading };

export class QuorumSeats {
  readonly #options: QuorumSeatsOptions;
  #seat: QuorumSeat = "preferred";
  #isSure = false;
  /** A record below this version was superseded by an override, even if it looks live. */
  #versionMin = 0;

  constructor(options: QuorumSeatsOptions) {
    this.#options = options;
    this.#isSure = options.alternate === undefined;
  }

  /** Opens network connections to the quorums of a guest. */
  static open(
    { node, quorum, quorums }: Pick<EngineConfig, "node" | "quorum" | "quorums">,
    credentials: TlsCredentials,
    nonce: string,
  ): QuorumSeats {
    const alternate = quorums?.alternate ?? [];
    return new QuorumSeats({
      preferred: new QuorumConnection({ endpoints: quorum, credentials }),
      alternate: alternate.length === 0 ? undefined : new QuorumConnection({ endpoints: alternate, credentials }),
      node,
      nonce,
    });
  }

  get reachable(): boolean {
    return this.#inForce.reachable;
  }

  /** The human-readable reason that the active quorum is unreachable. */
  get problem(): string | undefined {
    const { problem } = this.#inForce;
    return problem === undefined || this.#options.alternate === undefined
      ? problem
      : `the ${this.#seat} quorum: ${problem}`;
  }

  figures(): readonly QuorumSeatFigures[] {
    const { preferred, alternate } = this.#options;
    const tell = (seat: QuorumSeat, connection: SeatConnection): QuorumSeatFigures => ({
      seat,
      reachable: connection.reachable,
      latencyMs: connection.latencyMs ?? null,
      inForce: seat === this.#seat,
    });
    return [tell("preferred", preferred), ...(alternate === undefined ? [] : [tell("alternate", alternate)])];
  }

  /** Replaces the replicas of the preferred quorum. */
  setEndpoints(endpoints: readonly Endpoint[]): void {
    this.#options.preferred.setEndpoints(endpoints);
  }

  async read(guest: string): Promise<QuorumReading> {
    const { preferred, alternate } = this.#options;
    if (alternate === undefined) {
      return preferred.read(guest);
    }
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      const known = this.#isSure ? await this.#inForce.read(guest) : undefined;
      if (known?.tag === "read" && this.#counts(known.record)) {
        void this.#reserve(known.record);
        return known;
      }
      const readings = await this.#readBoth(guest, alternate);
      const found = findSeat(readings);
      const reading = await this.#follow(guest, found, readings);
      if (reading !== undefined) {
        return reading;
      }
    }
    return unclear("it keeps moving between them");
  }

  async ask(request: QuorumRequest): Promise<RequestOutcome> {
    const outcome = await this.#askInForce(request);
    if (outcome.tag === "granted") {
      void this.#reserve(outcome.record);
    }
    return outcome;
  }

  /**
   * Reserves the VM's name for its two nodes at the inactive quorum. Otherwise a third node could put a newer record
   * there, which readers would follow. A primary reads its record periodically, which retries this.
   *
   * Returns why this node could not move the record there, if so.
   */
  async #reserve(record: QuorumRecord | undefined): Promise<string | undefined> {
    const { alternate, node } = this.#options;
    if (alternate === undefined || !isLive(record) || !mayChangeRecord(record, node)) {
      return undefined;
    }
    const seat = otherSeat(this.#seat);
    const reading = await this.#at(seat).read(record.guest);
    if (reading.tag === "unreachable") {
      return reading.failure.message;
    }
    return this.#reserveOver(reading.record, record, seat);
  }

  async #reserveOver(
    other: QuorumRecord | undefined,
    live: QuorumRecord,
    seat: QuorumSeat,
  ): Promise<string | undefined> {
    const { node } = this.#options;
    const { guest, owner, peer } = live;
    if (!mayChangeRecord(other, node)) {
      return `the ${seat} quorum has an outdated record of ${guest} that names other nodes: remove it from that quorum's store`;
    }
    const reserveWith = owner === node ? peer : owner;
    const expectedVersion = findVersionToReserve(other, live, reserveWith);
    if (expectedVersion === undefined) {
      return undefined;
    }
    const outcome = await this.#askAt(seat, {
      guest,
      expectedVersion,
      change: { tag: "moveAway", to: otherSeat(seat), reserveWith },
    });
    // An older quorum refuses reservations, and accepts the move without one.
    return outcome.tag === "unreachable" ? outcome.failure.message : undefined;
  }

  async #askInForce(request: QuorumRequest): Promise<RequestOutcome> {
    const first = await this.#inForce.ask(request);
    if (this.#options.alternate === undefined || this.#isWord(first)) {
      return first;
    }
    if (first.tag === "unreachable") {
      // The request was definitely not applied there, so the other quorum may be tried. Only the preferred quorum
      // creates the first record.
      const second = request.change.tag === "create" ? first : await this.#at(otherSeat(this.#seat)).ask(request);
      if (this.#isWord(second)) {
        this.#seat = second.tag === "unknown" ? this.#seat : otherSeat(this.#seat);
        return second;
      }
      if (second.tag === "unreachable") {
        return first;
      }
    }
    return judgeByReading(request, first, await this.read(request.guest));
  }

  /** Makes the other quorum active. Returns an error message, or undefined on success. */
  async move(guest: string, to: QuorumSeat): Promise<string | undefined> {
    if (this.#options.alternate === undefined) {
      return "the VM has only one quorum";
    }
    const { reachable, problem } = this.#at(to);
    if (!reachable) {
      return `the ${to} quorum cannot be reached from here, and would leave the VM without a quorum: ${problem ?? ""}`;
    }
    const reading = await this.read(guest);
    if (reading.tag === "unreachable") {
      return reading.failure.message;
    }
    const { record } = reading;
    if (this.#seat === to) {
      return undefined;
    }
    // A record that is frozen here and refused there would be active nowhere.
    return (await this.#reserve(record)) ?? (await this.#moveAway(guest, to, record?.version));
  }

  async #moveAway(guest: string, to: QuorumSeat, expectedVersion = 0): Promise<string | undefined> {
    const outcome = await this.#askAt(otherSeat(to), { guest, expectedVersion, change: { tag: "moveAway", to } });
    const after = await this.read(guest);
    return after.tag === "read" && this.#seat === to
      ? undefined
      : `the record was not moved: ${outcome.tag === "refused" ? outcome.reason : outcome.tag}`;
  }

  /**
   * Forces this node to be the owner; see Override in quorum-record.ts. If the active quorum does not respond, the
   * other one is used and stays active.
   */
  async force(guest: string, change: Extract<QuorumChange, { readonly tag: "force" }>): Promise<RequestOutcome> {
    const { preferred, alternate } = this.#options;
    const readings: Readings =
      alternate === undefined
        ? { preferred: await preferred.read(guest), alternate: unclear("there is none") }
        : await this.#readBoth(guest, alternate);
    const seat = chooseSeatToForce(readings, this.#options.node);
    const reading = readings[seat];
    if (reading.tag === "unreachable") {
      return reading;
    }
    const expectedVersion = reading.record?.version ?? 0;
    const outcome = await this.#askAt(seat, { guest, expectedVersion, change });
    if (outcome.tag === "granted") {
      this.#believe(seat);
      this.#versionMin = outcome.record.version;
    }
    return outcome;
  }

  close(): void {
    this.#options.preferred.close();
    this.#options.alternate?.close();
  }

  get #inForce(): SeatConnection {
    return this.#at(this.#seat);
  }

  #at(seat: QuorumSeat): SeatConnection {
    const { preferred, alternate } = this.#options;
    return seat === "alternate" && alternate !== undefined ? alternate : preferred;
  }

  async #readBoth(guest: string, alternate: SeatConnection): Promise<Readings> {
    const [ofPreferred, ofAlternate] = await Promise.all([this.#options.preferred.read(guest), alternate.read(guest)]);
    return { preferred: ofPreferred, alternate: ofAlternate };
  }

  /** Undefined if the record has to be read again. */
  async #follow(guest: string, found: SeatFinding, readings: Readings): Promise<QuorumReading | undefined> {
    switch (found.tag) {
      case "inForce":
        if (!this.#counts(found.record)) {
          return this.#sayUnknown(readings);
        }
        this.#believe(found.seat);
        this.#freeze(otherSeat(found.seat), readings);
        void this.#reserve(found.record);
        return { tag: "read", record: found.record };
      case "none":
        return { tag: "read", record: undefined };
      case "unknown":
        return this.#sayUnknown(readings);
      case "settle": {
        const change: QuorumChange = { tag: "settle", record: found.frozen };
        await this.#askAt(found.seat, { guest, expectedVersion: found.version, change });
        return undefined;
      }
    }
  }

  /** Returns true if the record is the active one as far as this side knows. Remembers any override in it. */
  #counts(record: QuorumRecord | undefined): boolean {
    if (!isLive(record) || record.version < this.#versionMin) {
      return false;
    }
    this.#versionMin = record.override === undefined ? this.#versionMin : record.version;
    return true;
  }

  /** Returns true if the outcome is valid regardless of the other quorum. */
  #isWord(outcome: RequestOutcome): boolean {
    return outcome.tag === "refused" ? this.#counts(outcome.record) : outcome.tag !== "unreachable";
  }

  #believe(seat: QuorumSeat): void {
    this.#seat = seat;
    this.#isSure = true;
  }

  /** Freezes the record at a quorum that came back after an override, so that a side that reaches only it is not misled. */
  #freeze(seat: QuorumSeat, readings: Readings): void {
    const reading = readings[seat];
    if (reading.tag === "read" && isLive(reading.record)) {
      const { guest, version } = reading.record;
      void this.#askAt(seat, { guest, expectedVersion: version, change: { tag: "moveAway", to: otherSeat(seat) } });
    }
  }

  #sayUnknown({ preferred, alternate }: Readings): QuorumReading {
    const silent = [preferred, alternate].find(({ tag }) => tag === "unreachable");
    return silent?.tag === "unreachable" ? silent : unclear("neither has the current one");
  }

  #askAt(seat: QuorumSeat, { guest, expectedVersion, change }: Asked): Promise<RequestOutcome> {
    const { node, nonce } = this.#options;
    const requestId = `${nonce}:${expectedVersion}:${change.tag}:${seat}`;
    return this.#at(seat).ask({ guest, by: node, requestId, expectedVersion, change });
  }
}

/** Undefined if the other quorum knows the peer already, or if the record has moved there meanwhile. */
function findVersionToReserve(other: QuorumRecord | undefined, live: QuorumRecord, peer: string): number | undefined {
  if (other === undefined) {
    return 0;
  }
  const isOutdated = other.movedTo !== undefined && other.version < live.version && !mayChangeRecord(other, peer);
  return isOutdated ? other.version : undefined;
}

function chooseSeatToForce(readings: Readings, node: string): QuorumSeat {
  const found = findSeat(readings);
  if (found.tag === "settle") {
    const target = readings[found.seat];
    return target.tag === "read" && mayChangeRecord(target.record, node) ? found.seat : otherSeat(found.seat);
  }
  if (found.tag === "inForce") {
    return found.seat;
  }
  return readings.preferred.tag === "read" ? "preferred" : "alternate";
}

/**
 * Infers the outcome of a request that neither quorum decided from a later read. `first` is the response of the quorum
 * that seemed active. An earlier copy of the request may be in flight, or may have been granted.
 */
function judgeByReading(
  { expectedVersion }: QuorumRequest,
  first: RequestOutcome,
  reading: QuorumReading,
): RequestOutcome {
  if (reading.tag === "unreachable") {
    // Freezing a record takes one version; if there are more, one of them may be this request's.
    const mayBeDone = first.tag === "refused" && (first.record?.version ?? 0) > expectedVersion + 1;
    return mayBeDone ? { tag: "unknown", why: reading.failure.message } : reading;
  }
  const { record } = reading;
  if (record?.version === expectedVersion) {
    return first.tag === "unreachable" ? first : unclear("the request went to the inactive one");
  }
  return { tag: "refused", reason: record === undefined ? "NoRecord" : "VersionMismatch", record };
}

function unclear(why: string): { readonly tag: "unreachable"; readonly failure: QuorumFailure } {
  const says = `cannot determine which of the two quorums holds the VM's record: ${why}`;
  return { tag: "unreachable", failure: new QuorumFailure({ code: "StoreUnavailable" }, says) };
}
