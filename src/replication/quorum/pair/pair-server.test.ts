/** Who decides after each kind of failure, and when, on a fake clock. test/model and test/sim check that they never both do. */
import { describe, expect, test } from "@jest/globals";
import { aRecord } from "../../../../test/fixtures/quorum/records.ts";
import { present } from "../../../lib/assert.ts";
import type { WitnessKind } from "../../core/pair-store-report.ts";
import { createEmptyCopy, type PairCopy } from "./pair-copy.ts";
import type { PairOperation, PairRecords } from "./pair-message.ts";
import type { PairOutcome } from "./pair-operations.ts";
import { PAIR_HEARTBEAT_MS, PairServer } from "./pair-server.ts";

type Node = "a" | "b";
const NODES = ["a", "b"] as const;
const otherOf = (node: Node): Node => (node === "a" ? "b" : "a");

/** Messages, writes and claims take a millisecond each. Node a leads the first view. */
class Pair {
  readonly servers = new Map<Node, PairServer>();
  readonly disks = new Map<Node, PairCopy<PairRecords>>(NODES.map((node) => [node, createEmptyCopy(node, new Map())]));
  readonly hungDisks = new Set<Node>();
  /** The time that each write takes longer. */
  readonly slowDiskMs = { a: 0, b: 0 };
  /** The nodes that receive nothing from the other. */
  readonly deaf = new Set<Node>();
  readonly reachWitness = new Set<Node>(NODES);
  readonly claims = new Map<number, string>();
  copyWrites = 0;
  readonly #kind: WitnessKind;
  #nowMs = 0;
  #events: (() => void)[] = [];

  constructor(kind: WitnessKind = "quorum") {
    this.#kind = kind;
    NODES.forEach((node) => this.start(node));
    this.run(500);
  }

  server(node: Node): PairServer {
    return present(this.servers.get(node), "a running server");
  }

  start(node: Node): void {
    const { reachWitness } = this;
    const later = (event: () => void): void =>
      void this.#events.push(() => this.servers.get(node) === server && event());
    const write = (copy: PairCopy<PairRecords> | undefined, onWritten: () => void, sinceMs = this.#nowMs): void => {
      if (this.hungDisks.has(node) || this.#nowMs < sinceMs + this.slowDiskMs[node]) {
        later(() => write(copy, onWritten, sinceMs));
        return;
      }
      this.disks.set(node, copy ?? present(this.disks.get(node), "a disk"));
      this.copyWrites += Number(copy !== undefined);
      later(onWritten);
    };
    const server: PairServer = new PairServer({
      node,
      session: `${node} at ${this.#nowMs}`,
      copy: present(this.disks.get(node), "a disk"),
      witness: {
        kind: this.#kind,
        get id() {
          return reachWitness.has(node) ? "witness" : undefined;
        },
      },
      nowMs: () => this.#nowMs,
      send: (message) => later(() => this.deaf.has(otherOf(node)) || this.servers.get(otherOf(node))?.receive(message)),
      write,
      claim: ({ view, by }, onDecided) => {
        this.claims.set(view, this.claims.get(view) ?? by);
        later(() => onDecided(this.#kind === "none" || this.claims.get(view) === by));
      },
    });
    this.servers.set(node, server);
  }

  run(ms: number, isDone = (): boolean => false): void {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs && !isDone();) {
      this.#nowMs += 1;
      this.#events.splice(0).forEach((event) => event());
      if (this.#nowMs % PAIR_HEARTBEAT_MS === 0) {
        this.servers.forEach((server) => server.tick());
      }
    }
  }

  /** As SIGTERM does. */
  shutDown(...nodes: readonly Node[]): void {
    nodes.forEach((node) => this.servers.get(node)?.stop());
    this.run(3_000, () => {
      nodes
        .filter((node) => this.servers.get(node)?.isHandedOver === true)
        .forEach((node) => this.servers.delete(node));
      return nodes.every((node) => !this.servers.has(node));
    });
    expect(nodes.filter((node) => this.servers.has(node))).toEqual([]);
  }

  cut(): void {
    NODES.forEach((node) => this.deaf.add(node));
  }

  call(node: Node, operation: PairOperation): PairOutcome & { readonly tookMs: number } {
    const startedMs = this.#nowMs;
    let outcome: PairOutcome | undefined;
    this.server(node).submit(operation, (result) => (outcome = result));
    this.run(1_000, () => outcome !== undefined);
    return { ...present(outcome, "an outcome"), tookMs: this.#nowMs - startedMs };
  }

  create(node: Node, guest: string, owner: Node = node): ReturnType<Pair["call"]> {
    return this.call(node, creation(guest, owner));
  }

  owner(node: Node, guest: string): string | undefined {
    const outcome = this.call(node, { tag: "read", guest, isUrgent: false });
    return outcome.tag === "done" ? outcome.current?.record.owner : "unavailable";
  }

  role(node: Node): string {
    const { standing, leader } = this.server(node).status;
    return standing === "Sole" ? `Sole ${leader}` : standing;
  }
}

const creation = (guest: string, owner: Node): PairOperation => ({
  tag: "set",
  guest,
  stored: { record: aRecord({ guest, owner, peer: otherOf(owner) }), revision: `${guest} of ${owner}` },
});

describe.each(NODES)("node %s", (node) => {
  const other = otherOf(node);

  test("answers once both disks have the change, and reads without writing", () => {
    const pair = new Pair();
    expect(pair.create(node, "web").tookMs).toBeLessThan(10);
    expect([...pair.disks.values()].map(({ records }) => records.has("web"))).toEqual([true, true]);
    pair.copyWrites = 0;
    expect(pair.call(node, { tag: "read", guest: "web", isUrgent: true }).tookMs).toBeLessThan(10);
    pair.run(30_000);
    expect([pair.copyWrites, pair.claims.size]).toEqual([0, 0]);
  });

  test("grants the failover after one claim when the other has lost power", () => {
    const pair = new Pair();
    pair.create(other, "web");
    pair.servers.delete(other);
    pair.run(500);
    expect(pair.create(node, "db")).toMatchObject({ tag: "done", tookMs: 2 });
    expect(pair.owner(node, "web")).toBe(other);
  });

  test("does not read an outdated record when it is cut off", () => {
    const pair = new Pair();
    pair.cut();
    pair.create(other, "web");
    expect(pair.owner(node, "web")).toBe("unavailable");
    pair.deaf.clear();
    expect(pair.owner(node, "web")).toBe(other);
  });

  test.each(["both engines request changes", "nothing is requested"])("wins a cut with more VMs if %s", (load) => {
    const pair = new Pair();
    [node, node, other].forEach((owner, index) => pair.create(owner, `vm${index}`));
    pair.cut();
    pair.run(300);
    for (const each of load === "nothing is requested" ? [] : [other, node]) {
      pair.server(each).submit({ tag: "read", guest: "vm0", isUrgent: true }, () => undefined);
      pair.run(50);
    }
    pair.run(5_000);
    expect([pair.role(node), pair.role(other)]).toEqual([`Sole ${node}`, "Waiting"]);
  });

  test("loses a cut in spite of its VMs if its engines hold back, as with a failed uplink", () => {
    const pair = new Pair();
    pair.create(node, "web");
    pair.cut();
    pair.run(2_000);
    expect(pair.create(other, "db").tag).toBe("done");
    expect(pair.create(node, "late").tag).toBe("timedOut");
  });

  test("loses when its disk hangs, serves through the other, and pairs again after the repair", () => {
    const pair = new Pair();
    pair.create(node, "web");
    pair.hungDisks.add(node);
    expect(pair.create(other, "db").tag).toBe("done");
    expect([pair.create(node, "mail").tag, pair.role(other)]).toEqual(["done", `Sole ${other}`]);
    pair.hungDisks.clear();
    pair.run(500);
    expect([pair.role(node), pair.disks.get(node)?.records.size]).toEqual(["Paired", 3]);
  });

  test.each([400, 520, 2_000, 15_000])("continues alone with a disk that takes %i ms for each write", (ms) => {
    const pair = new Pair();
    pair.create(other, "web");
    pair.run(100);
    pair.slowDiskMs[node] = ms;
    pair.servers.delete(other);
    pair.run(4_000 + 2 * ms);
    expect(pair.role(node)).toBe(`Sole ${node}`);
    pair.create(node, "db");
    pair.run(ms);
    expect([pair.owner(node, "web"), pair.owner(node, "db")]).toEqual([other, node]);
  });

  test("does not claim with a disk that hung while it was idle", () => {
    const pair = new Pair();
    pair.create(node, "web");
    pair.hungDisks.add(node);
    pair.cut();
    pair.run(300);
    pair.call(node, { tag: "read", guest: "web", isUrgent: true });
    expect(pair.create(other, "db").tag).toBe("done");
  });

  test("does not hand the store over to a server whose disk hung while it was idle", () => {
    const pair = new Pair();
    pair.hungDisks.add(other);
    pair.run(15_000);
    pair.shutDown(node);
    pair.start(node);
    expect(pair.create(node, "web").tag).toBe("done");
  });

  test("continues while the other sends but receives nothing, as behind a firewall", () => {
    const pair = new Pair();
    pair.shutDown(other);
    pair.deaf.add(other);
    pair.start(other);
    pair.run(5_000);
    expect([pair.create(node, "web").tag, pair.role(node)]).toEqual(["done", `Sole ${node}`]);
  });

  test("continues when the other stops receiving and cannot claim", () => {
    const pair = new Pair();
    pair.reachWitness.delete(other);
    pair.deaf.add(other);
    pair.run(2_000);
    expect(pair.create(node, "web").tag).toBe("done");
  });

  test("reboots in turn with the other while the witness is down", () => {
    const pair = new Pair();
    pair.reachWitness.clear();
    for (const [round, stopped] of [node, other, other, node].entries()) {
      pair.shutDown(stopped);
      expect(pair.create(otherOf(stopped), `vm${round}`)).toMatchObject({ tag: "done", tookMs: 1 });
      pair.start(stopped);
      // A rolling update continues as soon as the server is ready.
      pair.run(500, () => pair.server(stopped).status.problem === undefined);
    }
    expect(["vm0", "vm1", "vm2", "vm3"].map((guest) => pair.owner(node, guest))).toEqual([other, node, node, other]);
  });

  test("hands over to a server that is just connecting", () => {
    const pair = new Pair();
    pair.reachWitness.clear();
    pair.shutDown(other);
    pair.run(2_000);
    pair.start(other);
    pair.shutDown(node);
    expect(pair.create(other, "web").tag).toBe("done");
  });

  test("after both have shut down in turn, only the last one may continue alone", () => {
    const pair = new Pair();
    pair.shutDown(node);
    pair.create(other, "web");
    pair.shutDown(other);
    pair.start(node);
    pair.run(5_000);
    expect(pair.owner(node, "web")).toBe("unavailable");
    expect(pair.server(node).status.problem).toContain("twinrun pair force-sole");
    pair.servers.delete(node);
    pair.reachWitness.clear();
    pair.start(other);
    expect(pair.owner(other, "web")).toBe(other);
  });

  test("keeps its chance to claim if it shuts down after the other has failed", () => {
    const pair = new Pair();
    pair.servers.delete(other);
    pair.run(100);
    pair.shutDown(node);
    pair.start(node);
    expect(pair.create(node, "web").tag).toBe("done");
  });

  test("becomes Sole without a witness when it runs the VMs, until either server reaches the witness", () => {
    const pair = new Pair();
    pair.create(other, "web");
    pair.reachWitness.clear();
    pair.run(11_000);
    expect(pair.role(node)).toBe(`Sole ${other}`);
    ["db", "mail"].forEach((guest) => pair.create(node, guest));
    pair.run(500);
    expect(pair.role(node)).toBe(`Sole ${node}`);
    pair.reachWitness.add(other);
    pair.run(30_000);
    expect(pair.server(node).status).toMatchObject({ standing: "Paired", claimants: [other] });
  });

  test("joins with an empty directory and gets the records, but never decides on that basis", () => {
    const pair = new Pair();
    pair.create(node, "web");
    pair.disks.set(node, createEmptyCopy("0", new Map()));
    pair.reachWitness.clear();
    pair.start(node);
    pair.run(20_000);
    expect([pair.role(node), pair.role(other)]).toEqual(["Waiting", "Waiting"]);
    pair.reachWitness.add(node).add(other);
    pair.run(500);
    pair.servers.delete(other);
    pair.run(4_000);
    expect(pair.owner(node, "web")).toBe(node);
  });

  test("after an override, the lost server yields even if it was Sole", () => {
    const pair = new Pair();
    pair.shutDown(node);
    pair.servers.delete(other);
    pair.start(node);
    pair.server(node).force(0);
    expect(pair.create(node, "web").tag).toBe("done");
    pair.start(other);
    pair.run(500);
    expect([pair.role(other), pair.owner(other, "web")]).toEqual(["Paired", node]);
  });

  test("without a witness, waits for the links to reconnect after it has hung", () => {
    const pair = new Pair("none");
    const hung = pair.server(node);
    pair.servers.delete(node);
    pair.run(5_000);
    pair.create(other, "web");
    pair.cut();
    pair.servers.set(node, hung);
    expect(pair.create(node, "web").tag).toBe("timedOut");
    pair.deaf.clear();
    expect(pair.owner(node, "web")).toBe(other);
  });

  test("without a witness, does not claim while the other stores its own grant on a slow disk", () => {
    const pair = new Pair("none");
    const frozen = pair.server(node);
    pair.slowDiskMs[other] = 10_000;
    pair.servers.delete(node);
    pair.run(20_000, () => pair.claims.size > 0);
    pair.servers.set(node, frozen);
    pair.run(9_000);
    expect(pair.disks.get(node)?.standing).toBe("Paired");
    pair.run(2_000);
    expect(pair.disks.get(node)?.standing).toBe("Waived");
  });

  test("without a witness, does not trust silence after a start", () => {
    const pair = new Pair("none");
    pair.servers.clear();
    pair.start(node);
    pair.run(5_000);
    expect(pair.create(node, "web").tag).toBe("timedOut");
  });
});

test("servers that shut down together start again without a witness", () => {
  const pair = new Pair();
  pair.create("b", "web");
  pair.reachWitness.clear();
  pair.shutDown("a", "b");
  NODES.forEach((node) => pair.start(node));
  expect(pair.owner("b", "web")).toBe("b");
});

test("two slow disks do not keep each other busy with tests", () => {
  const pair = new Pair();
  Object.assign(pair.slowDiskMs, { a: 1_000, b: 1_000 });
  // Missed heartbeats make one server begin its test before the other.
  pair.deaf.add("a");
  pair.run(200);
  pair.deaf.clear();
  pair.run(30_000);
  const reports = Array.from({ length: 100 }, () => (pair.run(200), pair.server("a").status));
  expect(reports.filter(({ claimants }) => claimants.length === 2).length).toBeGreaterThan(80);
});

test("a stalled write is reported with its delay, in a text that rarely changes", () => {
  const pair = new Pair();
  pair.hungDisks.add("a");
  pair.deaf.add("a");
  const delays = [1_400, 300, 3_000].map((ms) => {
    pair.run(ms);
    return /has taken at least (\S+) s/.exec(pair.server("a").status.problem ?? "")?.[1];
  });
  expect(delays).toEqual(["1", "1", "4"]);
});
