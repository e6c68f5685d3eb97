/** The pages in a real browser: their content and behaviour, and checks for defects in light, dark and phone layouts. */
import { readFileSync } from "node:fs";
import { expect, test } from "@jest/globals";
import type { Locator, Page } from "playwright-core";
import type { WebSocket } from "ws";
import type { CallRequest } from "../../src/ui/api/console-protocol.ts";
import type { Json } from "../../src/lib/json-merge.ts";
import { serveFakeVnc, type FakeVncServer } from "../fixtures/ui/fake-vnc.ts";
import { loseServer } from "../fixtures/ui/lost-server.ts";
import { awaitNoDialog, waitForCondition, listDefects, waitUntil } from "./console-browser.ts";
import { openState } from "./page-states.ts";
import { describePages, see, testStates } from "./page-suite.ts";
import { buildXssCluster, buildManyVms, changeSample, findSample, XSS_PAYLOAD, LONG_NAME } from "./sample-clusters.ts";

/** Lets patches reach the API server, and holds back their responses until the returned function is called. */
async function holdPatchResponses(page: Page): Promise<() => void> {
  let release = (): void => undefined;
  const responding = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route("**/api/call", async (route) => {
    if ((route.request().postDataJSON() as CallRequest).verb !== "patch") {
      return route.continue();
    }
    const response = await route.fetch({ timeout: 0 });
    await responding;
    return route.fulfill({ response });
  });
  return release;
}

const findNodeD = (page: Page): Locator => page.getByRole("rowgroup", { name: "node-d" });

describePages("the console's pages", (browser) => {
  // One state of each sort of page; test/e2e/long/console-states.test.ts has all.
  testStates(browser, [
    "machines",
    "machine-slow",
    "services-list",
    "nodes",
    "sites-broken",
    "recovery",
    "create-wrong",
    "overview",
    "check",
    "serial",
  ]);

  test("a switchover is confirmed first, sent like the CLI's, and tracked to completion", async () => {
    const { page, errors } = await browser().openPage("machines/shop/web");
    await page.getByRole("button", { name: "Switch over to node-c" }).click();
    const dialog = page.getByRole("dialog", { name: "Switch web over to node-c?" });
    await dialog.getByText("Open connections stay open.").waitFor();
    expect(await listDefects(page)).toEqual([]);
    await dialog.getByRole("button", { name: "Switch over" }).click();
    await see(page, "Waiting for the operator.");
    const patch = browser().api.requests.findLast(({ method }) => method === "PATCH");
    const annotations = { "twinrun.dev/switchover-to": "node-c" };
    expect(patch?.body).toEqual({ metadata: { uid: "shop/web", annotations } });
    const moved = {
      metadata: { annotations: null },
      status: { primary: { node: "node-c" }, standby: { node: "node-b" } },
    };
    changeSample(browser().api, "ProtectedVM", "web", moved);
    await see(page, "The VM runs on node-c.");
    expect(errors).toEqual([]);
  });

  test("the keyboard alone is enough, and killing a primary requires typing the VM's name", async () => {
    const { page } = await browser().openPage("machines/shop/web");
    await see(page, "Protected");
    const more = page.getByText("More", { exact: true });
    await more.focus();
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "Fail over" }).focus();
    await page.keyboard.press("Enter");
    const confirm = page.getByRole("button", { name: "Kill the primary" });
    await confirm.waitFor();
    expect(await confirm.getAttribute("aria-disabled")).toBe("true");
    await page.getByLabel("Type web to confirm").focus();
    await page.keyboard.type("web");
    expect(await confirm.getAttribute("aria-disabled")).toBe("false");
    await page.keyboard.press("Escape");
    await awaitNoDialog(page);
    expect(await page.evaluate("document.activeElement.textContent")).toBe("Fail over");
    await page.keyboard.press("Escape");
    await page.getByRole("button", { name: "Fail over" }).waitFor({ state: "hidden" });
    for (const key of ["g", "n"]) {
      await page.keyboard.press(key);
    }
    await page.getByRole("heading", { name: "Nodes" }).waitFor();
    await page.getByRole("button", { name: "Use dark colours" }).press("Enter");
    await page.locator("html.pf-v6-theme-dark").waitFor();
  });

  test("a missing permission is shown at the button, also on a phone", async () => {
    browser().api.allowsChanges = false;
    const { page } = await browser().openPage("machines/shop/web", { width: 390 });
    await page.getByText("More", { exact: true }).click();
    const button = page.getByRole("button", { name: "End protection", disabled: true });
    expect((await button.boundingBox())?.x).toBeGreaterThanOrEqual(0);
    await button.click({ force: true });
    const reason = page.getByText("You have no permission to delete protectedvms in shop.").filter({ visible: true });
    const { x = -1, y = -1, width = 0, height = 0 } = (await reason.boundingBox()) ?? {};
    expect([x >= 0, y >= 0, x + width <= 390, y + height <= 844]).toEqual([true, true, true, true]);
    expect([await page.getByRole("dialog").count(), ...(await listDefects(page))]).toEqual([0]);
  });

  test.each(["overview", "machines"] as const)("the first page, %s, loads at most 150 kB of script", async (name) => {
    const { page } = await openState(browser(), name);
    const bytes = await page.evaluate<number>(
      'performance.getEntriesByType("resource").filter(({ name }) => name.endsWith(".js")).reduce((sum, each) => sum + each.encodedBodySize, 0)',
    );
    expect(bytes).toBeGreaterThan(50_000);
    expect(bytes).toBeLessThanOrEqual(150_000);
  });

  test("the layout shows the current user and the console's version", async () => {
    const { version } = JSON.parse(readFileSync(new URL("../../package.json", import.meta.url), "utf8")) as Json;
    const { page } = await browser().openPage("machines");
    await page.getByRole("banner").getByText("anna").waitFor();
    await see(page, `Console ${String(version)}`);
  });

  test("a user who is limited to one namespace can open it", async () => {
    browser().api.forbidden.add("protectedvms");
    const { page } = await browser().openPage("machines");
    await see(page, "You cannot see the ProtectedVMs of plant-berlin.");
    browser().api.forbidden.delete("protectedvms");
    await page.getByLabel("Your namespace").fill("shop");
    await page.getByRole("button", { name: "Open" }).click();
    await see(page, "1 of 2 would stop if their node failed now.");
  });

  test("a tab can visit more namespaces than it may watch at once", async () => {
    const { api } = browser();
    const { page } = await browser().openPage("machines");
    await see(page, "2 of 5 would stop");
    // Each namespace takes two watches, and the server allows 32.
    for (const namespace of [...Array.from({ length: 17 }, (_none, index) => `empty-${index}`), "shop"]) {
      await page.evaluate(`sessionStorage.setItem("twinrun-namespace plant-berlin", "${namespace}")`);
      await page.evaluate(
        `history.replaceState(null, "", "?namespace=${namespace}"); dispatchEvent(new Event("popstate"))`,
      );
      await waitForCondition(() =>
        api.requests.some(({ path }) => path.includes(`/namespaces/${namespace}/protectedvms`)),
      );
    }
    await see(page, "1 of 2 would stop if their node failed now.");
  });

  test("names and messages are rendered as text, whatever they contain", async () => {
    browser().api.clear();
    browser().api.put(...buildXssCluster({ nowMs: Date.now() }));
    const { page } = await browser().openPage("activity");
    await see(page, XSS_PAYLOAD);
    expect(await page.title()).toBe("Activity - Twinrun");
    expect(await page.locator("main img").count()).toBe(0);
    await page.getByRole("link", { name: "Services", exact: true }).click();
    await page.locator(".tw-map").getByText(XSS_PAYLOAD).waitFor();
    await page.locator(".tw-map").getByRole("link", { name: LONG_NAME }).click();
    await page.locator(".tw-shares").getByText(XSS_PAYLOAD).first().waitFor();
    expect(await page.locator("main img").count()).toBe(0);
  });

  test("a node goes into maintenance and out of it", async () => {
    const { page } = await browser().openPage("nodes");
    const node = findNodeD(page);
    const dialog = page.getByRole("dialog");
    const readDialog = (): Promise<string[]> => dialog.locator("h2, [type=submit], [role=alert]").allInnerTexts();
    const release = await holdPatchResponses(page);
    await node.getByRole("button", { name: "Start maintenance" }).click();
    await page.getByLabel("Reason").fill("new fans");
    await page.keyboard.press("Enter");
    // The watch delivers the changed node before the request's response arrives.
    await node.getByText(/node-d may be switched off now/).waitFor();
    await see(page, /by anna: new fans/);
    expect(await readDialog()).toEqual(["Start the maintenance of node-d?", "Start maintenance"]);
    expect(await page.getByLabel("Reason").inputValue()).toBe("new fans");
    release();
    await awaitNoDialog(page);
    await node.getByRole("button", { name: "End maintenance" }).click();
    await dialog.getByRole("button", { name: "End maintenance" }).click();
    await awaitNoDialog(page);
    await node.getByRole("button", { name: "Start maintenance" }).waitFor();
  });

  test("a lost server is replaced, after its plan was shown", async () => {
    const { api } = browser();
    loseServer(api);
    const { page } = await browser().openPage("nodes");
    const dialog = page.getByRole("dialog");
    await page.getByRole("button", { name: "Replace a server" }).click();
    await page.getByLabel("Old server").fill("node-b");
    await dialog.getByRole("button", { name: "Check" }).click();
    await see(page, /is not known to have a current copy without node-b/);
    await page.getByLabel("Old server").fill("node-c");
    await dialog.getByRole("button", { name: "Check" }).click();
    await see(page, /shop\/web has a current copy on node-b/);
    await page.getByLabel("Type node-c to confirm").fill("node-c");
    await dialog.getByRole("button", { name: "Replace", exact: true }).click();
    await awaitNoDialog(page);
    await see(page, /old node-c is removed/);
    const names = api.objects.map(({ metadata }) => metadata.name);
    expect(names.filter((name) => ["node-c", "pv-web-disk"].includes(name))).toEqual([]);
  });

  test("a server that is declared lost gets the plan of a recovery, and its successor gets its labels", async () => {
    const { api } = browser();
    loseServer(api);
    const { page } = await browser().openPage("nodes");
    const dialog = page.getByRole("dialog");
    await page.getByRole("button", { name: "Replace a server" }).click();
    await page.getByLabel("Old server").fill("node-c");
    await page.getByLabel("Reason").fill("fire");
    await dialog.getByRole("button", { name: "Check" }).click();
    await see(page, /shop\/web runs on node-b/);
    await page.getByLabel("Type node-c to confirm").fill("node-c");
    await dialog.getByRole("button", { name: "Replace", exact: true }).click();
    await awaitNoDialog(page);
    api.put({ apiVersion: "v1", kind: "Node", metadata: { name: "node-c", uid: "new" } });
    await page.getByRole("button", { name: "Replace a server" }).click();
    await page.getByLabel("only restore the labels").check();
    await dialog.getByRole("button", { name: "Check" }).click();
    await dialog.getByRole("button", { name: "Restore" }).click();
    await see(page, /labels are restored on node-c/);
    expect(api.objects.find(({ metadata }) => metadata.uid === "new")?.metadata.labels).toEqual({ rack: "2" });
  });

  test("a dialog does not perform the opposite action after a concurrent change", async () => {
    const { api } = browser();
    const { page } = await browser().openPage("nodes");
    await findNodeD(page).getByRole("button", { name: "Start maintenance" }).click();
    await page.getByLabel("Reason").focus();
    changeSample(api, "Node", "node-d", { metadata: { annotations: { "twinrun.dev/maintenance": "new fans" } } });
    await findNodeD(page).getByText("In maintenance", { exact: true }).waitFor();
    const dialog = page.getByRole("dialog");
    expect(await dialog.getByRole("heading").innerText()).toBe("Start the maintenance of node-d?");
    await dialog.getByRole("alert").getByText("The state has changed").waitFor();
    await page.keyboard.press("Enter");
    await dialog.getByRole("button", { name: "Cancel" }).click();
    await awaitNoDialog(page);
    await findNodeD(page).getByRole("button", { name: "End maintenance" }).waitFor();
    expect(api.requests.filter(({ method }) => method === "PATCH")).toEqual([]);
  });

  test("the map leads from a slow service to its cause, whose remedy is a switchover, and follows the recovery", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "services");
    const map = page.getByRole("group", { name: /^shop: 4 services/ });
    const latencies = await map.locator(".tw-map__label").allInnerTexts();
    expect(latencies.toSorted()).toEqual(["0.8 ms", "12.6 ms", "281 ms", "281 ms"]);
    await map.getByRole("link", { name: "orders-db" }).press("Enter");
    await see(page, "If either node fails now, orders-db keeps running");
    await see(page, "Give orders-db 3 vCPUs instead of 2.");
    const services = page.getByRole("region", { name: "Services" });
    await services.getByText("disk: volume orders-data on node-b (cause)").waitFor();
    await services.getByRole("button", { name: "Switch over to node-c" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Switch over" }).click();
    await see(page, "Waiting for the operator.");
    expect(findSample(api, "ProtectedVM", "orders-db")).toMatchObject({
      metadata: { annotations: { "twinrun.dev/switchover-to": "node-c" } },
    });
    changeSample(api, "ProtectedVM", "orders-db", {
      status: { primary: { node: "node-c" }, standby: { node: "node-b" } },
    });
    await page.getByRole("button", { name: "Switch over to node-b" }).first().waitFor();
    expect(await services.getByRole("button").count()).toBe(0);
    const monitoring = { probes: [{ name: "db", state: "Met" }], slowdown: { until: new Date().toISOString() } };
    changeSample(api, "ProtectedVM", "orders-db", { status: { monitoring } });
    await services.getByText(/^The last slowdown ended/).waitFor();
    expect([await services.getByText("What to do").count(), ...errors]).toEqual([0]);
  });

  test("among thousands of VMs the worst are shown first, and one is found by its name", async () => {
    const many = buildManyVms(2_000, { nowMs: Date.now() });
    browser().api.put(...many);
    const { page } = await browser().openPage("machines");
    await page.getByRole("button", { name: /^Show all 2,00\d$/ }).waitFor();
    expect(await page.locator("tbody th a").first().textContent()).toBe("ledger");
    await page.keyboard.press("/");
    await page.keyboard.type("vm-1234");
    await page.getByRole("link", { name: "vm-1234" }).waitFor();
    await page.locator("tbody tr").nth(1).waitFor({ state: "detached" });
  });

  test("the VNC console is displayed, accepts keys, and reconnects after a failover", async () => {
    const screens: FakeVncServer[] = [];
    const sockets: WebSocket[] = [];
    browser().api.onStream = (kind) => (socket) => {
      expect(kind).toBe("screen");
      sockets.push(socket);
      screens.push(serveFakeVnc(socket, 100 + 50 * screens.length));
    };
    const { page, errors } = await browser().openPage("machines/shop/web/screen");
    const showsGrey = (grey: number): Promise<void> =>
      waitUntil(
        page,
        `document.querySelector(".tw-screen canvas")?.getContext("2d").getImageData(5, 5, 1, 1).data[0] === ${grey}`,
      );
    await showsGrey(100);
    expect(await listDefects(page)).toEqual([]);
    await page.getByLabel("Text to type").fill("aB");
    await page.getByRole("button", { name: "Type it" }).click();
    await waitForCondition(() => screens[0]?.keys.includes(0x42));
    expect(screens[0]?.keys).toEqual([0x61, 0xffe1, 0x42]);
    sockets[0]?.close(4_001, "the guest runs on node-c now: connect again");
    await showsGrey(150);
    await see(page, "The guest runs on node-c now; reconnected.");
    sockets[1]?.terminate();
    await see(page, /^Reconnected[.]$/);
    // The failed node also carried the connection, so only the status shows the VM's new node.
    changeSample(browser().api, "ProtectedVM", "web", { status: { primary: { node: "node-d" } } });
    await see(page, "The VM now runs on node-d; reconnected.");
    expect(errors).toEqual([]);
  });

  test("a serial console that another user has open can be taken over, and works as a terminal", async () => {
    const typed: string[] = [];
    browser().api.onStream = (_kind, query) =>
      query.get("preserveSession") === "true"
        ? 409
        : (socket) => {
            socket.send(Buffer.from("\u001b[38;2;255;140;0mweb login: \u001b[0m"));
            socket.on("message", (data: Buffer) => void typed.push(data.toString()));
          };
    const { page, errors } = await browser().openPage("machines/shop/web/serial");
    await page.getByRole("button", { name: "Take it over" }).click();
    await page.locator(".xterm-rows").getByText("web login:").waitFor();
    await page.locator(".tw-screen").click();
    await page.keyboard.type("root");
    await waitForCondition(() => typed.join("") === "root");
    expect([...errors, ...(await listDefects(page))]).toEqual([]);
  });

  /** The last one, because there is no API server afterwards. */
  test("without an API server a page shows the age of its data", async () => {
    const { page } = await browser().openPage("machines/shop/web");
    await see(page, "Protected");
    await browser().api.close();
    await see(page, /^The API server is not responding[.] This data is .* old[.]$/);
    await see(page, "Current state unknown.");
  });
});
