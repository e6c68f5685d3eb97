/** Every state of every page of the console in a real browser; test/console has a few of them. */
import { expect, test } from "@jest/globals";
import { STREAM_CLOSES } from "../../../src/api/guest-streams.ts";
import { listDefects } from "../../console/console-browser.ts";
import { pageStates, type StateName } from "../../console/page-states.ts";
import { describePages, expectNoDefects, see, testStates } from "../../console/page-suite.ts";
import { buildXssCluster, XSS_PAYLOAD, LONG_NAME } from "../../console/sample-clusters.ts";
import { fakeWatchdog } from "../../console/sample-installation.ts";

describePages("every state of the console's pages", (browser) => {
  testStates(browser, Object.keys(pageStates) as StateName[]);

  const machine = `machines/shop/${LONG_NAME}`;
  test.each([
    ...["machines", "services", "nodes", "sites", "recovery", "overview", "alerts", "activity", "doctor"].map(
      (path) => [path, path],
    ),
    ["machine", machine],
    ...["yaml", "points", "check", "screen", "serial", "export"].map((last) => [last, `${machine}/${last}`]),
    ["recover", `recover?guest=${encodeURIComponent(XSS_PAYLOAD)}`],
    ["change", `${machine}/change`],
    ["protect", "protect"],
    ["create", "create"],
  ])("on %s hostile and very long names stay text, and fit on a phone", async (name, path) => {
    const { api } = browser();
    api.clear();
    api.put(...buildXssCluster({ nowMs: Date.now() }));
    api.onStream = (kind, query) => (socket) => {
      if (kind === "screen" || kind === "serial") {
        socket.close(STREAM_CLOSES.takenOver, `${XSS_PAYLOAD} has taken it over`);
      } else {
        fakeWatchdog(socket, query.getAll("command"), { nowMs: Date.now() }, XSS_PAYLOAD);
      }
    };
    const { page, errors } = await browser().openPage(path, { width: 390 });
    if (name === "recover") {
      expect(await page.getByLabel("Source VM", { exact: true }).inputValue()).toBe(XSS_PAYLOAD);
    } else if (name === "protect" || name === "create") {
      await page.locator("option", { hasText: XSS_PAYLOAD }).first().waitFor({ state: "attached" });
    } else if (name === "export") {
      await see(page, `Export ${LONG_NAME}`);
      await page.locator(".tw-notice--info").waitFor({ state: "detached" });
    } else {
      // On a phone the list has no column for nodes, which have the hostile names.
      await see(page, name === "machines" || name === "change" ? LONG_NAME : XSS_PAYLOAD);
    }
    expect(await page.locator("main img").count()).toBe(0);
    expect([...errors, ...(await listDefects(page))]).toEqual([]);
  });

  test("a page that is open when the API server goes away says how old it is, and loses its colour", async () => {
    const paths = [
      "overview",
      "machines",
      "nodes",
      "sites",
      "recovery",
      "machines/shop/web/points",
      "machines/shop/web/change",
    ];
    const pages = [];
    for (const path of paths) {
      const { page } = await browser().openPage(path);
      await page.locator(".tw-head__sentence", { hasNotText: "Loading" }).waitFor();
      pages.push(page);
    }
    await browser().api.close();
    for (const page of pages) {
      await page
        .locator(".tw-notice--danger .tw-notice__title", { hasText: /API server.*\d/ })
        .first()
        .waitFor();
      expect(await page.locator(".tw-stale").count()).toBe(1);
      await expectNoDefects(page, []);
    }
  });
});
