/** Runs the import and export scenarios as tests. No state may have a console error, a CSP violation or an axe finding. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import type { Page } from "playwright-core";
import { findChromium, listDefects } from "./console-browser.ts";
import { TransferBench } from "./transfer-bench.ts";
import { transferScenarios } from "./transfer-scenarios.ts";

const SCENARIO_TIMEOUT_MS = 300_000;
/** Together these states cover every component of the pages. */
const QUICK_STATES = ["import", "import-waiting", "import-iso", "export-done"];

async function listDefectsInAllLayouts(page: Page): Promise<readonly string[]> {
  const toggleTheme = (): Promise<unknown> =>
    page.evaluate("document.documentElement.classList.toggle('pf-v6-theme-dark')");
  const light = await listDefects(page);
  await toggleTheme();
  const dark = await listDefects(page);
  await toggleTheme();
  await page.setViewportSize({ width: 390, height: 844 });
  const narrow = await listDefects(page);
  await page.setViewportSize({ width: 1_200, height: 860 });
  return Object.entries({ light, dark, narrow }).flatMap(([layout, found]) =>
    found.map((each) => `${layout}: ${each}`),
  );
}

/** `all` checks every state in the light, dark and phone layouts; `quick` checks a few, in the light theme. */
export function describeTransferPages(depth: "quick" | "all"): void {
  const chromium = findChromium();
  if (chromium === undefined) {
    process.stderr.write("SKIPPED import and export in a browser: there is no chromium (make setup installs it)\n");
  }
  (chromium === undefined ? describe.skip : describe)("import and export in a browser", () => {
    let bench: TransferBench;
    beforeAll(async () => {
      bench = await TransferBench.open(chromium ?? "");
    }, SCENARIO_TIMEOUT_MS);
    afterAll(() => bench.close(), SCENARIO_TIMEOUT_MS);

    test.each(Object.entries(transferScenarios))(
      "%s",
      async (_title, scenario) => {
        const defects: string[] = [];
        await scenario(bench, async (state, page) => {
          if (depth === "all" || QUICK_STATES.includes(state)) {
            const found = await (depth === "all" ? listDefectsInAllLayouts(page) : listDefects(page));
            defects.push(...found.map((each) => `${state}: ${each}`));
          }
        });
        expect({ defects, errors: bench.errors.splice(0) }).toEqual({ defects: [], errors: [] });
      },
      SCENARIO_TIMEOUT_MS,
    );
  });
}
