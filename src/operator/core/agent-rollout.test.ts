import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import {
  AGENT_SETTLE_MS,
  type AgentPod,
  planAgentRollout,
  ROLLOUT_TIMEOUT_MS,
  SUCCESSOR_LOAD_MS,
  SUCCESSOR_SCHEDULING_MS,
} from "./agent-rollout.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { type PairSummary, summarizePair } from "../../cluster/core/objects/pair-summary.ts";

const nowMs = 10_000_000;
const agent = (letter: string, difference: Partial<AgentPod> = {}): AgentPod => ({
  name: `agent-${letter}`,
  node: `node-${letter}`,
  isOutdated: true,
  isTerminating: false,
  isReady: true,
  sinceMs: 0,
  runsSinceMs: 0,
  ...difference,
});
const whole = {
  isRedundant: true,
  hasProtocolSkew: false,
  syncChangedAt: undefined,
  turnAt: undefined,
  failoverBlocker: undefined,
  switchoverBlocker: undefined,
};
const pair = (guest: string, nodes: string, difference: Partial<PairSummary> = {}): PairSummary => {
  const names = nodes.split(" ").map((letter) => `node-${letter}`);
  return { guest, nodes: names, primary: names[0], ...whole, ...difference };
};

type Rest = {
  readonly resting?: readonly string[];
  readonly waitedMs?: number;
  readonly isQuorumChanging?: boolean;
  readonly isSurging?: boolean;
};
const plan = (
  agents: readonly AgentPod[],
  pairs: readonly PairSummary[],
  { resting = [], waitedMs = 0, isQuorumChanging = false, isSurging = false }: Rest = {},
) => {
  const lastStepMs = nowMs - waitedMs;
  return planAgentRollout({
    agents,
    pairs,
    outOfServiceNodes: new Set(resting),
    isQuorumChanging,
    isSurging,
    nowMs,
    startedAtMs: lastStepMs,
    lastStepMs,
  });
};
const replaced = (letter: string) => ({ tag: "replace", pod: `agent-${letter}`, node: `node-${letter}` });

describe("agents are replaced", () => {
  test("not at all while all are up to date", () => {
    expect(plan([agent("a", { isOutdated: false })], [pair("web", "a b")])).toEqual({ tag: "done" });
    expect(plan([agent("a", { isTerminating: true })], [])).toEqual({ tag: "done" });
  });

  test("where fewest guests run first", () => {
    const agents = [agent("a"), agent("b"), agent("c")];
    expect(plan(agents, [pair("web", "a b"), pair("db", "a c"), pair("mail", "b c")])).toEqual(replaced("c"));
    expect(plan(agents, [])).toEqual(replaced("a"));
  });

  test("only while every guest is in sync, waiting at most 15 minutes for guests of other nodes", () => {
    const agents = [agent("a"), agent("b"), agent("c")];
    const pairs = [pair("web", "a b", { isRedundant: false })];
    expect(plan(agents, pairs)).toEqual({ tag: "wait", until: textWith("web") });
    expect(plan(agents, pairs, { waitedMs: ROLLOUT_TIMEOUT_MS })).toEqual(replaced("b"));
  });

  test("never where a guest has its only complete copy, or may have", () => {
    const alone = [pair("web", "a b", { isRedundant: false })];
    const message = { tag: "wait", until: textWith("web") };
    expect(plan([agent("a")], alone, { waitedMs: ROLLOUT_TIMEOUT_MS })).toEqual(message);
    const unknown = [pair("web", "a b", { isRedundant: false, primary: undefined })];
    expect(plan([agent("b")], unknown, { waitedMs: ROLLOUT_TIMEOUT_MS })).toEqual(message);
  });

  test("not while a guest could not survive the loss of its side there", () => {
    const [quorum, way] = ["a response from the quorum", "a working uplink on node-b"];
    const unreported = [pair("web", "a b", { failoverBlocker: quorum, switchoverBlocker: quorum })];
    expect(plan([agent("a"), agent("b")], unreported)).toEqual({ tag: "wait", until: textWith("web", quorum) });
    expect(plan([agent("a"), agent("c")], unreported)).toEqual(replaced("c"));
    const unreachable = [pair("web", "a b", { switchoverBlocker: way })];
    expect(plan([agent("a")], unreachable)).toEqual({ tag: "wait", until: textWith("web", way) });
    expect(plan([agent("a"), agent("b")], unreachable)).toEqual(replaced("b"));
  });

  test("after the quorum, waiting at most 15 minutes: a guest whose agent stops is paused until the quorum responds", () => {
    const pairs = [pair("web", "a b")];
    const message = { tag: "wait", until: textWith("etcd") };
    expect(plan([agent("a"), agent("b")], pairs, { isQuorumChanging: true })).toEqual(message);
    const waited = { isQuorumChanging: true, waitedMs: ROLLOUT_TIMEOUT_MS };
    expect(plan([agent("a"), agent("b")], pairs, waited)).toEqual(replaced("b"));
  });

  test("though a guest's other node is away or in maintenance, but not where it runs", () => {
    const alone = [pair("web", "a b", { isRedundant: false })];
    expect(plan([agent("a"), agent("c")], alone, { resting: ["node-b"] })).toEqual(replaced("c"));
    expect(plan([agent("a")], alone, { resting: ["node-b"] })).toMatchObject({ tag: "wait" });
  });

  test("one at a time: the previous agent must be ready and have reported", () => {
    const fresh = agent("a", { isOutdated: false, sinceMs: nowMs - AGENT_SETTLE_MS + 1 });
    expect(plan([fresh, agent("b")], [])).toEqual({
      tag: "wait",
      until: textWith("node-a", "10 s"),
    });
    expect(plan([{ ...fresh, sinceMs: nowMs - AGENT_SETTLE_MS }, agent("b")], [])).toEqual(replaced("b"));
    expect(plan([agent("a", { isTerminating: true }), agent("b")], [])).toMatchObject({ tag: "wait" });
    expect(plan([agent("a", { isReady: false, sinceMs: nowMs - 5_000 }), agent("b")], [])).toMatchObject({
      tag: "wait",
    });
  });

  test("at once where it does not become ready: the new version may fix that", () => {
    const broken = agent("b", { isReady: false, sinceMs: nowMs - 60_000 });
    expect(plan([agent("a"), broken], [pair("web", "a b", { isRedundant: false })])).toEqual(replaced("b"));
  });
});

describe("an agent with a successor beside it is replaced", () => {
  const surging = { isSurging: true };
  const successor = (letter: string, runsForMs: number | "never" = SUCCESSOR_LOAD_MS): AgentPod =>
    agent(letter, {
      name: `next-${letter}`,
      isOutdated: false,
      isReady: false,
      runsSinceMs: runsForMs === "never" ? undefined : nowMs - runsForMs,
    });
  const awaited = (letter: string) => ({ tag: "wait", until: textWith(`node-${letter}`, "20 s") });
  const old = [agent("a"), agent("b")];

  test("when all successors have loaded, though none of them is ready", () => {
    expect(plan([...old, successor("a"), successor("b", SUCCESSOR_LOAD_MS - 1)], [], surging)).toEqual(awaited("b"));
    expect(plan([...old, successor("a"), successor("b")], [], surging)).toEqual(replaced("a"));
  });

  test("never if its successor does not run, as with an image that is missing; the others after a quarter of an hour", () => {
    const waited = { ...surging, waitedMs: ROLLOUT_TIMEOUT_MS };
    expect(plan([...old, successor("a", "never"), successor("b")], [], surging)).toEqual(awaited("a"));
    expect(plan([...old, successor("a", "never"), successor("b")], [], waited)).toEqual(replaced("b"));
    expect(plan([...old, successor("a", "never"), successor("b", "never")], [], waited)).toEqual(awaited("a"));
  });

  test("also without one, if that could not be scheduled for a minute", () => {
    expect(plan([...old, successor("b")], [], surging)).toEqual(awaited("a"));
    expect(plan([...old, successor("b")], [], { ...surging, waitedMs: SUCCESSOR_SCHEDULING_MS })).toEqual(
      replaced("a"),
    );
  });

  test("not while its successor is being deleted: that one was scheduled, so the next will be", () => {
    const deleted = { ...successor("a", "never"), isTerminating: true };
    expect(plan([agent("a"), deleted], [], { ...surging, waitedMs: ROLLOUT_TIMEOUT_MS })).toEqual(awaited("a"));
  });

  test("only when the successor before it has taken its turn and settled", () => {
    const rest = [agent("b"), successor("b")];
    const message = { tag: "wait", until: textWith("node-a", "10 s") };
    expect(plan([agent("a", { isTerminating: true }), successor("a"), ...rest], [], surging)).toEqual(message);
    expect(plan([successor("a"), ...rest], [], surging)).toEqual(message);
    expect(plan([{ ...successor("a"), isReady: true }, ...rest], [], surging)).toEqual(replaced("b"));
  });
});

describe("between releases whose engines are incompatible", () => {
  const divided = { isRedundant: false, hasProtocolSkew: true };

  test("the outdated agent of a guest is replaced next, also where the guest runs, whatever is copied elsewhere", () => {
    const agents = [agent("a", { isOutdated: false }), agent("b"), agent("c")];
    expect(plan(agents, [pair("web", "b a", divided), pair("db", "a d", { isRedundant: false })])).toEqual(
      replaced("b"),
    );
    expect(plan(agents, [pair("web", "a c", divided)])).toEqual(replaced("c"));
    expect(plan(agents, [pair("web", "a c", divided)], { isQuorumChanging: true })).toEqual(replaced("c"));
  });

  test("as soon as the new agent has reported every guest of both, and not before: one may still be on its way over", () => {
    const agents = [agent("a", { isOutdated: false, isReady: false, sinceMs: nowMs }), agent("b"), agent("c")];
    const pairs = [pair("web", "b a", divided), pair("db", "b c")];
    expect(plan(agents, pairs)).toEqual(replaced("b"));
    expect(plan(agents, [...pairs, pair("mail", "a b")])).toMatchObject({ tag: "wait" });
  });

  test("but not while that would end another guest's only copy, nor while the guest could not continue alone", () => {
    const agents = [agent("a", { isOutdated: false }), agent("b")];
    const alone = pair("db", "b c", { isRedundant: false });
    expect(plan(agents, [pair("web", "b a", divided), alone])).toMatchObject({ tag: "wait" });
    expect(plan(agents, [pair("web", "b a", { ...divided, failoverBlocker: "a response from the quorum" })]).tag).toBe(
      "wait",
    );
    expect(plan(agents, [pair("web", "b a", { ...divided, primary: undefined })]).tag).toBe("wait");
  });

  /** Each agent has one protocol version. A guest that is in sync changes sides when its agent stops; others stay. */
  function roll(from: number | undefined, to: number | undefined): readonly string[] {
    const protocols = new Map(["node-a", "node-b", "node-c"].map((node) => [node, from]));
    const guests = [
      { name: "web", nodes: ["node-a", "node-b"], runsOn: "node-a" },
      { name: "db", nodes: ["node-b", "node-c"], runsOn: "node-b" },
      { name: "mail", nodes: ["node-c", "node-a"], runsOn: "node-c" },
    ] as const;
    const runsOn = new Map<string, string>(guests.map((guest) => [guest.name, guest.runsOn]));
    const outdated = new Set(protocols.keys());
    const steps: string[] = [];
    for (;;) {
      const pairs = guests.map(({ name, nodes }) => {
        const [one, other] = nodes.map((node) => protocols.get(node));
        const isInSync = (one ?? 4) === (other ?? 4);
        return summarizePair(
          buildPairOn(name, { nodes, runsOn: runsOn.get(name) ?? "", isInSync, protocols: [one, other] }),
        );
      });
      const agents = [...protocols.keys()].map((node) => agent(node.slice(-1), { isOutdated: outdated.has(node) }));
      const next = plan(agents, pairs);
      if (next.tag !== "replace") {
        return [...steps, next.tag];
      }
      for (const { name, nodes } of guests) {
        const isWhole = (protocols.get(nodes[0]) ?? 4) === (protocols.get(nodes[1]) ?? 4);
        if (isWhole && runsOn.get(name) === next.node) {
          runsOn.set(name, nodes.find((node) => node !== next.node) ?? "");
        }
      }
      outdated.delete(next.node);
      protocols.set(next.node, to);
      steps.push(next.node);
    }
  }

  test.each([
    ["an upgrade", 4, 5],
    ["a rollback", 5, 4],
    ["an upgrade from a release that does not tell its version", undefined, 5],
    ["a rollback to one", 5, undefined],
    ["an upgrade that changes nothing between engines", undefined, 4],
  ])("[agent-rollout-protocol] %s comes to its end without waiting for anything", (_, from, to) => {
    expect(roll(from, to)).toEqual(["node-a", "node-c", "node-b", "done"]);
  });
});

test("no working agent is replaced after a switchover has rebooted a VM", () => {
  const agents = [agent("a"), agent("b")];
  expect(plan(agents, [pair("db", "a b")]).tag).toBe("replace");
  expect(plan(agents, [pair("db", "a b", { rebootedVm: "shop/db" })])).toEqual({
    tag: "wait",
    until: expect.stringContaining("kubectl twinrun faults clear db -n shop"),
  });
});
