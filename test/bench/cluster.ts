/**
 * Cluster benchmark: time from `kubectl apply` to Ready, CPU cost of an idle protected VM, client wait in a failover
 * (with and without the API server) and in a switchover, and restart time in HighAvailability mode.
 *
 * Runs on the lab's three nodes, with Twinrun installed from its chart with etcd. KubeVirt is the lab's fake: its
 * controllers and virt-handler run in this process, its launchers in their pods.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { GUEST_LABEL } from "../../src/api/vmi-contract.ts";
import { kindOf, type KubeObject, type ResourceKind } from "../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../src/platform/kube/reflector.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { Json } from "../../src/lib/json-merge.ts";
import { buildProtectedGuest, type ManifestOptions } from "../e2e/guest-manifests.ts";
import { isReady, type Platform, startPlatform, systemNamespace, tenantNamespace } from "../e2e/platform.ts";
import { provideEarlierRelease, type Release } from "../e2e/releases.ts";
import { type Client, startClient } from "../lab/clients/client-process.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { removeLabsOnSignal } from "../lab/hosts.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import type { Bench } from "./bench.ts";
import { measureBoots } from "./boots.ts";
import { readTakeovers } from "./cluster-takeovers.ts";
import { readClusterCpu } from "./cluster-cpu.ts";
import { listLoads, type LoadName, loads } from "./moves.ts";
import { compareNative } from "./native-guest.ts";
import { type BenchResult, quantilesOf } from "./row.ts";
import { type Interval, longestWaitIn, readClientSamples, type TimedSample } from "./samples.ts";
import { summarizeSwitchovers } from "./switchover.ts";
import { removeConfirmed } from "../../src/ui/console/confirmed-deletion.ts";

const guests = ["one", "two", "three"] as const;
const nodes = ["node-a", "node-b"] as const;
const idleSeconds = 40;
const failovers = { withApiServer: 5, without: 3 };
const switchoversCount = 10;
const targets = { percent: 5, failoverMs: 1_000 };
const timeoutMs = 300_000;
const unprotected = "plain";
const connectionsCount = 4;

const kinds = {
  vm: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
  pair: kindOf("twinrun.dev/v1alpha1", "GuestPair"),
  vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  dataVolume: kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"),
  pod: kindOf("v1", "Pod"),
};

export const measureCluster = (bench: Bench): Promise<BenchResult[]> =>
  withPlatform(bench, (platform) => measureOn(bench, platform));

/** Two cores carry one cluster at a time, so the releases take their turns one after the other. */
export async function compareClusterFailovers(bench: Bench, release: string): Promise<BenchResult[]> {
  const measure = async (releases: readonly Release[]): Promise<number[]> => {
    const resumesMs: number[] = [];
    const body = async (platform: Platform): Promise<BenchResult[]> => {
      await measureApply(bench, platform, guests[0]);
      const losses = await injectPowerLosses(bench, platform, guests.slice(0, 1), { ...failovers, without: 0 });
      resumesMs.push(...losses.powerLosses.flatMap(({ takeoversMs }) => takeoversMs));
      bench.log(`  resumed after ${resumesMs.join(", ")} ms`);
      return [];
    };
    await withPlatform(bench, body, releases);
    return resumesMs;
  };
  const before = await measure([await provideEarlierRelease(release, bench.log)]);
  const name = "cluster: time from a power loss until the VM resumes";
  return [compareNative({ name, unit: "ms", reference: release, bound: ["≤", 0.5] }, await measure([]), before)];
}

/** Returns no results if Kubernetes is not installed: it is optional and takes ten minutes to build. */
export async function withPlatform(
  bench: Bench,
  measure: (platform: Platform) => Promise<BenchResult[]>,
  releases: readonly Release[] = [],
): Promise<BenchResult[]> {
  const programs = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"] as const;
  const remedy = findRemedy([...programs, "kube-proxy", "helm"]);
  if (remedy !== undefined) {
    bench.log(`left out: ${remedy}`);
    return [];
  }
  const restoreSignals = removeLabsOnSignal();
  try {
    const platform = await startPlatform({ kinds: ["busybox"], releases, log: bench.log });
    return await measure(platform).finally(() => platform.stop());
  } finally {
    restoreSignals();
  }
}

async function measureOn(bench: Bench, platform: Platform): Promise<BenchResult[]> {
  await sleep(bench.durationMs(10)); // Lets startup work finish.
  const before = await withoutGuests(bench, platform);
  const applied = [await measureApply(bench, platform, guests[0])];
  const lossesOfOne = await measureFailovers(bench, platform, guests.slice(0, 1));
  for (const guest of guests.slice(1)) {
    applied.push(await measureApply(bench, platform, guest));
  }
  const idle = await measureIdle(bench, platform, before);
  bench.log(`  idle, per guest: ${JSON.stringify(idle.row.detail?.["perGuest"])}`);
  const switchovers: BenchResult[] = [];
  for (const load of listLoads()) {
    switchovers.push(...(await measureSwitchovers(bench, platform, load)));
  }
  const losses = await measureFailovers(bench, platform, guests);
  await removeGuests(platform);
  return [
    summarizeApply(applied),
    idle,
    ...switchovers,
    ...lossesOfOne,
    ...losses,
    await measureBoots(bench, platform),
  ];
}

async function removeGuests(platform: Platform): Promise<void> {
  for (const guest of guests) {
    await removeConfirmed(platform.cluster, { kind: kinds.vm, namespace: tenantNamespace, name: guest });
  }
  for (const guest of guests) {
    while ((await platform.readProtectedVm(guest)) !== undefined) {
      await sleep(200);
    }
  }
}

const addressOf = (guest: string): string => `10.77.0.${60 + [...guests, unprotected].indexOf(guest)}`;

const specFor = (guest: string): ManifestOptions => ({
  name: guest,
  kind: "busybox",
  address: addressOf(guest),
  placement: { nodes },
});

const phaseNames = ["seen", "instances", "pods", "engines", "copying", "inSync", "ready"] as const;
type Phase = (typeof phaseNames)[number];
type Phases = Readonly<Record<Phase, number>>;

/** When each phase had been reached, in milliseconds after the command was given. */
async function measureApply(bench: Bench, platform: Platform, guest: string): Promise<Phases> {
  const reached = new Map<Phase, number>();
  const watch = await watchPhases(platform, guest, (phase) => {
    reached.set(phase, reached.get(phase) ?? Math.round(performance.now() - fromMs));
  });
  const fromMs = performance.now();
  await platform.apply(buildProtectedGuest(specFor(guest)));
  const deadlineMs = fromMs + timeoutMs;
  while (!reached.has("ready")) {
    assert(performance.now() < deadlineMs, `${guest} is not Ready: ${JSON.stringify([...reached])}`);
    await sleep(20);
  }
  await watch.stop();
  bench.log(`  ${guest}: ${[...reached].map(([phase, ms]) => `${phase} ${ms}`).join(", ")}`);
  // A copy can finish before its start is reported.
  return Object.fromEntries(phaseNames.map((name) => [name, reached.get(name) ?? reached.get("inSync")])) as Phases;
}

type Pod = KubeObject & { readonly status?: { readonly phase?: string; readonly conditions?: readonly Condition[] } };
type Condition = { readonly type: string; readonly status: string };
type Side = NonNullable<NonNullable<GuestPair["status"]>["sides"]>[number];

async function watchPhases(
  platform: Platform,
  guest: string,
  onPhase: (phase: Phase) => void,
): Promise<{ stop(): Promise<void> }> {
  const { cluster } = platform;
  const vms = new Reflector<KubeObject & ProtectedVm>({ cluster, kind: kinds.vm });
  const pairs = new Reflector<KubeObject & GuestPair>({ cluster, kind: kinds.pair });
  const instances = new Reflector({ cluster, kind: kinds.vmi });
  const pods = new Reflector<Pod>({ cluster, kind: kinds.pod, scope: { labelSelector: "kubevirt.io=virt-launcher" } });
  const all = [vms, pairs, instances, pods];
  all.forEach((each) => {
    each.start();
  });
  await Promise.all(all.map((each) => each.synced()));
  const earlier = new Set(pods.keys());
  vms.onChange(({ after }) => {
    if (after?.metadata.name === guest && after.status?.conditions !== undefined) {
      onPhase("seen");
      if (isReady(after)) {
        onPhase("ready");
      }
    }
  });
  instances.onChange(() => {
    const created = instances.list().filter(({ metadata }) => isOf(metadata.labels?.[GUEST_LABEL], guest));
    if (created.length === 2) {
      onPhase("instances");
    }
  });
  pods.onChange(() => {
    const fresh = pods.keys().filter((key) => !earlier.has(key));
    if (fresh.filter((key) => pods.get(key)?.status?.phase === "Running").length === 2) {
      onPhase("pods");
    }
  });
  pairs.onChange(({ after }) => {
    if (isOf(after?.metadata.name, guest)) {
      listPairPhases(after?.status?.sides ?? []).forEach(onPhase);
    }
  });
  return {
    stop: async () => {
      await Promise.all(all.map((each) => each.stop()));
    },
  };
}

/** A guest's name is that of its ProtectedVM and some digits. */
const isOf = (name: string | undefined, guest: string): boolean => name?.startsWith(`${guest}-`) === true;

function listPairPhases(sides: readonly Side[]): readonly Phase[] {
  const primary = sides.find(({ role }) => role === "primary");
  const inSync = primary?.conditions.find(({ type }) => type === "InSync");
  // An engine has a role before it attaches to QEMU, which starts dirty page tracking.
  const isServed =
    sides.every(({ wantedShape }) => wantedShape === undefined) &&
    (primary?.tracking?.method ?? primary?.tracker) !== "none";
  const attached = isServed && primary !== undefined && sides.some(({ role }) => role === "standby");
  return [
    ...(attached ? (["engines"] as const) : []),
    ...(inSync?.reason === "Synchronising" ? (["copying"] as const) : []),
    ...(inSync?.status === "True" ? (["inSync"] as const) : []),
  ];
}

function summarizeApply(applied: readonly Phases[]): BenchResult {
  const { p50, max } = quantilesOf(applied.map(({ ready }) => ready));
  const medians = phaseNames.map((name) => [name, quantilesOf(applied.map((phases) => phases[name])).p50]);
  return {
    row: {
      name: "cluster: from kubectl apply to Ready, busybox guest",
      unit: "ms",
      p50,
      max,
      target: "none, phase by phase",
      met: true,
      detail: { reachedAfterMs: Object.fromEntries(medians) as Record<string, number> },
    },
    samples: { applied },
  };
}

type Usage = Readonly<Record<string, number>>;

/** CPU usage by component over `ms`, in percent of a core. */
async function measureUsage(platform: Platform, ms: number): Promise<Usage> {
  const { items } = await platform.cluster.list(kinds.pod);
  const before = readClusterCpu(items);
  const fromMs = performance.now();
  await sleep(ms);
  const after = readClusterCpu(items);
  const passedMs = performance.now() - fromMs;
  return Object.fromEntries(
    Object.entries(after).map(([name, usedMs]) => [name, round((100 * (usedMs - (before[name] ?? 0))) / passedMs)]),
  );
}

const withoutGuests = (bench: Bench, platform: Platform): Promise<Usage> =>
  measureUsage(platform, bench.durationMs(idleSeconds / 2));

/** Compares with an identical unprotected VM that idles at the same time. */
async function measureIdle(bench: Bench, platform: Platform, before: Usage): Promise<BenchResult> {
  await startUnprotected(platform);
  await sleep(bench.durationMs(15));
  const used = await measureUsage(platform, bench.durationMs(idleSeconds));
  await platform.cluster.remove({ kind: kinds.vmi, namespace: tenantNamespace, name: unprotected });
  // Cost per VM, relative to the cluster without VMs.
  const added = (name: string): number => round(((used[name] ?? 0) - (before[name] ?? 0)) / guests.length);
  const ofTwinrun = ["engine", "agent", "operator", "quorum", "etcd"] as const;
  const ofKubevirt = ["launcher", "kubevirt"] as const;
  const share = (names: readonly string[]): Usage => Object.fromEntries(names.map((name) => [name, added(name)]));
  const total = round([...ofTwinrun, ...ofKubevirt].reduce((sum, name) => sum + added(name), 0));
  const detail = {
    perGuest: { ...share(ofTwinrun), ...share(ofKubevirt) },
    // Includes QEMU's checkpoint work as well as the guest's own.
    qemu: { primary: added("qemu"), standby: added("standby qemu"), unprotected: used["plain qemu"] ?? 0 },
    launcherOfUnprotected: used["plain launcher"] ?? 0,
    guests: guests.length,
    before,
    used,
  };
  return {
    row: {
      name: "cluster: what a protected idle guest adds to Twinrun's and KubeVirt's processor time",
      unit: "% of a core",
      p50: total,
      unprotected: used["plain launcher"] ?? 0,
      target: `≤ ${targets.percent}`,
      met: total <= targets.percent,
      detail,
    },
    samples: detail,
  };
}

/** The same guest as a plain VirtualMachineInstance; resolves when it answers. */
async function startUnprotected(platform: Platform): Promise<void> {
  const { spec } = buildProtectedGuest(specFor(unprotected)) as KubeObject & { readonly spec: Json };
  type Template = {
    readonly dataVolumeTemplates: readonly { readonly metadata: { readonly name: string }; readonly spec: Json }[];
    readonly template: { readonly spec: Json };
  };
  const { dataVolumeTemplates, template } = (spec["virtualMachineTemplate"] as { readonly spec: Template }).spec;
  for (const volume of dataVolumeTemplates) {
    const storage = { ...(volume.spec["storage"] as Json), storageClassName: "lab-local" };
    await apply(platform, kinds.dataVolume, volume.metadata.name, { ...volume.spec, storage });
  }
  const nodeSelector = { "kubernetes.io/hostname": nodes[0] };
  await apply(platform, kinds.vmi, unprotected, { ...template.spec, nodeSelector });
  const client = startClient(platform.lab, "counted", { host: addressOf(unprotected), connectTimeoutMs: timeoutMs });
  while (client.progress.repliesCount < 10) {
    await sleep(100);
  }
  await client.stop();
}

async function apply(platform: Platform, { apiVersion, kind }: ResourceKind, name: string, spec: Json): Promise<void> {
  await platform.apply({ apiVersion, kind, metadata: { name, namespace: tenantNamespace }, spec } as KubeObject);
}

/** Requests a switchover of each VM in turn. The gap is the longest wait for a reply on any client connection. */
async function measureSwitchovers(bench: Bench, platform: Platform, load: LoadName): Promise<BenchResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  const watched = guests.map((guest) => watch(platform, guest, directory, load));
  const spans: (Interval & { readonly guest: string; readonly runsAfterMs: number })[] = [];
  for (let time = 0; time < bench.count(switchoversCount); time += 1) {
    const guest = guests[time % guests.length] ?? guests[0];
    const { status } = await platform.waitUntilReady(guest, timeoutMs);
    await sleep(bench.durationMs(2));
    const targetNode = present(status?.standby?.node, "a standby");
    const fromMs = clientClockMs();
    await switchOver(platform, guest, targetNode);
    const toMs = clientClockMs();
    const [runsAfterMs] = await readTakeovers(platform, targetNode, fromMs);
    spans.push({ guest, fromMs, toMs, runsAfterMs: present(runsAfterMs, `${guest} ran on ${targetNode}`) });
  }
  await sleep(1_000);
  const results = await Promise.all(watched.map(({ client }) => client.stop()));
  const faults = results.flatMap((result) => result.faults);
  assert(faults.length === 0, `clients saw faults: ${JSON.stringify(faults)}`);
  const samples = new Map(watched.map(({ guest, samplesPath }) => [guest, readClientSamples(samplesPath)]));
  rmSync(directory, { recursive: true });
  const gaps = spans.map((span) => longestWaitIn(samples.get(span.guest) ?? [], span));
  bench.log(`  switchovers under ${load}: ${gaps.join(", ")} ms`);
  const repliesCount = results.reduce((sum, result) => sum + result.repliesCount, 0);
  const runsAfterMs = spans.map((span) => span.runsAfterMs);
  return summarizeSwitchovers(`cluster: switchover under ${load}`, { gaps, runsAfterMs, repliesCount });
}

function watch(platform: Platform, guest: string, directory: string, load: LoadName = "synced writes"): Watched {
  const samplesPath = join(directory, `${guest}.samples`);
  const options = {
    host: addressOf(guest),
    connectionsCount,
    thinkMs: 20,
    stallMs: 60_000,
    samplesPath,
    ...loads[load],
  };
  return { guest, samplesPath, client: startClient(platform.lab, "counted", options) };
}

/** Resolves when `node` is the primary. */
async function switchOver(platform: Platform, guest: string, node: string): Promise<void> {
  const ref = { kind: kinds.vm, namespace: tenantNamespace, name: guest };
  await platform.cluster.patch(ref, { metadata: { annotations: { "twinrun.dev/switchover-to": node } } });
  await platform.waitForProtectedVm(guest, (vm) => vm.status?.primary?.node === node);
}

type Watched = { readonly guest: string; readonly client: Client; readonly samplesPath: string };
/** `takeoversMs` is the time from the power loss until each VM ran on the other node. */
type PowerLoss = { readonly atMs: number; readonly takeoversMs: readonly number[]; readonly hadApiServer: boolean };

/** `waits` has a list for each VM, with an entry for each power loss. */
type PowerLosses = { readonly powerLosses: PowerLoss[]; readonly waits: number[][]; readonly repliesCount: number };

/** Causes failovers with all VMs on the node that loses power. Each VM has a client with four connections. */
async function injectPowerLosses(
  bench: Bench,
  platform: Platform,
  names: readonly string[],
  counts = failovers,
): Promise<PowerLosses> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  const watched = names.map((guest) => watch(platform, guest, directory));
  while (watched.some(({ client }) => client.progress.repliesCount === 0)) {
    await sleep(100); // A guest that is protected may still boot.
  }
  const powerLosses: PowerLoss[] = [];
  const count = { with: bench.count(counts.withApiServer), without: counts.without && bench.count(counts.without) };
  for (let time = 0; time < count.with + count.without; time += 1) {
    powerLosses.push(await injectOnce(bench, platform, watched, time < count.with));
  }
  const results = await Promise.all(watched.map(({ client }) => client.stop()));
  const faults = results.flatMap((result) => result.faults);
  assert(faults.length === 0, `clients saw faults: ${JSON.stringify(faults)}`);
  const waits = watched.map(({ samplesPath }) => {
    const samples = readClientSamples(samplesPath);
    return powerLosses.map(({ atMs }) => longestWait(samples, atMs));
  });
  rmSync(directory, { recursive: true });
  return { powerLosses, waits, repliesCount: results.reduce((sum, result) => sum + result.repliesCount, 0) };
}

async function measureFailovers(bench: Bench, platform: Platform, names: readonly string[]): Promise<BenchResult[]> {
  const { powerLosses, waits, repliesCount } = await injectPowerLosses(bench, platform, names);
  const name = `cluster: failover of ${names.length === 1 ? "one guest" : `${names.length} guests at once`}, from power off`;
  return [true, false].flatMap((had) => {
    const ran = powerLosses.flatMap(({ takeoversMs, hadApiServer }) => (hadApiServer === had ? takeoversMs : []));
    const replied = waits.flatMap((each) => each.filter((_, index) => powerLosses[index]?.hadApiServer === had));
    const how = had ? "" : ", API server stopped";
    return [
      summarizeFailovers(`${name} until the guest runs${how}`, ran, repliesCount),
      summarizeFailovers(`${name} to the last first reply${how}`, replied, repliesCount),
    ];
  });
}

/**
 * Time from the fault until every connection has a reply from the new primary. Each sends a request within its think time.
 */
function longestWait(samples: readonly TimedSample[], faultAtMs: number): number {
  const waits = samples
    .filter(({ atMs, value }) => atMs <= faultAtMs + 100 && atMs + value > faultAtMs)
    .map(({ atMs, value }) => atMs + value - faultAtMs);
  assert(
    waits.length >= connectionsCount,
    `each connection had a pending request at the power loss: ${JSON.stringify(waits)}`,
  );
  return Math.round(Math.max(...waits));
}

function summarizeFailovers(name: string, waits: readonly number[], repliesCount: number): BenchResult {
  const { count, ...quantiles } = quantilesOf(waits);
  return {
    row: {
      name,
      unit: "ms",
      ...quantiles,
      target: `max ≤ ${targets.failoverMs}`,
      met: quantiles.max <= targets.failoverMs,
      detail: { failoversCount: count, waits, repliesChecked: repliesCount },
    },
    samples: { waits },
  };
}

/** Power-cycles the node that runs all VMs. */
async function injectOnce(
  bench: Bench,
  platform: Platform,
  watched: readonly Watched[],
  hasApiServer: boolean,
): Promise<PowerLoss> {
  const victim = await waitForOneNode(
    platform,
    watched.map(({ guest }) => guest),
  );
  await sleep(bench.durationMs(3));
  if (!hasApiServer) {
    await platform.lab.stopApiServer();
    await sleep(1_000);
  }
  const repliesBefore = watched.map(({ client }) => client.progress.repliesCount);
  const atMs = clientClockMs();
  await platform.lab.powerOff(victim);
  // Progress is reported once a second, so the first report includes replies from before the fault.
  while (watched.some(({ client }, index) => client.progress.repliesCount < (repliesBefore[index] ?? 0) + 60)) {
    await sleep(50);
  }
  await sleep(1_000);
  if (!hasApiServer) {
    await platform.lab.startApiServer();
  }
  bench.log(`  ${victim} lost power${hasApiServer ? "" : " while there was no API server"}`);
  const survivor = present(
    nodes.find((node) => node !== victim),
    "the other node",
  );
  const takeoversMs = await readTakeovers(platform, survivor, atMs);
  assert(takeoversMs.length === watched.length, `every guest was taken over: ${JSON.stringify(takeoversMs)}`);
  await platform.lab.powerOn(victim);
  await waitForPods(platform, victim, atMs);
  return { atMs, takeoversMs, hadApiServer: hasApiServer };
}

/** Waits until all these VMs are protected, switches them over to one node, and returns that node. */
async function waitForOneNode(platform: Platform, names: readonly string[]): Promise<string> {
  const vms = [];
  for (const guest of names) {
    vms.push(await platform.waitUntilReady(guest, timeoutMs));
  }
  const node = present(vms[0]?.status?.primary?.node, "a primary");
  for (const { metadata, status } of vms) {
    if (status?.primary?.node !== node) {
      await switchOver(platform, metadata.name, node);
      await platform.waitUntilReady(metadata.name, timeoutMs);
    }
  }
  return node;
}

/**
 * Waits until Twinrun's pods on the node have restarted and are Ready. Otherwise the next fault leaves two etcd members down.
 */
async function waitForPods(platform: Platform, node: string, sinceMs: number): Promise<void> {
  const isFresh = ({ status }: Pod): boolean =>
    status?.conditions?.some(
      (condition) =>
        condition.type === "Ready" &&
        condition.status === "True" &&
        Date.parse((condition as Condition & { lastTransitionTime: string }).lastTransitionTime) > sinceMs,
    ) === true;
  const deadlineMs = Date.now() + timeoutMs;
  for (;;) {
    const scope = { namespace: systemNamespace, fieldSelector: `spec.nodeName=${node}` };
    const { items } = await platform.cluster.list<Pod>(kinds.pod, scope);
    if (items.length > 1 && items.filter(({ status }) => status?.phase === "Running").every(isFresh)) {
      return;
    }
    assert(
      Date.now() < deadlineMs,
      `pods of ${node} are not ready: ${JSON.stringify(items.map(({ status }) => status))}`,
    );
    await sleep(500);
  }
}
