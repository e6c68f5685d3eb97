/** Shared setup for page tests: one browser per file, and a fresh sample cluster per test. */
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from "@jest/globals";
import type { Page } from "playwright-core";
import { ConsoleBrowser, findChromium, listDefects, listUnreachable } from "./console-browser.ts";
import { openState, type StateName } from "./page-states.ts";

export const see = (page: Page, text: string | RegExp): Promise<void> =>
  page.getByText(text).filter({ visible: true }).first().waitFor();

/** `defineTests` receives a getter for the browser, which is open only while the tests run. */
export function describePages(title: string, defineTests: (browser: () => ConsoleBrowser) => void): void {
  const chromium = findChromium();
  if (chromium === undefined) {
    process.stderr.write(`SKIPPED ${title}: there is no chromium (make setup installs it)\n`);
  }
  jest.setTimeout(300_000);
  (chromium === undefined ? describe.skip : describe)(title, () => {
    let browser: ConsoleBrowser;
    beforeAll(async () => {
      browser = await ConsoleBrowser.open(chromium ?? "");
    });
    afterAll(() => browser.close());
    beforeEach(async () => {
      await browser.closePages();
      browser.loadSamples();
    });
    defineTests(() => browser);
  });
}

/** Checks the page in the light and dark themes, at phone width, and for keyboard access. */
export async function expectNoDefects(page: Page, errors: readonly string[]): Promise<void> {
  const light = await listDefects(page);
  // An open dialog would block the theme button.
  await page.evaluate("document.documentElement.classList.add('pf-v6-theme-dark')");
  const dark = await listDefects(page);
  await page.setViewportSize({ width: 390, height: 844 });
  const narrow = await listDefects(page);
  // A terminal is entered through the button "Use the keyboard", see keys.test.ts.
  const unreachable = (await listUnreachable(page)).filter((each) => !each.includes("xterm-helper-textarea"));
  expect({ light, dark, narrow, unreachable, errors }).toEqual({
    light: [],
    dark: [],
    narrow: [],
    unreachable: [],
    errors: [],
  });
}

export function testStates(browser: () => ConsoleBrowser, names: readonly StateName[]): void {
  test.each(names)(
    "%s has no defects in light, dark and phone layouts, and is fully keyboard accessible",
    async (name) => {
      const { page, errors } = await openState(browser(), name);
      await expectNoDefects(page, errors);
    },
  );
}
