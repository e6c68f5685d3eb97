import { expect, test } from "@jest/globals";
import type { ClusterNode } from "./cluster-objects.ts";
import { type PairTraffic, listSaturatedLinks, readLinkCapacity } from "./link-capacity.ts";

const use = (mibPerSecond: number, difference: Partial<PairTraffic> = {}): PairTraffic => ({
  guest: `guest-${mibPerSecond}`,
  nodes: ["node-a", "node-b"],
  mibPerSecond,
  exceedsLatencyBound: false,
  peaks: new Map([["node-a", 1_000]]),
  ...difference,
});

const isFull = (uses: readonly PairTraffic[], declared?: string): boolean => {
  const annotations = declared === undefined ? {} : { "twinrun.dev/replication-mib-per-second": declared };
  const node: ClusterNode = { apiVersion: "v1", kind: "Node", metadata: { name: "node-a", annotations } };
  return listSaturatedLinks(uses, [node]).has("node-a");
};

test.each<{ readonly when: string; readonly uses: readonly PairTraffic[]; readonly declared?: string }>([
  { when: "nobody uses it", uses: [] },
  { when: "nobody has measured it", uses: [use(900, { exceedsLatencyBound: true, peaks: new Map() })] },
  { when: "it carries what it carried before, and nobody waits", uses: [use(900)] },
  { when: "a guest is late for another reason", uses: [use(100, { exceedsLatencyBound: true }), use(50)] },
  { when: "its guests are elsewhere", uses: [use(900, { exceedsLatencyBound: true, nodes: ["node-b", "node-c"] })] },
  { when: "more is declared than was measured", uses: [use(900, { exceedsLatencyBound: true })], declared: "5000" },
])("capacity is available: $when", ({ uses, declared }) => {
  expect(isFull(uses, declared)).toBe(false);
});

test.each<{ readonly when: string; readonly uses: readonly PairTraffic[]; readonly declared?: string }>([
  { when: "a high-traffic guest is late", uses: [use(900, { exceedsLatencyBound: true })] },
  { when: "the neighbour of a high-traffic guest is late", uses: [use(900), use(1, { exceedsLatencyBound: true })] },
  { when: "many together", uses: [use(300), use(200), use(250, { exceedsLatencyBound: true })] },
  { when: "what is declared is used up, though nobody waits yet", uses: [use(400), use(350)], declared: "1000" },
  { when: "what is declared is no number", uses: [use(900, { exceedsLatencyBound: true })], declared: "plenty" },
])("capacity is exhausted: $when", ({ uses, declared }) => {
  expect(isFull(uses, declared)).toBe(true);
});

test.each([
  ["1000", 1_000],
  ["1.5", 1.5],
  ["0", undefined],
  ["-5", undefined],
  ["10G", undefined],
  ["", undefined],
])("a node that declares %j carries %j MiB a second", (declared, carries) => {
  const annotations = { "twinrun.dev/replication-mib-per-second": declared };
  expect(readLinkCapacity({ apiVersion: "v1", kind: "Node", metadata: { name: "node-a", annotations } })).toBe(carries);
  expect(readLinkCapacity(undefined)).toBeUndefined();
});
