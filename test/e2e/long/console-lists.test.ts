/** The overview, the VM list and a VM's history in Chromium, also with 200 VMs and with requests that fail. */
import { expect, test } from "@jest/globals";
import type { Page } from "playwright-core";
import { readText } from "../../../src/lib/json-merge.ts";
import { awaitNoDialog } from "../../console/console-browser.ts";
import { fill, openPower, openState, press, selectAll } from "../../console/page-states.ts";
import { describePages, see } from "../../console/page-suite.ts";
import { buildManyVms, changeSample } from "../../console/sample-clusters.ts";
import { ago, condition, withPatch } from "../../console/sample-installation.ts";

const listNames = (page: Page): Promise<string[]> => page.locator("tbody th a").allInnerTexts();
const submit = (page: Page): Promise<void> => page.locator("dialog [type=submit]").click();
const conditionsOf = (reason: string) =>
  ["Ready", "Running"].map((type) => condition(type, "False", ago(Date.now(), 1), reason, "both nodes are lost"));

describePages("the console's lists", (browser) => {
  test("with 200 VMs down, the first page shows them first and once, and the lost node once", async () => {
    browser().api.put(
      ...buildManyVms(200, { nowMs: Date.now() }).map((vm) =>
        withPatch(vm, { status: { conditions: conditionsOf("Down") } }),
      ),
    );
    const { page, errors } = await browser().openPage("");
    for (const text of ["critical incident", "Points are late", "200 of 205 VMs are down."]) {
      await see(page, text);
    }
    expect(await page.locator(".tw-alerts .tw-state a").allInnerTexts()).toEqual([
      "200 VMs",
      "node-a",
      "bank/ledger",
      "disk/orders of node-c",
      "shop/orders-db",
      "far-away",
    ]);
    const counts = await Promise.all(
      ["alerts", "machines", "nodes", "sites"].map((tag) => page.locator(`#count-${tag}`).innerText()),
    );
    expect([...counts, ...errors]).toEqual(["6", "202", "2", ""]);
  });

  test("VMs are sorted and found by address, and an unprotected one leads to its form", async () => {
    const { page } = await openState(browser(), "machines");
    await press(page, "IP address");
    expect(await listNames(page)).toEqual(["web", "mail", "ledger", "orders-db", "test-old"]);
    await press(page, "IP address");
    await page.reload();
    await see(page, "10.20.0.9");
    expect(await listNames(page)).toEqual(["orders-db", "ledger", "mail", "web", "test-old"]);
    await fill(page, "Find a name", "10.20.0.12");
    await page.getByText("10.20.0.9").waitFor({ state: "detached" });
    expect(await listNames(page)).toEqual(["mail"]);
    await fill(page, "Find a name", "");
    await page.getByRole("link", { name: "Protect shop/render" }).click();
    expect(await page.getByLabel("Virtual machine", { exact: true }).inputValue()).toBe("shop/render");
  });

  test("a bulk action on 200 VMs spares those that the filter hides, continues after a refusal, and reports each", async () => {
    const { api } = browser();
    api.put(...buildManyVms(200, { nowMs: Date.now() }));
    api.admit = ({ path }) => (path.includes("/vm-17?") ? "not during the stocktaking" : undefined);
    const { page } = await browser().openPage("machines");
    await selectAll(page);
    await page.getByLabel("Namespace", { exact: true }).selectOption("load");
    await press(page, "Stop");
    await fill(page, "Type 200 VMs to confirm", "200 VMs");
    await submit(page);
    await awaitNoDialog(page);
    changeSample(api, "ProtectedVM", "vm-3", { status: { power: { phase: "Stopped" } } });
    await see(page, "Stop: 1 of 200 done, 1 failed.");
    expect(await page.getByLabel("Results").locator("li").first().innerText()).toMatch(/vm-17.*stocktaking/);
    const stopped = api.objects.filter((each) => readText(each, "spec", "runState") === "Stopped");
    expect(stopped.map(({ metadata }) => metadata.namespace)).toEqual(Array(199).fill("load"));
  });

  test("rows do not move under an open dialog", async () => {
    const { page } = await openState(browser(), "machines-menu");
    await press(page, "Reset");
    changeSample(browser().api, "ProtectedVM", "web", { status: { conditions: conditionsOf("Down") } });
    await see(page, "1 of 5 is down.");
    expect([(await listNames(page))[0], await page.locator("dialog:modal").count()]).toEqual(["ledger", 1]);
    await submit(page);
    await page.locator("tbody tr").first().getByText("Down").waitFor();
  });

  test("a restart is not reported as done from the state before it", async () => {
    const { page } = await openState(browser(), "machine");
    await page.routeWebSocket("**/api/watch", (socket) => {
      socket.connectToServer().onMessage((message) => {
        if (!String(message).includes('"tag":"changed"')) {
          socket.send(message);
        }
      });
    });
    await page.reload();
    await openPower(page);
    await press(page, "Restart");
    await submit(page);
    expect(await page.locator(".tw-notice").getAttribute("class")).toContain("tw-notice--info");
  });

  test("a VM's page opens with a day of usage, but shows none of an earlier VM with its name", async () => {
    const { page } = await openState(browser(), "machine");
    await see(page, /^\d+ % busy$/);
    await page.locator(".tw-timeline > svg").hover({ position: { x: 120, y: 30 } });
    await see(
      page,
      /node-a primary, node-b standby; CPU \d+ %; Memory [\d.]+ GiB; Disk \d+ IOPS; Sent .*added latency/,
    );
    await press(page, "1 hour");
    await page.getByRole("heading", { name: "The last hour" }).waitFor();
    changeSample(browser().api, "UsageHistory", "web", { spec: { protectedVmUid: "earlier" } });
    await see(page, "usage not reported");
    expect(await page.locator(".tw-usage").count()).toBe(0);
  });

  test("a site's recovery creates nothing if a dry run fails, and continues where it was interrupted", async () => {
    const { api } = browser();
    const { page } = await openState(browser(), "vault");
    const listCreated = (): string[] =>
      api.objects.flatMap((each) => readText(each, "spec", "recoverFrom", "guest") ?? []);
    const refuse = (isDry: boolean): void => {
      api.admit = ({ path, body }) =>
        readText(body, "metadata", "name") === "stock-db" && path.includes("dryRun") === isDry
          ? "exceeded quota"
          : undefined;
    };
    const recover = async (): Promise<void> => {
      await press(page, "Recover the selected VMs");
      await fill(page, "Type hamburg to confirm", "hamburg");
      await submit(page);
    };
    await fill(page, "Reason", "flood");
    refuse(true);
    await recover();
    await see(page, "Nothing was created.");
    expect(listCreated()).toEqual([]);
    refuse(false);
    await submit(page);
    await see(page, "It and the VMs after it were not created.");
    await press(page, "Cancel");
    await see(page, "Recovering");
    api.admit = () => undefined;
    await recover();
    await awaitNoDialog(page);
    expect(listCreated()).toEqual(["shop/directory", "shop/stock-db", "shop/checkout"]);
  });
});
