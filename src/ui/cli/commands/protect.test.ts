/** `protect`, `status`, `describe` and `failover` for a VM that runs, against a fake API server; the test is the operator. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import {
  buildRunningInstance,
  buildSampleCluster,
  changeSample,
  findSample,
} from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { buildCondition } from "../../../../test/fixtures/ui/vm-views.ts";
import { type Json, readPath, readText } from "../../../lib/json-merge.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";
import { buildOperatorLease } from "../../../../test/fixtures/cluster/operator-lease.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-protect-"));
const kubeconfig = join(directory, "config");
const stop = new AbortController();
let api: FakeApiServer;
/** What the user types at a prompt; undefined without a terminal. */

beforeAll(async () => {
  // As kubectl does, the command sends no token without TLS.
  api = await FakeApiServer.open({ "": "alice" });
  const config = {
    "current-context": "lab",
    contexts: ["lab", "my lab"].map((name) => ({
      name,
      context: { cluster: "lab", user: "alice", namespace: "shop" },
    })),
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "alice", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
});
afterAll(async () => {
  stop.abort();
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  api.clear();
  api.put(...buildSampleCluster({ nowMs: Date.now() }), buildRunningInstance("shop/billing", "node-b"));
});

type RunResult = { readonly status: number; readonly output: string };

/** `output` has results, progress and errors in their order. */
function start(line: string, ...words: readonly string[]) {
  const lines: string[] = [];
  const log = (text: string): void => void lines.push(text);
  const print = (texts: readonly string[]): void => void lines.push(...texts);
  const terminal = {
    paint: plainPalette,
    stderrPaint: plainPalette,
    isInteractive: false,
    prompt: (question: string) => {
      log(question);
      return Promise.resolve(undefined);
    },
    print,
    log,
    showProgress: log,
  };
  const ended = run([...line.split(" "), ...words], {
    terminal: terminal as Partial<Terminal> as Terminal,
    environment: { KUBECONFIG: kubeconfig },
    ownVersion: "0.1.0",
    signal: stop.signal,
  }).then((status): RunResult => ({ status, output: lines.join("\n") }));
  let seenCount = 0;
  /** Waits for the next line that contains all `names`. */
  const see = async (...names: readonly string[]): Promise<void> => {
    const find = (): number =>
      lines.findIndex((text, at) => at >= seenCount && names.every((name) => text.includes(name)));
    while (find() < 0) {
      expect(await Promise.race([ended, sleep(10)])).toBeUndefined();
    }
    seenCount = find() + 1;
    expect(lines[seenCount - 1]).toEqual(textWith(names));
  };
  return { ended, see };
}
const twinrun = (line: string, ...words: readonly string[]): Promise<RunResult> => start(line, ...words).ended;

const PROTECT = "protect billing --nodes node-b,node-c";
const nodes = { sourceNode: "node-b", targetNode: "node-c" };
const DISKS = "waiting for the copy of the disks from node-b to node-c";
const creating = [buildCondition("Ready", "False", "Creating", "the pair is being created")];
const ready = [buildCondition("Ready", "True", "Protected", "the standby on node-b is in sync")];
const side = (node: string): Json => ({ node, vmi: { namespace: "shop", name: "billing" } });

function report(liveProtection: Json, status: Json = {}): void {
  changeSample(api, "ProtectedVM", "billing", { status: { liveProtection: null } });
  changeSample(api, "ProtectedVM", "billing", {
    status: { conditions: creating, liveProtection: { ...nodes, ...liveProtection }, ...status },
  });
}

function refuse(more: Json = {}): void {
  const conditions = [buildCondition("Stalled", "True", "RestartNeeded", "its memory changes too fast")];
  changeSample(api, "ProtectedVM", "billing", { metadata: { generation: 1 } });
  report({ phase: "Refused", reason: "MemoryTooBusy", ...more }, { conditions, observedGeneration: 1 });
}

describe("protect without flags", () => {
  const readSpec = (): unknown => readPath(findSample(api, "ProtectedVM", "billing"), "spec");

  beforeEach(() => changeSample(api, "Node", "node-d", { spec: { unschedulable: true } }));

  test("uses the two eligible nodes, and neither a witness nor a node that is down or cordoned", async () => {
    const metadata = { name: "witness", labels: { "node-role.kubernetes.io/etcd": "true" } };
    api.put({ apiVersion: "v1", kind: "Node", metadata });
    changeSample(api, "Node", "witness", { status: { conditions: [{ type: "Ready", status: "True" }] } });
    expect(await twinrun("protect billing")).toEqual({
      status: 0,
      output: expect.stringContaining("node-b and node-c"),
    });
    expect(readSpec()).toMatchObject({ placement: { nodes: ["node-b", "node-c"] } });
  });

  test("lists the nodes if there is a choice", async () => {
    changeSample(api, "Node", "node-d", { spec: { unschedulable: false } });
    expect(await twinrun("protect billing")).toEqual({
      status: 2,
      output: expect.stringMatching(/--nodes.*node-b, node-c, node-d/),
    });
  });

  test("names doctor if only one node is eligible", async () => {
    changeSample(api, "Node", "node-c", { spec: { unschedulable: true } });
    expect(await twinrun("protect billing")).toEqual({ status: 2, output: expect.stringMatching(/--nodes.*doctor/) });
  });

  test.each([
    { flags: "", switchBack: true },
    { flags: " --no-switch-back", switchBack: undefined },
    { flags: " --allow-restart", switchBack: undefined },
    { flags: " --allow-restart --switch-back", switchBack: true },
  ])("protect$flags sets switchBack to $switchBack", async ({ flags, switchBack }) => {
    expect((await twinrun(`protect billing${flags}`)).status).toBe(0);
    expect(readPath(findSample(api, "ProtectedVM", "billing"), "spec", "liveProtection", "switchBack")).toBe(
      switchBack,
    );
  });

  test("waits until the VM is back on its own node", async () => {
    const { ended, see } = start("protect billing --wait");
    await see("created");
    const conditions = [...ready, buildCondition("Reconciling", "True", "SwitchingOver", "moving to node-b")];
    report({ phase: "Moved" }, { conditions, primary: side("node-c"), standby: side("node-b") });
    await see("moving to node-b");
    report({ phase: "Moved" }, { conditions: ready, primary: side("node-b"), standby: side("node-c") });
    expect(await ended).toEqual({ status: 0, output: expect.stringMatching(/; it is back on node-b$/) });
  });

  test("retains --no-switch-back in the command that it offers", async () => {
    changeSample(api, "VirtualMachineInstance", "billing", { spec: { volumes: [] } });
    const { output } = await twinrun("protect billing --no-switch-back");
    expect(output.split("\n").at(-1)).toBe("  kubectl twinrun protect billing --no-switch-back --allow-restart");
  });
});

describe("protect of a stopped VM", () => {
  const STARTS = "protecting it starts it";

  beforeEach(() => {
    api.clear();
    api.put(...buildSampleCluster({ nowMs: Date.now() }));
    changeSample(api, "VirtualMachine", "billing", { spec: { runStrategy: "Halted" }, status: null });
  });

  test("says that it starts the VM", async () => {
    const { status, output } = await twinrun(`${PROTECT} --dry-run`);
    expect([status, output]).toEqual([0, expect.stringContaining(STARTS)]);
    expect(output).not.toMatch(/restored afterwards|^ +runState/m);
  });

  test("leaves it stopped with --keep-stopped, and waits only for that", async () => {
    const { ended, see } = start(`${PROTECT} --keep-stopped --wait`);
    await see("created");
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({ spec: { runState: "Stopped" } });
    changeSample(api, "ProtectedVM", "billing", { status: { power: { phase: "Stopped", message: "it is stopped" } } });
    expect(await ended).toEqual({ status: 0, output: expect.not.stringContaining(STARTS) });
  });

  test("does not stop a VM that has started meanwhile", async () => {
    api.put(buildRunningInstance("shop/billing", "node-b"));
    const { output } = await twinrun(`${PROTECT} --keep-stopped --dry-run`);
    expect(output).toContain("kind: ProtectedVM");
    expect(output).not.toContain("runState");
  });
});

describe.each(["", " --dry-run", " --allow-restart"])("protect%s refuses changed block tracking", (flags) => {
  async function expectRefusal(cause: string): Promise<void> {
    const { status, output } = await twinrun(`${PROTECT}${flags}`);
    expect(output).toContain(cause);
    expect(status).not.toBe(0);
    expect(output).not.toContain("billing created");
  }

  test("by the VM's status", async () => {
    changeSample(api, "VirtualMachine", "billing", { status: { changedBlockTracking: { state: "PendingRestart" } } });
    await expectRefusal("status.changedBlockTracking.state is PendingRestart");
  });

  test("by the labels of its namespace", async () => {
    const labels = { backup: "incremental" };
    const configuration = {
      developerConfiguration: { featureGates: ["Sidecar", "IncrementalBackup"] },
      changedBlockTrackingLabelSelectors: { namespaceLabelSelector: { matchLabels: labels } },
    };
    changeSample(api, "KubeVirt", "kubevirt", { spec: { configuration } });
    api.put({ apiVersion: "v1", kind: "Namespace", metadata: { name: "shop", labels } });
    await expectRefusal("namespaceLabelSelector backup=incremental");
  });
});

describe("protect of a VM on the pod network", () => {
  function attach(binding: Json, metadata: Json = {}): void {
    const spec = {
      domain: { devices: { interfaces: [{ name: "default", ...binding }] } },
      networks: [{ name: "default", pod: {} }],
    };
    changeSample(api, "VirtualMachine", "billing", { spec: { template: { metadata, spec } } });
  }

  test("offers masquerade for a bridge, and the offered command works", async () => {
    attach({ bridge: {} });
    const { status, output } = await twinrun(PROTECT);
    const offer = `${PROTECT} --allow-masquerade --allow-restart`;
    expect([status, output.split("\n").at(-1)]).toEqual([3, `  kubectl twinrun ${offer}`]);
    expect(await twinrun(offer)).toEqual({
      status: 0,
      output: expect.stringContaining("Connections: do not survive a failover"),
    });
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({ spec: { allowMasquerade: true } });
  });

  test("adds masquerade to a ProtectedVM that was refused", async () => {
    attach({ bridge: {} });
    await twinrun(`${PROTECT} --force`);
    expect((await twinrun("protect billing --allow-masquerade")).status).toBe(0);
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({ spec: { allowMasquerade: true } });
  });

  test("refuses a fixed address, and offers nothing that would not help", async () => {
    attach({ bridge: {} }, { annotations: { "ovn.kubernetes.io/ip_address": "192.0.2.7" } });
    const { status, output } = await twinrun(PROTECT);
    expect([status, output]).toEqual([3, expect.stringMatching(/FAIL.*ip_address[^]*creates it anyway\)$/)]);
  });

  test("refuses a primary user-defined network", async () => {
    attach({ masquerade: {} });
    const labels = { "k8s.ovn.org/primary-user-defined-network": "" };
    api.put({ apiVersion: "v1", kind: "Namespace", metadata: { name: "shop", labels } });
    expect(await twinrun(`${PROTECT} --allow-restart`)).toEqual({
      status: 3,
      output: expect.stringMatching(/FAIL.*primary user-defined network/),
    });
  });

  test.each([
    { app: "billing", healthCheck: undefined, status: 3 },
    { app: "billing", healthCheck: { periodSeconds: 1 }, status: 3 },
    { app: "billing", healthCheck: { port: 443 }, status: 0 },
    { app: "other", healthCheck: undefined, status: 0 },
  ])(
    "[network-harvester-balancer] ends with $status behind a load balancer for $app with the health check $healthCheck",
    async ({ app, healthCheck, status }) => {
      attach({ masquerade: {} }, { labels: { app: "billing" } });
      const definition = {
        apiVersion: "apiextensions.k8s.io/v1",
        kind: "CustomResourceDefinition",
        metadata: { name: "loadbalancers.loadbalancer.harvesterhci.io" },
      };
      const balancer = {
        apiVersion: "loadbalancer.harvesterhci.io/v1beta1",
        kind: "LoadBalancer",
        metadata: { namespace: "shop", name: "front" },
        spec: { backendServerSelector: { app: ["web", app] }, healthCheck },
      };
      api.put(definition, balancer);
      const result = await twinrun(`${PROTECT} --allow-restart`);
      expect([result.status, result.output.includes("front has no health check")]).toEqual([status, status === 3]);
    },
  );
});

describe("protect of a VM that runs", () => {
  test("does not accept a Ready that no operator keeps current", async () => {
    const { ended, see } = start(`${PROTECT} --wait`);
    await see("protectedvm.twinrun.dev/billing created");
    report({ phase: "Moved", pauseMs: 212 }, { conditions: ready, operatorNamespace: "twinrun" });
    await see("twinrun/twinrun-operator");
    api.put(buildOperatorLease(0));
    expect((await ended).status).toBe(0);
  });

  test("shows the progress, the pause, and the command to switch back", async () => {
    const { ended, see } = start(`${PROTECT} --max-pause 1s --wait`, "--context", "my lab");
    await see("protectedvm.twinrun.dev/billing created");
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({
      spec: { liveProtection: { maxPauseMs: 1_000 } },
    });
    report({ phase: "Disks", message: DISKS, percent: 43.9, secondsLeft: 150 });
    await see(DISKS, "43 %", "2m30s");
    report({ phase: "Memory", percent: 97 });
    await see("phase Memory: 97 %");
    report({ phase: "Switch", message: "waiting for the quorum" });
    await see("waiting for the quorum");
    const arrival = ["node-c", "212 ms"];
    report({ phase: "Moved", pauseMs: 212 });
    await see(...arrival, "the pair is being created");
    report({ phase: "Moved", pauseMs: 212 }, { conditions: ready, primary: side("node-c"), standby: side("node-b") });
    const { status, output } = await ended;
    expect(status).toBe(0);
    expect(output.split("\n")[0]).toEqual(textWith(/note +Restart:/));
    expect(output.split("\n").slice(-3)).toEqual([
      textWith(arrival),
      textWith("virtctl", "billing", "node-b"),
      "  kubectl twinrun switchover billing -n shop --to node-b --context 'my lab'",
    ]);
  });

  test.each<[string, Json, Names]>([
    ["is paused", { status: { conditions: [{ type: "Paused", status: "True" }] } }, []],
    ["has lost a disk", { spec: { volumes: [] } }, "billing-system"],
    ["has other cores than its VirtualMachine", { spec: { domain: { cpu: { cores: 7 } } } }, []],
    ["was given back", { metadata: { annotations: { "twinrun.dev/guest": "old" } } }, []],
    ["runs on a third node", { status: { nodeName: "node-d" } }, ["node-d", "node-b", "node-c"]],
  ])("that %s makes nothing, and offers the restart", async (_what, change, why) => {
    changeSample(api, "VirtualMachineInstance", "billing", change);
    const before = api.objects.length;
    const { status, output } = await twinrun(PROTECT);
    expect([status, api.objects.length]).toEqual([3, before]);
    expect(output).toEqual(textWith(why));
    expect(output.split("\n").at(-1)).toBe(`  kubectl twinrun ${PROTECT} --allow-restart`);
    expect([(await twinrun(`${PROTECT} --allow-restart`)).status, api.objects.length]).toEqual([0, before + 1]);
  });

  test("offers commands after a refusal, and they work on the ProtectedVM that is there", async () => {
    const first = start(`${PROTECT} --wait --timeout 5m`);
    await first.see("protectedvm.twinrun.dev/billing created");
    refuse({ neededPauseMs: 1_800 });
    const { status, output } = await first.ended;
    expect([status, output]).toEqual([3, expect.stringContaining("RestartNeeded: its memory changes too fast")]);
    const [longer = "", restart = ""] = [...output.matchAll(/^ {2}kubectl twinrun (.*)$/gm)].map(([, line]) => line);
    const given = `${PROTECT} --timeout 300000ms --wait`;
    expect([longer, restart]).toEqual([`${given} --max-pause 1800ms`, `${given} --allow-restart`]);

    changeSample(api, "ProtectedVM", "billing", { metadata: { generation: 2 } }); // A real API server counts the patch.
    const second = start(longer);
    await second.see("operator");
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({
      spec: { liveProtection: { maxPauseMs: 1_800 } },
    });
    refuse({ neededPauseMs: 90_000 });
    const again = await second.ended;
    expect([again.status, again.output.includes("with a pause of"), again.output.includes("90000")]).toEqual([
      3,
      false,
      false,
    ]);

    const third = start(restart);
    await third.see("operator");
    expect(findSample(api, "ProtectedVM", "billing").metadata).toMatchObject({
      annotations: { "twinrun.dev/allow-restart": "true" },
    });
    changeSample(api, "ProtectedVM", "billing", { status: { conditions: ready, liveProtection: null } });
    expect((await third.ended).status).toBe(0);
  });

  test("tries a refused migration again when it is repeated, and tells how that one ends", async () => {
    await twinrun(PROTECT);
    refuse({ generation: 1, since: "2026-11-27T12:00:00Z" });
    const { see, ended } = start("protect billing --wait");
    await see("operator");
    expect(findSample(api, "ProtectedVM", "billing").metadata).toMatchObject({
      annotations: { "twinrun.dev/try-again": "2026-11-27T12:00:00Z" },
    });
    refuse({ generation: 1, since: "2026-11-27T23:00:00Z" });
    expect(await ended).toEqual({ status: 3, output: expect.stringContaining("its memory changes too fast") });
  });

  test("repeats a first start that has failed", async () => {
    await twinrun(`${PROTECT} --allow-restart`);
    const lastTransitionTime = "2026-11-27T12:00:00Z";
    const stalled = { type: "Stalled", status: "True", reason: "StartFailed", message: "no quota", lastTransitionTime };
    changeSample(api, "ProtectedVM", "billing", { status: { conditions: [stalled] } });
    const { see, ended } = start("protect billing --allow-restart --wait");
    await see("operator");
    expect(findSample(api, "ProtectedVM", "billing").metadata).toMatchObject({
      annotations: { "twinrun.dev/try-again": lastTransitionTime },
    });
    const again = { ...stalled, message: "no image", lastTransitionTime: "2026-11-27T13:00:00Z" };
    changeSample(api, "ProtectedVM", "billing", { status: { conditions: [again] } });
    expect(await ended).toEqual({ status: 3, output: expect.stringContaining("no image") });
  });

  test("starts the migration of a guest that has waited for its restart since an earlier release", async () => {
    await twinrun(PROTECT);
    refuse();
    changeSample(api, "ProtectedVM", "billing", { spec: { liveProtection: null }, status: { liveProtection: null } });
    expect(await twinrun("protect billing")).toEqual({ status: 0, output: expect.stringContaining("configured") });
    expect(findSample(api, "ProtectedVM", "billing")).toMatchObject({ spec: { liveProtection: { maxPauseMs: 300 } } });
  });

  test.each([
    ["protect billing", 3, "kubectl twinrun protect billing --allow-restart"],
    ["protect billing --max-pause 300ms", 3, "its memory changes too fast"],
    ["protect billing --max-pause 2m", 2, ["--max-pause", "10", "60000"]],
    ["protect billing --nodes node-b,node-d --allow-restart", 3, "spec.placement"],
    ["protect billing --name other --mode HighAvailability --allow-restart", 3, "spec.mode"],
    ["protect billing --allow-restart --dry-run", 0, "configured (dry run)"],
    ["protect web --allow-restart", 3, ["VirtualMachine web", "ProtectedVM web"]],
  ])("after a refusal, %s changes nothing", async (line, status, message) => {
    await twinrun(PROTECT);
    refuse();
    const before = JSON.stringify(api.objects);
    expect(await twinrun(line)).toEqual({ status, output: textWith(message) });
    expect(JSON.stringify(api.objects)).toBe(before);
  });
});

describe("a migrating VM", () => {
  beforeEach(async () => {
    await twinrun("protect billing --selector kubevirt.io/schedulable=true --force");
  });

  test("has its progress in status, describe and doctor", async () => {
    report({ phase: "Disks", message: DISKS, percent: 43.9, secondsLeft: 74, leftBytes: 3 * 2 ** 30 });
    const message = `${DISKS}: 43 %, about 74s left`;
    expect((await twinrun("status billing -o wide")).output).toMatch(
      new RegExp(`False +Creating,Disks .* 43% .*${message}`),
    );
    const { output } = await twinrun("describe billing");
    expect(output).toMatch(
      new RegExp(`Live protection:\n +Phase: +Disks\n +Message: +${message}\n.*\n +Left to copy: +3 GiB`),
    );
    expect((await twinrun("doctor billing")).output).toMatch(new RegExp(`note +LiveProtection: ${message}`));
    expect(await twinrun("protect billing")).toEqual({ status: 0, output: expect.stringContaining("unchanged") });
  });

  test("fails doctor when it is paused for longer than it may", async () => {
    report({ phase: "Switch", since: new Date(Date.now() - 60 * 60_000).toISOString() });
    expect((await twinrun("doctor billing")).output).toMatch(/FAIL +LiveProtection: .*60m[^]*--force-owner NODE/);
  });

  test.each([
    ["Switch", "node-b", 3, []],
    ["Switch", "node-c", 3, []],
    ["Switch", "node-d", 2, ["node-b", "node-c"]],
    ["Disks", "node-c", 3, ["node-c", "billing"]],
  ])("in phase %s is told what a forced owner %s means", async (phase, node, status, message) => {
    report({ phase });
    const ran = await twinrun(`failover billing --force-owner ${node} --reason fire`);
    expect(ran).toEqual({ status, output: textWith(message) });
  });
});

describe("after a live protection", () => {
  const readRequest = (): string | undefined =>
    readText(findSample(api, "ProtectedVM", "billing"), "metadata", "annotations", "twinrun.dev/switchover-to");
  const arrive = (): void =>
    report({ phase: "Moved" }, { conditions: ready, primary: side("node-c"), standby: side("node-b") });

  test("a VM that is not moved back has the command in its status, while that applies", async () => {
    const { ended, see } = start(`${PROTECT} --no-switch-back --wait`);
    await see("created");
    arrive();
    expect([(await ended).status, readRequest()]).toEqual([0, undefined]);
    expect((await twinrun("status billing")).output).toMatch(/as Paused.*\n.* switchover billing -n shop --to node-b$/);
    expect((await twinrun("status billing -o name")).output).not.toContain("switchover");
    report({ phase: "Moved" }, { conditions: ready, primary: side("node-b"), standby: side("node-c") });
    expect((await twinrun("status billing")).output).not.toContain("switchover");
  });
});

describe("unprotect", () => {
  const listWrites = (): readonly string[] => api.requests.map(({ method }) => method).filter((each) => each !== "GET");

  beforeEach(() => {
    api.requests.length = 0;
  });

  function useTemplate(): void {
    api.remove(findSample(api, "VirtualMachine", "web"));
    const virtualMachineTemplate = { spec: { template: { spec: { domain: {} } } } };
    changeSample(api, "ProtectedVM", "web", { spec: { virtualMachineRef: null, virtualMachineTemplate } });
  }

  test.each([
    ["--restart", 2, "--restart needs --keep-vm"],
    ["--keep-vm", 3, "kubectl twinrun unprotect web --keep-vm --yes --restart"],
    ["--keep-vm --restart --timeout 1s", 4, "nothing was deleted"],
  ])("%s does not delete a running VM from a template", async (flags, status, message) => {
    useTemplate();
    expect(await twinrun(`unprotect web ${flags} --yes`)).toEqual({ status, output: expect.stringContaining(message) });
    expect(listWrites()).not.toContain("DELETE");
  });

  test("--keep-vm deletes the ProtectedVM once the operator has confirmed that it keeps the VM", async () => {
    useTemplate();
    const { ended, see } = start("unprotect --restart web --keep-vm --yes --no-wait");
    await see("waiting for the operator to confirm");
    changeSample(api, "ProtectedVM", "web", { status: { convertsTo: "web" } });
    expect([(await ended).status, listWrites()]).toEqual([0, ["PATCH", "DELETE"]]);
  });

  test.each([
    ["label it twinrun.dev/allow-delete=true", ["DELETE", "PATCH", "DELETE"], true],
    ["denied by another policy", ["DELETE"], false],
  ])("answers the denial '%s' with %j", async (denial, writes, isDeleted) => {
    const hasLabel = (): boolean =>
      readText(findSample(api, "ProtectedVM", "web"), "metadata", "labels", "twinrun.dev/allow-delete") === "true";
    api.admit = ({ method }) => (method === "DELETE" && !hasLabel() ? denial : undefined);
    const { status } = await twinrun("unprotect web --yes --no-wait");
    api.admit = () => undefined;
    expect([status === 0, listWrites()]).toEqual([isDeleted, writes]);
  });

  test("--restart fails if the VM still runs in its replica afterwards", async () => {
    api.put(buildRunningInstance("shop/web", "node-b"));
    changeSample(api, "VirtualMachineInstance", "web", { metadata: { annotations: { "twinrun.dev/guest": "web" } } });
    const { status, output } = await twinrun("unprotect web --restart --yes");
    expect([status, output]).toEqual([
      3,
      expect.stringContaining("was not restarted; run: virtctl restart web -n shop"),
    ]);
  });
});
