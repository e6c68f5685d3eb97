import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildMonitoredShop } from "../../../test/fixtures/monitoring/monitored-vms.ts";
import { summarizeService } from "./service-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

const nowMs = Date.parse("2026-01-31T10:42:07Z");

test.each([
  { latencyMs: 45, word: textWith() },
  { latencyMs: 18, word: "Recovering" },
])(
  "a slowdown that lasts, with $latencyMs ms instead of 21 and within the SLO, has its label",
  ({ latencyMs, word }) => {
    const { spec, status } = buildMonitoredShop(nowMs)["orders-db"];
    const probes = [{ name: "db", state: "Met", latencyMs, healthyMs: 21 }];
    const vm = { metadata: { name: "orders-db" }, spec, status: { monitoring: { ...status.monitoring, probes } } };
    expect(summarizeService(vm as ProtectedVmView, nowMs)).toMatchObject({ state: "Slower", word });
  },
);
