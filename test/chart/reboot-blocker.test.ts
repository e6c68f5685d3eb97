/** kured's decision on the chart's rules, with the flags of docs/guides/maintenance.md. */
import { expect, test } from "@jest/globals";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { read } from "../repository.ts";
import { encodeSeries, renderRules, runRuleTests } from "./alert-rules.ts";
import type { Json } from "./chart.ts";

const [, filter = ""] = /--alert-filter-regexp=(\S+)/.exec(read("docs/guides/maintenance.md").text) ?? [];

/** kured queries ALERTS, and blocks if a series has a value other than 0 and a name that matches. It reads no node label. */
const expectBlocked = (minute: number, ...blocked: readonly string[]): readonly Json[] =>
  ["node-a", "node-b"].map((node) => ({
    eval_time: `${minute}m`,
    expr: `group(ALERTS{alertname=~"${filter.replace("$(KURED_NODE_ID)", node)}"} != 0)`,
    exp_samples: blocked.includes(node) ? [{ labels: "{}", value: 1 }] : [],
  }));

describeWith(["helm"], import.meta.filename)("kured", () => {
  test.each([{}, { clusterLabel: "cluster" }])(
    "waits on the node with the only copy, and nobody is paged: %j",
    (values) => {
      // node-b is away from minute 5 and in sync from minute 35. The operator is missing in minutes 40 and 41.
      const series = {
        'twinrun_agent_info{node="node-a"}': "1x50",
        twinrun_operator_leader: "1x39 stale _ 1x8",
        'twinrun_node_only_copies{node="node-a",state="Running"}': "0x4 1x29 0x15",
        'twinrun_node_only_copies{node="node-b",state="Running"}': "0x50",
        'twinrun_node_only_copies{node="node-b",state="Stopped"}': "1x50",
      };
      const checks = [
        ...expectBlocked(4),
        ...expectBlocked(5, "node-a"),
        ...expectBlocked(34, "node-a"),
        ...expectBlocked(35),
        ...expectBlocked(40, "node-a", "node-b"),
        ...expectBlocked(42),
        { eval_time: "50m", expr: 'count_over_time(ALERTS{alertstate="firing",severity!=""}[1h])', exp_samples: [] },
      ];
      const group = { interval: "1m", input_series: encodeSeries(series), promql_expr_test: checks };
      expect(runRuleTests(renderRules(values), [group])).toBe("");
    },
  );
});
