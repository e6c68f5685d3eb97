/**
 * The power, resize, snapshot and recovery actions in Chromium, with three roles, on a real API server with the chart's CRDs, roles
 * and admission policies. No operator runs, so the test writes the status and supplies the vault's list.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";
import { parseAllDocuments } from "yaml";
import { API_VERSION } from "../../../src/api/custom-resource.ts";
import { powerAnnotations, requestAnnotations } from "../../../src/api/requests.ts";
import { SNAPSHOT_REQUEST_ANNOTATION } from "../../../src/api/snapshot-request.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson, readObject } from "../../../src/lib/json-merge.ts";
import type { AccessSource } from "../../../src/platform/kube/access.ts";
import { Cluster } from "../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { silentLog } from "../../../src/platform/telemetry/log.ts";
import type { CallRequest } from "../../../src/ui/api/console-protocol.ts";
import { ConsoleServer } from "../../../src/ui/console/console-server.ts";
import { LocalAuthenticator } from "../../../src/ui/console/local-authenticator.ts";
import { readPageFiles } from "../../../src/ui/console/page-files.ts";
import { findChromium } from "../../console/console-browser.ts";
import { fill, openMore, openPower, selectAll } from "../../console/page-states.ts";
import { see } from "../../console/page-suite.ts";
import { buildSampleCluster, buildVaultVms } from "../../console/sample-clusters.ts";
import { buildProtectedVm } from "../../fixtures/cluster/resources.ts";
import { CHROMIUM_FLAGS } from "../../fixtures/ui/chromium-flags.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { describeWith } from "../../lab/kubernetes/describe-with.ts";
import type { StoredVm } from "../../../src/cluster/informers/object-caches.ts";
import { UsageRecorder } from "../../../src/monitoring/operator/usage-recorder.ts";

const namespace = "shop";
const protectedVms = kindOf(API_VERSION, "ProtectedVM");
const rbac = "rbac.authorization.k8s.io";

/** test/kubernetes/console-roles.test.ts checks that the chart's roles are aggregated into view and edit. */
const ROLES = { viewer: ["twinrun-view"], editor: ["twinrun-view", "twinrun-edit"], administrator: ["cluster-admin"] };

type Action = {
  readonly title: string;
  readonly path: string;
  /** A patch of the running VM. */
  readonly before?: Json;
  readonly prepare?: (page: Page) => Promise<unknown>;
  readonly button: string;
  readonly word?: string;
  readonly isDestructive?: true;
  /** A part of the ProtectedVM afterwards. */
  readonly expected: Json;
};

const annotated = (name: string, value: unknown = "true"): Json => ({ metadata: { annotations: { [name]: value } } });
const snapshotRequest = (action: string, target: string): Json =>
  annotated(SNAPSHOT_REQUEST_ANNOTATION, expect.stringContaining(`"action":"${action}","target":"${target}`));
const withRunState = (runState: string): Json => ({ spec: { runState } });
const withHardware = (hardware: Json): Json => ({ spec: { hardware } });

const vmPage = "machines/shop/web";
const powerMenu = { path: vmPage, prepare: openPower };
const bulk = { path: "machines", prepare: selectAll };
const stopped = { spec: { runState: "Stopped" }, status: { power: { phase: "Stopped", message: "stopped" } } };
const withCd = { cdDrive: { claimName: "tools-iso" } };
const pending = {
  spec: { hardware: { cpus: 8 } },
  status: { hardware: { phase: "RestartRequired", message: "8 CPUs" } },
};

const ACTIONS: readonly Action[] = [
  { title: "start", ...powerMenu, before: stopped, button: "Start", expected: withRunState("Running") },
  { title: "stop", ...powerMenu, button: "Stop", isDestructive: true, expected: withRunState("Stopped") },
  {
    title: "force stop",
    ...powerMenu,
    button: "Force stop",
    isDestructive: true,
    expected: annotated(powerAnnotations.forceStop),
  },
  {
    title: "restart",
    ...powerMenu,
    button: "Restart",
    isDestructive: true,
    expected: annotated(powerAnnotations.restart),
  },
  { title: "reset", ...powerMenu, button: "Reset", isDestructive: true, expected: annotated(powerAnnotations.reset) },
  { title: "pause", ...powerMenu, button: "Pause", expected: withRunState("Paused") },
  {
    title: "resume",
    path: vmPage,
    before: withRunState("Paused"),
    button: "Resume",
    expected: withRunState("Running"),
  },
  {
    title: "reset from a row",
    path: "machines",
    prepare: (page) => page.getByLabel("Actions for shop/web").click(),
    button: "Reset",
    isDestructive: true,
    expected: annotated(powerAnnotations.reset),
  },
  { title: "bulk start", ...bulk, before: stopped, button: "Start", expected: annotated(requestAnnotations.start) },
  { title: "bulk stop", ...bulk, button: "Stop", word: "1 VM", isDestructive: true, expected: withRunState("Stopped") },
  {
    title: "bulk restart",
    ...bulk,
    button: "Restart",
    word: "1 VM",
    isDestructive: true,
    expected: annotated(powerAnnotations.restart),
  },
  {
    title: "bulk switchover",
    ...bulk,
    button: "Switch over",
    expected: annotated("twinrun.dev/switchover-to", "node-c"),
  },
  { title: "bulk snapshot", ...bulk, button: "Snapshot", expected: snapshotRequest("Take", "snapshot-") },
  {
    title: "clear a fault",
    path: "alerts",
    button: "Clear",
    expected: annotated(requestAnnotations.clearFaults, "node-a/host"),
  },
  {
    title: "grow a disk",
    path: `${vmPage}/change`,
    prepare: (page) => fill(page, "Size of disk orders", "2Ti"),
    button: "Apply changes",
    expected: withHardware({ disks: [{ name: "orders", size: "2048Gi" }] }),
  },
  {
    title: "insert a CD",
    path: `${vmPage}/change`,
    before: { status: { hardware: { cdDrive: {} } } },
    prepare: (page) => fill(page, "Volume with the ISO", "tools-iso"),
    button: "Apply changes",
    expected: withHardware({ cdDrive: { claimName: "tools-iso" } }),
  },
  {
    title: "eject a CD",
    path: `${vmPage}/change`,
    before: { spec: { hardware: withCd }, status: { hardware: withCd } },
    prepare: (page) => fill(page, "Volume with the ISO", ""),
    button: "Apply changes",
    expected: withHardware({ cdDrive: expect.not.objectContaining(withCd.cdDrive) }),
  },
  {
    title: "change CPUs, memory, disks and NICs at a local time",
    path: `${vmPage}/change`,
    prepare: async (page) => {
      for (const text of ["Add a disk", "Add a NIC", "Detach orders", "At a set time."]) {
        await page.getByText(text).click();
      }
      const fields = {
        CPUs: "4",
        Memory: "8Gi",
        "Name of the new disk": "logs",
        "Size of the new disk": "5Gi",
        "Network of NIC lan": "",
        "Name of the new NIC": "backup",
        "Network of the new NIC": "vlan-7",
        "Restart time": "2099-01-31T03:00",
      };
      for (const [label, text] of Object.entries(fields)) {
        await fill(page, label, text);
      }
    },
    button: "Apply changes",
    isDestructive: true,
    expected: withHardware({
      cpus: 4,
      memory: "8Gi",
      disks: [
        { name: "logs", size: "5Gi" },
        { name: "orders", state: "Absent" },
      ],
      interfaces: [
        { name: "backup", network: "vlan-7" },
        { name: "lan", state: "Absent" },
      ],
      restartAt: "2099-01-31T02:00:00Z",
    }),
  },
  {
    title: "restart for a change",
    path: vmPage,
    before: pending,
    button: "Restart now",
    isDestructive: true,
    expected: withHardware({ cpus: 8, restartAt: expect.any(String) }),
  },
  {
    title: "discard a change",
    path: vmPage,
    before: pending,
    button: "Discard the change",
    expected: withHardware({ cpus: 2 }),
  },
  {
    title: "snapshot",
    path: vmPage,
    prepare: openMore,
    button: "Take snapshot",
    expected: snapshotRequest("Take", "snapshot-"),
  },
  {
    title: "named snapshot",
    path: `${vmPage}/points`,
    prepare: (page) => fill(page, "Snapshot name (optional)", "friday"),
    button: "Take snapshot",
    expected: snapshotRequest("Take", "friday"),
  },
  {
    title: "delete a snapshot",
    path: `${vmPage}/points`,
    button: "Delete",
    isDestructive: true,
    expected: snapshotRequest("Delete", "before-patch"),
  },
  {
    title: "restore a snapshot",
    path: `${vmPage}/points`,
    button: "Restore",
    word: "web",
    isDestructive: true,
    expected: snapshotRequest("Restore", "before-patch"),
  },
  {
    title: "restore a point",
    path: `${vmPage}/points`,
    before: { status: { snapshots: null } },
    button: "Restore",
    word: "web",
    isDestructive: true,
    expected: snapshotRequest("Restore", "1440"),
  },
];

const samples = buildSampleCluster({ nowMs: Date.now() }).filter(({ metadata }) => metadata.name === "web");
const statusOf = (kind: string): Json =>
  readObject(
    samples.find((each) => each.kind === kind),
    "status",
  );

jest.setTimeout(300_000);

describeWith(["etcd", "kube-apiserver"], import.meta.filename)("the console's actions", () => {
  const cleanups: (() => unknown)[] = [];
  const accesses = new Map<string, AccessSource>();
  let authenticator: LocalAuthenticator;
  let plane: ControlPlane;
  let admin: Cluster;
  let server: ConsoleServer;
  let browser: Browser;

  beforeAll(async () => {
    plane = await startControlPlane({});
    admin = Cluster.fromKubeconfig(plane.kubeconfigPath);
    cleanups.push(
      () => plane.stop(),
      () => admin.close(),
    );
    const chart = parseAllDocuments(
      readFileSync(join(import.meta.dirname, "../../../config/kustomize/base/twinrun.yaml"), "utf8"),
    )
      .flatMap((each) => (each.toJS() as KubeObject | null) ?? [])
      .filter(({ kind }) => /^(CustomResourceDefinition|ClusterRole|ValidatingAdmissionPolicy(Binding)?)$/.test(kind));
    const annotations = { "twinrun.dev/may-recover": "hamburg:shop" };
    for (const object of [
      { apiVersion: "v1", kind: "Namespace", metadata: { name: namespace, annotations } },
      ...chart,
    ]) {
      await admin.apply(object, "test");
    }
    for (const [user, roles] of Object.entries(ROLES)) {
      accesses.set(user, await createUser(user, roles));
    }
    // Each user is a context of the console's kubeconfig.
    authenticator = new LocalAuthenticator({ accesses, current: "viewer", systemNamespace: "twinrun" });
    server = await ConsoleServer.open({
      host: "127.0.0.1",
      port: 0,
      authenticator,
      files: readPageFiles(),
      log: silentLog,
    });
    cleanups.push(() => server.close());
    browser = await chromium.launch({
      executablePath: present(findChromium(), "chromium (make setup installs it)"),
      args: [...CHROMIUM_FLAGS],
    });
    cleanups.push(() => browser.close());
  });

  afterAll(async () => {
    for (const cleanup of cleanups.toReversed()) {
      await cleanup();
    }
  });

  async function createUser(name: string, roles: readonly string[]): Promise<AccessSource> {
    await admin.create({ apiVersion: "v1", kind: "ServiceAccount", metadata: { name, namespace } });
    for (const role of roles) {
      const isGlobal = role === "cluster-admin";
      await admin.create({
        apiVersion: `${rbac}/v1`,
        kind: isGlobal ? "ClusterRoleBinding" : "RoleBinding",
        metadata: { name: `${name}-${role}`, namespace: isGlobal ? undefined : namespace },
        subjects: [{ kind: "ServiceAccount", name, namespace }],
        roleRef: { apiGroup: rbac, kind: "ClusterRole", name: role },
      });
    }
    const account = { kind: kindOf("v1", "ServiceAccount"), namespace, name };
    const issued = await admin.createSubresource<{ status: { token: string } }>(account, "token", {
      apiVersion: "authentication.k8s.io/v1",
      kind: "TokenRequest",
      spec: {},
    });
    const access = {
      server: new URL(plane.url),
      tls: { ca: readFileSync(plane.ca.certPath) },
      headers: { authorization: `Bearer ${present(issued, "a token").status.token}` },
    };
    return { read: () => Promise.resolve(access), invalidate: () => undefined };
  }

  const listVms = async (): Promise<readonly KubeObject[]> => (await admin.list(protectedVms, { namespace })).items;

  async function createWithStatus({ status, ...object }: Json): Promise<KubeObject> {
    const {
      apiVersion,
      kind,
      metadata: { name },
    } = await admin.apply(object as KubeObject, "test");
    return admin.applyStatus({ apiVersion, kind, metadata: { name, namespace }, status }, "test");
  }

  const createVm = (patch: Json = {}): Promise<KubeObject> =>
    createWithStatus(
      mergeJson(
        {
          ...buildProtectedVm(
            { disasterRecovery: { policyRef: { name: "far-away" } } },
            { ...statusOf("ProtectedVM"), observedGeneration: 1 },
          ),
        },
        patch,
      ),
    );

  test("the operator's role can create and extend a usage history, which its ProtectedVM owns", async () => {
    const vm = (await createVm({ metadata: { name: "db" } })) as StoredVm;
    const cluster = new Cluster(await createUser("operator", ["twinrun-operator-probing"]));
    cleanups.push(() => cluster.close());
    const node = {
      apiVersion: "v1",
      kind: "Node",
      metadata: { name: "node-b" },
      status: { addresses: [{ type: "InternalIP", address: "127.0.0.1" }] },
    };
    const side = { guest: vm.status?.guest, instance: "1", role: "primary", state: "protected" };
    let atMs = 0;
    const recorder = new UsageRecorder({
      cluster,
      caches: { protectedVms: { list: () => [vm] }, nodes: { get: () => node } },
      peers: {
        queryAgent: async () => ({
          node: "node-b",
          atMs,
          coresCount: 1,
          runningCount: 1,
          guests: [{ ...side, packetsCount: atMs }],
        }),
      },
      nowMs: () => atMs,
      log: silentLog,
      signal: new AbortController().signal,
    });
    for (; atMs <= 480_000; atMs += 60_000) {
      await recorder.record();
    }
    expect(await admin.read({ kind: kindOf(API_VERSION, "UsageHistory"), namespace, name: "db" })).toMatchObject({
      metadata: { ownerReferences: [{ uid: vm.metadata.uid }] },
      status: { samples: [60, 300].map((seconds) => ({ seconds, packets: 1_000 })) },
    });
  });

  describe.each(Object.keys(ROLES))("of the %s", (user) => {
    let page: Page;

    beforeAll(async () => {
      page = await browser.newPage({ reducedMotion: "reduce", timezoneId: "Europe/Berlin" });
      page.setDefaultTimeout(120_000);
      await page.goto(`${server.address}/${user}#ticket=${authenticator.createTicket(false)}`);
      if (user !== "administrator") {
        await fill(page, "Your namespace", namespace);
        await page.keyboard.press("Enter");
      }
      await see(page, /^No alert is open|alerts? (is|are) open/);
    });
    afterAll(() => page.close());
    beforeEach(async () => {
      for (const { metadata } of await listVms()) {
        await admin.remove({ kind: protectedVms, namespace, name: metadata.name });
      }
    });

    const open = (path: string): Promise<unknown> => page.goto(`${server.address}/${user}/${path}`);

    /** Returns whether the request was accepted. The viewer is refused at the button, and `refusal` is expected in the dialog. */
    async function attempt(button: Locator, word: string | undefined, refusal?: RegExp): Promise<boolean> {
      if (user === "viewer") {
        await button.and(page.getByTitle(/^You have no permission to \w+ protectedvms in shop/)).click({ force: true });
        expect(await page.getByRole("dialog").count()).toBe(0);
        return false;
      }
      await button.click();
      if (word !== undefined) {
        await fill(page, `Type ${word} to confirm`, word);
      }
      await page.locator("dialog [type=submit]").click();
      await page.locator("dialog:not(:has([role=alert]))").waitFor({ state: "detached" });
      expect(await page.locator("dialog [role=alert]").allInnerTexts()).toEqual(
        refusal === undefined ? [] : [expect.stringMatching(refusal)],
      );
      return refusal === undefined;
    }

    test.each(ACTIONS)(
      "$title",
      async ({ path, before, prepare, button: name, word, isDestructive = false, expected }) => {
        const { resourceVersion } = (await createVm(before)).metadata;
        await open(path);
        await prepare?.(page);
        const button = page.getByRole("button", { name, exact: true }).first();
        expect((await button.getAttribute("class"))?.includes("pf-m-danger")).toBe(isDestructive);
        const isSent = await attempt(button, word);
        expect(await listVms()).toMatchObject([isSent ? expected : { metadata: { resourceVersion } }]);
        // Without an operator, nothing may be reported as done.
        expect(await page.locator(".tw-notice--success").allInnerTexts()).toEqual([]);
      },
    );

    test("read the usage history", async () => {
      const spec = { protectedVmUid: (await createVm()).metadata.uid };
      await createWithStatus({
        apiVersion: API_VERSION,
        kind: "UsageHistory",
        metadata: { name: "web", namespace },
        spec,
        status: statusOf("UsageHistory"),
      });
      await open(vmPage);
      await page.locator(".tw-usage").first().waitFor();
      expect(await page.locator(".tw-usage").count()).toBe(4);
    });

    test("recover a site in start order", async () => {
      const json = { tag: "known", value: buildVaultVms({ nowMs: Date.now() }) };
      await page.route("**/api/call", (route) =>
        (route.request().postDataJSON() as CallRequest).verb === "vault" ? route.fulfill({ json }) : route.continue(),
      );
      await open("vault");
      await selectAll(page);
      await fill(page, "Reason", "flood");
      const isSent = await attempt(
        page.getByRole("button", { name: "Recover the selected VMs" }),
        "hamburg",
        user === "editor" ? /ClusterRole twinrun-takeover/ : undefined,
      );
      const created = (await listVms()).toSorted(
        (one, other) => Number(one.metadata.resourceVersion) - Number(other.metadata.resourceVersion),
      );
      const expected = ["directory", "stock-db", "checkout"].map((name, index) => ({
        metadata: { name, annotations: { "twinrun.dev/recovery-asked-by": `system:serviceaccount:shop:${user}` } },
        spec: {
          start: { order: 10 * index },
          recoverFrom: { guest: `shop/${name}`, use: "Takeover", reason: "flood" },
        },
      }));
      expect(created).toMatchObject(isSent ? expected : []);
    });
  });
});
