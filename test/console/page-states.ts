/** Every state of every page: the cluster setup, the user's actions, and the expected text. */
import type { Page } from "playwright-core";
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { serveFakeVnc } from "../fixtures/ui/fake-vnc.ts";
import { FAILED_REQUEST_LOG, type ConsoleBrowser, type Appearance, type OpenPage } from "./console-browser.ts";
import { liveStates } from "./live-states.ts";
import { endSession, clearSession, loseApiServer, loseConsoleServer, visitSignedOut } from "./fake-outages.ts";
import { buildRecoveredVms, buildVaultVms, changeSample, findSample } from "./sample-clusters.ts";
import { ago, buildSites, condition } from "./sample-installation.ts";
import { serviceStates } from "./service-states.ts";
import { viewStates } from "./view-states.ts";
import { outageStates } from "./outage-states.ts";

export type PageState = {
  /** Relative to the cluster's URL. */
  readonly path: string;
  readonly arrange?: (api: FakeApiServer) => void;
  readonly act?: (page: Page, api: FakeApiServer) => Promise<unknown>;
  readonly expectedText: string | RegExp;
  /** The API server refuses something, which the browser logs on its console. */
  readonly isRefused?: true;
};

const now = () => ({ nowMs: Date.now() });
const since = (): string => ago(Date.now(), 3);

export const press = (page: Page, name: string | RegExp): Promise<void> =>
  page.getByRole("button", { name, exact: true }).last().click();
export const fill = (page: Page, label: string, text: string): Promise<void> =>
  page.getByLabel(label, { exact: true }).fill(text);
export const openMore = (page: Page): Promise<void> => page.getByText("More", { exact: true }).click();
export const openPower = (page: Page): Promise<void> => page.getByText("Power", { exact: true }).click();
export const selectAll = (page: Page): Promise<void> => page.getByLabel("Select all").check();

const withNothing = (api: FakeApiServer): void => {
  api.clear();
};
const withoutPermission =
  (plural: string) =>
  (api: FakeApiServer): void =>
    void api.forbidden.add(plural);
const withRecoveredVms = (api: FakeApiServer): void => {
  api.put(...buildRecoveredVms(now()));
};
const withWeb =
  (status: Readonly<Record<string, unknown>>) =>
  (api: FakeApiServer): void => {
    changeSample(api, "ProtectedVM", "web", { status });
  };

function withVault(api: FakeApiServer): void {
  api.put(
    ...buildVaultVms(now()).map((vm) => ({ ...vm, apiVersion: "", kind: "VaultVm", metadata: { name: vm.uid } })),
  );
}

/** A form that is checked before the nodes have loaded fails validation. */
export const awaitNodeChoice = (page: Page): Promise<void> =>
  page.getByLabel("Primary node").locator("option", { hasText: "node-c" }).waitFor({ state: "attached" });

export async function fillNewMachine(page: Page): Promise<void> {
  await awaitNodeChoice(page);
  await fill(page, "Name", "wiki");
  await fill(page, "Namespace", "shop");
  await fill(page, "Image URL", "https://images.example.org/debian-13.qcow2");
  await fill(page, "Network", "lan");
}

/** Selects a VM to protect, once the nodes have loaded. */
export async function chooseMachine(page: Page, key: string): Promise<void> {
  await awaitNodeChoice(page);
  await page.getByLabel("Virtual machine", { exact: true }).selectOption(key);
}

const pressing =
  (...names: readonly string[]) =>
  async (page: Page): Promise<void> => {
    for (const name of names) {
      await press(page, name);
    }
  };

const pressingInMore =
  (name: string) =>
  async (page: Page): Promise<void> => {
    await openMore(page);
    await press(page, name);
  };

const switchOver = pressing("Switch over to node-c", "Switch over");

const shellStates = {
  "sign-in": { path: "machines", act: visitSignedOut, expectedText: "Sign in at login.example.org" },
  "sign-in-refused": {
    path: "machines",
    act: async (page) => {
      await visitSignedOut(page);
      await fill(page, "Token", "two words");
      await press(page, "Sign in");
    },
    expectedText: /a token without spaces/,
    isRefused: true,
  },
  "sign-in-laptop": { path: "machines", act: clearSession, expectedText: /^Open the address that/ },
  "session-ended": { path: "machines/shop/web", act: endSession, expectedText: "Sign in again", isRefused: true },
  "console-away": {
    path: "machines",
    act: loseConsoleServer,
    expectedText: /^The console server is not responding[.] This data/,
  },
  "api-away": {
    path: "machines/shop/web",
    act: loseApiServer,
    expectedText: /^The API server is not responding[.] This data/,
  },
  keys: { path: "machines", act: pressing("Shortcuts"), expectedText: "Leave the VNC or serial console" },
} satisfies Record<string, PageState>;

const machineStates = {
  machines: { path: "machines", expectedText: "2 of 5 would stop if their node failed now." },
  "machines-none": { path: "machines", arrange: withNothing, expectedText: "No virtual machine is protected yet" },
  "machines-forbidden": {
    path: "machines",
    arrange: withoutPermission("protectedvms"),
    expectedText: /^You cannot see the ProtectedVMs/,
  },
  overview: { path: "overview", expectedText: "critical incident" },
  "overview-none": { path: "overview", arrange: withNothing, expectedText: "No alert is open." },
  "overview-forbidden": {
    path: "overview",
    arrange: withoutPermission("protectedvms"),
    expectedText: /^You cannot see the ProtectedVMs/,
  },
  "machines-menu": {
    path: "machines",
    act: (page) => page.getByLabel("Actions for bank/ledger").click(),
    expectedText: "Force stop",
  },
  "machines-selected": { path: "machines", act: selectAll, expectedText: "5 selected" },
  "machines-bulk": {
    path: "machines",
    act: async (page) => {
      await selectAll(page);
      await press(page, "Restart");
    },
    expectedText: "Restart 4 VMs?",
  },
  "machine-power": { path: "machines/shop/web", act: openPower, expectedText: "Force stop" },
  machine: { path: "machines/shop/web", expectedText: "If either node fails now, web keeps running on the other one." },
  "machine-menu": { path: "machines/shop/web", act: openMore, expectedText: "Change to HighAvailability" },
  "machine-question": {
    path: "machines/shop/web",
    act: pressing("Switch over to node-c"),
    expectedText: "Open connections stay open.",
  },
  "machine-fail-over": {
    path: "machines/shop/web",
    act: pressingInMore("Fail over"),
    expectedText: "Kill the primary of web?",
  },
  "machine-end-protection": {
    path: "machines/shop/web",
    act: pressingInMore("End protection"),
    expectedText: "End the protection of web?",
  },
  "machine-no-permission": {
    path: "machines/shop/web",
    arrange: (api) => {
      api.allowsChanges = false;
    },
    act: (page) => page.getByRole("button", { name: "Switch over to node-c", disabled: true }).focus(),
    expectedText: "You have no permission to patch protectedvms in shop.",
  },
  "operation-waiting": { path: "machines/shop/web", act: switchOver, expectedText: "Waiting for the operator." },
  "operation-refused": {
    path: "machines/shop/web",
    act: async (page, api) => {
      await switchOver(page);
      await page.getByText("Waiting for the operator.").waitFor();
      changeSample(api, "ProtectedVM", "web", { metadata: { annotations: { "twinrun.dev/switchover-to": "node-d" } } });
    },
    expectedText: "Another user requested node-d meanwhile.",
  },
  "operation-not-admitted": {
    path: "machines/shop/web",
    arrange: (api) => {
      api.admit = ({ method }) => (method === "PATCH" ? "no changes during the stocktaking" : undefined);
    },
    act: switchOver,
    expectedText: "no changes during the stocktaking",
    isRefused: true,
  },
  "machine-conditions": {
    path: "machines/shop/web",
    act: (page) => page.getByText("All conditions").click(),
    expectedText: "True (Reachable)",
  },
  "machine-copying": { path: "machines/shop/orders-db", expectedText: /Resyncing to node-c: 62 %, about 74s left/ },
  "machine-stalled": {
    path: "machines/bank/ledger",
    expectedText: "ledger runs on node-b alone. If that node fails, it stops.",
  },
  "machine-off": { path: "machines/office/test-old", expectedText: "The guest has shut itself down." },
  "machine-paused": {
    path: "machines/shop/web",
    arrange: withWeb({ guestState: "Paused" }),
    expectedText: "the VM is paused",
  },
  "machine-verifying": {
    path: "machines/shop/web",
    arrange: withWeb({ verification: { percent: 43 } }),
    expectedText: "Being verified",
  },
  "machine-test": {
    path: "machines/plant/mes-recovery-test",
    arrange: withRecoveredVms,
    expectedText: "Recovery test",
  },
  "machine-missing": { path: "machines/shop/nothing", expectedText: "There is no protected VM with this name." },
  screen: {
    path: "machines/shop/web/screen",
    arrange: (api) => {
      api.onStream = () => (socket) => void serveFakeVnc(socket, 60);
    },
    expectedText: /^Connected[.]$/,
  },
  "screen-taken": {
    path: "machines/shop/web/screen",
    arrange: (api) => {
      api.onStream = () => 409;
    },
    expectedText: "Take it over",
  },
  "screen-forbidden": {
    path: "machines/shop/web/screen",
    arrange: (api) => {
      api.onStream = () => 403;
    },
    expectedText: /efused with 403/,
  },
  "screen-reconnecting": {
    path: "machines/shop/web/screen",
    arrange: (api) => {
      api.onStream = () => 503;
    },
    expectedText: "Reconnecting.",
  },
  serial: {
    path: "machines/shop/web/serial",
    arrange: (api) => {
      api.onStream = () => (socket) => {
        socket.send(Buffer.from("Debian GNU/Linux 13 web ttyS0\r\n\r\nweb login: "));
      };
    },
    expectedText: "web login:",
  },
  yaml: { path: "machines/shop/web/yaml", expectedText: "Its VirtualMachine" },
  check: { path: "machines/bank/ledger/check", expectedText: /disk\/orders of node-c is isolated/ },
} satisfies Record<string, PageState>;

const clusterStates = {
  nodes: { path: "nodes", act: pressing("node-b"), expectedText: "replication-1 to node-c" },
  "nodes-question": {
    path: "nodes",
    act: pressing("Start maintenance"),
    expectedText: "It is recorded, with your name.",
  },
  "nodes-maintenance": {
    path: "nodes",
    arrange: (api) => {
      changeSample(api, "Node", "node-c", {
        metadata: { annotations: { "twinrun.dev/maintenance": "new fans" } },
        status: {
          conditions: [
            { type: "Ready", status: "True" },
            { type: "DiskPressure", status: "True", message: "kubelet has disk pressure" },
          ],
        },
      });
      const sides = [{ node: "node-b" }, { node: "node-c" }];
      const metadata = {
        name: "web-0a1b2c3d",
        namespace: "twinrun",
        annotations: { "twinrun.dev/protected-vm": "shop/web" },
      };
      const pair = { apiVersion: "twinrun.dev/v1alpha1", kind: "GuestPair", metadata, spec: { sides } };
      api.put(pair);
    },
    expectedText: /node-c must not be switched off yet/,
  },
  "nodes-forbidden": { path: "nodes", arrange: withoutPermission("nodes"), expectedText: /^You cannot see the Nodes/ },
  sites: { path: "sites", expectedText: "If either site is lost now, the protected VMs continue at the other one." },
  "sites-broken": {
    path: "sites",
    arrange: (api) => {
      api.put(buildSites(now(), "harbour", true));
      withWeb({
        conditions: [condition("QuorumReachable", "False", since(), "Unreachable", "the quorum does not answer")],
      })(api);
    },
    expectedText: "does not reach the preferred quorum",
  },
  "sites-none": { path: "sites", arrange: withNothing, expectedText: /^No sites are defined/ },
  "sites-forbidden": {
    path: "sites",
    arrange: withoutPermission("splitsitepairs"),
    expectedText: /^You cannot see the SplitSitePairs/,
  },
  alerts: { path: "alerts", expectedText: "critical incident" },
  "alerts-none": { path: "alerts", arrange: withNothing, expectedText: "No alert is open." },
  "incidents-question": { path: "alerts", act: pressing("Acknowledge"), expectedText: "Acknowledge node/node-a?" },
  "incidents-no-watchdog": {
    path: "alerts",
    arrange: withNothing,
    expectedText: /^There is no watchdog in namespace twinrun/,
  },
  activity: { path: "activity", expectedText: /resumed from checkpoint/ },
  "activity-none": {
    path: "activity",
    arrange: withNothing,
    expectedText: "Kubernetes keeps events for an hour, and there are none.",
  },
  doctor: { path: "doctor", expectedText: /the fallback tracker is comparison/ },
  "doctor-bundle": { path: "doctor", act: pressing("Support bundle"), expectedText: /^Secrets are never read/ },
  "doctor-forbidden": {
    path: "doctor",
    arrange: withoutPermission("nodes"),
    expectedText: "retry as a user with permission to read it",
  },
  "doctor-failed": {
    path: "doctor",
    arrange: (api) => void api.unknown.add(""),
    expectedText: /^The cluster could not be checked/,
    isRefused: true,
  },
} satisfies Record<string, PageState>;

const recoveryStates = {
  recovery: { path: "recovery", arrange: withRecoveredVms, expectedText: "Points are late" },
  "recovery-none": { path: "recovery", arrange: withNothing, expectedText: /^No VM sends recovery points/ },
  "recovery-credentials": {
    path: "recovery",
    act: pressing("Credentials for a site", "Save"),
    expectedText: /name of the site must have only lower-case letters/,
  },
  "recovery-forbidden": {
    path: "recovery",
    arrange: withoutPermission("drpolicies"),
    expectedText: /^You cannot see the DRPolicies/,
  },
  vault: { path: "vault", arrange: withVault, act: selectAll, expectedText: "shop/stock-db" },
  "vault-none": {
    path: "vault",
    arrange: (api) => void api.unknown.add("vaultvms"),
    expectedText: /^This cluster lists no vault/,
  },
  "points-restore": {
    path: "machines/shop/web/points",
    act: pressing("Restore"),
    expectedText: "Restore web to recovery point 1320?",
  },
  points: { path: "machines/shop/web/points", expectedText: "Test it at plant-hamburg" },
  "points-late": { path: "machines/bank/ledger/points", expectedText: /\(LinkTooSlow\), ongoing for/ },
  "points-none": { path: "machines/office/mail/points", expectedText: "Send points" },
  "points-failback": {
    path: "machines/plant/historian/points",
    arrange: withRecoveredVms,
    expectedText: "Failback to hamburg",
  },
  recover: { path: "recover?guest=shop/till&verb=start", expectedText: "The vault records it, with your name." },
  "recover-wrong": {
    path: "recover",
    act: pressing("Check"),
    expectedText: "Source VM must be NAMESPACE/NAME, such as shop/web.",
  },
  "recover-question": {
    path: "recover?guest=shop/till&verb=move",
    act: async (page) => {
      await fill(page, "Reason", "new switches");
      await pressing("Check", "Move shop/till")(page);
    },
    expectedText: "Run shop/till here from now on?",
  },
} satisfies Record<string, PageState>;

const formStates = {
  protect: {
    path: "protect",
    act: (page) => chooseMachine(page, "shop/billing"),
    expectedText: "When its node fails, it",
  },
  "protect-none": {
    path: "protect",
    arrange: withNothing,
    expectedText: "There are no unprotected VMs.",
  },
  "protect-impossible": {
    path: "protect",
    act: (page) => chooseMachine(page, "shop/render"),
    expectedText: /cannot follow to another host/,
  },
  "protect-without-nodes": {
    path: "protect",
    arrange: withoutPermission("nodes"),
    act: pressing("Check"),
    expectedText: /^Primary node must be a name/,
  },
  "protect-failed-check": {
    path: "protect",
    arrange: (api) => {
      api.remove(findSample(api, "PersistentVolumeClaim", "billing-system"));
    },
    act: async (page) => {
      await chooseMachine(page, "shop/billing");
      await press(page, "Check");
    },
    expectedText: "Create despite the failed check",
  },
  create: { path: "create", act: fillNewMachine, expectedText: "It is protected from its first boot." },
  "create-iso": {
    path: "create",
    act: (page) => page.getByLabel(/^An ISO/).check(),
    expectedText: "The second node fetches this CD, too.",
  },
  "create-windows": {
    path: "create",
    act: (page) => page.getByLabel(/^A Windows ISO/).check(),
    expectedText: "Drivers CD",
  },
  "create-template": {
    path: "create",
    act: (page) => page.getByLabel(/^A template/).check(),
    expectedText: /^A stopped, unprotected VM/,
  },
  "create-wrong": { path: "create", act: pressing("Check"), expectedText: /^Image URL must begin with/ },
  "create-without-cdi": {
    path: "create",
    arrange: (api) => void api.unknown.add("datavolumes"),
    expectedText: /install CDI, or import a file/,
  },
  "create-checked": {
    path: "create",
    act: async (page) => {
      await fillNewMachine(page);
      await press(page, "Check");
    },
    expectedText: "Create and protect wiki",
  },
  "create-refused": {
    path: "create",
    arrange: (api) => {
      api.admit = ({ method, path }) =>
        method === "POST" && path.includes("/virtualmachines") ? "exceeded quota: small" : undefined;
    },
    act: async (page) => {
      await fillNewMachine(page);
      await press(page, "Check");
    },
    expectedText: /xceeded quota: small/,
    isRefused: true,
  },
  change: {
    path: "machines/shop/web/change",
    act: (page) => fill(page, "Memory", "8Gi"),
    expectedText: "Size of disk orders",
  },
  "change-wrong": {
    path: "machines/shop/web/change",
    act: async (page) => {
      await fill(page, "Size of disk orders", "1Gi");
      await press(page, "Apply changes");
    },
    expectedText: /a disk cannot shrink/,
  },
  "change-pending": {
    path: "machines/shop/web/change",
    arrange: withWeb({
      hardware: { phase: "RestartRequired", message: "8Gi of memory takes effect at the next restart" },
    }),
    expectedText: "Restart now",
  },
} satisfies Record<string, PageState>;

export const pageStates = {
  ...shellStates,
  ...machineStates,
  ...clusterStates,
  ...recoveryStates,
  ...formStates,
  ...viewStates,
  ...liveStates,
  ...outageStates,
  ...serviceStates,
};
export type StateName = keyof typeof pageStates;

/** Opens the page in a fresh sample cluster, and resolves when it is in that state. */
export async function openState(
  browser: ConsoleBrowser,
  name: StateName,
  appearance: Appearance = {},
): Promise<OpenPage> {
  const { path, arrange, act, expectedText, isRefused }: PageState = pageStates[name];
  browser.loadSamples();
  arrange?.(browser.api);
  const opened = await browser.openPage(path, appearance, isRefused === true ? FAILED_REQUEST_LOG : undefined);
  await act?.(opened.page, browser.api);
  await opened.page.getByText(expectedText).filter({ visible: true }).first().waitFor();
  return opened;
}
