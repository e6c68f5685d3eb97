/** The client for two quorums must behave like a single quorum despite delays, outages, losses and duplicates. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { aRecord, listChangesBy } from "../../../../test/fixtures/quorum/records.ts";
import { Random } from "../../../lib/random.ts";
import {
  decideQuorumRequest,
  type QuorumRecord,
  type QuorumRequest,
  type QuorumName,
} from "../../core/quorum-record.ts";
import { isLive } from "../../core/active-quorum.ts";
import type { RequestOutcome, QuorumReading } from "./quorum-connection.ts";
import { QuorumFailure } from "./quorum-link.ts";
import { QuorumSelector, type SelectorConnection } from "./quorum-selector.ts";

const GUEST = "web";
const silent = { tag: "unreachable", failure: new QuorumFailure({ code: "StoreUnavailable" }, "silent") } as const;

/** One quorum; `onChanged` sees every change the moment it is durable. */
class Store {
  record: QuorumRecord | undefined;
  isUp = true;
  onChanged: (record: QuorumRecord, request: QuorumRequest) => void = () => undefined;

  apply(request: QuorumRequest): RequestOutcome {
    const decision = decideQuorumRequest(this.record, request);
    if (decision.tag === "granted" && decision.changed) {
      this.record = decision.record;
      this.onChanged(decision.record, request);
    }
    return decision;
  }
}

type FaultProfile = { readonly random: Random; readonly faultRate: number };

/** A node's connection to it, with the worst behaviour that QuorumConnection's contract allows. */
class FakeConnection implements SelectorConnection {
  readonly pair = undefined;
  isCut = false;
  readonly latencyMs = 1;
  readonly #store: Store;
  readonly #faults: FaultProfile | undefined;

  constructor(store: Store, faults?: FaultProfile) {
    this.#store = store;
    this.#faults = faults;
  }

  get reachable(): boolean {
    return this.#store.isUp && !this.isCut;
  }

  get problem(): string | undefined {
    return this.reachable ? undefined : "silent";
  }

  setEndpoints(): void {
    // There is only one.
  }

  close(): void {
    // Nothing is open.
  }

  async submit(request: QuorumRequest): Promise<RequestOutcome> {
    await this.#pass();
    if (!this.reachable) {
      return silent;
    }
    if (this.#is(0.1)) {
      // The request arrives after the caller has timed out.
      void this.#pass(20).then(() => this.#store.isUp && this.#store.apply(request));
      return { tag: "unknown", why: "lost" };
    }
    const outcome = this.#store.apply(request);
    if (this.#is(0.1)) {
      void this.#pass(20).then(() => this.#store.isUp && this.#store.apply(request));
    }
    await this.#pass();
    return this.#is(0.1) ? { tag: "unknown", why: "the answer is lost" } : outcome;
  }

  async read(): Promise<QuorumReading> {
    await this.#pass();
    if (!this.reachable || this.#is(0.1)) {
      return silent;
    }
    const { record } = this.#store;
    await this.#pass();
    return { tag: "read", record };
  }

  #is(chance: number): boolean {
    return this.#faults?.random.chance(chance * this.#faults.faultRate) ?? false;
  }

  async #pass(turns = 4): Promise<void> {
    const count = this.#faults?.random.below(turns) ?? 0;
    for (let turn = 0; turn <= count; turn += 1) {
      await Promise.resolve();
    }
  }
}

type Node = { readonly selector: QuorumSelector; readonly connections: Readonly<Record<QuorumName, FakeConnection>> };

class Fixture {
  readonly stores: Readonly<Record<QuorumName, Store>> = { preferred: new Store(), alternate: new Store() };
  #requestsCount = 0;

  open(node: string, faults?: FaultProfile): Node {
    const connections = {
      preferred: new FakeConnection(this.stores.preferred, faults),
      alternate: new FakeConnection(this.stores.alternate, faults),
    };
    this.#requestsCount += 1;
    return {
      connections,
      selector: new QuorumSelector({ ...connections, node, nonce: `${node}${this.#requestsCount}` }),
    };
  }

  request(by: string, expectedVersion: number, change: QuorumRequest["change"]): QuorumRequest {
    this.#requestsCount += 1;
    return { guest: GUEST, by, requestId: `${by}:${this.#requestsCount}`, expectedVersion, change };
  }
}

async function setUp(): Promise<{ readonly fixture: Fixture; readonly a: Node; readonly b: Node }> {
  const fixture = new Fixture();
  const [a, b] = [fixture.open("a"), fixture.open("b")];
  expect(await a.selector.read(GUEST)).toEqual({ tag: "read", record: undefined });
  await a.selector.submit(fixture.request("a", 0, { tag: "create", peer: "b" }));
  await a.selector.submit(fixture.request("a", 1, { tag: "declareInSync", epoch: 5 }));
  return { fixture, a, b };
}

describe("two quorums", () => {
  test("the record is created only at the preferred one", async () => {
    const { fixture, a } = await setUp();
    expect(fixture.stores.preferred.record).toMatchObject({ version: 2, owner: "a", peerState: "InSync" });
    expect(isLive(fixture.stores.alternate.record)).toBe(false);
    expect(a.selector.stats()).toEqual([
      { seat: "preferred", reachable: true, latencyMs: 1, inForce: true },
      { seat: "alternate", reachable: true, latencyMs: 1, inForce: false },
    ]);
    const without = new Fixture();
    without.stores.preferred.isUp = false;
    const { selector } = without.open("a");
    expect(await selector.submit(without.request("a", 0, { tag: "create", peer: "b" }))).toMatchObject({
      tag: "unreachable",
    });
    expect(without.stores.alternate.record).toBeUndefined();
  });

  test("a move preserves the record, and a request to the old quorum returns the new version", async () => {
    const { fixture, a, b } = await setUp();
    expect(await a.selector.move(GUEST, "alternate")).toBeUndefined();
    expect(fixture.stores.preferred.record).toMatchObject({ version: 3, movedTo: "alternate" });
    expect(fixture.stores.alternate.record).toMatchObject({
      version: 4,
      owner: "a",
      peer: "b",
      peerState: "InSync",
      epoch: 5,
    });
    const takeOver = (version: number): Promise<RequestOutcome> =>
      b.selector.submit(fixture.request("b", version, { tag: "takeOver" }));
    expect(await takeOver(2)).toMatchObject({ tag: "refused", reason: "VersionMismatch", record: { version: 4 } });
    expect(await takeOver(4)).toMatchObject({ tag: "granted", record: { owner: "b", term: 2 } });
    expect(b.selector.stats()[1]).toMatchObject({ inForce: true });
    fixture.stores.alternate.isUp = false;
    expect(await b.selector.read(GUEST)).toMatchObject({ tag: "unreachable" });
    fixture.stores.alternate.isUp = true;
    expect(await b.selector.move(GUEST, "preferred")).toBeUndefined();
    expect(await a.selector.read(GUEST)).toMatchObject({ tag: "read", record: { owner: "b", version: 7 } });
  });

  test("a site that cannot reach the previously active one continues with the new one", async () => {
    const { fixture, a, b } = await setUp();
    b.connections.preferred.isCut = true;
    expect(await b.selector.move(GUEST, "alternate")).toBe("silent");
    expect(await a.selector.move(GUEST, "alternate")).toBeUndefined();
    expect(await b.selector.move(GUEST, "alternate")).toBeUndefined();
    expect(await b.selector.submit(fixture.request("b", 4, { tag: "takeOver" }))).toMatchObject({ tag: "granted" });
  });

  test("without the active one, nothing is decided or moved", async () => {
    const { fixture, a, b } = await setUp();
    fixture.stores.preferred.isUp = false;
    expect(await b.selector.submit(fixture.request("b", 2, { tag: "takeOver" }))).toMatchObject({ tag: "unreachable" });
    expect(await a.selector.move(GUEST, "alternate")).toBe("silent");
    expect(isLive(fixture.stores.alternate.record)).toBe(false);
  });

  test("the record is not moved to an unreachable quorum", async () => {
    const { fixture, a } = await setUp();
    fixture.stores.alternate.isUp = false;
    expect(await a.selector.move(GUEST, "alternate")).toEqual(textWith());
    expect(fixture.stores.preferred.record?.movedTo).toBeUndefined();
  });

  test("the next reader finishes an incomplete move", async () => {
    const { fixture, a, b } = await setUp();
    fixture.stores.preferred.apply(fixture.request("a", 2, { tag: "moveAway", to: "alternate" }));
    expect(await b.selector.submit(fixture.request("b", 2, { tag: "takeOver" }))).toMatchObject({
      tag: "refused",
      record: { version: 4, owner: "a" },
    });
    expect(await a.selector.read(GUEST)).toMatchObject({ tag: "read", record: { version: 4 } });
  });

  test("after an override, a quorum that returns is ignored", async () => {
    const { fixture, b } = await setUp();
    fixture.stores.preferred.isUp = false;
    const override = { who: "admin", why: "it burnt down", at: "2026-01-31T08:30:00Z" };
    const forced = await b.selector.force(GUEST, { tag: "force", peer: "a", term: 1, override });
    expect(forced).toMatchObject({
      tag: "granted",
      record: { owner: "b", peer: "a", term: 2, override: { who: "admin" } },
    });
    expect(fixture.stores.alternate.record?.version).toBeGreaterThan(1_000_000);
    fixture.stores.preferred.isUp = true;
    const again = fixture.open("a");
    expect(await again.selector.read(GUEST)).toMatchObject({ tag: "read", record: { owner: "b" } });
    expect(fixture.stores.preferred.record).toMatchObject({ movedTo: "alternate" });
  });

  test("the forced owner ignores it even while only that quorum responds", async () => {
    const { fixture, b } = await setUp();
    fixture.stores.preferred.isUp = false;
    const override = { who: "admin", why: "it burnt down", at: "2026-01-31T08:30:00Z" };
    await b.selector.force(GUEST, { tag: "force", peer: "a", term: 1, override });
    const request = fixture.request("b", fixture.stores.alternate.record?.version ?? 0, { tag: "runAlone" });
    fixture.stores.preferred.isUp = true;
    b.connections.alternate.isCut = true;
    expect([(await b.selector.submit(request)).tag, (await b.selector.read(GUEST)).tag]).toEqual([
      "unreachable",
      "unreachable",
    ]);
    b.connections.alternate.isCut = false;
    expect(await b.selector.submit(request)).toMatchObject({ tag: "granted" });
  });

  test("a request that may still arrive is not reported as refused because the record could be read", async () => {
    const { fixture, b } = await setUp();
    b.connections.preferred.submit = async () => silent;
    expect(await b.selector.submit(fixture.request("b", 2, { tag: "takeOver" }))).toMatchObject({ tag: "unreachable" });
  });

  test("a request that may have been granted before the record was frozen is not reported as unapplied", async () => {
    const { fixture, b } = await setUp();
    const request = fixture.request("b", 2, { tag: "takeOver" });
    fixture.stores.preferred.apply(request);
    fixture.stores.preferred.apply(fixture.request("a", 3, { tag: "moveAway", to: "alternate" }));
    fixture.stores.alternate.isUp = false;
    expect(await b.selector.submit(request)).toMatchObject({ tag: "unknown" });
  });

  test("an overridden record is also ignored while the forced record is moved back to its quorum", async () => {
    const { fixture, b } = await setUp();
    fixture.stores.preferred.isUp = false;
    const override = { who: "admin", why: "it burnt down", at: "2026-01-31T08:30:00Z" };
    await b.selector.force(GUEST, { tag: "force", peer: "a", term: 1, override });
    fixture.stores.preferred.isUp = true;
    expect(await b.selector.move(GUEST, "preferred")).toBeUndefined();
    expect(fixture.stores.preferred.record).toMatchObject({ owner: "b", term: 2, peerState: "Stale" });
    expect(fixture.stores.alternate.record).toMatchObject({ movedTo: "preferred" });
    expect(await fixture.open("a").selector.read(GUEST)).toMatchObject({ tag: "read", record: { owner: "b" } });
  });
});

describe("the inactive quorum", () => {
  const force = { tag: "force", peer: "c", term: 9, override: { who: "admin", why: "fire", at: "now" } } as const;

  /** Moves the record to the alternate quorum, and replaces a and b by c and d there. */
  async function replaceBoth(isPreferredUp: boolean): Promise<Fixture> {
    const { fixture, a } = await setUp();
    await a.selector.move(GUEST, "alternate");
    fixture.stores.preferred.isUp = isPreferredUp;
    for (const [by, change] of [
      ["a", { tag: "replacePeer", peer: "c" }],
      ["a", { tag: "declareInSync", epoch: 6 }],
      ["c", { tag: "takeOver" }],
      ["c", { tag: "replacePeer", peer: "d" }],
    ] as const) {
      const { selector } = fixture.open(by);
      await selector.read(GUEST);
      await selector.submit(fixture.request(by, fixture.stores.alternate.record?.version ?? 0, change));
      await nextTurn();
    }
    fixture.stores.preferred.isUp = true;
    return fixture;
  }

  test("refuses a third node, although the record was never there", async () => {
    const { fixture } = await setUp();
    await nextTurn();
    for (const change of listChangesBy("c", aRecord({ guest: GUEST }))) {
      expect(fixture.stores.alternate.apply(fixture.request("c", 0, change)).tag).toBe("refused");
    }
  });

  test("gets its reservation back when its store was lost", async () => {
    const { fixture, a } = await setUp();
    await nextTurn();
    fixture.stores.alternate.record = undefined;
    await a.selector.read(GUEST);
    await nextTurn();
    expect(fixture.stores.alternate.record).toMatchObject({ reservedFor: ["a", "b"] });
  });

  test("does not present a reservation as the record that the other one has lost", async () => {
    const { fixture, a } = await setUp();
    await nextTurn();
    fixture.stores.preferred.record = undefined;
    expect(await a.selector.read(GUEST)).toEqual({ tag: "read", record: undefined });
  });

  test("refuses replaced nodes and accepts their successors", async () => {
    const fixture = await replaceBoth(true);
    expect(fixture.stores.preferred.apply(fixture.request("a", 3, force)).tag).toBe("refused");
    expect(await fixture.open("d").selector.move(GUEST, "preferred")).toBeUndefined();
    expect(fixture.stores.preferred.record).toMatchObject({ owner: "c", peer: "d", movedTo: undefined });
  });

  test("is not moved to if it missed the replacement of both nodes, until its record is removed", async () => {
    const fixture = await replaceBoth(false);
    expect(await fixture.open("d").selector.move(GUEST, "preferred")).toBeDefined();
    expect(isLive(fixture.stores.alternate.record)).toBe(true);
    fixture.stores.preferred.record = undefined;
    expect(await fixture.open("d").selector.move(GUEST, "preferred")).toBeUndefined();
  });

  test("does not block an override if the stored record is frozen for such a move", async () => {
    const fixture = await replaceBoth(false);
    fixture.stores.alternate.apply(fixture.request("c", 8, { tag: "moveAway", to: "preferred" }));
    expect(fixture.stores.alternate.record?.movedTo).toBe("preferred");
    expect(await fixture.open("d").selector.force(GUEST, force)).toMatchObject({ tag: "granted" });
    expect(await fixture.open("c").selector.read(GUEST)).toMatchObject({ record: { owner: "d" } });
  });
});

describe("under random faults", () => {
  const runs = Array.from({ length: 400 }, (_, seed) => seed);

  test(`two sides that send requests, move, lose responses and restart change one record, ${runs.length} times`, async () => {
    let granted = 0;
    let moved = 0;
    for (const seed of runs) {
      const found = await runRandomFaults(seed);
      granted += found.granted;
      moved += found.moved;
    }
    expect(granted).toBeGreaterThan(runs.length);
    expect(moved).toBeGreaterThan(runs.length);
  });
});

async function runRandomFaults(seed: number): Promise<{ readonly granted: number; readonly moved: number }> {
  const random = new Random(seed);
  const faults = { random, faultRate: random.chance(0.3) ? 0 : 1 };
  const fixture = new Fixture();
  const count = { granted: 0, moved: 0 };
  watchInvariants(fixture, seed, count);
  fixture.stores.preferred.apply(fixture.request("a", 0, { tag: "create", peer: "b" }));
  await Promise.all(
    (["a", "b"] as const).map(async (node) => {
      let { selector, connections } = fixture.open(node, faults);
      for (let turn = 0; turn < 25; turn += 1) {
        if (random.chance(0.1)) {
          ({ selector, connections } = fixture.open(node, faults)); // A new process has no cached state.
        }
        connections.preferred.isCut = random.chance(0.2 * faults.faultRate);
        connections.alternate.isCut = random.chance(0.2 * faults.faultRate);
        if (random.chance(0.3)) {
          await selector.move(GUEST, random.chance(0.5) ? "alternate" : "preferred");
          continue;
        }
        const reading = await selector.read(GUEST);
        const record = reading.tag === "read" ? reading.record : undefined;
        if (reading.tag === "read" && record === undefined) {
          throw new Error(`seed ${seed}: ${node} believes that there is no record`);
        }
        if (record !== undefined) {
          const change: QuorumRequest["change"] =
            record.owner === node ? { tag: "declareInSync", epoch: turn } : { tag: "takeOver" };
          await selector.submit(fixture.request(node, record.version, change));
        }
      }
    }),
  );
  return count;
}

/** Checks that at most one quorum is active, and that their changes form the history of a single record. */
function watchInvariants({ stores }: Fixture, seed: number, count: { granted: number; moved: number }): void {
  let last: QuorumRecord | undefined;
  const check = (record: QuorumRecord, { change, by }: QuorumRequest): void => {
    if (record.reservedFor !== undefined) {
      return;
    }
    const { preferred, alternate } = stores;
    const wrong =
      isLive(preferred.record) && isLive(alternate.record)
        ? "both decide"
        : last !== undefined && record.version <= last.version
          ? "the version goes back"
          : change.tag === "takeOver" && (last?.peerState !== "InSync" || last.peer !== by)
            ? "a takeover that the record does not allow"
            : last !== undefined && record.term > last.term + 1
              ? "a term is left out"
              : undefined;
    if (wrong !== undefined) {
      throw new Error(
        `seed ${seed}: ${wrong}: ${change.tag} by ${by} makes ${JSON.stringify(record)} of ${JSON.stringify(last)}`,
      );
    }
    count.moved += change.tag === "settle" ? 1 : 0;
    count.granted += change.tag === "takeOver" ? 1 : 0;
    last = record;
  };
  stores.preferred.onChanged = check;
  stores.alternate.onChanged = check;
}
