import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildNode } from "../../../test/fixtures/ui/doctor-facts.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { encodeMaintenance } from "../../cluster/core/objects/maintenance.ts";
import { mergeJson } from "../../lib/json-merge.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import {
  decideMaintenanceStart,
  decideEvacuationStep,
  decideReprotectionStep,
  encodeMaintenanceStart,
  encodeMaintenanceEnd,
  summarizeMaintenance,
} from "./node-maintenance.ts";
import type { PowerOffFacts } from "./power-off.ts";
import { known } from "../../lib/known.ts";
import type { GuestPairView } from "../../cluster/core/objects/vm-views.ts";

const since = "2026-01-31T08:30:00Z";
const mark = encodeMaintenance({ by: "root", since, reason: "kernel", wasCordoned: false });
const maintained = { annotations: { "twinrun.dev/maintenance": mark } };

type Cluster = { readonly marked?: string; readonly away?: string };

function facts(pairs: readonly GuestPairView[], { marked, away }: Cluster = {}): PowerOffFacts {
  const nodes = ["node-a", "node-b", "node-c"].map((name) =>
    buildNode(name, { ...(name === marked ? maintained : {}), ready: name === away ? "Unknown" : "True" }),
  );
  return { node: nodes[0] as Node, nodes, pairs, pods: known([]) };
}

describe("maintenance may begin", () => {
  test("when every VM there has a standby in sync; the effects are listed", () => {
    const pairs = [buildPairOn("web", { runsOn: "node-a" }), buildPairOn("db", { runsOn: "node-b" })];
    expect(decideMaintenanceStart(facts(pairs))).toEqual({
      tag: "possible",
      explains: [textWith("node-a"), textWith("shop/web", "node-b"), textWith("1"), textWith()],
    });
    const elsewhere = buildPairOn("far", { nodes: ["node-b", "node-c"], runsOn: "node-b", isInSync: false });
    expect(decideMaintenanceStart(facts([elsewhere]))).toMatchObject({ tag: "possible" });
    expect(decideMaintenanceStart(facts([buildPairOn("off", { isShutDown: true })]))).toMatchObject({
      tag: "possible",
    });
    expect(decideMaintenanceStart(facts([buildPairOn("new", { isNew: true })]))).toMatchObject({ tag: "possible" });
  });

  test("not while the only complete copy of a guest is there", () => {
    expect(decideMaintenanceStart(facts([buildPairOn("web", { runsOn: "node-a", isInSync: false })]))).toEqual({
      tag: "refused",
      message: textWith("shop/web", "node-a", "node-b", "kubectl twinrun status web -n shop --watch"),
    });
  });

  test("not while a VM's primary is unknown", () => {
    expect(decideMaintenanceStart(facts([buildPairOn("web", {})]))).toEqual({
      tag: "refused",
      message: textWith("shop/web", "kubectl twinrun status web -n shop"),
    });
  });

  test("not while a guest migrates into its protection", () => {
    const liveProtection = { attempt: "1", sourceNode: "node-b", maxPauseMs: 300 };
    const pair = mergeJson(buildPairOn("web", { isNew: true }), { spec: { liveProtection } }) as GuestPairView;
    expect(decideMaintenanceStart(facts([pair]))).toEqual({
      tag: "refused",
      message: textWith("shop/web", "node-b", "node-a", "kubectl twinrun status web -n shop --watch"),
    });
  });

  test("not while clients could not reach a guest on its other node", () => {
    const message = textWith("shop/web", "node-a", "node-b", "eth0", "kubectl twinrun doctor");
    const moving = buildPairOn("web", { runsOn: "node-a", uplinkDownOn: "node-b" });
    expect(decideMaintenanceStart(facts([moving]))).toEqual({ tag: "refused", message });
    const staying = buildPairOn("web", { runsOn: "node-b", uplinkDownOn: "node-a" });
    expect(decideMaintenanceStart(facts([staying]))).toMatchObject({ tag: "possible" });
  });

  test("not while the quorum does not answer: a guest that loses its standby would pause", () => {
    const pair = buildPairOn("web", { runsOn: "node-b", isQuorumDown: true });
    expect(decideMaintenanceStart(facts([pair]))).toMatchObject({ tag: "refused" });
  });

  test("not while another node is in maintenance", () => {
    expect(decideMaintenanceStart(facts([], { marked: "node-b" }))).toEqual({
      tag: "refused",
      message: textWith(since, "root", "node-a", "kubectl twinrun maintenance node-b end"),
    });
  });

  test("only once", () => {
    expect(decideMaintenanceStart(facts([], { marked: "node-a" }))).toEqual({ tag: "begun" });
  });
});

describe("a node in maintenance", () => {
  const marked = { marked: "node-a" };
  const evaluate = (pair: GuestPairView, cluster: Cluster = marked): unknown =>
    summarizeMaintenance(facts([pair], cluster));
  const not = (...names: readonly string[]): unknown => ({
    mayBeSwitchedOff: false,
    message: textWith("node-a", "shop/web", names),
  });

  test("may be switched off when the operator has nothing more to move, and reports what is unprotected then", () => {
    const settled = buildPairOn("web", { runsOn: "node-b", settledFor: `node-a@${since}` });
    expect(evaluate(settled)).toEqual({
      mayBeSwitchedOff: true,
      message: textWith("node-a", "shop/web"),
    });
    expect(summarizeMaintenance(facts([], marked))).toEqual({ mayBeSwitchedOff: true, message: textWith("node-a") });
  });

  test("may not while a guest runs there, may run there, or the operator has not reported", () => {
    expect(evaluate(buildPairOn("web", { runsOn: "node-a" }))).toEqual(not("node-b"));
    expect(evaluate(buildPairOn("web", { runsOn: "node-a", isInSync: false }))).toEqual(not("node-b"));
    expect(evaluate(buildPairOn("web", {}))).toEqual(not());
    const unsettled = not();
    expect(evaluate(buildPairOn("web", { runsOn: "node-b" }))).toEqual(unsettled);
    expect(evaluate(buildPairOn("web", { runsOn: "node-b", settledFor: "node-a@2025-12-31T00:00:00Z" }))).toEqual(
      unsettled,
    );
  });

  test("may not while the node that runs a guest is away: the copy here may be the only one", () => {
    const settled = buildPairOn("web", { runsOn: "node-b", settledFor: `node-a@${since}` });
    expect(evaluate(settled, { ...marked, away: "node-b" })).toEqual(not("node-b", "Ready"));
  });

  test("may not while the quorum does not answer, or clients could not reach a guest on its other node", () => {
    const settled = buildPairOn("web", { runsOn: "node-b", settledFor: `node-a@${since}`, isQuorumDown: true });
    expect(evaluate(settled)).toEqual(not());
    expect(evaluate(buildPairOn("web", { runsOn: "node-a", uplinkDownOn: "node-b" }))).toEqual(not("node-b", "eth0"));
  });

  test("is distinguished from a node that is not", () => {
    expect(evaluate(buildPairOn("web", { runsOn: "node-a" }), {})).toEqual({
      mayBeSwitchedOff: false,
      message: textWith("node-a", "1"),
    });
  });

  test("is waited for until it is empty, unless somebody ends it", () => {
    const pair = buildPairOn("web", { runsOn: "node-a" });
    expect(decideEvacuationStep(facts([pair], marked))).toMatchObject({ tag: "waiting" });
    expect(decideEvacuationStep(facts([pair]))).toMatchObject({ tag: "refused" });
    expect(decideEvacuationStep(facts([], marked))).toMatchObject({ tag: "done" });
  });
});

test("after the end all its guests are waited for", () => {
  const pairs = [
    buildPairOn("web", { runsOn: "node-b", isInSync: false }),
    buildPairOn("db", { runsOn: "node-b" }),
    buildPairOn("off", { isShutDown: true }),
  ];
  expect(decideReprotectionStep(facts(pairs))).toEqual({
    tag: "waiting",
    message: textWith("2", "3", "shop/web"),
  });
  expect(decideReprotectionStep(facts(pairs.slice(1)))).toMatchObject({ tag: "done" });
});

test("a node is cordoned with the mark and uncordoned without, unless it was cordoned before", () => {
  const node = buildNode("node-a");
  const begin = (before: Node): Node =>
    mergeJson(before, encodeMaintenanceStart(before, { by: "root", since, reason: "" })) as unknown as Node;
  const begun = begin(node);
  expect(begun.spec).toEqual({ unschedulable: true });
  const ended = mergeJson(begun, encodeMaintenanceEnd(begun)) as unknown as Node;
  expect(ended.spec).toEqual({});
  expect(ended.metadata.annotations).toEqual(node.metadata.annotations);
  const cordoned = begin({ ...node, spec: { unschedulable: true } });
  expect(mergeJson(cordoned, encodeMaintenanceEnd(cordoned))).toMatchObject({ spec: { unschedulable: true } });
});
