/** Runbook links. Alerts and notifications append their lowercase name to a `runbookUrl` of the chart, as the anchor. */
import { expect, test } from "@jest/globals";
import { parse } from "yaml";
import { INCIDENT_CODES } from "../../src/monitoring/watchdog/core/problem.ts";
import { read } from "../repository.ts";

const RUNBOOKS = "guides/monitoring/alerting.md";

test("the chart links to the pages with the runbooks", () => {
  const repository = "https://github.com/twinrun/twinrun/blob/main";
  expect(parse(read("charts/twinrun/values.yaml").text)).toMatchObject({
    watchdog: { runbookUrl: `${repository}/docs/${RUNBOOKS}` },
    monitoring: { runbookUrl: `${repository}/docs/troubleshooting/alerts.md` },
  });
});

test.each(INCIDENT_CODES)("%s has a runbook", (code) => {
  expect(read(`docs/${RUNBOOKS}`).text).toContain(`\n### ${code}\n`);
});
