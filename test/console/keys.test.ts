/** The console without a mouse. No test here clicks, and none sets the focus by itself. */
import { expect, test } from "@jest/globals";
import type { Locator, Page } from "playwright-core";
import type { WebSocket } from "ws";
import { serveFakeVnc } from "../fixtures/ui/fake-vnc.ts";
import { awaitNoDialog, type ConsoleBrowser, waitForCondition, listDefects, waitUntil } from "./console-browser.ts";
import { awaitNodeChoice } from "./page-states.ts";
import { describePages, see } from "./page-suite.ts";
import { findSample } from "./sample-clusters.ts";

const [CTRL, ALT, TAB] = [0xffe3, 0xffe9, 0xff09];
const TABS_MAX = 60;

const findButton = (page: Page, name: string): Locator => page.getByRole("button", { name, exact: true });
const hasFocus = async (target: Locator): Promise<boolean> =>
  (await target.and(target.page().locator(":focus")).count()) === 1;

async function tabTo(target: Locator): Promise<void> {
  await target.waitFor();
  for (let presses = 0; presses < TABS_MAX && !(await hasFocus(target)); presses += 1) {
    await target.page().keyboard.press("Tab");
  }
  expect(await hasFocus(target)).toBe(true);
}

async function tabAndEnter(target: Locator): Promise<void> {
  await tabTo(target);
  await target.page().keyboard.press("Enter");
}

const showsGrey = (page: Page, grey: number): Promise<void> =>
  waitUntil(
    page,
    `document.querySelector(".tw-screen canvas")?.getContext("2d").getImageData(5, 5, 1, 1).data[0] === ${grey}`,
  );

/** The first connection shows grey level 100, each later one 50 more. `keys` has the keysyms of all of them. */
async function openVnc(browser: ConsoleBrowser) {
  const sockets: WebSocket[] = [];
  const screens: ReturnType<typeof serveFakeVnc>[] = [];
  browser.api.onStream = () => (socket) => {
    screens.push(serveFakeVnc(socket, 100 + 50 * sockets.length));
    sockets.push(socket);
  };
  const { page, errors } = await browser.openPage("machines/shop/web/screen");
  await showsGrey(page, 100);
  const received: Buffer[] = [];
  sockets[0]?.on("message", (data: Buffer) => void received.push(data));
  /** The RFB KeyEvent for a key release. */
  const isReleased = (keysym: number): boolean =>
    Buffer.concat(received).includes(Buffer.of(4, 0, 0, 0, 0, 0, keysym >> 8, keysym & 0xff));
  return { page, errors, sockets, isLetGo: isReleased, listKeys: () => screens.flatMap(({ keys }) => keys) };
}

describePages("the console by keyboard", (browser) => {
  test("the VNC console gets every key until Ctrl+], also across a failover, and no key stays down", async () => {
    const { page, errors, sockets, isLetGo: isReleased, listKeys } = await openVnc(browser());
    await see(page, "Ctrl+] releases the keyboard.");
    const enter = findButton(page, "Use the keyboard");
    await tabAndEnter(enter);
    await page.keyboard.type("gn/");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Control+]");
    await waitForCondition(() => isReleased(CTRL));
    expect(listKeys()).toEqual([0x67, 0x6e, 0x2f, TAB, CTRL]);
    expect(await hasFocus(enter)).toBe(true);

    await page.keyboard.press("Enter");
    const { onStream } = browser().api;
    browser().api.onStream = () => 503;
    sockets[0]?.close(4_001, "the guest runs on node-c now: connect again");
    await see(page, "Reconnecting.");
    await page.keyboard.type("gn/?");
    browser().api.onStream = onStream;
    await showsGrey(page, 150);
    await page.keyboard.type("x");
    await waitForCondition(() => listKeys().at(-1) === 0x78);
    expect([page.url().endsWith("/screen"), await page.getByRole("dialog").count(), ...errors]).toEqual([true, 0]);
  });

  test("keys that a browser intercepts are sent by buttons", async () => {
    const { page, isLetGo: isReleased, listKeys } = await openVnc(browser());
    for (const name of ["Ctrl Alt Del", "Ctrl Alt F1", "Ctrl Alt F2", "Ctrl Alt F7", "Alt Tab", "Windows key"]) {
      await tabAndEnter(findButton(page, name));
    }
    await waitForCondition(() => isReleased(0xffeb));
    const withCtrlAlt = [0xffff, 0xffbe, 0xffbf, 0xffc4].flatMap((last) => [CTRL, ALT, last]);
    expect(listKeys()).toEqual([...withCtrlAlt, ALT, TAB, 0xffeb]);
    expect(listKeys().filter((keysym) => !isReleased(keysym))).toEqual([]);
  });

  test("the serial console gets every key until Ctrl+]", async () => {
    let typed = "";
    browser().api.onStream = () => (socket) => {
      socket.on("message", (data: Buffer) => (typed += data.toString()));
    };
    const { page, errors } = await browser().openPage("machines/shop/web/serial");
    await see(page, "Connected.");
    await see(page, "Ctrl+] releases the keyboard.");
    const enter = findButton(page, "Use the keyboard");
    await tabAndEnter(enter);
    await page.keyboard.type("gn/?");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Control+]");
    expect(await hasFocus(enter)).toBe(true);
    await page.keyboard.press("Enter");
    await page.keyboard.type("x");
    await waitForCondition(() => typed.endsWith("x"));
    expect([typed, ...errors]).toEqual(["gn/?\tx"]);
  });

  test("a VM is protected", async () => {
    const { page, errors } = await browser().openPage("machines");
    await see(page, "2 of 5 would stop");
    await tabAndEnter(page.getByRole("link", { name: "Protect a VM" }));
    await awaitNodeChoice(page);
    const machine = page.getByLabel("Virtual machine", { exact: true });
    await tabTo(machine);
    // A select resets its type-ahead after a second, which can pass between two keys on a busy host.
    await page.keyboard.press("End");
    expect(await machine.inputValue()).toBe("shop/render");
    await page.keyboard.press("ArrowUp");
    await tabTo(page.getByLabel(/^Restart it once if it is running/));
    await page.keyboard.press("Space");
    await tabAndEnter(findButton(page, "Check"));
    await tabAndEnter(findButton(page, "Protect billing"));
    await page.getByRole("heading", { name: "billing" }).waitFor();
    expect(findSample(browser().api, "ProtectedVM", "billing")).toMatchObject({
      metadata: { annotations: { "twinrun.dev/allow-restart": "true" } },
      spec: { virtualMachineRef: { name: "billing" } },
    });
    expect(errors).toEqual([]);
  });

  test("a disabled button shows its reason while it has the focus", async () => {
    browser().api.allowsChanges = false;
    const { page } = await browser().openPage("machines/shop/web", { width: 390 });
    const reason = page.getByText("You have no permission to patch protectedvms in shop.").filter({ visible: true });
    await tabTo(page.getByRole("button", { name: "Switch over to node-c", disabled: true }));
    await reason.waitFor();
    expect(await listDefects(page)).toEqual([]);
    await page.keyboard.press("Escape");
    await reason.waitFor({ state: "hidden" });
    await page.keyboard.press("Enter");
    await reason.waitFor();
    await page.keyboard.press("Tab");
    await reason.waitFor({ state: "hidden" });
  });

  test("? and a button list the shortcuts, and / finds a VM from any page", async () => {
    const { page, errors } = await browser().openPage("nodes");
    await see(page, "Not ready: node-a.");
    const list = page.getByRole("dialog", { name: "Shortcuts" });
    await page.keyboard.press("?");
    await list.getByText("Leave the VNC or serial console").waitFor();
    await page.keyboard.press("Escape");
    await awaitNoDialog(page);
    await tabAndEnter(findButton(page, "Shortcuts"));
    await tabAndEnter(findButton(page, "Close"));
    await awaitNoDialog(page);
    expect(await hasFocus(findButton(page, "Shortcuts"))).toBe(true);
    await page.keyboard.type("/ledger");
    await page.getByRole("link", { name: "ledger" }).waitFor();
    expect([await page.getByLabel("Find a name").inputValue(), ...errors]).toEqual(["ledger"]);
  });
});
