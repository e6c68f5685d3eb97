/**
 * `make demo CLUSTER=existing`, or with more faults `make e2e CLUSTER=existing`: runs Twinrun on the cluster in
 * KUBECONFIG, which needs KubeVirt and Multus. Protects a VM and injects faults through the API while a client verifies
 * every reply on a single connection. Exits with 1 if the client sees an error.
 *
 * Environment variables (defaults in parentheses):
 *
 *   GUEST            manifest with one ProtectedVM (config/samples/existing-cluster.yaml, which must be adapted)
 *   ADDRESS          HOST:PORT of the guest's counting service (10.77.0.60:7000)
 *   CLIENT           prefix that runs a command where the VM is reachable (kubectl exec in the sample's pod)
 *   IMAGE_REGISTRY   registry and path of the images (docker.io/twinrun)
 *   HELM_ARGS        extra arguments for helm install, e.g. the values of the pair store on two nodes
 *
 * An existing Twinrun installation is reused and left in place. After a failure, a support bundle is written to build/logs.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { parseAllDocuments } from "yaml";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { present } from "../../../src/lib/assert.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { type Check, createAbortedCheck, concludeDemo, concludeOnSignal } from "../checks.ts";
import { Narrator } from "../narrator.ts";
import { Shell } from "../shell.ts";
import { formatProtectedVmDeletion } from "../deletion-command.ts";

const root = join(import.meta.dirname, "../../..");
const { GUEST, ADDRESS, CLIENT, IMAGE_REGISTRY, HELM_ARGS } = process.env;
const orElse = (value: string | undefined, otherwise: string): string =>
  value === undefined || value === "" ? otherwise : value;
const manifest = orElse(GUEST, "config/samples/existing-cluster.yaml");
const registry = orElse(IMAGE_REGISTRY, "docker.io/twinrun");
const { values: flags } = parseArgs({ options: { faults: { type: "string", default: "some" } } });
const readyMsMax = 600_000;
const timeoutMs = 120_000;
const narrator = new Narrator();
const shell = new Shell(narrator);

const kubectl = (...args: string[]): string => execFileSync("kubectl", args, { encoding: "utf8" });
const readJson = (...args: string[]): unknown => JSON.parse(kubectl(...args, "--output", "json"));

/** The ProtectedVM of the manifest. */
const { name, namespace = "default" } = present(
  parseAllDocuments(readFileSync(resolve(root, manifest), "utf8"))
    .map((document) => document.toJS() as KubeObject | null)
    .find((object) => object?.kind === "ProtectedVM"),
  `a ProtectedVM in ${manifest}`,
).metadata;
const namespaceFlag = `--namespace ${namespace}`;

/** The client's results so far. */
type CountingReport = {
  readonly repliesCount: number;
  /** The first error, after which the client sends no more requests. */
  readonly fault: string | null;
  readonly longestWaitMs: number;
  /** Age of the outstanding request. */
  readonly waitsMs: number;
};

type Side = "primary" | "standby";
const address = orElse(ADDRESS, "10.77.0.60:7000");
const clientPrefix = orElse(CLIENT, `kubectl exec --stdin ${namespaceFlag} client --`);

type Fault = {
  readonly description: string;
  readonly command: (vm: ProtectedVm) => string;
  readonly changesPrimary: boolean;
  readonly isInDemo?: true;
};

const vmiOf = (vm: ProtectedVm, side: Side): { readonly namespace: string; readonly name: string } =>
  present(vm.status?.[side], `a ${side}`).vmi;
const component = (of: string): string => `--namespace twinrun --selector app.kubernetes.io/component=${of}`;

const faults: readonly Fault[] = [
  {
    description: "Request a switchover",
    changesPrimary: true,
    isInDemo: true,
    command: () => `kubectl twinrun switchover ${name} ${namespaceFlag} --wait`,
  },
  {
    description: "Force-delete the primary's pod",
    changesPrimary: true,
    isInDemo: true,
    command: (vm) => {
      const vmi = vmiOf(vm, "primary");
      const { metadata } = readJson("get", "vmi", vmi.name, "--namespace", vmi.namespace) as KubeObject;
      const selector = `kubevirt.io/created-by=${metadata.uid ?? ""}`;
      return `${formatPrimaryDeletion(`pod --namespace ${vmi.namespace} --selector ${selector}`)} --force --grace-period 0`;
    },
  },
  {
    description: "Delete the standby's VMI",
    changesPrimary: false,
    command: (vm) => `kubectl delete vmi --namespace ${vmiOf(vm, "standby").namespace} ${vmiOf(vm, "standby").name}`,
  },
  {
    description: "Delete the primary's VMI",
    changesPrimary: true,
    command: (vm) =>
      formatPrimaryDeletion(`vmi --namespace ${vmiOf(vm, "primary").namespace} ${vmiOf(vm, "primary").name}`),
  },
  {
    description: "Request a failover",
    changesPrimary: true,
    command: () => `kubectl twinrun failover ${name} ${namespaceFlag} --yes --wait`,
  },
  {
    description: "Delete both operator pods",
    changesPrimary: false,
    command: () => `kubectl delete pod ${component("operator")} --grace-period 0 --force`,
  },
  {
    description: "Delete all quorum pods",
    changesPrimary: false,
    command: () => `kubectl delete pod ${component("quorum")} --grace-period 0 --force`,
  },
];

/** An admission policy denies the deletion without this label. */
function formatPrimaryDeletion(target: string): string {
  return `kubectl label ${target} twinrun.dev/allow-delete=true && kubectl delete ${target}`;
}

/** Puts the plugin on the PATH for kubectl. */
async function linkPlugin(): Promise<void> {
  await shell.show('mkdir -p build/bin && ln -sf "$PWD/src/main/kubectl-twinrun.sh" build/bin/kubectl-twinrun');
  narrator.log("$ export PATH=$PWD/build/bin:$PATH");
  process.env["PATH"] = `${join(root, "build/bin")}:${process.env["PATH"] ?? ""}`;
}

async function installTwinrun(): Promise<void> {
  narrator.announce("Install Twinrun on the cluster in KUBECONFIG");
  await linkPlugin();
  await shell.show("kubectl get kubevirts --all-namespaces");
  const releases = execFileSync("helm", ["list", "--all-namespaces", "--short", "--filter", "^twinrun$"]).toString();
  if (releases.trim() !== "") {
    narrator.log("Twinrun is already installed");
    return;
  }
  const images = [
    `image.repository=${registry}/twinrun`,
    `hook.image.repository=${registry}/twinrun-hook`,
    `vault.image.repository=${registry}/twinrun-vault`,
  ];
  const wait = `--wait --timeout 10m --set ${images.join()} ${HELM_ARGS ?? ""}`.trim();
  await shell.show(`helm install twinrun charts/twinrun --namespace twinrun --create-namespace ${wait}`);
}

/** Runs the counting client. Its source needs only Node and is passed as an argument, so that it can run in a pod. */
class CountingClient {
  readonly #child: ChildProcess;
  #latest: CountingReport = { repliesCount: 0, fault: null, longestWaitMs: 0, waitsMs: 0 };

  constructor() {
    const [host = "", port = ""] = address.split(":");
    const code = stripTypeScriptTypes(readFileSync(join(import.meta.dirname, "../counting-client.ts"), "utf8"));
    const command = [
      ...clientPrefix.split(/\s+/),
      "node",
      "--input-type=module",
      "--eval",
      code,
      "counting",
      host,
      port,
    ];
    let text = "";
    this.#child = spawn(command[0] ?? "", command.slice(1), { stdio: ["pipe", "pipe", "inherit"] });
    this.#child.stdout?.setEncoding("utf8").on("data", (part: string) => {
      const lines = `${text}${part}`.split("\n");
      text = lines.pop() ?? "";
      const last = lines.at(-1);
      this.#latest = last === undefined ? this.#latest : (JSON.parse(last) as CountingReport);
    });
    this.#child.on(
      "exit",
      () => (this.#latest = { ...this.#latest, fault: this.#latest.fault ?? "the client exited" }),
    );
  }

  get report(): CountingReport {
    return this.#latest;
  }

  /** Waits for `count` more replies, or throws the client's error. */
  async waitForReplies(count: number): Promise<void> {
    const targetCount = this.#latest.repliesCount + count;
    while (this.#latest.repliesCount < targetCount) {
      const { fault, waitsMs } = this.#latest;
      if (fault !== null || waitsMs > timeoutMs) {
        throw new Error(`the client: ${fault ?? `no reply for ${waitsMs} ms`}`);
      }
      await sleep(100);
    }
  }

  stop(): void {
    this.#child.removeAllListeners("exit");
    this.#child.stdin?.end();
  }
}

const readVm = (): ProtectedVm => readJson("get", "protectedvm", name, "--namespace", namespace) as ProtectedVm;

/** Waits until the VM is Ready in this term or a later one. */
async function waitUntilReady(term = 0): Promise<ProtectedVm> {
  const deadlineMs = Date.now() + readyMsMax;
  for (;;) {
    const vm = readVm();
    const isReady = vm.status?.conditions?.some(({ type, status }) => type === "Ready" && status === "True") === true;
    if (isReady && (vm.status?.term ?? 0) >= term) {
      return vm;
    }
    if (Date.now() > deadlineMs) {
      throw new Error(`not protected after ${readyMsMax / 1000} s: kubectl twinrun describe ${name} ${namespaceFlag}`);
    }
    await sleep(500);
  }
}

/** Retries, because a guest's first boot is slow. */
async function connectClient(): Promise<CountingClient> {
  const deadlineMs = Date.now() + readyMsMax;
  narrator.log(`starting a client of ${address}: ${clientPrefix} node ...`);
  for (;;) {
    const client = new CountingClient();
    try {
      await client.waitForReplies(20);
      return client;
    } catch (cause) {
      client.stop();
      if (Date.now() > deadlineMs) {
        throw cause;
      }
      await sleep(5_000);
    }
  }
}

async function run(): Promise<readonly Check[]> {
  await installTwinrun();
  narrator.announce("Create a protected VM");
  const startedAtMs = Date.now();
  await shell.show(`sed s,docker.io/twinrun/,${registry}/, ${manifest} | kubectl apply --filename -`);
  await waitUntilReady();
  const readyMs = Date.now() - startedAtMs;
  await shell.show(`kubectl twinrun status ${namespaceFlag}`);
  const client = await connectClient();
  const selected = faults.filter(({ isInDemo }) => flags.faults === "all" || isInDemo === true);
  try {
    for (const { description, command, changesPrimary } of selected) {
      const before = await waitUntilReady();
      narrator.announce(description);
      await shell.show(command(before));
      // The status is stale right after a fault.
      await sleep(3_000);
      await waitUntilReady((before.status?.term ?? 0) + Number(changesPrimary));
      await shell.show(`kubectl twinrun status ${namespaceFlag}`);
      await client.waitForReplies(50);
    }
  } finally {
    client.stop();
    const { repliesCount, fault, longestWaitMs } = client.report;
    narrator.table("What the client saw", [
      ["replies over one connection, each checked", String(repliesCount)],
      ["faults injected", String(selected.length)],
      ["errors", fault ?? "none"],
      ["longest wait for a reply", `${longestWaitMs} ms`],
      ["apply to protected", `${(readyMs / 1000).toFixed(1)} s`],
    ]);
  }
  const { fault } = client.report;
  const description = "the client's connection stays open and gets every reply once, in order";
  return [{ description, isMet: fault === null, observed: fault ?? "" }];
}

const cleanUp = (): Promise<void> => shell.show(`${formatProtectedVmDeletion(namespace, name)} --timeout 5m`);

/** Runs before the cleanup, which deletes the VM's status and the logs of its pods. */
async function saveSupportBundle(): Promise<void> {
  const command = `mkdir -p build/logs && kubectl twinrun support-bundle ${namespaceFlag} --file - >build/logs/existing.tar`;
  await shell.show(command).catch(() => narrator.warn("no support bundle was written"));
}

concludeOnSignal(narrator, cleanUp);
const checks = [...(await run().catch((cause: unknown) => [createAbortedCheck(narrator.step, cause)]))];
if (checks.some(({ isMet }) => !isMet)) {
  await saveSupportBundle();
}
await cleanUp().catch((cause: unknown) => checks.push(createAbortedCheck("Delete the VM", cause)));
process.exitCode = concludeDemo(narrator, checks);
