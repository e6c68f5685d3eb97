/**
 * A leader election candidate in a separate process, for tests that kill and freeze it. On each poll it prints whether
 * it is certain to be the leader: `{"atMs":…,"isLeading":…}`. Times are relative to the host's boot.
 *
 * usage: node elector.ts KUBECONFIG IDENTITY TIMING     TIMING is JSON. SIGTERM stops it gracefully.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import type { ElectionTiming } from "../../src/platform/kube/election-state.ts";
import { LeaderElection } from "../../src/platform/kube/leader-election.ts";
import { monotonicMs } from "../../src/platform/telemetry/clock.ts";

const [kubeconfig = "", identity = "", timing = "{}"] = process.argv.slice(2);
const stop = new AbortController();
process.on("SIGTERM", () => {
  stop.abort();
});

const report = (isLeading: boolean): void => {
  process.stdout.write(`${JSON.stringify({ atMs: monotonicMs(), isLeading })}\n`);
};

const cluster = Cluster.fromKubeconfig(kubeconfig);
const election = new LeaderElection({
  cluster,
  namespace: "default",
  name: "elected",
  identity,
  timing: JSON.parse(timing) as Partial<ElectionTiming>,
});
const end = await election.run(async ({ signal, isCertain }) => {
  while (!signal.aborted) {
    report(isCertain());
    await sleep(5);
  }
}, stop.signal);
report(false);
process.stdout.write(`${JSON.stringify({ end })}\n`);
cluster.close();
