/**
 * The chart's console behind a Service, used by a tenant in Chromium. The tenant creates and edits a VM, then has its
 * page and VNC console open while its node loses power. The second time, that node also runs the serving console pod
 * and the leading operator.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import type { Browser, BrowserContext, Page } from "playwright-core";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import { findChromium } from "../../console/console-browser.ts";
import { fill, press } from "../../console/page-states.ts";
import { launchTrusting } from "../../fixtures/ui/trusting-chromium.ts";
import { installConsole } from "../chart-console.ts";
import { buildMachine, buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { locateProtected, locateRunningAlone } from "../machine-page.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const guest = "web";
const consoleLabel = "lab.twinrun.dev/console";
/** Longer than the default, because a browser shares the CPUs with the guest. */
const detectionTimeoutMs = 2_000;

/** Checks that a new VNC console is connected and not blank. */
const SHOWS_NEW_SCREEN = `(() => {
  const canvas = document.querySelector(".tw-screen canvas");
  if (canvas === null || canvas.isOld || canvas.width === 0) return false;
  const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  return data.some((value, index) => index % 4 === 0 && value > 0);
})()`;

type Pod = KubeObject & {
  readonly spec: { readonly nodeName?: string };
  readonly status?: { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
};

async function waitUntil(what: string, condition: () => Promise<boolean>): Promise<void> {
  const deadlineMs = Date.now() + faultMsMax / 3;
  while (!(await condition())) {
    if (Date.now() > deadlineMs) {
      throw new Error(`timed out waiting until ${what}`);
    }
    await sleep(100);
  }
}

describeOnCluster(import.meta.filename)("the console on a cluster", () => {
  let platform: Platform;
  let browser: Browser | undefined;
  let context: BrowserContext;
  let address: string;
  /**
   * The nodes of the two operators, and the third. The browser connects to `follower`, which stays up like a load balancer.
   */
  let nodes: { readonly leader: string; readonly follower: string; readonly third: string };

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    const leader = await findLeader();
    const follower = present(
      (await listNodesOf("operator")).find((node) => node !== leader),
      "a second operator",
    );
    const third = present(
      platform.lab.nodeNames.find((node) => node !== leader && node !== follower),
      "a third node",
    );
    nodes = { leader, follower, third };
    const options = { name: guest, kind: "busybox", address: "10.77.0.61", detectionTimeoutMs } as const;
    await platform.apply(buildProtectedGuest({ ...options, placement: { nodes: [third, leader] } }));
    await openConsole();
    await signIn();
  }, setUpMsMax);

  afterAll(async () => {
    await browser?.close();
    await platform.stop();
  }, faultMsMax);

  async function listPods(component: string): Promise<readonly Pod[]> {
    const scope = { namespace: systemNamespace, labelSelector: `app.kubernetes.io/component=${component}` };
    return (await platform.cluster.list<Pod>(kindOf("v1", "Pod"), scope)).items;
  }

  /** The nodes of its ready pods, and an empty name for each other pod. */
  const listNodesOf = async (component: string): Promise<readonly string[]> =>
    (await listPods(component)).map(({ spec, status }) =>
      status?.conditions?.some((each) => each.type === "Ready" && each.status === "True") === true
        ? (spec.nodeName ?? "")
        : "",
    );

  async function findLeader(): Promise<string> {
    const holder = await kubectl(
      platform,
      "get",
      "lease/twinrun-operator",
      "-n",
      systemNamespace,
      "-o",
      "jsonpath={.spec.holderIdentity}",
    );
    const pod = (await listPods("operator")).find(({ metadata }) => holder.includes(metadata.name));
    return present(pod?.spec.nodeName, `the node of ${holder}`);
  }

  async function openConsole(): Promise<void> {
    await kubectl(platform, "label", "node", nodes.follower, `${consoleLabel}=yes`);
    const values = { replicas: 1, nodeSelector: { [consoleLabel]: "yes" } };
    const installed = await installConsole(platform, { ingressNode: nodes.follower, values, log });
    address = installed.address;
    browser = await launchTrusting(present(findChromium(), "chromium (make setup installs it)"), installed.certificate);
  }

  /** Acts as a tenant without permissions outside the namespace. */
  async function signIn(): Promise<void> {
    const inShop = (...args: string[]): Promise<string> => kubectl(platform, "create", ...args, "-n", tenantNamespace);
    await inShop("serviceaccount", "tenant");
    await inShop("rolebinding", "tenant", "--clusterrole=edit", `--serviceaccount=${tenantNamespace}:tenant`);
    // A real KubeVirt adds this to the role edit.
    await inShop("role", "machines", "--verb=get,list,watch,create,patch", "--resource=virtualmachines.kubevirt.io");
    await inShop("rolebinding", "machines", "--role=machines", `--serviceaccount=${tenantNamespace}:tenant`);
    context = await present(browser, "a browser").newContext({ reducedMotion: "reduce" });
    context.setDefaultTimeout(faultMsMax / 3);
    await context.addInitScript(`sessionStorage.setItem("twinrun-namespace local", "${tenantNamespace}")`);
    const page = await openPage("");
    await page.getByLabel("Token").fill(await inShop("token", "tenant"));
    await page.getByRole("button", { name: "Sign in", exact: true }).click();
    await page.getByRole("button", { name: "Sign out" }).waitFor();
    await page.close();
  }

  async function openPage(path: string): Promise<Page> {
    const page = await context.newPage();
    const expected = `${address}/local/machines/${tenantNamespace}/${guest}${path}`;
    // kube-proxy learns of a pod a moment after the pod is ready.
    await waitUntil("the console answers", () =>
      page.goto(expected).then(
        () => true,
        () => false,
      ),
    );
    return page;
  }

  /** The console gets one pod on each of these nodes. Pods that are on them already stay. */
  async function placeConsole(expected: readonly string[]): Promise<void> {
    await kubectl(platform, "label", "nodes", "--all", `${consoleLabel}-`);
    await kubectl(platform, "label", "node", present(expected.at(-1), "a node"), `${consoleLabel}=yes`);
    await kubectl(
      platform,
      "scale",
      "deployment/twinrun-console",
      "-n",
      systemNamespace,
      `--replicas=${expected.length}`,
    );
    for (const { metadata, spec } of await listPods("console")) {
      if (spec.nodeName !== undefined && !expected.includes(spec.nodeName)) {
        await kubectl(platform, "delete", "pod", metadata.name, "-n", systemNamespace);
      }
    }
    const isPlaced = async (): Promise<boolean> =>
      String((await listNodesOf("console")).toSorted()) === String(expected.toSorted());
    await waitUntil(`the console runs on ${expected.join(" and ")}`, isPlaced);
  }

  async function runOn(node: string): Promise<void> {
    if ((await platform.waitUntilReady(guest, faultMsMax / 2)).status?.primary?.node !== node) {
      await twinrun(platform, "switchover", guest, "--yes", "--namespace", tenantNamespace);
      await platform.waitUntilReady(guest);
    }
  }

  /** `prepare` runs while both pages are open. */
  async function losePower(lost: string, newPrimary: string, prepare?: () => Promise<void>): Promise<void> {
    const [machine, screen] = [await openPage(""), await openPage("/screen")];
    const showsScreen = (): Promise<void> =>
      waitUntil("the screen is shown", () => screen.evaluate<boolean>(SHOWS_NEW_SCREEN));
    await showsScreen();
    await prepare?.();
    await locateProtected(machine).waitFor();
    await showsScreen();
    await screen.evaluate(`document.querySelector(".tw-screen canvas").isOld = true`);
    log(
      `${lost} loses power; the console runs on ${String(await listNodesOf("console"))}, the leader on ${await findLeader()}`,
    );
    const atMs = Date.now();
    const isReported = (): Promise<boolean> => locateRunningAlone(machine, newPrimary).first().isVisible();
    const isWritten = async (): Promise<boolean> =>
      (await platform.readProtectedVm(guest))?.status?.primary?.node === newPrimary;
    const steps = [
      platform.lab.powerOff(lost),
      waitUntil("the status reports the failover", isWritten),
      waitUntil("the page shows the failover", isReported),
      showsScreen(),
    ];
    const [, writtenMs, reportedMs, screenMs] = await Promise.all(
      steps.map((step) => step.then(() => Date.now() - atMs)),
    );
    log(
      `the status reports it after ${String(writtenMs)} ms, the page after ${String(reportedMs)} ms; VNC resumes after ${String(screenMs)} ms`,
    );
    await screen.locator(".tw-head__sentence", { hasText: newPrimary }).waitFor();
    await Promise.all([machine.close(), screen.close()]);
  }

  async function confirm(page: Page, name: string): Promise<void> {
    await press(page, name);
    const dialog = page.getByRole("dialog");
    await dialog.getByRole("button", { name, exact: true }).click();
    await dialog.waitFor({ state: "detached" });
  }

  /** The memory of each side of a machine, in whichever namespace the side is. */
  async function listMemoryOfSides(name: string): Promise<readonly string[]> {
    const { status } = await platform.waitUntilReady(name);
    const sides = [status?.primary, status?.standby].map((side) => present(side, "a side").vmi);
    const path = "jsonpath={.spec.domain.memory.guest}";
    return Promise.all(sides.map((vmi) => kubectl(platform, "get", "vmi", vmi.name, "-n", vmi.namespace, "-o", path)));
  }

  test(
    "a machine is created from a template, protected from its first start, and given more memory",
    async () => {
      const template = buildMachine({ name: "pattern", kind: "busybox", address: "10.77.0.66" });
      await platform.apply(mergeJson({ ...template }, { spec: { runStrategy: "Halted" } }) as unknown as KubeObject);
      const page = await openPage("");
      await page.goto(`${address}/local/create`);
      await fill(page, "Name", "wiki");
      await page.getByLabel(/^A template/).check();
      await page.getByLabel("Template", { exact: true }).selectOption("pattern");
      await fill(page, "Storage class", "lab-local");
      await fill(page, "Primary node", nodes.follower);
      await fill(page, "Standby node", nodes.third);
      await page.getByText("Limits and recovery points").click();
      await fill(page, "Failure detection timeout", String(detectionTimeoutMs));
      await press(page, "Check");
      await press(page, "Create and protect wiki");
      await locateProtected(page).waitFor();
      expect(await listMemoryOfSides("wiki")).toEqual(["128Mi", "128Mi"]);
      await page.goto(`${page.url()}/change`);
      await fill(page, "Memory", "192Mi");
      await page.getByLabel(/^Now/).check();
      await confirm(page, "Apply changes");
      await page.locator(".tw-notice--success", { hasText: "wiki" }).waitFor();
      expect(await listMemoryOfSides("wiki")).toEqual(["192Mi", "192Mi"]);
      await page.close();
      await kubectl(platform, "label", "protectedvm/wiki", "-n", tenantNamespace, "twinrun.dev/allow-delete=true");
      await kubectl(platform, "delete", "protectedvm/wiki", "-n", tenantNamespace);
      await kubectl(platform, "delete", "vm/wiki", "-n", tenantNamespace);
    },
    2 * faultMsMax,
  );

  test(
    "when a node loses power the page reports it, and the VNC console continues on the other node",
    async () => {
      await runOn(nodes.third);
      const page = await openPage("");
      await page.locator(".tw-metric", { hasText: /vCPUs.*% busy/ }).waitFor();
      log(`the page shows: ${(await page.locator(".tw-metrics").first().innerText()).replaceAll("\n", " ")}`);
      await page.close();
      await losePower(nodes.third, nodes.leader);
    },
    faultMsMax,
  );

  test(
    "also if that node had the console's pod and the leading operator",
    async () => {
      const { leader, follower, third } = nodes;
      await platform.lab.powerOn(third);
      await placeConsole([leader]);
      await runOn(leader);
      await losePower(leader, third, () => placeConsole([leader, follower]));
    },
    faultMsMax,
  );
});
