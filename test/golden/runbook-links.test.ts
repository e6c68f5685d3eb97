/** Runbook links. The watchdog appends the incident code to `runbookUrl`, which is docs/watchdog.md by default. */
import { expect, test } from "@jest/globals";
import { INCIDENT_CODES } from "../../src/monitoring/watchdog/core/problem.ts";
import { read } from "../repository.ts";

const RUNBOOKS = "guides/monitoring/alerting.md";

test.each(INCIDENT_CODES)("%s has a runbook, and the default URL points to it", (code) => {
  expect(read(`docs/${RUNBOOKS}`).text).toContain(`\n### ${code}\n`);
  const sections = read("docs/watchdog.md").text.split(/^## /m);
  expect(sections.find((section) => section.startsWith(`${code}\n`))).toContain(`](${RUNBOOKS}#${code.toLowerCase()})`);
});
