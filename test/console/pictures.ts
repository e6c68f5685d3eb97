/**
 * Takes the screenshots for docs/guides/console.md, from a sample cluster whose names are invented: `make pictures`.
 *
 * usage: node test/console/pictures.ts DIRECTORY [STATE... [dark] [WIDTH]]      STATE (page-states.ts): only these, full height
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ConsoleBrowser, findChromium, listDefects, type Appearance } from "./console-browser.ts";
import { openState, pageStates, type StateName } from "./page-states.ts";

const MANUAL_STATES: readonly StateName[] = [
  ...([
    "overview",
    "machines",
    "machines-bulk",
    "machine",
    "screen",
    "serial",
    "yaml",
    "protect",
    "create",
    "change",
    "vault",
  ] as const),
  ...(["nodes", "sites", "recovery", "points", "recover", "alerts", "activity", "doctor"] as const),
  ...(["check", "sign-in", "services", "machine-slow"] as const),
];
/** The manual shows the top of a long page. */
const HEIGHT_MAX = 1_320;
/** The relevant content of these is far down the page. */
const FULL_HEIGHT_STATES: readonly StateName[] = ["services", "machine-slow"];
const HIDDEN_HEIGHT = "(main => main.scrollHeight - main.clientHeight)(document.querySelector('main'))";

const [directory = "docs/pictures", ...args] = process.argv.slice(2);
const requested = args.filter((arg): arg is StateName => arg in pageStates);
const unknown = args.filter((arg) => !(arg in pageStates) && !/^(dark|\d+)$/.test(arg));
if (unknown.length > 0) {
  throw new Error(`there is no state ${unknown.join(", ")}; there are ${Object.keys(pageStates).join(", ")}`);
}
const width = Number(args.find((arg) => /^\d+$/.test(arg)) ?? 1_200);
const appearance: Appearance = { dark: args.includes("dark"), width };
const chromium = findChromium();
if (chromium === undefined) {
  throw new Error("there is no chromium: make setup installs it");
}
mkdirSync(directory, { recursive: true });
const browser = await ConsoleBrowser.open(chromium);
try {
  for (const name of requested.length === 0 ? MANUAL_STATES : requested) {
    const { page, errors, close } = await openState(browser, name, appearance);
    await page.evaluate("document.fonts.ready.then(() => document.activeElement.blur())");
    const defects = [...errors, ...(await listDefects(page))];
    // The page scrolls inside its frame, so the window has to be as tall as what is in it.
    await page.setViewportSize({ width, height: 520 });
    let height = await page.evaluate<number>("document.documentElement.scrollHeight");
    // The VNC display grows with the window, so one measurement is not enough.
    for (let pass = 0; pass < 12; pass += 1) {
      height += await page.evaluate<number>(HIDDEN_HEIGHT);
      await page.setViewportSize({ width, height });
    }
    await page.setViewportSize({
      width,
      height: requested.length === 0 && !FULL_HEIGHT_STATES.includes(name) ? Math.min(height, HEIGHT_MAX) : height,
    });
    await page.evaluate("document.querySelector('main').scrollTo(0, 0)");
    const session = await page.context().newCDPSession(page);
    const { data } = await session.send("Page.captureScreenshot", { format: "webp", quality: 70 });
    writeFileSync(join(directory, `console-${name}.webp`), data, "base64");
    process.stdout.write(`${name}: ${defects.length === 0 ? "nothing wrong" : defects.join("\n  ")}\n`);
    process.exitCode = defects.length === 0 ? process.exitCode : 1;
    await close();
  }
} finally {
  await browser.close();
}
