import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildVmWithProbeWarning } from "../../../../test/fixtures/ui/probe-warning.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { summarizeService } from "../../core/service-summary.ts";
import { formatServiceNotes, formatServiceReport } from "./slow-report.ts";

test("the service list and the VM's report show the warning of a probe that succeeds", () => {
  const vm = buildVmWithProbeWarning();
  const service = { vm, summary: summarizeService(vm, 0) };
  const style = { paint: plainPalette, nowMs: 0, withNamespace: false };
  expect(formatServiceNotes([service], new Map(), style)).toContainEqual(textWith("web", "page", "expired"));
  expect(formatServiceReport(service, new Map(), style)).toContainEqual(textWith("page", "expired"));
});
