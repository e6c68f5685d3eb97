import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildCondition, buildVmView, healthyConditions } from "../../../test/fixtures/ui/vm-views.ts";
import { sortVmsBySeverity, formatVmTotals, summarizeProtection, toSentence } from "./protection-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

const primary = { node: "node-a", vmi: { namespace: "shop", name: "web" } };
const notReady = buildCondition("Ready", "False", "Unprotected", "no standby can be created");
const stalled = buildCondition("Stalled", "True", "NodesMissing", "only node-a is ready: switch node-b on again");
const without = { standby: undefined, resync: undefined, disks: [] };

const cases: readonly (readonly [string, ProtectedVmView, object])[] = [
  [
    "a healthy pair",
    buildVmView(),
    { tone: "good", word: "Protected", sentence: "If either node fails now, web keeps running on the other one." },
  ],
  [
    "a healthy pair that reboots",
    buildVmView({ spec: { mode: "HighAvailability" } }),
    { tone: "good", sentence: "If either node fails now, web boots on the other one with no disk writes lost." },
  ],
  [
    "a healthy pair that could not fail over",
    buildVmView({
      conditions: [
        buildCondition("Ready", "False", "FailoverBlocked", "node-a cannot use the quorum"),
        buildCondition("QuorumReachable", "False", "Unreachable", "no replica answers"),
        ...healthyConditions.filter(({ type }) => type !== "Ready" && type !== "QuorumReachable"),
      ],
    }),
    {
      tone: "needsAttention",
      word: "Failover blocked",
      remedy: expect.stringMatching(/^restore the quorum.*QuorumReachable/),
    },
  ],
  [
    "a copy under way",
    buildVmView({ conditions: [notReady], status: { resync: { percent: 62.9, leftBytes: 1, secondsLeft: 74 } } }),
    {
      tone: "pending",
      sentence: "web runs on node-a alone. Resyncing to node-b: 62 %, about 74s left.",
      remedy: undefined,
    },
  ],
  [
    "a guest that waits for a person",
    buildVmView({ conditions: [notReady, stalled], status: { ...without, primary } }),
    {
      tone: "needsAttention",
      word: "Unprotected",
      sentence: "web runs on node-a alone. If that node fails, it stops.",
      remedy: stalled.message,
    },
  ],
  [
    "a guest that was shut down",
    buildVmView({ conditions: [notReady], status: { ...without, primary: undefined } }),
    { tone: "off", word: "Not running", sentence: "No standby can be created." },
  ],
  [
    "a guest that cannot be protected at all",
    buildVmView({ conditions: [notReady, stalled], status: { ...without, primary: undefined } }),
    { tone: "needsAttention", word: "Unprotected" },
  ],
  [
    "a ProtectedVM that nobody has seen yet",
    { ...buildVmView(), status: undefined } as unknown as ProtectedVmView,
    { tone: "unknown", word: "Unknown", since: undefined },
  ],
];

describe("protection summary", () => {
  test.each(cases)("%s", (_name, vm, expected) => {
    expect(summarizeProtection(vm)).toMatchObject(expected);
  });

  test.each([
    ["True", "a standby is being created", textWith("web", "node-a")],
    ["False", "the cluster matches the spec", "web runs on node-a alone."],
  ] as const)(
    "for a VM without a standby, only work in progress is shown: Reconciling=%s",
    (status, message, sentence) => {
      const conditions = [notReady, buildCondition("Reconciling", status, "Any", message)];
      expect(summarizeProtection(buildVmView({ conditions, status: { ...without, primary } })).sentence).toEqual(
        sentence,
      );
    },
  );

  test("the unchanged part of a disk is not the progress of a resync that has yet to begin", () => {
    const vm = buildVmView({ conditions: [notReady], status: { disks: [{ name: "system", syncPercent: 99 }] } });
    expect(summarizeProtection(vm).sentence).toBe("web runs on node-a alone.");
  });

  test("the advice for a lost quorum record is shown in full", () => {
    const conditions = [
      buildCondition("Ready", "False", "FailoverBlocked", ""),
      buildCondition("QuorumReachable", "False", "RecordLost", "force the owner"),
    ];
    expect(summarizeProtection(buildVmView({ conditions })).remedy).toBe("force the owner");
  });

  test("a pair whose standby has no uplink cannot fail over", () => {
    const conditions = [buildCondition("Ready", "False", "FailoverBlocked", "repair that uplink")];
    expect(summarizeProtection(buildVmView({ conditions }))).toMatchObject({
      tone: "needsAttention",
      word: "Failover blocked",
      remedy: "repair that uplink",
    });
  });

  test("the worst comes first, and is counted", () => {
    const machines = cases.map(([, vm], index) => {
      const named = { ...vm, metadata: { ...vm.metadata, name: `vm-${index}` } };
      return { vm: named, summary: summarizeProtection(named) };
    });
    const order = sortVmsBySeverity(machines).map(({ vm }) => vm.metadata.name);
    expect(order).toEqual(["vm-7", "vm-2", "vm-4", "vm-6", "vm-3", "vm-5", "vm-0", "vm-1"]);
    expect(formatVmTotals(machines)).toEqual(textWith("1", "4", "8"));
    expect(formatVmTotals(machines.slice(0, 2))).toEqual(textWith());
  });

  test("a message becomes a sentence, and a name stays a name", () => {
    expect(toSentence("the guest runs on node-b")).toBe("The guest runs on node-b.");
    expect(toSentence("node-b receives a copy!")).toBe("node-b receives a copy!");
  });
});
