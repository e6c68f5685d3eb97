/**
 * A newcomer's path without a terminal, in Chromium with the chart's console with its two replicas: sign in, import a machine,
 * protect it, cut its node's power, watch, and export it again. The newcomer may edit one namespace, and nothing else.
 *
 * The guest is the lab's busybox on a disk that boots by itself, as in the demo's chapter. Random data after it make the import long.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { appendFileSync, mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Browser, Locator, Page } from "playwright-core";
import { present } from "../../../src/lib/assert.ts";
import { findChromium } from "../../console/console-browser.ts";
import { launchTrusting } from "../../fixtures/ui/trusting-chromium.ts";
import { bootDiskBytes, writeBootDisk } from "../../lab/boot-disk.ts";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import { LabClient } from "../../lab/kubernetes/lab-client.ts";
import { installConsole } from "../chart-console.ts";
import { kubectl } from "../kubectl.ts";
import { locateProtected, locateRunningAlone } from "../machine-page.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const MIB = 2 ** 20;
const guest = "billing";
const guestAddress = "10.77.0.64";

/** Resolves when the guest has answered some more requests. */
async function awaitReplies(client: Client): Promise<void> {
  const targetCount = client.progress.repliesCount + 20;
  while (client.progress.repliesCount < targetCount) {
    await Promise.race([sleep(100), client.result]);
    expect(client.progress.faultsCount).toBe(0);
  }
}

describeOnCluster(import.meta.filename)("a newcomer without a terminal", () => {
  let platform: Platform;
  let browser: Browser | undefined;
  let page: Page;
  let address: string;
  let directory: string;
  const file = (name: string): string => join(directory, name);
  const qemuImg = (...args: readonly string[]): string =>
    execFileSync("qemu-img", args, { encoding: "utf8", cwd: directory });
  const create = (namespace: string, ...args: readonly string[]): Promise<string> =>
    kubectl(platform, "create", ...args, "--namespace", namespace);
  const account = `--serviceaccount=${tenantNamespace}:newcomer`;
  const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
  const field = (label: string): Locator => page.getByLabel(label, { exact: true });

  async function see(text: string | RegExp): Promise<void> {
    const found = page.getByText(text).filter({ visible: true }).first();
    await found.waitFor().catch(async (cause: unknown) => {
      throw new Error(`the page does not say ${String(text)}, but: ${await page.locator("body").innerText()}`, {
        cause,
      });
    });
    log(`the page says: ${await found.innerText()}`);
  }

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-newcomer-"));
    await writeBootDisk(file("source.raw"), guestAddress, log);
    appendFileSync(file("source.raw"), randomBytes(120 * MIB - bootDiskBytes));
    truncateSync(file("source.raw"), 192 * MIB);
    qemuImg("convert", "-f", "raw", "-O", "qcow2", "source.raw", "billing.qcow2");
    platform = await startPlatform({ kinds: [], log });
    const installed = await installConsole(platform, { ingressNode: "node-c", log });
    address = installed.address;
    browser = await launchTrusting(present(findChromium(), "chromium (make setup installs it)"), installed.certificate);
    page = await browser.newPage({ reducedMotion: "reduce" });
    page.setDefaultTimeout(faultMsMax / 5);
    await create(tenantNamespace, "serviceaccount", "newcomer");
    await create(tenantNamespace, "rolebinding", "newcomer", "--clusterrole=edit", account);
  }, setUpMsMax);

  afterAll(async () => {
    await browser?.close();
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  /** The newcomer signs in, and imports a disk while the console's pods are replaced. */
  async function signInAndImport(): Promise<void> {
    await page.goto(address);
    await field("Token").fill(await create(tenantNamespace, "token", "newcomer"));
    await button("Sign in").click();
    await field("Your namespace").fill(tenantNamespace);
    await button("Open").click();
    await page.getByRole("link", { name: "Import a VM" }).click();
    await field("Files").setInputFiles(file("billing.qcow2"));
    await field("Memory").fill("128Mi");
    await field("Networks").fill("lan");
    await field("Primary node").fill("node-a");
    await field("Standby node").fill("node-b");
    await button("Check").click();
    await button(`Import ${guest}`).click();
    await see(/MiB, [0-9.]+ MiB/);
    await kubectl(
      platform,
      "delete",
      "pods",
      "--selector=app.kubernetes.io/component=console",
      "--namespace",
      systemNamespace,
      "--wait=false",
    );
    await button(`Protect ${guest}`).waitFor();
    await see(/192 MiB/);
  }

  /** The newcomer protects it, and sees it fail over when its node loses power. */
  async function protectAndCutPower(): Promise<void> {
    await button(`Protect ${guest}`).click();
    await locateProtected(page).waitFor();
    const { status } = await platform.waitUntilReady(guest);
    expect(status?.primary?.node).toBe("node-a");
    const options = { host: guestAddress, memoryOnly: true, connectionsCount: 1, thinkMs: 100 };
    const limits = { connectTimeoutMs: faultMsMax, stallMs: faultMsMax };
    const client = startClient(new LabClient(platform.lab.network.clientNamespace), "counted", {
      ...options,
      ...limits,
    });
    await awaitReplies(client);
    log("node-a loses power");
    await platform.lab.powerOff("node-a");
    await locateRunningAlone(page, "node-b").waitFor();
    await awaitReplies(client);
    expect((await client.stop()).faults).toEqual([]);
  }

  /** The newcomer exports it from the second side, and gets what went in. */
  async function exportAgain(): Promise<void> {
    await page.getByText("More", { exact: true }).click();
    await page.getByRole("link", { name: "Export", exact: true }).click();
    await page.getByRole("radio", { name: /^qcow2/ }).check();
    await button(`Export ${guest}`).click();
    await button("Export").click();
    await page.getByRole("link", { name: `Save ${guest}.qcow2` }).waitFor();
    await see(/\d[.]\d s\b/); // How long the VM was paused.
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("link", { name: `Save ${guest}.qcow2` }).click(),
    ]);
    await download.saveAs(file("exported.qcow2"));
    expect(qemuImg("check", "-f", "qcow2", "exported.qcow2")).toContain("No errors");
    expect(qemuImg("compare", "-f", "qcow2", "-F", "raw", "exported.qcow2", "source.raw")).toContain(
      "Images are identical",
    );
  }

  /** The newcomer signs out, which leaves nothing of it in the browser. */
  async function signOut(): Promise<void> {
    await button("Sign out").click();
    await field("Token").waitFor();
    expect(await page.evaluate("indexedDB.databases()")).toEqual([]);
  }

  test(
    "imports a machine, protects it, sees it outlive its node, and gets the same disk back",
    async () => {
      await signInAndImport();
      await protectAndCutPower();
      await exportAgain();
      await signOut();
    },
    2 * faultMsMax,
  );
});
