/**
 * Operator benchmark against a real API server: cost of 200 idle ProtectedVMs, time to reconcile all of them after a
 * restart, write rate in steady state, and scaling to 2,000 objects. No VMs run; see fake-cluster.ts.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { Agent, get } from "node:https";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { customResources } from "../../src/api/custom-resources.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../src/platform/kube/reflector.ts";
import { present } from "../../src/lib/assert.ts";
import { buildSourceTree } from "../e2e/releases.ts";
import { parsePrometheusText } from "../fixtures/monitoring/prometheus-text.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { nodeOf } from "../lab/release-node.ts";
import type { Bench } from "./bench.ts";
import { nodePairs, FakeCluster, systemNamespace } from "./fake-cluster.ts";
import { readMebibytes, readCpuSeconds, readThreadsMs } from "./cpu-time.ts";
import { compareNative } from "./native-guest.ts";
import type { BenchResult } from "./row.ts";
import type { TlsFiles } from "../../src/lib/endpoint.ts";

const idleCount = 200;
const scaleCount = 2_000;
const idleSeconds = 60;
/** Time for JIT compilation and initial writes to finish. */
const settleSeconds = 45;
const tenantNamespace = "shop";
/** On two cores, two API servers need about half an hour to store all objects. */
const timeoutMs = 3_600_000;
const targets = { mebibytes: 200, percent: 2, caughtUpMs: 5_000, writesPerTenSeconds: 1 };
const checkout = join(import.meta.dirname, "../..");
const kinds = {
  vm: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
  pair: kindOf("twinrun.dev/v1alpha1", "GuestPair"),
  vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  dataVolume: kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"),
  claim: kindOf("v1", "PersistentVolumeClaim"),
};

/** Returns no results if Kubernetes is not installed: it is optional and takes ten minutes to build. */
export async function measureOperator(bench: Bench): Promise<BenchResult[]> {
  const remedy = findRemedy(["etcd", "kube-apiserver"]);
  if (remedy !== undefined) {
    bench.log(`left out: ${remedy}`);
    return [];
  }
  return withHarness(bench, checkout, async (harness) => [
    ...(await measureIdle(harness, bench.count(idleCount))),
    ...(await measureScale(harness)),
  ]);
}

/** The operators of this checkout and of `release`, each with an API server of its own. */
export async function compareOperators(bench: Bench, release: string): Promise<BenchResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  try {
    buildSourceTree(release, join(directory, "tree"));
    return await withHarness(bench, join(directory, "tree"), (baseline) =>
      withHarness(bench, checkout, async (current) => [
        ...(await compareCosts(release, { baseline, current }, bench.count(idleCount), readSample())),
        ...(await compareCosts(release, { baseline, current }, bench.count(scaleCount), withoutDisks(readSample()))),
      ]),
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Both operators do each step at the same time, so that changes in host speed affect them alike. */
async function compareCosts(
  reference: string,
  { baseline, current }: Readonly<Record<"baseline" | "current", Harness>>,
  count: number,
  sample: Sample,
): Promise<BenchResult[]> {
  const { bench } = current;
  const compare = async (
    what: string,
    unit: string,
    turnsCount: number,
    measure: (harness: Harness) => Promise<number>,
  ): Promise<BenchResult> => {
    const turns: (readonly [number, number])[] = [];
    while (turns.length < turnsCount) {
      turns.push(await Promise.all([measure(current), measure(baseline)]));
    }
    const name = `operator, ${count} ProtectedVMs: ${what}`;
    bench.log(`  ${name}: ${JSON.stringify(turns)}`);
    const [now, before] = [turns.map(([value]) => value), turns.map(([, value]) => value)];
    return compareNative({ name, unit, reference, bound: ["≤", 1] }, now, before);
  };
  const readCpuMs = ({ operator }: Harness): number => round(readThreadsMs(operator.pid));
  const during = (step: (harness: Harness) => Promise<unknown>) => async (harness: Harness) => {
    const beforeMs = readCpuMs(harness);
    await step(harness);
    return round(readCpuMs(harness) - beforeMs);
  };
  const idle = during(() => sleep(bench.durationMs(20)));
  // All at once: the reports of VMs that are already Ready would leave two API servers on one host no time for further ones.
  const grow = during((harness) => harness.grow(count, sample));
  return [
    await compare("CPU time until all are Ready", "ms", 1, grow),
    await compare("CPU time in 20 idle seconds", "ms", 5, idle),
    await compare("resident memory", "MiB", 1, ({ operator }) => Promise.resolve(readMebibytes(operator.pid, "VmRSS"))),
    await compare("CPU time of a restart", "ms", 5, async (harness) => {
      await measureRestarts(harness, count, 1);
      return readCpuMs(harness);
    }),
  ];
}

async function withHarness<T>(bench: Bench, root: string, body: (harness: Harness) => Promise<T>): Promise<T> {
  const plane = await startControlPlane();
  const cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
  let harness: Harness | undefined;
  try {
    harness = await Harness.open(bench, root, plane, cluster);
    return await body(harness);
  } finally {
    await harness?.close();
    cluster.close();
    await plane.stop();
  }
}

async function measureIdle(harness: Harness, count: number): Promise<BenchResult[]> {
  const { bench } = harness;
  const readyAfterMs = await harness.grow(count, readSample());
  bench.log(`${count} ProtectedVMs are Ready after ${readyAfterMs} ms`);
  await sleep(bench.durationMs(settleSeconds));
  const { pid } = harness.operator;
  const [before, writesBefore] = [readCpuSeconds(pid), await harness.readWritesCount()];
  const fromMs = performance.now();
  const stopCounting = await countWrites(harness.cluster);
  await sleep(bench.durationMs(idleSeconds));
  const perObject = await stopCounting();
  const seconds = (performance.now() - fromMs) / 1000;
  const percent = round((100 * (readCpuSeconds(pid) - before)) / seconds);
  const requests = (await harness.readWritesCount()) - writesBefore;
  const memory = { residentNow: readMebibytes(pid, "VmRSS"), peak: readMebibytes(pid, "VmHWM") };
  const restarts = await measureRestarts(harness, count);
  const worst = round((10 * Math.max(0, ...perObject.values())) / seconds);
  const detail = { readyAfterMs, seconds: round(seconds), ...memory };
  const writes = {
    writtenObjects: perObject.size,
    worst,
    // From all clients, including no-op writes: ProtectedVMs, pairs, VMIs, volumes and claims.
    requestsPerTenSecondsOfAGuest: round((10 * requests) / seconds / count),
  };
  return [
    row({ name: `operator, ${count} idle ProtectedVMs: resident memory`, unit: "MiB" }, memory.residentNow, {
      max: memory.peak,
      limit: targets.mebibytes,
      detail,
    }),
    row({ name: `operator, ${count} idle ProtectedVMs: processor`, unit: "% of a core" }, percent, {
      max: percent,
      limit: targets.percent,
      detail,
    }),
    row(
      { name: `${count} idle ProtectedVMs: writes of an object in 10 s`, unit: "" },
      round((10 * sum(perObject.values())) / seconds / count / 2),
      {
        max: worst,
        limit: targets.writesPerTenSeconds,
        detail: writes,
      },
    ),
    restartRow(count, restarts),
  ];
}

async function measureScale(harness: Harness): Promise<BenchResult[]> {
  const { bench } = harness;
  const count = bench.count(scaleCount);
  const readyAfterMs = await harness.grow(count, withoutDisks(readSample()));
  bench.log(`${count} ProtectedVMs are Ready after ${readyAfterMs} ms`);
  await sleep(bench.durationMs(15));
  const { pid } = harness.operator;
  const before = readCpuSeconds(pid);
  const fromMs = performance.now();
  await sleep(bench.durationMs(20));
  const percent = round((100 * (readCpuSeconds(pid) - before)) / ((performance.now() - fromMs) / 1000));
  const memory = { residentNow: readMebibytes(pid, "VmRSS"), peak: readMebibytes(pid, "VmHWM") };
  const restarts = await measureRestarts(harness, count);
  const afterRestart = {
    residentNow: readMebibytes(harness.operator.pid, "VmRSS"),
    peak: readMebibytes(harness.operator.pid, "VmHWM"),
  };
  const detail = { readyAfterMs, percentOfACore: percent, ...memory, afterRestart };
  return [
    // Those beyond the idle ones have no disks.
    row({ name: `operator, ${count} ProtectedVMs, all Ready: resident memory`, unit: "MiB" }, memory.residentNow, {
      max: Math.max(memory.peak, afterRestart.peak),
      limit: targets.mebibytes,
      detail,
    }),
    restartRow(count, restarts),
  ];
}

type Sample = KubeObject & { readonly spec: { readonly virtualMachineTemplate: { readonly spec: MachineSpec } } };

const readSample = (): Sample =>
  parse(readFileSync(join(checkout, "config/samples/protected-vm.yaml"), "utf8")) as Sample;

/** An API server on two cores takes minutes to store two thousand guests as it is. */
function withoutDisks(sample: Sample): Sample {
  const changed = structuredClone(sample);
  const machine = changed.spec.virtualMachineTemplate.spec;
  delete machine.dataVolumeTemplates;
  delete machine.template.spec.volumes;
  delete machine.template.spec.domain.devices.disks;
  return changed;
}

type MachineSpec = {
  dataVolumeTemplates?: unknown;
  template: { spec: { volumes?: unknown; domain: { devices: { disks?: unknown } } } };
};

const sum = (values: Iterable<number>): number => [...values].reduce((total, value) => total + value, 0);

/**
 * Time from process start until every object is reconciled. Restarts are graceful and release the leader lease, as in a
 * rollout.
 */
async function measureRestarts(harness: Harness, count: number, restartsCount = 3): Promise<readonly number[]> {
  const times: number[] = [];
  harness.fake.isSilent = true; // A repeated reconcile would count as another object's first.
  for (let time = 0; time < restartsCount; time += 1) {
    await harness.stopOperator();
    const startedAtMs = performance.now();
    await harness.startOperator();
    await harness.waitUntil(
      async () => (await harness.readMetric("twinrun_operator_reconcile_seconds_count")) >= count,
      20,
    );
    times.push(Math.round(performance.now() - startedAtMs));
    await sleep(2_000);
  }
  harness.fake.isSilent = false;
  return times;
}

function restartRow(count: number, times: readonly number[]): BenchResult {
  const worst = Math.max(...times);
  return row(
    { name: `operator restarted: every one of ${count} ProtectedVMs looked at`, unit: "ms" },
    times.toSorted((one, other) => one - other)[Math.floor(times.length / 2)] ?? NaN,
    { max: worst, limit: targets.caughtUpMs, detail: { times } },
  );
}

type Rest = { readonly max: number; readonly limit: number; readonly detail: Readonly<Record<string, unknown>> };

function row({ name, unit }: { readonly name: string; readonly unit: string }, p50: number, rest: Rest): BenchResult {
  const { max, limit, detail } = rest;
  return { row: { name, unit, p50, max, target: `≤ ${limit}`, met: max <= limit, detail }, samples: detail };
}

/** Counts changes per object, from any client, until the returned function is called. */
async function countWrites(cluster: Cluster): Promise<() => Promise<ReadonlyMap<string, number>>> {
  const counts = new Map<string, number>();
  const reflectors = Object.values(kinds).map((kind) => {
    const reflector = new Reflector<KubeObject, string>({
      cluster,
      kind,
      toEntry: ({ metadata }) => metadata.uid ?? "",
    });
    reflector.start();
    return { reflector, kind };
  });
  await Promise.all(reflectors.map(({ reflector }) => reflector.synced()));
  for (const { reflector, kind } of reflectors) {
    reflector.onChange(({ key }) => {
      const name = `${kind.kind} ${key}`;
      counts.set(name, (counts.get(name) ?? 0) + 1);
    });
  }
  return async () => {
    await Promise.all(reflectors.map(({ reflector }) => reflector.stop()));
    return counts;
  };
}

type Running = { readonly child: ChildProcess; readonly pid: number };

/** The operator and its environment. */
class Harness {
  readonly bench: Bench;
  readonly cluster: Cluster;
  readonly fake: FakeCluster;
  /** The source tree of the operator. */
  readonly #root: string;
  readonly #plane: ControlPlane;
  readonly #certificate: TlsFiles;
  readonly #port: number;
  readonly #agent: Agent;
  #operator: Running | undefined;
  #startsCount = 0;
  #guestsCount = 0;

  private constructor(
    bench: Bench,
    parts: {
      root: string;
      plane: ControlPlane;
      cluster: Cluster;
      fake: FakeCluster;
      certificate: TlsFiles;
      port: number;
    },
  ) {
    this.bench = bench;
    this.cluster = parts.cluster;
    this.fake = parts.fake;
    this.#root = parts.root;
    this.#plane = parts.plane;
    this.#certificate = parts.certificate;
    this.#port = parts.port;
    const { certPath, keyPath, caPath } = parts.certificate;
    const [cert, key, ca] = [certPath, keyPath, caPath].map((path) => readFileSync(path));
    // The benchmark issued the certificate, so its name is not checked.
    this.#agent = new Agent({ keepAlive: true, cert, key, ca, checkServerIdentity: () => undefined });
  }

  static async open(bench: Bench, root: string, plane: ControlPlane, cluster: Cluster): Promise<Harness> {
    await installKinds(cluster, root);
    for (const name of [systemNamespace, `${systemNamespace}-guests`, tenantNamespace]) {
      await cluster.create({ apiVersion: "v1", kind: "Namespace", metadata: { name } });
      await cluster.create({
        apiVersion: "v1",
        kind: "ServiceAccount",
        metadata: { name: "default", namespace: name },
      });
    }
    const certificate = await issueCertificate(plane);
    const fake = await FakeCluster.start(cluster);
    const harness = new Harness(bench, { root, plane, cluster, fake, certificate, port: await findFreePort() });
    await harness.startOperator();
    // Otherwise the first measurement would include the start.
    await harness.waitUntil(async () => (await harness.#readMetrics()) !== undefined, 100);
    return harness;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
    await this.stopOperator();
    await this.fake.stop();
  }

  get operator(): Running {
    return present(this.#operator, "the operator runs");
  }

  async startOperator(): Promise<void> {
    this.#startsCount += 1;
    const { certPath, keyPath, caPath } = this.#certificate;
    const args = [
      // As the chart starts it.
      "--max-semi-space-size=4",
      ...[
        join(this.#root, "src/main/operator.ts"),
        `--namespace=${systemNamespace}`,
        "--hook-image=twinrun/hook:bench",
      ],
      ...[`--identity=operator-${this.#startsCount}`, `--kubeconfig=${this.#plane.kubeconfigPath}`, "--log-level=warn"],
      "--max-replicas-per-node=0",
      `--metrics=127.0.0.1:${this.#port}`,
      ...[`--cert=${certPath}`, `--key=${keyPath}`, `--ca=${caPath}`],
    ];
    const env = { ...process.env, ...readMallocSettings(this.#root) };
    const child = spawn(nodeOf(this.#root), args, { env, stdio: ["ignore", process.stderr, "inherit"] });
    await once(child, "spawn");
    const running = { child, pid: present(child.pid, "process") };
    this.#operator = running;
    // A kubelet does the same.
    child.once("exit", () => {
      if (this.#operator === running) {
        this.bench.log("  the operator exited unexpectedly; restarting it");
        void this.startOperator();
      }
    });
  }

  async stopOperator(): Promise<void> {
    const running = this.#operator;
    this.#operator = undefined;
    if (running !== undefined && running.child.exitCode === null) {
      running.child.kill("SIGTERM");
      await once(running.child, "exit");
    }
  }

  /** Creates ProtectedVMs until `count` are Ready, and returns the elapsed time. */
  async grow(count: number, sample: Sample): Promise<number> {
    const fromMs = performance.now();
    const create = async (): Promise<void> => {
      while (this.#guestsCount < count) {
        this.#guestsCount += 1;
        const name = `web-${String(this.#guestsCount).padStart(4, "0")}`;
        const placement = { nodes: nodePairs[this.#guestsCount % nodePairs.length] };
        const metadata = { name, namespace: tenantNamespace, labels: { app: "web" } };
        await this.cluster.create({ ...sample, metadata, spec: { ...sample.spec, placement } });
      }
    };
    await Promise.all(Array.from({ length: 4 }, create));
    const countReady = (): Promise<number> => this.readMetric("twinrun_protected_vms", { reason: "Protected" });
    await this.waitUntil(async () => (await countReady()) >= count, 500);
    return Math.round(performance.now() - fromMs);
  }

  async waitUntil(condition: () => Promise<boolean>, everyMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    while (!(await condition())) {
      if (performance.now() > deadlineMs) {
        throw new Error(`timed out; the operator's metrics:\n${(await this.#readMetrics()) ?? "nothing"}`);
      }
      await sleep(everyMs);
    }
  }

  /** Returns 0 if the metric is absent. */
  async readMetric(name: string, labels: Readonly<Record<string, string>> = {}): Promise<number> {
    const text = await this.#readMetrics();
    const families = text === undefined ? [] : [...parsePrometheusText(text).values()];
    const found = families
      .flatMap(({ samples }) => samples)
      .find(
        (sample) =>
          sample.name === name && Object.entries(labels).every(([key, value]) => sample.labels[key] === value),
      );
    return found?.value ?? 0;
  }

  /** Counts write requests for our kinds, from any client. */
  async readWritesCount(): Promise<number> {
    const { body } = await this.#plane.admin.send("GET", "/metrics", { accept: "text/plain" });
    const resources = Object.values(kinds)
      .map(({ plural }) => plural)
      .join("|");
    const line = new RegExp(
      `^apiserver_request_total\\{.*resource="(${resources})".*verb="(POST|PUT|PATCH|APPLY|DELETE)".*\\} (\\S+)$`,
    );
    return sum(
      String(body)
        .split("\n")
        .map((text) => Number(line.exec(text)?.[3] ?? 0)),
    );
  }

  /** Returns undefined while the endpoint is down. */
  #readMetrics(): Promise<string | undefined> {
    return new Promise((resolve) => {
      const options = { host: "127.0.0.1", port: this.#port, path: "/metrics", agent: this.#agent };
      const sent = get(options, (respond) => {
        let text = "";
        respond.setEncoding("utf8").on("data", (part: string) => (text += part));
        respond
          .on("end", () => {
            resolve(text);
          })
          .on("error", () => {
            resolve(undefined);
          });
      });
      sent.on("error", () => {
        resolve(undefined);
      });
    });
  }
}

/** Each release runs with the settings of its own chart. */
function readMallocSettings(root: string): Readonly<Record<string, string>> {
  const template = readFileSync(join(root, "charts/twinrun/templates/operator/deployment.yaml"), "utf8");
  const settings = [...template.matchAll(/name: (MALLOC_\w+), value: "(\d+)"/g)];
  return Object.fromEntries(settings.map(([, name = "", value = ""]) => [name, value]));
}

async function installKinds(cluster: Cluster, root: string): Promise<void> {
  const files = [
    ...customResources.map(({ plural }) => `crds/${plural}.yaml`),
    "test/lab/kubernetes/kubevirt-crds.yaml",
  ];
  const definitions = files.flatMap((file) => parseAllDocuments(readFileSync(join(root, file), "utf8")));
  await Promise.all(definitions.map((definition) => cluster.apply(definition.toJS() as KubeObject, "bench")));
  for (const kind of Object.values(kinds)) {
    // A CRD is served shortly after it is created.
    while (
      !(await cluster.list(kind).then(
        () => true,
        () => false,
      ))
    ) {
      await sleep(50);
    }
  }
}

/** Issues the certificate that the metrics server and its client share. */
async function issueCertificate(plane: ControlPlane): Promise<TlsFiles> {
  const directory = join(dirname(plane.kubeconfigPath), "pki");
  const { stdout } = await promisify(execFile)(process.execPath, [
    ...[join(checkout, "src/main/pki.ts"), "--dir", directory, "--quorum", "operator"],
  ]);
  return JSON.parse(stdout.split("\n")[0] ?? "") as TlsFiles;
}
