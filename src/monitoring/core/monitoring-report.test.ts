import { expect, test } from "@jest/globals";
import { buildShop } from "../../../test/fixtures/monitoring/probed-shop.ts";
import type { MonitoringStatus } from "../../api/monitoring-status.ts";
import { reportMonitoring } from "./monitoring-report.ts";

const buildFindings = (state: "Met" | "Slow"): MonitoringStatus => ({
  at: "2026-01-31T08:30:00Z",
  probes: [{ name: "shop", state }],
});
const { protectedVm } = buildShop();
const previous = { monitoring: buildFindings("Slow") };

test("a new leader repeats the status until it has findings of its own", () => {
  const reports = [undefined, buildFindings("Met")].map((monitoring) =>
    reportMonitoring({ protectedVm, previous, monitoring }),
  );
  expect(reports).toMatchObject([
    { verdicts: { ObjectiveMet: { status: "False", reason: "Slow" } }, status: previous },
    { verdicts: { ObjectiveMet: { status: "True", reason: "Met" } }, status: { monitoring: buildFindings("Met") } },
  ]);
});

test("findings and condition are removed with the probes", () => {
  const without = buildShop({ monitoring: { probes: undefined, notify: { team: "payments" } } }).protectedVm;
  expect(reportMonitoring({ protectedVm: without, previous, ...previous })).toEqual({ verdicts: {}, status: {} });
});

test("with probing disabled the condition reports it, and old findings are removed", () => {
  expect(reportMonitoring({ protectedVm, previous, monitoring: "off" })).toEqual({
    verdicts: {
      ObjectiveMet: { status: "Unknown", reason: "NotMeasured", message: expect.stringContaining("probing.enabled") },
    },
    status: {},
  });
});
