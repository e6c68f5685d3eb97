import { expect, test } from "@jest/globals";
import { parseWatchdogReport } from "../../api/watchdog-report.ts";
import { evaluateCertificates } from "./certificate-problems.ts";
import { encodeOperatorReport } from "./operator-report.ts";

test.each([
  [31, []],
  [30, ["warning"]],
  [7, ["critical"]],
  [-1, ["critical"]],
])("a certificate with %i days left gives %j, also if its holder has long been silent", (days, severities) => {
  const nowMs = Date.parse("2026-01-31T00:00:00Z");
  const certificates = [{ name: "operator/twinrun", expiresAtMs: nowMs + days * 86_400_000 }];
  const report = parseWatchdogReport(
    encodeOperatorReport({ nodes: [], agents: [], pairs: [], sitePairs: [], certificates }),
  );
  const problems = evaluateCertificates([{ name: "operator", news: report, heardAtMs: 0 }], [], nowMs);
  expect(problems.map(({ severity }) => severity)).toEqual(severities);
});
