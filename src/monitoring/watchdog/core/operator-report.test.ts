import { expect, test } from "@jest/globals";
import { MAINTENANCE_ANNOTATION } from "../../../api/requests.ts";
import { parseWatchdogReport } from "../../api/watchdog-report.ts";
import type { ClusterNode, Pod } from "../../../cluster/core/objects/cluster-objects.ts";
import { encodeOperatorReport } from "./operator-report.ts";

const nodeOf = (name: string, rack: string, annotations = {}): ClusterNode => ({
  apiVersion: "v1",
  kind: "Node",
  metadata: { name, labels: { rack }, annotations },
});
const agentOn = (nodeName: string): Pod => ({
  apiVersion: "v1",
  kind: "Pod",
  metadata: { name: `agent-${nodeName}` },
  spec: { nodeName },
});

test("the operator names nodes with an agent or a guest, their sites, and those in maintenance", () => {
  const text = encodeOperatorReport({
    nodes: [nodeOf("a", "1"), nodeOf("b", "2", { [MAINTENANCE_ANNOTATION]: "{}" }), nodeOf("unused", "1")],
    agents: [agentOn("a"), agentOn("b")],
    // Kubernetes has removed the node with this guest's other side.
    pairs: [{ metadata: { name: "web" }, spec: { sides: [{ node: "a" }, { node: "gone" }] as never } }],
    sitePairs: [
      {
        spec: {
          sites: [
            { name: "east", nodeSelector: { rack: "1" } },
            { name: "west", nodeSelector: { rack: "2" } },
          ],
        },
      },
    ],
  });
  expect(parseWatchdogReport(text)?.nodes).toEqual([
    { name: "a", site: "east", isPlanned: false },
    { name: "b", site: "west", isPlanned: true },
    { name: "gone", site: "", isPlanned: false },
  ]);
});
