/** The views of VMs, nodes and other clusters. They must not report as healthy what they cannot see. */
import { expect, test } from "@jest/globals";
import type { Page } from "playwright-core";
import { FAILED_REQUEST_LOG, awaitNoDialog, waitForCondition, listDefects } from "./console-browser.ts";
import { fill, press } from "./page-states.ts";
import { describePages, see } from "./page-suite.ts";
import { buildManyVms, buildPairOfWeb, buildSampleCluster, changeSample, findSample } from "./sample-clusters.ts";
import { fakeWatchdog } from "./sample-installation.ts";

const NOT_KNOWN = "Current state unknown.";
const now = () => ({ nowMs: Date.now() });
const readSummary = (page: Page): Promise<string> => page.locator(".tw-head__sentence").innerText();
/** A page's watches end one by one, so its alert may appear before its summary changes. */
const awaitNotKnown = (page: Page): Promise<void> =>
  page.locator(".tw-head__sentence", { hasText: NOT_KNOWN }).filter({ visible: true }).waitFor();
const go = (page: Page, name: string): Promise<void> =>
  page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name }).click();
const findOthers = (page: Page) => page.getByRole("region", { name: "Other clusters" });
const findNode = (page: Page, name: string) => page.getByRole("rowgroup", { name });

async function visit(page: Page, name: string): Promise<void> {
  await go(page, name);
  await page.getByRole("heading", { name, level: 1 }).waitFor();
}

describePages("the console's views", (browser) => {
  test("a page that may not see the VMs gives no all-clear, and does not load for ever", async () => {
    browser().api.forbidden.add("protectedvms").add("events");
    const { page } = await browser().openPage("machines");
    for (const name of ["Virtual machines", "Overview", "Alerts", "Recovery", "Activity"]) {
      await visit(page, name);
      await see(page, /^You cannot see the ProtectedVMs/);
      await awaitNotKnown(page);
    }
    await see(page, "Events are unavailable.");
    await visit(page, "Nodes");
    await see(page, "The impact of its failure is unknown.");
    expect(await page.getByText("No VM would stop").count()).toBe(0);
  });

  test("a latency above its limit is marked", async () => {
    const { page } = await browser().openPage("machines/shop/web");
    const tile = page.locator(".tw-metric", { hasText: "Added latency" });
    const report = (p99Ms: number): void =>
      changeSample(browser().api, "ProtectedVM", "web", {
        spec: { checkpoint: { maxAddedLatencyMs: 50 } },
        status: { checkpoint: { addedLatency: { p99Ms } } },
      });
    report(889);
    await tile.getByText("p99 889 ms, above the limit of 50 ms").waitFor();
    expect(await tile.locator(".tw-mark--needsAttention").count()).toBe(1);
    report(50);
    await tile.getByText("p99 50 ms, limit 50 ms").waitFor();
    expect(await tile.locator(".tw-mark").count()).toBe(0);
  });

  test("the overview shows a pair store's witness", async () => {
    const { page } = await browser().openPage("machines");
    await visit(page, "Overview");
    const message = "The pair survives the loss of node-b, but not of node-a. Cause on node-a: the witness is down.";
    const conditions = [{ type: "StoreRedundant", status: "False", reason: "NotRedundant", message }];
    changeSample(browser().api, "ProtectedVM", "web", { status: { conditions } });
    await page.locator(".tw-metric", { hasText: "Witness unavailable" }).getByText(message).waitFor();
    expect(await listDefects(page)).toEqual([]);
  });

  test("the timeline is drawn also on a page that was opened before the VM ran", async () => {
    const { api } = browser();
    const web = findSample(api, "ProtectedVM", "web");
    api.put({ ...web, status: {} } as typeof web);
    const { page } = await browser().openPage("machines/shop/web");
    await see(page, "It is not known whether web runs.");
    expect(await page.locator(".tw-timeline").count()).toBe(0);
    api.put(web);
    await page.locator(".tw-timeline svg").first().waitFor();
  });

  test("an all-clear is withdrawn when the API server becomes unreachable", async () => {
    const second = await browser().openSecondApi();
    const { page } = await browser().openPage("machines");
    await page.getByLabel("Cluster", { exact: true }).selectOption("plant-hamburg");
    await visit(page, "Activity");
    await see(page, "Nothing is in progress.");
    await visit(page, "Alerts");
    await see(page, "No alert is open.");
    await second.close();
    for (const name of ["Overview", "Alerts", "Activity", "Virtual machines"]) {
      await visit(page, name);
      await see(page, /^The API server is not responding/);
      await awaitNotKnown(page);
      await page.locator(".tw-stale").waitFor();
    }
  });

  test("a VM that needs attention is visible from another cluster, which is queried only once the user has opened it", async () => {
    const second = await browser().openSecondApi();
    second.put(...buildManyVms(3, now()));
    // The page shell requests the user's name from the stopped cluster.
    const { page, errors } = await browser().openPage("machines", {}, FAILED_REQUEST_LOG);
    const others = findOthers(page);
    await others.getByText("Not watched.").waitFor();
    expect(second.requests).toEqual([]);
    await page.getByLabel("Cluster", { exact: true }).selectOption("plant-hamburg");
    await see(page, "All VMs running under Twinrun would survive the loss of any one node.");
    await others.getByText("1 needs attention, 1 not protected yet, 1 not running, 2 protected.").waitFor();
    await others.getByRole("link", { name: "plant-berlin" }).click();
    await others.getByText("plant-hamburg 3 protected.").waitFor();
    second.put(findSample(browser().api, "ProtectedVM", "ledger"));
    await others.getByText("1 needs attention, 3 protected.").waitFor();
    await second.close();
    await others
      .locator(".tw-cluster--unknown", { hasText: /Not responding[.] \d+s ago: 1 needs attention/ })
      .waitFor();
    expect(await readSummary(page)).toBe("2 of 5 would stop if their node failed now.");
    await page.getByLabel("Cluster", { exact: true }).selectOption("plant-hamburg");
    await see(page, NOT_KNOWN);
    await others.getByText("1 needs attention, 1 not protected yet").waitFor();
    expect([...errors, ...(await listDefects(page))]).toEqual([]);
  });

  test("a cluster without VMs shows the others too, and one that refuses the credentials needs a sign-in", async () => {
    browser().api.clear();
    const second = await browser().openSecondApi();
    second.put(...buildSampleCluster(now()));
    second.users.clear();
    const { page } = await browser().openPage("machines");
    await see(page, "No virtual machine is protected yet");
    await press(page, "Watch plant-hamburg");
    await findOthers(page).locator(".tw-cluster--unknown", { hasText: "Sign-in required." }).waitFor();
  });

  test("the added latency is plotted as metrics arrive, and their age is shown", async () => {
    const { page, errors } = await browser().openPage("machines/shop/web");
    await see(page, "added latency, median to p99");
    await see(page, "your limit, 50 ms");
    await see(page, /^Metrics unchanged since the page was opened \d+s ago/);
    const checkpoint = { epoch: 8_505_600, addedLatency: { p50Ms: 40, p99Ms: 80 } };
    changeSample(browser().api, "ProtectedVM", "web", { status: { checkpoint } });
    await see(page, /^Metrics updated \d+s ago/);
    await page.locator(".tw-timeline").getByText("80 ms").waitFor();
    expect(await page.locator(".tw-timeline .tw-curve__line").count()).toBeGreaterThan(0);
    await page.locator(".tw-timeline").focus();
    while (!(await page.locator(".tw-timeline__readout").innerText()).includes("added latency 40 ms, p99 80 ms")) {
      await page.keyboard.press("ArrowRight", { delay: 250 });
    }
    expect(errors).toEqual([]);
  });

  test("any fault is cleared, or those of a node, or all", async () => {
    const { api } = browser();
    const { page } = await browser().openPage("machines/bank/ledger");
    const clear = async (button: string): Promise<unknown> => {
      api.requests.length = 0;
      await press(page, button);
      await page.getByRole("dialog").getByRole("button", { name: "Return to service" }).click();
      await awaitNoDialog(page);
      return api.requests.findLast(({ method }) => method === "PATCH")?.body;
    };
    const sent = [await clear("Clear"), await clear("Clear them")];
    await page.getByLabel("Several faults").selectOption("All of node-c");
    expect([...sent, await clear("Clear them")]).toEqual(
      ["node-a/host", "all", "node-c"].map((what) => ({
        metadata: { uid: "bank/ledger", annotations: { "twinrun.dev/clear-faults": what } },
      })),
    );
  });

  test("the details of a VM have the fields of describe, and the agents' reports for those who may see them", async () => {
    const { api } = browser();
    api.put(...buildPairOfWeb(now()));
    changeSample(api, "ProtectedVM", "web", { spec: { failover: { group: "tills" } } });
    const { page, errors } = await browser().openPage("machines/shop/web");
    await page.getByText("Details", { exact: true }).click();
    await see(page, "standby (protected), term 4, checkpoint 8505213");
    expect(await page.locator(".tw-details dd").allInnerTexts()).toEqual(
      expect.arrayContaining([
        ...["FaultTolerant", "VirtualMachine web", "4", "rack=1", "tills", "500 ms of silence"],
        "node-b (VirtualMachineInstance shop/web-node-b)",
      ]),
    );
    const requested = api.requests.filter(({ path }) => path.includes("/guestpairs"));
    expect([...errors, ...requested.filter(({ path }) => !path.includes("web-0a1b2c3d"))]).toEqual([]);
    api.forbidden.add("guestpairs");
    await page.reload();
    await page.getByText("Details", { exact: true }).click();
    await see(page, /^Not shown: .*guestpairs/);
  });

  test("events are found by name, and a single VM includes those of its VMIs and its GuestPair that the user may see", async () => {
    const { api } = browser();
    api.admit = ({ path }) => (path.includes("/namespaces/twinrun/events") ? "not for tenants" : undefined);
    api.put(...buildPairOfWeb(now()));
    const { page } = await browser().openPage("activity");
    await fill(page, "Find a name", "nothing");
    await see(page, "there are none for that name.");
    await fill(page, "Find a name", "web");
    await see(page, "You cannot see its events in twinrun.");
    await see(page, "VirtualMachineInstance web-node-c The instance has started.");
    await see(page, "The VM is running without a standby.");
    expect(await page.locator(".tw-log li").count()).toBe(3);
    const listSelectors = (): readonly unknown[] =>
      api.requests
        .filter(({ path }) => path.includes("/events"))
        .map(({ path }) => new URL(path, api.url).searchParams.get("fieldSelector"));
    await waitForCondition(() => listSelectors().includes("regarding.kind=GuestPair,regarding.name=web-0a1b2c3d"));
    await waitForCondition(() => new Set(listSelectors()).size >= 6);
    expect(listSelectors()).not.toContain(null);
  });

  test("an incident is acknowledged before it is open, for as long as the watchdog allows", async () => {
    const commands: string[] = [];
    browser().api.onStream = (_kind, query) => (socket) => {
      commands.push(query.getAll("command").slice(2, -1).join(" "));
      fakeWatchdog(socket, query.getAll("command"), now());
    };
    const { page } = await browser().openPage("alerts", {}, FAILED_REQUEST_LOG);
    await press(page, "Acknowledge in advance");
    const submit = page.getByRole("dialog").getByRole("button", { name: "Acknowledge" });
    await fill(page, "Incident", "node/node-d");
    await fill(page, "Silence for", "31d");
    await submit.click();
    await see(page, "up to 30d");
    await fill(page, "Silence for", "12d6h");
    await submit.click();
    await see(page, "accepted it: ack node/node-d");
    expect(commands.filter((each) => each.startsWith("ack"))).toEqual([
      "ack node/node-d --for=1058400s --by=twinrun-console",
    ]);
  });

  test("a watchdog that has stopped writing is reported", async () => {
    browser().api.onStream = (_kind, query) => (socket) => {
      fakeWatchdog(socket, query.getAll("command"), { nowMs: Date.now() - 3_600_000 });
    };
    const { page } = await browser().openPage("alerts");
    expect(await page.getByRole("alert").innerText()).toMatch(/^The watchdog has not written/);
  });

  test("a node lists its VMs and the state of its agent", async () => {
    const { api } = browser();
    api.put(...buildPairOfWeb(now()));
    const { page, errors } = await browser().openPage("nodes");
    const node = findNode(page, "node-c");
    await press(page, "node-c");
    await press(page, "node-a");
    await node.getByText(/^Its agent is ready[.] It last reported \w+ ago[.]$/).waitFor();
    await node.getByText("Standby of office/mail, shop/orders-db, shop/web.").waitFor();
    await findNode(page, "node-a").getByText("unknown while the node is not ready").waitFor();
    changeSample(api, "Pod", "twinrun-agent-node-c", { status: { conditions: [] } });
    await node.getByText("Its agent is not ready.").waitFor();
    api.remove(findSample(api, "Pod", "twinrun-agent-node-d"));
    await findNode(page, "node-d").getByText("It has no agent").waitFor();
    api.put(...buildManyVms(12, now()));
    await node.getByText("Standby of 15 VMs").click();
    await node.getByRole("link", { name: "load/vm-11" }).click();
    await page.getByRole("heading", { name: "vm-11" }).waitFor();
    expect(errors).toEqual([]);
  });
});
