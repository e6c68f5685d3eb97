import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { buildClusterFacts } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { nowMs } from "../../../../test/fixtures/ui/vm-views.ts";
import type { IncidentReport } from "../../../monitoring/watchdog/core/incident-report.ts";
import { type Known, known } from "../../../lib/known.ts";
import { checkWatchdog } from "./watchdog-checks.ts";

const ago = (seconds: number): string => new Date(nowMs - 1_000 * seconds).toISOString();
const report = (heardAt: string | null, writtenAt = ago(20)): Known<IncidentReport> =>
  known({ writtenAt, open: [], over: [], sources: [{ source: "node/node-a", heardAt }] });

test.each<[string, Known<IncidentReport> | undefined, Names | undefined]>([
  ["none is installed", undefined, undefined],
  ["it hears everybody", report(ago(25)), "ok"],
  ["it was never reached", report(null), ["warning", "node-a"]],
  ["it is not reached any more", report(ago(300)), ["warning", "node-a"]],
  ["it hangs", report(ago(3_600), ago(3_600)), ["failure", "60m"]],
  ["its pod does not run", { tag: "absent" }, "failure"],
  ["it may not be asked", { tag: "unknown", why: "forbidden" }, ["note", "forbidden"]],
])("doctor reports a watchdog that %s", (_when, watchdog, message) => {
  const [finding] = checkWatchdog(buildClusterFacts({ watchdog }));
  const output = finding === undefined ? undefined : `${finding.level} ${finding.message}`;
  expect(output).toEqual(message === undefined ? undefined : textWith(message));
});
