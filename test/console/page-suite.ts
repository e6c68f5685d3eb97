/** The frame of tests of pages: one browser for a file, and a fresh sample cluster for each test. */
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { type Page } from "playwright-core";
import { ConsoleBrowser, findChromium, listDefects, listUnreachable } from "./console-browser.ts";
import { openState, type StateName } from "./page-states.ts";

export const see = (page: Page, text: string | RegExp): Promise<void> =>
  page.getByText(text).filter({ visible: true }).first().waitFor();

/** `defineTests` gets the way to the browser, which is open only while the tests run. */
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
      browser.showSamples();
    });
    defineTests(() => browser);
  });
}

/** Examines a page as it is now: light, dark, on a phone, and for the keyboard. */
export async function expectRight(page: Page, said: readonly string[]): Promise<void> {
  const light = await listDefects(page);
  // A dialog keeps the user from the button that does this.
  await page.evaluate("document.documentElement.classList.add('pf-v6-theme-dark')");
  const dark = await listDefects(page);
  await page.setViewportSize({ width: 390, height: 844 });
  const narrow = await listDefects(page);
  // The way into a terminal is the button "Use the keyboard", see keys.test.ts.
  const unreachable = (await listUnreachable(page)).filter((each) => !each.includes("xterm-helper-textarea"));
  expect({ light, dark, narrow, unreachable, said }).toEqual({
    light: [],
    dark: [],
    narrow: [],
    unreachable: [],
    said: [],
  });
}

export function testStates(browser: () => ConsoleBrowser, names: readonly StateName[]): void {
  test.each(names)("%s is right light, dark and on a phone, and the keyboard reaches all of it", async (name) => {
    const { page, said } = await openState(browser(), name);
    await expectRight(page, said);
  });
}
