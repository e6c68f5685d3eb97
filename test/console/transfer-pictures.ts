/**
 * Takes the screenshots for docs/guides/import-export.md: `make pictures`.
 *
 * usage: node test/console/transfer-pictures.ts DIRECTORY [all [dark] [WIDTH]]      `all` takes every state, as PNG
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { findChromium, settleColours } from "./console-browser.ts";
import { TransferBench } from "./transfer-bench.ts";
import { transferScenarios } from "./transfer-scenarios.ts";

const MANUAL_STATES = ["import", "import-waiting", "import-done", "export"];
const HEIGHT_OF_PAGE = "(main => innerHeight + main.scrollHeight - main.clientHeight)(document.querySelector('main'))";

const [directory = "docs/pictures", ...args] = process.argv.slice(2);
const width = Number(args.find((arg) => /^\d+$/.test(arg)) ?? 1_200);
const format = args.includes("all") ? "png" : "webp";
const bench = await TransferBench.open(present(findChromium(), "chromium (make setup installs it)"));
try {
  for (const scenario of Object.values(transferScenarios)) {
    await scenario(bench, async (state, page) => {
      if (args.includes("all") || MANUAL_STATES.includes(state)) {
        await page.evaluate(`document.documentElement.classList.toggle("pf-v6-theme-dark", ${args.includes("dark")})`);
        await page.evaluate("document.fonts.ready.then(() => undefined)");
        // The page scrolls inside its frame, so the window has to be as tall as what is in it.
        await page.setViewportSize({ width, height: 520 });
        await page.setViewportSize({ width, height: await page.evaluate<number>(HEIGHT_OF_PAGE) });
        await settleColours(page);
        const session = await page.context().newCDPSession(page);
        const { data } = await session.send("Page.captureScreenshot", { format, quality: 70 });
        writeFileSync(join(directory, `console-${state}.${format}`), data, "base64");
        process.stdout.write(`${state}: taken\n`);
      }
    });
  }
} finally {
  await bench.close();
}
