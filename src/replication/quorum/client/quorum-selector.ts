/**
 * Client for a guest's quorums: a single one, or a preferred and an alternate of which one is active (active-quorum.ts).
 * Callers see one quorum, with the outcomes of quorum-connection.ts.
 *
 * The last active quorum is tried first, and its live record is trusted. The other is read only if the first has none
 * or does not respond. Initially both are read, because a quorum that returns after an override still has a record that
 * looks live: a reader of both trusts the newer one and freezes the other.
 */
import type { EngineConfig, QuorumStats } from "../../core/assignment.ts";
import {
  mayChangeRecord,
  type QuorumChange,
  type QuorumRecord,
  type QuorumRequest,
  type QuorumName,
} from "../../core/quorum-record.ts";
import { findActiveQuorum, isLive, otherQuorum, type ActiveQuorumResult } from "../../core/active-quorum.ts";
import { QuorumConnection, type RequestOutcome, type QuorumReading } from "./quorum-connection.ts";
import { QuorumFailure } from "./quorum-link.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import type { Endpoint } from "../../../lib/endpoint.ts";

/** The required subset of {@link QuorumConnection}. */
export type SelectorConnection = Pick<
  QuorumConnection,
  "submit" | "read" | "reachable" | "problem" | "latencyMs" | "pair" | "setEndpoints" | "close"
>;

export type QuorumSelectorOptions = {
  readonly preferred: SelectorConnection;
  /** Undefined if the guest has only one quorum. */
  readonly alternate: SelectorConnection | undefined;
  readonly node: string;
  /** Different for every process; it is part of the ids of requests. */
  readonly nonce: string;
};

/**
 * A move between quorums needs two rounds. Both sides may be making it, and then each finds once or twice that the
 * other was quicker.
 */
const ROUNDS_MAX = 4;

type ChangeRequest = Pick<QuorumRequest, "guest" | "expectedVersion" | "change">;
type Readings = { readonly [Name in QuorumName]: QuorumReading };

export class QuorumSelector {
  readonly #options: QuorumSelectorOptions;
  #quorum: QuorumName = "preferred";
  #isActiveKnown = false;
  /** A record below this version was superseded by an override, even if it looks live. */
  #versionMin = 0;

  constructor(options: QuorumSelectorOptions) {
    this.#options = options;
    this.#isActiveKnown = options.alternate === undefined;
  }

  /** Opens network connections to the quorums of a guest. */
  static open(
    { node, quorum, quorums }: Pick<EngineConfig, "node" | "quorum" | "quorums">,
    credentials: TlsCredentials,
    nonce: string,
  ): QuorumSelector {
    const alternate = quorums?.alternate ?? [];
    return new QuorumSelector({
      preferred: new QuorumConnection({ endpoints: quorum, credentials }),
      alternate: alternate.length === 0 ? undefined : new QuorumConnection({ endpoints: alternate, credentials }),
      node,
      nonce,
    });
  }

  get reachable(): boolean {
    return this.#activeConnection.reachable;
  }

  /** The human-readable reason that the active quorum is unreachable. */
  get problem(): string | undefined {
    const { problem } = this.#activeConnection;
    return problem === undefined || this.#options.alternate === undefined
      ? problem
      : `the ${this.#quorum} quorum: ${problem}`;
  }

  stats(): readonly QuorumStats[] {
    const { preferred, alternate } = this.#options;
    const toStats = (quorum: QuorumName, connection: SelectorConnection): QuorumStats => ({
      seat: quorum,
      reachable: connection.reachable,
      latencyMs: connection.latencyMs ?? null,
      inForce: quorum === this.#quorum,
      pair: connection.pair,
    });
    return [toStats("preferred", preferred), ...(alternate === undefined ? [] : [toStats("alternate", alternate)])];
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
      const known = this.#isActiveKnown ? await this.#activeConnection.read(guest) : undefined;
      if (known?.tag === "read" && this.#acceptRecord(known.record)) {
        void this.#reserve(known.record);
        return known;
      }
      const readings = await this.#readBoth(guest, alternate);
      const found = findActiveQuorum(readings);
      const reading = await this.#resolve(guest, found, readings);
      if (reading !== undefined) {
        return reading;
      }
    }
    return undetermined("it keeps moving between them");
  }

  async submit(request: QuorumRequest): Promise<RequestOutcome> {
    const outcome = await this.#submitToActive(request);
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
    const quorum = otherQuorum(this.#quorum);
    const reading = await this.#connectionTo(quorum).read(record.guest);
    if (reading.tag === "unreachable") {
      return reading.failure.message;
    }
    return this.#writeReservation(reading.record, record, quorum);
  }

  async #writeReservation(
    other: QuorumRecord | undefined,
    live: QuorumRecord,
    quorum: QuorumName,
  ): Promise<string | undefined> {
    const { node } = this.#options;
    const { guest, owner, peer } = live;
    if (!mayChangeRecord(other, node)) {
      return `the ${quorum} quorum has an outdated record of ${guest} that names other nodes: remove it from that quorum's store`;
    }
    const reserveWith = owner === node ? peer : owner;
    const expectedVersion = findVersionToReserve(other, live, reserveWith);
    if (expectedVersion === undefined) {
      return undefined;
    }
    const outcome = await this.#submitTo(quorum, {
      guest,
      expectedVersion,
      change: { tag: "moveAway", to: otherQuorum(quorum), reserveWith },
    });
    // A refusal means that the record there has just changed. The next read evaluates it again.
    return outcome.tag === "unreachable" ? outcome.failure.message : undefined;
  }

  async #submitToActive(request: QuorumRequest): Promise<RequestOutcome> {
    const first = await this.#activeConnection.submit(request);
    if (this.#options.alternate === undefined || this.#isAuthoritative(first)) {
      return first;
    }
    if (first.tag === "unreachable") {
      // The request was definitely not applied there, so the other quorum may be tried. Only the preferred quorum
      // creates the first record.
      const second =
        request.change.tag === "create" ? first : await this.#connectionTo(otherQuorum(this.#quorum)).submit(request);
      if (this.#isAuthoritative(second)) {
        this.#quorum = second.tag === "unknown" ? this.#quorum : otherQuorum(this.#quorum);
        return second;
      }
      if (second.tag === "unreachable") {
        return first;
      }
    }
    return inferOutcome(request, first, await this.read(request.guest));
  }

  /** Makes the other quorum active. Returns an error message, or undefined on success. */
  async move(guest: string, to: QuorumName): Promise<string | undefined> {
    if (this.#options.alternate === undefined) {
      return "the VM has only one quorum";
    }
    const { reachable, problem } = this.#connectionTo(to);
    if (!reachable) {
      return `the ${to} quorum cannot be reached from here, and would leave the VM without a quorum: ${problem ?? ""}`;
    }
    const reading = await this.read(guest);
    if (reading.tag === "unreachable") {
      return reading.failure.message;
    }
    const { record } = reading;
    if (this.#quorum === to) {
      return undefined;
    }
    // A record that is frozen here and refused there would be active nowhere.
    return (await this.#reserve(record)) ?? (await this.#moveAway(guest, to, record?.version));
  }

  async #moveAway(guest: string, to: QuorumName, expectedVersion = 0): Promise<string | undefined> {
    const outcome = await this.#submitTo(otherQuorum(to), { guest, expectedVersion, change: { tag: "moveAway", to } });
    const after = await this.read(guest);
    return after.tag === "read" && this.#quorum === to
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
        ? { preferred: await preferred.read(guest), alternate: undetermined("there is none") }
        : await this.#readBoth(guest, alternate);
    const quorum = chooseQuorumToForce(readings, this.#options.node);
    const reading = readings[quorum];
    if (reading.tag === "unreachable") {
      return reading;
    }
    const expectedVersion = reading.record?.version ?? 0;
    const outcome = await this.#submitTo(quorum, { guest, expectedVersion, change });
    if (outcome.tag === "granted") {
      this.#setActive(quorum);
      this.#versionMin = outcome.record.version;
    }
    return outcome;
  }

  close(): void {
    this.#options.preferred.close();
    this.#options.alternate?.close();
  }

  get #activeConnection(): SelectorConnection {
    return this.#connectionTo(this.#quorum);
  }

  #connectionTo(quorum: QuorumName): SelectorConnection {
    const { preferred, alternate } = this.#options;
    return quorum === "alternate" && alternate !== undefined ? alternate : preferred;
  }

  async #readBoth(guest: string, alternate: SelectorConnection): Promise<Readings> {
    const [preferredReading, alternateReading] = await Promise.all([
      this.#options.preferred.read(guest),
      alternate.read(guest),
    ]);
    return { preferred: preferredReading, alternate: alternateReading };
  }

  /** Undefined if the record has to be read again. */
  async #resolve(guest: string, found: ActiveQuorumResult, readings: Readings): Promise<QuorumReading | undefined> {
    switch (found.tag) {
      case "inForce":
        if (!this.#acceptRecord(found.record)) {
          return this.#unknownReading(readings);
        }
        this.#setActive(found.quorum);
        this.#freeze(otherQuorum(found.quorum), readings);
        void this.#reserve(found.record);
        return { tag: "read", record: found.record };
      case "none":
        return { tag: "read", record: undefined };
      case "unknown":
        return this.#unknownReading(readings);
      case "settle": {
        const change: QuorumChange = { tag: "settle", record: found.frozen };
        await this.#submitTo(found.quorum, { guest, expectedVersion: found.version, change });
        return undefined;
      }
    }
  }

  /** Returns true if the record is the active one as far as this side knows. Remembers any override in it. */
  #acceptRecord(record: QuorumRecord | undefined): boolean {
    if (!isLive(record) || record.version < this.#versionMin) {
      return false;
    }
    this.#versionMin = record.override === undefined ? this.#versionMin : record.version;
    return true;
  }

  /** Returns true if the outcome is valid regardless of the other quorum. */
  #isAuthoritative(outcome: RequestOutcome): boolean {
    return outcome.tag === "refused" ? this.#acceptRecord(outcome.record) : outcome.tag !== "unreachable";
  }

  #setActive(quorum: QuorumName): void {
    this.#quorum = quorum;
    this.#isActiveKnown = true;
  }

  /** Freezes the record at a quorum that came back after an override, so that a side that reaches only it is not misled. */
  #freeze(quorum: QuorumName, readings: Readings): void {
    const reading = readings[quorum];
    if (reading.tag === "read" && isLive(reading.record)) {
      const { guest, version } = reading.record;
      void this.#submitTo(quorum, {
        guest,
        expectedVersion: version,
        change: { tag: "moveAway", to: otherQuorum(quorum) },
      });
    }
  }

  #unknownReading({ preferred, alternate }: Readings): QuorumReading {
    const failed = [preferred, alternate].find(({ tag }) => tag === "unreachable");
    return failed?.tag === "unreachable" ? failed : undetermined("neither has the current one");
  }

  #submitTo(quorum: QuorumName, { guest, expectedVersion, change }: ChangeRequest): Promise<RequestOutcome> {
    const { node, nonce } = this.#options;
    const requestId = `${nonce}:${expectedVersion}:${change.tag}:${quorum}`;
    return this.#connectionTo(quorum).submit({ guest, by: node, requestId, expectedVersion, change });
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

function chooseQuorumToForce(readings: Readings, node: string): QuorumName {
  const found = findActiveQuorum(readings);
  if (found.tag === "settle") {
    const target = readings[found.quorum];
    return target.tag === "read" && mayChangeRecord(target.record, node) ? found.quorum : otherQuorum(found.quorum);
  }
  if (found.tag === "inForce") {
    return found.quorum;
  }
  return readings.preferred.tag === "read" ? "preferred" : "alternate";
}

/**
 * Infers the outcome of a request that neither quorum decided from a later read. `first` is the response of the quorum
 * that seemed active. An earlier copy of the request may be in flight, or may have been granted.
 */
function inferOutcome(
  { expectedVersion }: QuorumRequest,
  first: RequestOutcome,
  reading: QuorumReading,
): RequestOutcome {
  if (reading.tag === "unreachable") {
    // Freezing a record takes one version; if there are more, one of them may be this request's.
    const mayBeApplied = first.tag === "refused" && (first.record?.version ?? 0) > expectedVersion + 1;
    return mayBeApplied ? { tag: "unknown", why: reading.failure.message } : reading;
  }
  const { record } = reading;
  if (record?.version === expectedVersion) {
    return first.tag === "unreachable" ? first : undetermined("the request went to the inactive one");
  }
  return { tag: "refused", reason: record === undefined ? "NoRecord" : "VersionMismatch", record };
}

function undetermined(why: string): { readonly tag: "unreachable"; readonly failure: QuorumFailure } {
  const message = `cannot determine which of the two quorums holds the VM's record: ${why}`;
  return { tag: "unreachable", failure: new QuorumFailure({ code: "StoreUnavailable" }, message) };
}
