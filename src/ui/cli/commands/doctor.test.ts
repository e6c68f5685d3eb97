/** `doctor` against a fake API server; the test acts as operator and guest. test/e2e/long/smoke-test.test.ts has the real ones. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith, varying } from "../../../../test/fixtures/messages.ts";
import { buildSampleCluster, changeSample } from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer, type FakeObject } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { buildCondition } from "../../../../test/fixtures/ui/vm-views.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";
import { powerAnnotations, requestAnnotations, VERIFY_ANNOTATION } from "../../../api/requests.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { listTemplateBlockers, formatBlockers } from "../../../cluster/core/objects/template-blockers.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { type Json, readObject, readText } from "../../../lib/json-merge.ts";
import { PROOF_ACCOUNT, PROOF_ANNOTATION } from "../../doctor/core/install-proof.ts";
import type { Finding } from "../../doctor/core/findings.ts";
import { encodeSmokeTestVm } from "../../doctor/core/smoke-test-vm.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";

jest.setTimeout(60_000);
const directory = mkdtempSync(join(tmpdir(), "twinrun-doctor-"));
const kubeconfig = join(directory, "config");
let api: FakeApiServer;
let operator: NodeJS.Timeout | undefined;

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "alice" });
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", user: "alice", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "alice", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  api.clear();
  api.put(...buildSampleCluster({ nowMs: Date.now() }));
  const containers = [{ name: "operator", args: ["--hook-mode=Sidecar", "--hook-image=hook:1"] }];
  api.put({ apiVersion: "v1", kind: "ServiceAccount", metadata: { namespace: "twinrun", name: PROOF_ACCOUNT } });
  changeSample(api, "Deployment", "twinrun-operator", { spec: { template: { spec: { containers } } } });
});
afterEach(() => {
  clearInterval(operator);
});

async function doctor(line: string, signal = new AbortController().signal) {
  let [output, errors] = ["{}", ""];
  const print = (lines: readonly string[]): void => void (output = lines.join("\n"));
  const log = (text: string): void => void (errors += `${text}\n`);
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print, log, showProgress: log } as Terminal;
  const environment = { KUBECONFIG: kubeconfig };
  const status = await run(`doctor -o json ${line}`.split(" "), { terminal, environment, ownVersion: "0.1.0", signal });
  const { findings = [] } = JSON.parse(output) as { findings?: readonly (Finding & { subject: string })[] };
  const steps = findings.filter(({ subject }) => subject === "Smoke test");
  return { status, errors, findings, steps: steps.map(({ level, check, message }) => `${level} ${check}: ${message}`) };
}

const SMOKE_TEST = "--smoke-test -n empty --nodes node-b,node-c";
const findVm = (): FakeObject | undefined =>
  api.objects.find(({ metadata }) => metadata.name.startsWith("smoke-test-"));

const isProven = (): boolean =>
  api.objects.some((object) => readText(object, "metadata", "annotations", PROOF_ANNOTATION) !== undefined);

function operate(plan: (vm: FakeObject) => Json): void {
  operator = setInterval(() => {
    const vm = findVm();
    if (vm !== undefined) {
      changeSample(api, "ProtectedVM", vm.metadata.name, plan(vm));
    }
  }, 20);
}

function fakeCluster({ differingBytes = 0, reboots = false, pauses = true } = {}): void {
  const guest = { memory: "--------", disk: "--------" };
  const sides = ["node-b", "node-c"].map((node) => ({ node, vmi: { namespace: "empty", name: node } }));
  const conditions = [
    buildCondition("Ready", "True", "Protected", ""),
    buildCondition("InSync", "True", "Protected", ""),
    buildCondition("Running", "True", "Running", ""),
  ];
  operate((vm) => {
    if (readText(vm, "metadata", "annotations", requestAnnotations.failoverFrom) !== undefined) {
      sides.reverse();
      guest.memory = reboots ? "--------" : guest.memory;
    }
    const request = readText(vm, "metadata", "annotations", VERIFY_ANNOTATION);
    const last = { asked: request, epoch: 1, comparedBytes: 8192, differingBytes, leftBytes: 0, unknownBytes: 0 };
    const guestState = pauses && readText(vm, "spec", "runState") === "Paused" ? "Paused" : null;
    return {
      metadata: { annotations: { [requestAnnotations.failoverFrom]: null, [powerAnnotations.resume]: null } },
      spec: parseProtectedVm({ ...vm, status: {} }, "the VM").spec,
      status: { conditions, guestState, primary: sides[0], standby: sides[1], verification: { last } },
    };
  });
  api.onStream = () => (socket) => {
    socket.on("message", (data: Buffer) => {
      if (data.toString() === "?") {
        socket.send(Buffer.from(`${guest.memory}${guest.disk}$\n`));
      } else {
        guest.memory = guest.disk = data.toString();
      }
    });
  };
}

test("the smoke test passes step by step, and deletes its VM", async () => {
  fakeCluster();
  const { status, steps } = await doctor(SMOKE_TEST);
  const checks = [
    "Protect",
    "Write",
    "Verify",
    "Failover",
    "Read",
    "ProtectAgain",
    "VerifyAgain",
    "Pause",
    "Resume",
    "Cleanup",
  ];
  expect(steps.map((step) => step.split(":")[0])).toEqual(checks.map((check) => `ok ${check}`));
  expect([status, findVm(), isProven()]).toEqual([0, undefined, true]);
});

test("the smoke test passes for a user who may not record that", async () => {
  fakeCluster();
  api.forbidden.add("serviceaccounts");
  expect([(await doctor(SMOKE_TEST)).status, isProven()]).toEqual([0, false]);
});

test.each([
  [["node-a"], undefined],
  [["node-a", "node-b", "node-c"], [{ key: "vms", operator: "Exists" }]],
])("with taints on %j, the smoke test's VM has the tolerations %j", async (nodes, tolerations) => {
  for (const node of nodes) {
    changeSample(api, "Node", node, { spec: { taints: [{ key: "vms", effect: "NoSchedule" }] } });
  }
  await doctor(`${SMOKE_TEST} --timeout 200ms`);
  const { body } = api.requests.find(({ method, path }) => method === "POST" && path.includes("protectedvms")) ?? {};
  const spec = readObject(body, "spec", "virtualMachineTemplate", "spec", "template", "spec");
  expect([spec["domain"] !== undefined, spec["tolerations"]]).toEqual([true, tolerations]);
});

test.each([
  [{ reboots: true }, "failure Read"],
  [{ differingBytes: 4096 }, /^failure Verify: DIFFERED/],
])("the smoke test fails with %j, and deletes its VM", async (fault, message) => {
  fakeCluster(fault);
  const { status, steps } = await doctor(SMOKE_TEST);
  expect(steps).toContainEqual(textWith(message, varying(/(smoke-test-)?\b[\da-f]{8}\b/g)));
  expect([status, findVm(), isProven()]).toEqual([1, undefined, false]);
});

test("the smoke test fails if KubeVirt does not pause the VM", async () => {
  fakeCluster({ pauses: false });
  api.onStream = () => 404;
  const { status, steps } = await doctor(`${SMOKE_TEST} --timeout 5s`);
  expect(steps).toContainEqual(expect.stringMatching(/^failure Pause: .*waiting for KubeVirt to pause the VM/));
  expect([status, findVm()]).toEqual([1, undefined]);
});

test("without a serial console the failover is tested, and the guest's data is unknown", async () => {
  fakeCluster();
  api.onStream = () => 404;
  expect((await doctor(SMOKE_TEST)).steps.join("\n")).toMatch(/ok Failover.*\nunknown Read/);
});

test("a VM that never becomes protected is deleted after the timeout", async () => {
  const { status, steps } = await doctor(`${SMOKE_TEST} --timeout 200ms`);
  expect(steps[0]).toEqual(textWith("failure Protect", "--timeout", varying(/\d+m?s( \(.*\))?/)));
  expect([status, findVm()]).toEqual([1, undefined]);
});

test("after a failure the launchers' logs are shown before they are deleted", async () => {
  const labels = { "kubevirt.io": "virt-launcher", [GUEST_LABEL]: "smoke" };
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { namespace: "empty", name: "launcher", labels },
    spec: { containers: [{ name: "compute" }] },
  };
  api.put(pod);
  operate(() => ({ status: { guest: "smoke", conditions: [buildCondition("Stalled", "True", "NodesMissing", "")] } }));
  expect((await doctor(SMOKE_TEST)).errors).toMatch(/empty\/launcher.*compute/);
});

function addPod(namespace: string, labels: Record<string, string>, container: Json): void {
  const metadata = { namespace, name: "stuck", labels };
  const pod = { metadata, spec: { nodeName: "node-b" }, status: { phase: "Pending", containerStatuses: [container] } };
  api.put({ apiVersion: "v1", kind: "Pod", ...pod });
}

test("the smoke test quotes the error of a launcher that does not start", async () => {
  const state = { waiting: { reason: "ImagePullBackOff", message: "hook:1 not found" } };
  addPod("empty", { [GUEST_LABEL]: "smoke" }, { name: "hook", state });
  operate(() => ({ status: { guest: "smoke" } }));
  const { status, errors, steps } = await doctor(`${SMOKE_TEST} --timeout 3s`);
  expect([errors, ...steps].join("\n")).toMatch(/Pod empty\/stuck on node-b cannot start .*: hook:1 not found/);
  expect([status, findVm()]).toEqual([1, undefined]);
});

test("a crashing pod is named also to a user who may read neither logs nor events", async () => {
  const [state, lastState] = [{ waiting: { reason: "CrashLoopBackOff" } }, { terminated: { exitCode: 1 } }];
  addPod("twinrun", { "app.kubernetes.io/name": "twinrun" }, { name: "etcd", restartCount: 4, state, lastState });
  api.admit = ({ path }) => (/\/(log|events)\b/.test(path) ? "denied" : undefined);
  expect((await doctor("-n empty")).findings).toContainEqual({
    subject: "Pods",
    level: "warning",
    check: "Pods",
    message: expect.stringMatching(/^Pod twinrun\/stuck on node-b fails .*: you may not read its log$/),
    remedy: "kubectl logs -n twinrun stuck -c etcd --previous",
  });
  expect(api.requests.some(({ path }) => /stuck\/log.*previous=true/.test(path))).toBe(true);
});

test("Ctrl-C deletes the VM, even while it is being created", async () => {
  const interrupt = new AbortController();
  api.admit = ({ method }) => {
    if (method === "POST") {
      interrupt.abort();
    }
    return undefined;
  };
  const { status, errors } = await doctor(SMOKE_TEST, interrupt.signal);
  expect(errors).toMatch(/empty\/smoke-test-\w+ is deleted/);
  expect([status, findVm()]).toEqual([130, undefined]);
});

test.each([
  ["POST", "Create", /with -n/],
  ["DELETE", "Cleanup", /^kubectl delete protectedvm -n empty smoke-test-/],
])("a denied %s is a failure with its fix", async (denied, check, remedy) => {
  api.admit = ({ method }) => (method === denied ? "denied" : undefined);
  const { findings } = await doctor(`${SMOKE_TEST} --timeout 200ms`);
  expect(findings.at(-1)).toMatchObject({ level: "failure", check, remedy: expect.stringMatching(remedy) });
});

test.each(["--nodes a,b", "--smoke-test --nodes a", "--smoke-test --network a,b"])(
  "%s is a usage error",
  async (line) => {
    expect((await doctor(line)).status).toBe(2);
    expect(api.requests.filter(({ method }) => method !== "GET")).toEqual([]);
  },
);

test.each(["Sidecar", "NetworkBinding"])("the operator accepts the VM with hook.mode %s", (hookMode) => {
  const { spec } = encodeSmokeTestVm({
    namespace: "a",
    name: "b",
    hookImage: "c",
    hookMode,
    placement: undefined,
    network: undefined,
  });
  expect(
    formatBlockers(listTemplateBlockers(readObject(spec, "virtualMachineTemplate", "spec", "template"), hookMode)),
  ).toBeUndefined();
});

test("a volume without node affinity gets a warning", async () => {
  const volumes = ["ceph", "local", "unbound"].map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
  changeSample(api, "VirtualMachine", "web", { spec: { template: { spec: { volumes } } } });
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions: [] }] } };
  for (const [name, spec] of Object.entries({ ceph: {}, local: { nodeAffinity } })) {
    const claim = { kind: "PersistentVolumeClaim", metadata: { namespace: "shop", name }, spec: { volumeName: name } };
    api.put(
      ...[claim, { kind: "PersistentVolume", metadata: { name }, spec }].map((each) => ({ apiVersion: "v1", ...each })),
    );
  }
  expect((await doctor("web")).findings.filter(({ check }) => check === "VolumeLocality")).toMatchObject([
    { level: "warning", message: textWith("shop/ceph") },
    { level: "ok", message: expect.stringContaining("shop/local") },
  ]);
});
