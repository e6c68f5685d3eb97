/** False alarms of the failure detection, with default settings: conditions in which a VM must stay protected. */
import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { availableParallelism, loadavg } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import type { Cluster } from "../lab/cluster.ts";
import { defaultFailover, readDetection, waitForHostProbes } from "../lab/detection.ts";
import { deviceName, type Lab, portName, switchName, withLab } from "../lab/hosts.ts";
import { DelayedLink } from "../lab/kubernetes/delayed-link.ts";
import { pairHosts } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

const GUEST = "steady";
const LINKS = ["replication1", "replication2"] as const;
const RUN_SECONDS = 1_800;
const STALLS_COUNT = 100;
const STALL_MS = 250;
const PROTECT_MS = 300_000;

/** Begins a condition, and returns the function that ends it. */
type Condition = (lab: Lab) => Promise<() => unknown>;

/** `prepare` begins before the agents start, and `begin` once the VM is protected. */
type Conditions = { readonly prepare?: Condition; readonly begin?: Condition };

const runs = {
  saturated: ["on saturated nodes", { begin: saturate }],
  // Inserting the delay interrupts both links, which would raise the limit of a protected VM.
  jitter: ["on links with 5 ± 3 ms of delay", { prepare: delayLinks }],
  flapping: ["while one of two links flaps", { begin: flapLink }],
} as const satisfies Record<string, readonly [string, Conditions]>;

/** Adds busy loops until two processes compete for each CPU. */
function saturate(lab: Lab): Promise<() => void> {
  const burn = (): ChildProcess => lab.spawn("c", ["sh", "-c", "while :; do :; done"]);
  const burners = Array.from({ length: Math.ceil(2 * availableParallelism() - (loadavg()[0] ?? 0)) }, burn);
  return Promise.resolve(() => burners.forEach((burner) => burner.kill("SIGKILL")));
}

async function delayLinks(lab: Lab): Promise<() => void> {
  const open = (network: (typeof LINKS)[number]): Promise<DelayedLink> =>
    DelayedLink.open(switchName(lab.id), portName("b", network), deviceName[network], true);
  const links = await Promise.all(LINKS.map(open));
  links.forEach((link) => link.setDelay(5, 3));
  return () => links.forEach((link) => link.close());
}

/** Some pauses are long enough for the data to return to the link. */
function flapLink(lab: Lab): Promise<() => Promise<void>> {
  const random = new Random(1);
  const stop = new AbortController();
  const flapping = (async (): Promise<void> => {
    while (!stop.signal.aborted) {
      await sleep(random.chance(0.1) ? 25_000 : 200 + random.below(4_000));
      lab.cutLink("replication1");
      await sleep(20 + random.below(random.chance(0.5) ? 200 : 2_000));
      lab.restoreLink("replication1");
    }
  })();
  return Promise.resolve(() => (stop.abort(), flapping));
}

/** Counts the links that the probes have closed, and their false alarms, since the start of the agents. */
function countProbeEvents({ lab }: Cluster): readonly [links: number, alarms: number] {
  const logs = pairHosts.map((host) => readFileSync(join(lab.logDirectory, `agent-${host}.log`), "utf8")).join("");
  return [logs.split("does not respond on a link").length - 1, logs.split("host probes back off").length - 1];
}

/** Runs `body` beside an idle VM, and counts how often that VM has lost its protection. */
function countAlarms(
  bench: Bench,
  name: string,
  body: (cluster: Cluster) => Promise<void>,
  { prepare, begin }: Conditions = {},
): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const ends = [await prepare?.(lab)];
    try {
      const cluster = await bench.protect(lab, [bench.place(lab, "busybox", GUEST)], { failover: defaultFailover });
      await waitForHostProbes(cluster, PROTECT_MS);
      const [fromMs, before] = [Date.now(), countProbeEvents(cluster)];
      ends.push(await begin?.(lab));
      await body(cluster);
      await sleep(1_500);
      const transitions = cluster.listTransitions(GUEST, fromMs);
      const losses = transitions.filter(({ from }) => from === "protected");
      const [linksClosedByProbes, alarmsOfProbes] = countProbeEvents(cluster).map(
        (count, at) => count - (before[at] ?? 0),
      );
      const detection = readDetection(await cluster.readGuest(GUEST));
      // A loss without an alarm of the probes is one of the timeout, as when an engine gets no CPU for that long.
      const detail = { alarmsOfProbes, linksClosedByProbes, detection, loadAverages: loadavg() };
      bench.log(`  ${name}: ${losses.length}, ${JSON.stringify(detail)}`);
      const row = { name, unit: "count", max: losses.length, target: "0", met: losses.length === 0, detail };
      return [{ row, samples: { transitions } }];
    } finally {
      await Promise.all(ends.map((end) => Promise.resolve(end?.())));
    }
  });
}

export function measureFalseAlarms(bench: Bench, run: keyof typeof runs): Promise<BenchResult[]> {
  const [where, conditions] = runs[run];
  const durationMs = bench.durationMs(RUN_SECONDS);
  return countAlarms(
    bench,
    `false alarms in ${durationMs / 60_000} minutes ${where}`,
    () => sleep(durationMs),
    conditions,
  );
}

/** Stops each engine and each agent in turn. */
export function measureStalls(bench: Bench): Promise<BenchResult[]> {
  const count = bench.count(STALLS_COUNT);
  return countAlarms(
    bench,
    `false alarms in ${count} stalls of ${STALL_MS} ms in an engine or an agent`,
    async (cluster) => {
      const random = new Random(1);
      for (let stall = 0; stall < count; stall += 1) {
        const [view] = await cluster.waitUntilProtected(PROTECT_MS);
        const pids = pairHosts.flatMap((host) => [view?.sides[host]?.enginePid, cluster.agents[host].pid]);
        const pid = present(pids[stall % pids.length], "a process to stop");
        process.kill(pid, "SIGSTOP");
        await sleep(STALL_MS);
        process.kill(pid, "SIGCONT");
        await sleep(500 + random.below(200));
      }
    },
  );
}
