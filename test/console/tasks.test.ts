/** The requests of the console's forms and buttons, in a real browser: the same as the CLI's, and in the right order. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { expect, test } from "@jest/globals";
import type { Page } from "playwright-core";
import { parse, parseAllDocuments } from "yaml";
import { parseProtectedVm } from "../../src/api/protected-vm.ts";
import { RELEASE_VOLUMES_ANNOTATION, releaseRequest } from "../../src/api/retired-volumes.ts";
import { readText } from "../../src/lib/json-merge.ts";
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { FAILED_REQUEST_LOG, awaitNoDialog, waitForCondition } from "./console-browser.ts";
import { chooseMachine, fill, fillNewMachine, openMore, openPower, openState, press } from "./page-states.ts";
import { describePages, see } from "./page-suite.ts";
import { changeSample, findSample } from "./sample-clusters.ts";
import { ago, condition, fakeWatchdog } from "./sample-installation.ts";

/** Presses the button, and the one of its dialog. */
async function confirm(page: Page, name: string): Promise<void> {
  await press(page, name);
  await page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
  await awaitNoDialog(page);
}

/** The mutating requests, including dry runs: method, plural, name. */
const listChanges = ({ requests }: FakeApiServer): readonly string[] =>
  requests
    .filter(({ method, path }) => method !== "GET" && !path.includes("selfsubject"))
    .map(
      ({ method, path }) =>
        `${method} ${path.replace(/^.*\/namespaces\/|[?].*/g, "")}${path.includes("dryRun") ? " dry" : ""}`,
    );

describePages("tasks in the console", (browser) => {
  test("a VM is protected only after doctor and a dry run, and despite a failed check only if forced", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "protect-failed-check");
    await see(page, "There is no volume billing-system in namespace shop.");
    expect(await page.getByRole("button", { name: "Protect billing" }).getAttribute("aria-disabled")).toBe("true");
    await chooseMachine(page, "shop/render");
    expect(await page.getByRole("button", { name: "Check" }).getAttribute("aria-disabled")).toBe("true");
    await chooseMachine(page, "shop/billing");
    await page.getByLabel("Create despite the failed check").check();
    await press(page, "Protect billing");
    await page.getByRole("heading", { name: "billing" }).waitFor();
    expect(listChanges(api)).toEqual(["POST shop/protectedvms dry", "POST shop/protectedvms"]);
    expect(parseProtectedVm(findSample(api, "ProtectedVM", "billing"), "it").spec).toMatchObject({
      mode: "FaultTolerant",
      virtualMachineRef: { name: "billing" },
      placement: { nodes: ["node-b", "node-c"] },
    });
    expect(errors).toEqual([]);
  });

  test("a retired volume is released after the VM's name is typed, and only with permission to patch the VM", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "machine-releasing");
    const dialog = page.getByRole("dialog");
    await dialog.getByText("Content of the replica on node-c: Inconsistent since").waitFor();
    await fill(page, "Type web to confirm", "web");
    await dialog.getByRole("button", { name: "Release" }).click();
    await see(page, "Waiting for the operator.");
    const sent = readText(findSample(api, "ProtectedVM", "web"), "metadata", "annotations", RELEASE_VOLUMES_ANNOTATION);
    const { id, uids } = releaseRequest.parse(JSON.parse(sent ?? ""));
    const volumeRelease = { id, uids, phase: "Succeeded", message: "the volume was deleted" };
    changeSample(api, "ProtectedVM", "web", { status: { volumeRelease } });
    await see(page, "The volume was deleted.");
    expect([uids, errors]).toEqual([["uid-system-aaaaaa"], []]);
    api.allowsChanges = false;
    await page.reload();
    await page.getByRole("button", { name: "Release", disabled: true }).first().focus();
    await see(page, "You have no permission to patch protectedvms in shop.");
  });

  test("a running VM is protected with the entered pause limit, if that is valid", async () => {
    const { page, errors } = await openState(browser(), "protect");
    await fill(page, "Maximum migration pause", "5");
    await press(page, "Check");
    await see(page, "must be a whole number from 10 to 60000");
    await fill(page, "Maximum migration pause", "800");
    await page.getByLabel(/^Move it back afterwards/).check();
    await press(page, "Check");
    await press(page, "Protect billing");
    await page.getByRole("heading", { name: "billing" }).waitFor();
    const { metadata, spec } = parseProtectedVm(findSample(browser().api, "ProtectedVM", "billing"), "it");
    expect([metadata.annotations, spec.liveProtection, ...errors]).toEqual([
      undefined,
      { maxPauseMs: 800, switchBack: true },
    ]);
  });

  test("a VM is moved back after its live protection, and unprotected with a restart", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "live-moved");
    await press(page, "Move it back to node-c");
    await page.getByRole("dialog").getByRole("button", { name: "Switch over" }).click();
    await awaitNoDialog(page);
    await openMore(page);
    await confirm(page, "Unprotect and restart");
    expect(listChanges(api)).toEqual(["PATCH", "PATCH", "DELETE"].map((method) => `${method} shop/protectedvms/web`));
    expect(JSON.stringify(api.requests.map(({ body }) => body))).toMatch(/switchover-to":"node-c.*restart-on-release/);
    expect(errors).toEqual([]);
  });

  test("a VM from a template is deleted only after the operator has confirmed that it keeps the VM", async () => {
    const { api } = browser();
    const virtualMachineTemplate = { spec: { template: { spec: { domain: {} } } } };
    changeSample(api, "ProtectedVM", "web", { spec: { virtualMachineRef: null, virtualMachineTemplate } });
    const { page, errors } = await browser().openPage("machines/shop/web");
    await openMore(page);
    const confirmed = confirm(page, "Unprotect and keep the VM");
    await waitForCondition(() => listChanges(api).length > 2);
    expect(readText(findSample(api, "ProtectedVM", "web"), "metadata", "annotations", "twinrun.dev/keep-vm")).toBe(
      "true",
    );
    changeSample(api, "ProtectedVM", "web", { status: { convertsTo: "web" } });
    await confirmed;
    expect([listChanges(api).at(-1), errors]).toEqual(["DELETE shop/protectedvms/web", []]);
  });

  test("a VM with a bridge on the pod network is protected once masquerade is allowed", async () => {
    const spec = { networks: [{ name: "lan", pod: {} }] };
    changeSample(browser().api, "VirtualMachine", "billing", { spec: { template: { spec } } });
    const { page, errors } = await browser().openPage("protect");
    await chooseMachine(page, "shop/billing");
    await see(page, /is bridged to the pod network/);
    await page.getByLabel("Change it to masquerade").check();
    await page.getByLabel("Restart it once").check();
    await press(page, "Check");
    await see(page, /not survive a failover or switchover/);
    await press(page, "Protect billing");
    await page.getByRole("heading", { name: "billing" }).waitFor();
    expect(findSample(browser().api, "ProtectedVM", "billing")).toMatchObject({ spec: { allowMasquerade: true } });
    expect(errors).toEqual([]);
  });

  test("after a refused live protection, a longer pause or a restart can be allowed", async () => {
    const { page, errors } = await openState(browser(), "live-refused");
    await confirm(page, "Allow a longer pause");
    await see(page, "Retrying with a pause of up to 1800 ms.");
    await confirm(page, "Restart it once");
    expect(findSample(browser().api, "ProtectedVM", "billing")).toMatchObject({
      metadata: { annotations: { "twinrun.dev/allow-restart": "true" } },
      spec: { liveProtection: { maxPauseMs: 1_800 } },
    });
    expect(errors).toEqual([]);
  });

  test("a VM is created and protected as in its YAML, and is not created twice if its protection is refused at first", async () => {
    const { api } = browser();
    const { page, errors } = await browser().openPage("create", {}, FAILED_REQUEST_LOG);
    await fillNewMachine(page);
    await page.keyboard.press("Enter");
    const displayed = parseAllDocuments(await page.getByLabel("YAML of the objects to create").innerText()).map(
      (each) => each.toJS() as Record<string, unknown>,
    );
    api.admit = ({ method, path }) => (method === "POST" && path.includes("/protectedvms") ? "not now" : undefined);
    await press(page, "Create and protect wiki");
    await see(page, "VirtualMachine wiki was created, and stays stopped until it is protected.");
    api.admit = () => undefined;
    await press(page, "Check");
    await press(page, "Create and protect wiki");
    await page.getByRole("heading", { name: "wiki" }).waitFor();
    expect(listChanges(api).filter((each) => each.includes("virtualmachines"))).toEqual([
      "POST shop/virtualmachines dry",
      "POST shop/virtualmachines",
    ]);
    expect([findSample(api, "VirtualMachine", "wiki"), findSample(api, "ProtectedVM", "wiki")]).toMatchObject(
      displayed,
    );
    expect(errors).toEqual([]);
  });

  test("a browser without Temporal checks a restart time", async () => {
    const { page, errors } = await browser().openPage("machines/shop/web/change");
    await page.getByLabel("At a set time.").waitFor();
    await page.addInitScript("delete globalThis.Temporal");
    await page.reload();
    await page.getByLabel("At a set time.").check();
    await page.getByLabel("Restart time").fill("2020-01-31T08:30");
    await press(page, "Apply changes");
    await page.getByText("must be a time in the future").waitFor();
    expect(errors).toEqual([]);
  });

  test("a failback starts after the VM's name is typed, and can be cancelled", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "points-failback");
    const findRequest = (): string | undefined =>
      readText(findSample(api, "ProtectedVM", "historian"), "metadata", "annotations", "twinrun.dev/return");
    await press(page, "Fail back");
    await page.getByLabel("Type historian to confirm").fill("historian");
    await page.keyboard.press("Enter");
    await awaitNoDialog(page);
    await page.getByRole("button", { name: "Cancel failback" }).waitFor();
    expect(findRequest()).toBe("true");
    const known = {
      id: "return-1",
      phase: "Copying",
      message: "so",
      obstacle: "no host has connected",
      since: ago(Date.now(), 0),
    };
    changeSample(api, "ProtectedVM", "historian", { status: { recovery: { return: known } } });
    await page.getByText("no host has connected", { exact: true }).waitFor();
    await confirm(page, "Cancel failback");
    expect(findRequest()).toBeUndefined();
    expect(errors).toEqual([]);
  });

  test("a VM gets a policy, and is moved by the other cluster's form, which requires its name and records the requester", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "points-failback");
    await confirm(page, "Send points");
    expect(findSample(api, "ProtectedVM", "historian")).toMatchObject({
      spec: { disasterRecovery: { policyRef: { name: "far-away" } } },
    });
    await page.goto(new URL("/plant-hamburg/recover?guest=plant/historian&verb=move", page.url()).href);
    await fill(page, "Reason", "hamburg is back");
    await fill(page, "Target name", "historian-2");
    await press(page, "Check");
    await press(page, "Move plant/historian");
    await page.getByLabel("Type historian-2 to confirm").fill("historian-2");
    await page.keyboard.press("Enter");
    await see(page, "Recovering");
    expect(new URL(page.url()).pathname).toBe("/plant-hamburg/recovery");
    expect(parseProtectedVm(findSample(api, "ProtectedVM", "historian-2"), "it")).toMatchObject({
      metadata: { annotations: { "twinrun.dev/recovery-asked-by": "anna" } },
      spec: {
        recoverFrom: { guest: "plant/historian", use: "Takeover", source: "Running", reason: "hamburg is back" },
      },
    });
    expect(errors).toEqual([]);
  });

  test("a superseded VM's policy can be removed only with the override", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "points");
    const superseded = condition("RecoveryPointFresh", "False", ago(Date.now(), 1), "Superseded", "it runs elsewhere");
    changeSample(api, "ProtectedVM", "web", { status: { conditions: [superseded] } });
    await page.getByRole("button", { name: "Stop sending points", disabled: true }).waitFor();
    changeSample(api, "ProtectedVM", "web", { metadata: { annotations: { "twinrun.dev/return": "abandon" } } });
    await page.getByRole("button", { name: "Stop sending points", disabled: false }).click();
    await fill(page, "Type web to confirm", "web");
    await page.keyboard.press("Enter");
    await awaitNoDialog(page);
    expect(findSample(api, "ProtectedVM", "web")).not.toHaveProperty("spec.disasterRecovery");
    expect(errors).toEqual([]);
  });

  test("the report is saved for a spreadsheet, and a test is ended", async () => {
    const { page, errors } = await openState(browser(), "recovery");
    // The state waits for the policy, and the report is built from the VMs.
    await page.getByRole("button", { name: "End the test" }).waitFor();
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Save as CSV")]);
    const lines = readFileSync(await download.path(), "utf8")
      .trimEnd()
      .split("\n");
    expect(lines.map((line) => line.split(",", 4).join())).toEqual([
      "namespace,protectedVm,policy,objectiveSeconds",
      "bank,ledger,far-away,60",
      "shop,web,far-away,60",
    ]);
    await confirm(page, "End the test");
    expect([...listChanges(browser().api), ...errors]).toEqual(["DELETE plant/protectedvms/mes-recovery-test"]);
  });

  test("a support bundle is saved that tar reads, and no Secret was read for it", async () => {
    const { api } = browser();
    const { page, errors } = await openState(browser(), "doctor-bundle");
    // The page's own doctor run reads Secrets, so it must finish first.
    await see(page, /^Checked \w+ ago/);
    api.requests.length = 0;
    await page.getByLabel("Logs", { exact: true }).selectOption("The last hour");
    changeSample(api, "Pod", "twinrun-agent-node-b", { spec: { containers: [{ name: "agent" }] } });
    await fill(page, "Lines per container", "2001");
    await press(page, "Save");
    await see(page, "the number of lines must be a whole number from 1 to 2000");
    await fill(page, "Lines per container", "50");
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Save")]);
    const root = download.suggestedFilename().replace(/[.]tar$/, "");
    const path = await download.path();
    const read = (name: string): string => execFileSync("tar", ["-xOf", path, `${root}/${name}`], { encoding: "utf8" });
    expect(parse(read("objects/protectedvms/shop/web.yaml"))).toMatchObject({ metadata: { name: "web" } });
    expect(api.requests.find((each) => each.path.includes("/log?"))?.path).toMatch(/tailLines=50\b/);
    expect(read("faults.txt")).toContain("disk/orders");
    expect(api.requests.filter((each) => each.path.includes("/secrets"))).toEqual([]);
    expect([...listChanges(api), ...errors]).toEqual([]);
  });

  test("the credentials of another site are saved once the operator has issued them, and are never shown", async () => {
    const { api } = browser();
    const { page, errors } = await browser().openPage("recovery");
    await press(page, "Credentials for a site");
    await fill(page, "Name of the other site", "hamburg");
    await fill(page, "Name of the Secret there", "to-berlin");
    const download = page.waitForEvent("download");
    await press(page, "Save");
    await see(page, /^Waiting for the operator to issue the certificate/);
    await waitForCondition(() => api.objects.some(({ metadata }) => metadata.name === "twinrun-site-hamburg"));
    const data = { "ca.crt": "Y2E=", "tls.crt": "Y3J0", "tls.key": "dGhlLWtleQ==" };
    changeSample(api, "Secret", "twinrun-site-hamburg", { data });
    expect(parse(readFileSync(await (await download).path(), "utf8"))).toEqual({
      apiVersion: "v1",
      kind: "Secret",
      metadata: { name: "to-berlin", namespace: "twinrun" },
      type: "kubernetes.io/tls",
      data,
    });
    expect(await page.content()).not.toContain(data["tls.key"]);
    expect(errors).toEqual([]);
  });

  test("a guest is verified, paused and given another mode, and each result replaces the one before", async () => {
    const { api } = browser();
    const { page, errors } = await browser().openPage("machines/shop/web");
    await openMore(page);
    await confirm(page, "Verify");
    const requested = readText(findSample(api, "ProtectedVM", "web"), "metadata", "annotations", "twinrun.dev/verify");
    const last = {
      asked: requested,
      at: requested,
      epoch: 9,
      comparedBytes: 2 ** 30,
      differingBytes: 4_096,
      leftBytes: 0,
      unknownBytes: 0,
    };
    changeSample(api, "ProtectedVM", "web", { status: { verification: { last } } });
    await page
      .getByRole("alert")
      .getByText(/^DIFFERED: 4 KiB of 1 GiB compared/)
      .waitFor();
    await openPower(page);
    await confirm(page, "Pause");
    changeSample(api, "ProtectedVM", "web", { status: { guestState: "Paused" } });
    await see(page, /web is paused/i);
    await confirm(page, "Resume");
    await openMore(page);
    await confirm(page, "Change to HighAvailability");
    await see(page, "If either node fails now, web boots on the other one with no disk writes lost.");
    expect(findSample(api, "ProtectedVM", "web")).toMatchObject({ spec: { runState: "Running" } });
    expect(errors).toEqual([]);
  });

  test("an incident is acknowledged, and a test notification is sent", async () => {
    const commands: string[] = [];
    browser().api.onStream = (_kind, query) => (socket) => {
      commands.push(query.getAll("command").slice(2, -1).join(" "));
      fakeWatchdog(socket, query.getAll("command"), { nowMs: Date.now() });
    };
    const { page } = await browser().openPage("alerts");
    await confirm(page, "Acknowledge");
    await confirm(page, "Send a test notification");
    await see(page, "accepted it: notify test");
    expect(commands.filter((each) => !each.startsWith("incidents"))).toEqual([
      "ack node/node-a --for=7200s --by=twinrun-console",
      "notify test",
    ]);
  });
});
