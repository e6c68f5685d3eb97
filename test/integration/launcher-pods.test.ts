/**
 * Lifecycle of a guest whose QEMUs are in pods, from its GuestPair to its release. Agents discover QEMU, engines query
 * its disks and connect through a directory of its pod, and reports appear in the pair's status.
 */
import { expect, test } from "@jest/globals";
import { SWITCHOVER_CAUSE } from "../../src/cluster/core/faults/takeover-tracker.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { startWitnesses, waitForReplies } from "../lab/load.ts";
import { otherHost, placeGuest } from "../lab/placement.ts";
import { createPodCluster } from "../lab/pod-cluster.ts";
import { expectNoClientErrors, runPodScenario } from "./pod-scenario.ts";
import { expectStats } from "./side-stats.ts";

const waitTimeoutMs = 480_000;

const remedy = findRemedy(["etcd", "kube-apiserver"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/integration/launcher-pods.test.ts: ${remedy}\n`);
}

(remedy === undefined ? test : test.skip)(
  "a guest in pods is protected, survives its primary, changes sides, and is released as it runs",
  async () => {
    await withLab({}, async (lab) => {
      const plane = await startControlPlane();
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createPodCluster(lab, plane, guest);
      const run = async (): Promise<void> => {
        const initial = await cluster.readPair();
        expect([initial.a?.wantedShape, initial.b?.wantedShape, initial.a?.trouble]).toEqual([
          undefined,
          undefined,
          undefined,
        ]);
        expect(cluster.shapes.toSorted()).toEqual(["primary on a", "standby on b"]);
        expect(initial.a?.disks.map(({ id }) => id)).toEqual(["disk0"]);
        const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
        const expectReplies = (): Promise<void> => waitForReplies(witnesses, 20, waitTimeoutMs / 4);
        await expectReplies();
        const waited = (await expectStats(lab, guest, "a")).standby;

        // The primary's QEMU dies while the API server is away; the pod that takes its place comes when it is back.
        await cluster.closeApi();
        const killed = cluster.podOf("a");
        killed.process.kill("SIGKILL");
        await expectReplies();
        await cluster.openApi();
        const taken = await cluster.waitUntilProtected("b", waitTimeoutMs / 4);
        expect(taken.b).toMatchObject({
          term: 2,
          takeoversCount: 1,
          lastTakeover: { cause: expect.stringContaining("QEMU"), detectionMs: expect.any(Number), term: 2 },
        });
        expect(cluster.podOf("a").pid).not.toBe(killed.pid);
        expect((await expectStats(lab, guest, "b")).primary.instance).not.toBe(waited.instance);

        // A switchover requested by the operator.
        await cluster.patchPair({ spec: { roles: { term: 3, primary: "host-a" } } });
        const back = await cluster.waitUntilProtected("a", waitTimeoutMs / 4);
        expect(back.a).toMatchObject({ term: 3, lastTakeover: { cause: SWITCHOVER_CAUSE } });

        // A requested failover happens once.
        await cluster.patchPair({ metadata: { annotations: { "twinrun.dev/failover-from": "host-a" } } });
        await cluster.waitUntilProtected("b", waitTimeoutMs / 4);
        await cluster.patchPair({ metadata: { annotations: { "twinrun.dev/failover-from": null } } });

        // A restarted agent finds its QEMU again.
        cluster.agents.b.kill();
        await cluster.waitUntilResynced(Date.now(), waitTimeoutMs / 4);

        // The standby's agent is replaced gracefully, and the waiting pod is reused.
        const standby = (await cluster.readPair()).a?.role === "standby" ? "a" : "b";
        const primary = otherHost(standby);
        const waiting = cluster.podOf(standby);
        await cluster.agents[standby].stop();
        await cluster.waitFor("it is missed", (pair) => pair[primary]?.state === "alone", waitTimeoutMs / 4);
        cluster.agents[standby].start();
        await cluster.waitUntilProtected(primary, waitTimeoutMs / 4);
        expect([cluster.podOf(standby) === waiting, waiting.hasExited]).toEqual([true, false]);

        // Released: it runs on where it is, its output open, without an engine.
        await cluster.patchPair({ spec: { intent: "Release" } });
        await cluster.waitFor(
          "the guest is released",
          ({ a, b }) => [a, b].some((side) => side?.role === "released"),
          waitTimeoutMs / 4,
        );
        await expectReplies();
        await cluster.deletePair();
        await expectReplies();
        await expectNoClientErrors(witnesses);
      };
      await runPodScenario({ cluster, waitTimeoutMs: waitTimeoutMs / 4, run });
    });
  },
  waitTimeoutMs,
);
