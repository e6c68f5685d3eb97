/**
 * src/platform/kube and leader election when the API server is down, unresponsive, restarted or has compacted its history.
 */
import { afterAll, beforeAll, beforeEach, afterEach, describe, expect, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import type { ElectionTiming } from "../../src/platform/kube/election-state.ts";
import { kindOf, type KubeObject, type ObjectRef } from "../../src/platform/kube/kube-object.ts";
import { type ElectionEnd, LeaderElection } from "../../src/platform/kube/leader-election.ts";
import { Reflector, type ReflectorTiming } from "../../src/platform/kube/reflector.ts";
import { present } from "../../src/lib/assert.ts";
import { openLossyProxy, type LossyProxy } from "../fixtures/quorum/lossy-proxy.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";

const startMsMax = 180_000;
const configMaps = kindOf("v1", "ConfigMap");
const configMap = (name: string): KubeObject => ({
  apiVersion: "v1",
  kind: "ConfigMap",
  metadata: { name, namespace: "default" },
});
const refOf = (name: string): ObjectRef => ({ kind: configMaps, namespace: "default", name });

async function until(condition: () => boolean): Promise<void> {
  for (const fromMs = performance.now(); !condition();) {
    expect(performance.now() - fromMs).toBeLessThan(60_000);
    await sleep(10);
  }
}

let plane: ControlPlane;
/** Unaffected by the faults injected at the proxy. */
let direct: Cluster;

describeWith(["etcd", "kube-apiserver"], import.meta.filename)("with a real API server", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    direct = Cluster.fromKubeconfig(plane.kubeconfigPath);
  }, startMsMax);

  afterAll(async () => {
    (direct as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
  }, startMsMax);

  const restartApiServer = async (): Promise<void> => {
    await plane.kill("kube-apiserver");
    plane.start("kube-apiserver");
    await plane.waitUntilReady();
  };

  describe("a reflector", () => {
    let proxy: LossyProxy;
    let cluster: Cluster;
    let reflector: Reflector<KubeObject> | undefined;
    const changes: string[] = [];

    const follow = async (timing: Partial<ReflectorTiming> = {}): Promise<Reflector<KubeObject>> => {
      const created = new Reflector<KubeObject>({
        cluster,
        kind: configMaps,
        scope: { namespace: "default" },
        timing: { backoffMaxMs: 500, responseTimeoutMs: 2_000, ...timing },
      });
      created.onChange(({ key, before, after }) => {
        const what = before === undefined ? "made" : after === undefined ? "gone" : "changed";
        changes.push(`${key.replace("default/", "")} ${what}`);
      });
      created.start();
      await created.synced();
      changes.length = 0;
      reflector = created;
      return created;
    };

    beforeEach(async () => {
      proxy = await openLossyProxy(plane.url);
      const path = join(plane.kubeconfigPath, "../swallowed.kubeconfig");
      writeFileSync(path, readFileSync(plane.kubeconfigPath, "utf8").replace(plane.url, proxy.url));
      cluster = Cluster.fromKubeconfig(path);
      await direct.create(configMap("kept"));
    });

    afterEach(async () => {
      await reflector?.stop();
      cluster.close();
      proxy.close();
      for (const { metadata } of (await direct.list(configMaps, { namespace: "default" })).items) {
        await direct.remove(refOf(metadata.name));
      }
    });

    test("resumes after the connection was cut, without listing again", async () => {
      const { listedCount } = await follow();
      proxy.dropsResponses = true;
      await direct.create(configMap("meanwhile"));
      await sleep(1_500);
      expect(changes).toEqual([]);
      proxy.dropsResponses = false;
      await until(() => changes.length > 0);
      expect(changes).toEqual(["meanwhile made"]);
      expect(present(reflector, "reflector").listedCount).toBe(listedCount);
    });

    test("finds a connection that is silently dead", async () => {
      await follow({ idleTimeoutMs: 1_000 });
      proxy.freeze();
      await direct.remove(refOf("kept"));
      await until(() => changes.length > 0);
      expect(changes).toEqual(["kept gone"]);
      expect(present(reflector, "reflector").listedCount).toBe(1);
    });

    test(
      "has and reports the current objects after a restart of the API server",
      async () => {
        await follow();
        await restartApiServer();
        await direct.create(configMap("after"));
        await until(() => changes.includes("after made"));
        expect(changes).toEqual(["after made"]);
      },
      startMsMax,
    );

    test(
      "relists when its resource version has expired, and reports the differences, including deletions",
      async () => {
        await follow();
        const replaced = await direct.create(configMap("replaced"));
        await until(() => changes.includes("replaced made"));
        changes.length = 0;
        proxy.dropsResponses = true;
        await direct.remove(refOf("kept"));
        await direct.remove(refOf("replaced"));
        await direct.create(configMap("replaced"));
        await direct.create(configMap("new"));
        // The watch cache is empty after a restart.
        await restartApiServer();
        await sleep(500);
        proxy.dropsResponses = false;
        await until(() => changes.length === 3);
        expect([...changes].sort()).toEqual(["kept gone", "new made", "replaced changed"]);
        const { listedCount } = present(reflector, "reflector");
        expect(listedCount).toBe(2);
        expect(reflector?.get("default/replaced")?.metadata.uid).not.toBe(replaced.metadata.uid);
        await direct.create(configMap("last"));
        await until(() => changes.includes("last made"));
      },
      startMsMax,
    );

    test(
      "relists when etcd was restored from a backup, whose revision is older than its own",
      async () => {
        const [original, backup] = [join(plane.kubeconfigPath, "../original"), join(plane.kubeconfigPath, "../backup")];
        const bootFrom = (dataDirectory: string): Promise<void> =>
          plane.replaceHosts([{ name: "lab", address: "127.0.0.1", dataDirectory }]);
        await bootFrom(original);
        await direct.create(configMap("kept"));
        present(plane.findHost("lab"), "the host").backUp(backup);
        await follow();
        await direct.remove(refOf("kept"));
        // More revisions than an API server writes at its start.
        for (let index = 0; index < 100; index += 1) {
          await direct.create(configMap("newer"));
          await direct.remove(refOf("newer"));
        }
        await direct.create(configMap("last"));
        await until(() => changes.includes("last made"));
        changes.length = 0;
        await bootFrom(backup);
        await until(() => changes.length === 2);
        expect(changes).toEqual(["last gone", "kept made"]);
      },
      2 * startMsMax,
    );

    test("waits for a server that is not there yet, and can be stopped while it waits", async () => {
      proxy.dropsResponses = true;
      const waiting = new Reflector<KubeObject>({ cluster, kind: configMaps });
      waiting.start();
      await sleep(300);
      expect(waiting.isSynced).toBe(false);
      await waiting.stop();
      await waiting.synced();
      proxy.dropsResponses = false;
      expect((await follow()).isSynced).toBe(true);
    });
  });

  describe("two candidates", () => {
    const timing: ElectionTiming = { leaseMs: 3_000, renewMs: 2_000, retryMs: 200 };
    type LeaderReport = { readonly atMs: number; readonly isLeading: boolean };
    type Candidate = {
      readonly child: ChildProcess;
      readonly reports: LeaderReport[];
      readonly ended: Promise<unknown>;
    };
    const candidates: Candidate[] = [];

    const start = (identity: string, change: Partial<ElectionTiming> = {}): Candidate => {
      const program = new URL("elector.ts", import.meta.url).pathname;
      const args = [program, plane.kubeconfigPath, identity, JSON.stringify({ ...timing, ...change })];
      const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
      const reports: LeaderReport[] = [];
      let rest = "";
      child.stdout.setEncoding("utf8").on("data", (text: string) => {
        const lines = `${rest}${text}`.split("\n");
        rest = lines.pop() ?? "";
        reports.push(...lines.map((line) => JSON.parse(line) as LeaderReport));
      });
      const candidate = { child, reports, ended: new Promise((resolve) => child.once("close", resolve)) };
      candidates.push(candidate);
      return candidate;
    };
    const leads = ({ reports }: Candidate): boolean => reports.at(-1)?.isLeading === true;
    const timesOf = ({ reports }: Candidate): number[] =>
      reports.filter(({ isLeading }) => isLeading).map(({ atMs }) => atMs);

    afterEach(async () => {
      for (const { child, ended } of candidates.splice(0)) {
        child.kill("SIGKILL");
        await ended;
      }
      await direct.remove({ kind: kindOf("coordination.k8s.io/v1", "Lease"), namespace: "default", name: "elected" });
    });

    test("never both lead; the second one leads when the first was killed", async () => {
      const one = start("one");
      await until(() => leads(one));
      const other = start("other");
      await sleep(timing.leaseMs + 1_000);
      expect(timesOf(other)).toEqual([]);
      one.child.kill("SIGKILL");
      await one.ended;
      await until(() => leads(other));
      const gapMs = present(timesOf(other)[0], "time") - present(timesOf(one).at(-1), "time");
      expect(gapMs).toBeGreaterThan(timing.leaseMs - timing.renewMs);
    });

    test("hand over at once when the first one stops gracefully", async () => {
      // The lease is too long to expire during the test.
      const long = { leaseMs: 300_000, renewMs: 200_000 };
      const one = start("one", long);
      await until(() => leads(one));
      const other = start("other", long);
      await sleep(1_000);
      one.child.kill("SIGTERM");
      await until(() => leads(other));
      const gapMs = present(timesOf(other)[0], "time") - present(timesOf(one).at(-1), "time");
      expect(gapMs).toBeGreaterThan(0);
      await one.ended;
      expect(one.reports.at(-1)).toEqual({ end: "stopped" });
    });

    test("one that was frozen detects the lost leadership at its first check", async () => {
      const one = start("one");
      await until(() => leads(one));
      const other = start("other");
      await sleep(500);
      one.child.kill("SIGSTOP");
      await until(() => leads(other));
      const sinceMs = present(timesOf(other)[0], "time");
      one.child.kill("SIGCONT");
      await one.ended;
      expect(timesOf(one).filter((atMs) => atMs >= sinceMs)).toEqual([]);
      expect(one.reports.at(-1)).toEqual({ end: "lost" });
      expect(leads(other)).toBe(true);
    });

    test(
      "an API server outage ends leadership in time, and a leader is elected afterwards",
      async () => {
        const stop = new AbortController();
        let nowMs = 0;
        const election = new LeaderElection({
          cluster: direct,
          namespace: "default",
          name: "elected",
          identity: "here",
          timing,
          clock: { nowMs: () => nowMs },
        });
        const end: Promise<ElectionEnd> = election.run(async ({ signal, isCertain }) => {
          await plane.kill("kube-apiserver");
          nowMs = timing.renewMs / 2;
          await sleep(5 * timing.retryMs);
          // Failed renewals alone do not end the leadership.
          expect([signal.aborted, isCertain()]).toEqual([false, true]);
          // The clock stops before leaseMs, when another candidate may lead.
          nowMs = timing.renewMs;
          expect(isCertain()).toBe(false);
          await until(() => signal.aborted);
        }, stop.signal);
        expect(await end).toBe("lost");
        const other = start("other");
        await sleep(500);
        plane.start("kube-apiserver");
        await plane.waitUntilReady();
        await until(() => leads(other));
      },
      startMsMax,
    );
  });
});
