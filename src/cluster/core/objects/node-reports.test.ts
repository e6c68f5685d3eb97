import { expect, test } from "@jest/globals";
import { buildNode, buildPod, oldKernelReport } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { NODE_PROBE_CONTAINER, type NodeReport } from "../../../api/node-report.ts";
import { trimPod } from "../../informers/cache-transforms.ts";
import { decidePlacement, NO_CONSTRAINTS, type Placement } from "../pair/placement.ts";
import type { Pod } from "./cluster-objects.ts";
import { findNodeReport } from "./node-reports.ts";

/** `report` is that of node-a. */
function place(names: readonly string[], report: Partial<NodeReport>): Placement {
  return decidePlacement({
    rule: { tag: "labels", nodeSelector: { "kubevirt.io/schedulable": "true" } },
    instanceSpec: {},
    nodes: names.map((name) => buildNode(name)),
    agents: names.map((name) => trimPod(buildPod("agent", name, "True", name === "node-a" ? report : {}))),
    ...NO_CONSTRAINTS,
  });
}

const shim = { error: "pidfd_getfd failed with ENOSYS" };

test.each([
  [{ shim }, "node-b", "node-c"],
  [{ shim, hasSeccompFilter: true }, "node-a", "node-b"],
  [{ ...oldKernelReport, swapBytes: 4096 }, "node-a", "node-b"],
])("if node-a reports %j, a VM is placed on %s and %s", (report, first, second) => {
  expect(place(["node-a", "node-b", "node-c"], report)).toMatchObject({
    first: { metadata: { name: first } },
    second: { metadata: { name: second } },
  });
});

test("a VM without another node gets the probe's error", () => {
  expect(place(["node-a", "node-b"], { shim })).toMatchObject({
    reason: "NodesMissing",
    message: expect.stringMatching(/node-a: .*ENOSYS/),
  });
});

const buildAgent = (message: string, finishedAt?: string): Pod => ({
  ...buildPod("agent", "node-a"),
  status: {
    initContainerStatuses: [
      { name: NODE_PROBE_CONTAINER, state: { terminated: { exitCode: 0, message, finishedAt } } },
    ],
  },
});

test("of two agents on a node, the later probe counts", () => {
  const report = { shim, userfaultfd: {}, swapBytes: 1, hasSeccompFilter: false };
  const earlier = buildAgent(JSON.stringify({ ...report, shim: {} }), "2026-01-01T00:00:00Z");
  expect(findNodeReport("node-a", [buildAgent(JSON.stringify(report), "2026-01-02T00:00:00Z"), earlier])).toEqual(
    report,
  );
});

test.each(["", "failed to start", "null", '{"shim":1}'])("the termination message %j is no report", (message) => {
  expect(findNodeReport("node-a", [buildAgent(message)])).toBeUndefined();
});
