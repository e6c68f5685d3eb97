/** A restore in place on a real pair of pods, with a real vault. The test writes the GuestPair in place of the operator. */
import { expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { closeSync, cpSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { GuestPairSpec } from "../../../src/api/guest-pair.ts";
import { credentialFileName, RECOVERY_CREDENTIALS_DIRECTORY } from "../../../src/api/recovery-credentials.ts";
import { present } from "../../../src/lib/assert.ts";
import { readRestoreRecord } from "../../../src/recovery/courier/restore-record.ts";
import type { SnapshotTask } from "../../../src/replication/core/journal/snapshot-task.ts";
import { signGrant } from "../../fixtures/recovery/restore-grant.ts";
import { buildRecoveryOrder } from "../../fixtures/replication/guest-assignment.ts";
import { startClient } from "../../lab/clients/client-process.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { addressOf, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { type PairHost, pairHosts, placeGuest } from "../../lab/placement.ts";
import { createPodCluster } from "../../lab/pod-cluster.ts";
import { startRemoteVault, vaultPort } from "../../lab/remote-vault.ts";
import { runPodScenario } from "../pod-scenario.ts";

const timeoutMs = 120_000;
const MIB = 2 ** 20;
const WRITES = 10;

test(
  "a restore that loses its agent boots nothing, then completes, reaches the standby and can be undone",
  () =>
    withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "web", kind: "busybox", image, index: 0 }, "a");
      const etcOverlay = join(lab.diskDirectory("q"), "overlay/etc");
      const cluster = await createPodCluster(lab, await startControlPlane(), guest, { etcOverlay });
      const { site, process: vault } = await startRemoteVault(lab);
      for (const [entry, path] of [
        ["tls.crt", site.certPath],
        ["tls.key", site.keyPath],
        ["ca.crt", site.caPath],
      ] as const) {
        cpSync(path, join(etcOverlay, "..", RECOVERY_CREDENTIALS_DIRECTORY, credentialFileName("far", entry)));
      }
      const diskOf = (host: PairHost): string => guest.specs[host].disks[0]?.path ?? "";
      const hasWrites = (host: PairHost): readonly boolean[] =>
        [0, 1].map((connection) => findMissingInImage([diskOf(host)], connection, WRITES) === undefined);
      const write = async (firstConnection: number): Promise<void> => {
        const options = { host: guest.address, connectionsCount: 1, firstConnection, requestsMax: WRITES };
        const { acknowledged } = await startClient(lab, "counted", {
          ...options,
          connectTimeoutMs: timeoutMs,
          stallMs: timeoutMs,
        }).result;
        expect(acknowledged).toEqual([WRITES]);
      };
      let cycle = 0;
      const patch = (recovery: object): Promise<void> =>
        cluster.patchPair({ spec: { recovery, power: { state: "Running", cycle } } as GuestPairSpec });
      const stop = async (): Promise<void> => {
        await cluster.patchPair({ spec: { power: { state: "Off", cycle } } });
        await cluster.waitFor(
          "both replicas have ended",
          ({ a, b }) => a?.role === "ended" && b?.role === "ended",
          timeoutMs,
        );
        cycle += 1;
      };
      const perform = async (snapshotTask: SnapshotTask): Promise<void> => {
        await patch({ snapshotTask });
        const { a } = await cluster.waitFor(
          `the end of ${snapshotTask.id}`,
          (pair) => {
            const { id, step, state } = pair.a?.snapshots?.task ?? {};
            return id === snapshotTask.id && step === snapshotTask.step && state !== "Working";
          },
          timeoutMs,
        );
        expect(a?.snapshots?.task).toEqual(expect.objectContaining({ state: "Done" }));
      };
      const planRestore = async (id: string, target: string, savedAs: string): Promise<SnapshotTask> => {
        const findPoint = ({ a }: Awaited<ReturnType<typeof cluster.waitFor>>): number | undefined =>
          a?.snapshots?.items?.find(({ name }) => name === target)?.point;
        const pair = await cluster.waitFor(`snapshot ${target}`, (each) => findPoint(each) !== undefined, timeoutMs);
        const point = present(findPoint(pair), "the snapshot is listed");
        const grant = signGrant(buildRecoveryOrder().guest, point);
        return { id, action: "Restore", target, savedAs, step: "Disks", point, grant };
      };
      const run = async (): Promise<void> => {
        // With this RPO, only a request causes another point.
        await patch({
          policy: "far",
          vault: { host: addressOf("q", "management"), port: vaultPort },
          objectiveSeconds: 3_600,
          guest: buildRecoveryOrder().guest,
        });
        await cluster.waitFor(
          "the first point",
          ({ a, b }) => [a, b].some((side) => side?.courier?.fresh === true),
          timeoutMs,
        );
        await write(0);
        await perform({ id: "take", action: "Take", target: "good", step: "Vault" });
        await write(1);
        const restore = await planRestore("restore", "good", "saved");
        await stop();
        const file = openSync(diskOf("a"), "r+");
        writeSync(file, randomBytes(32 * MIB), 0, 32 * MIB, 64 * MIB);
        closeSync(file);
        const before = readFileSync(diskOf("a"));

        await patch({ snapshotTask: restore });
        const recordPath = join(lab.diskDirectory("a"), "state/recovery/web.restore.json");
        for (const endMs = Date.now() + timeoutMs; !readRestoreRecord(recordPath).isPartial && Date.now() < endMs;) {
          await sleep(2);
        }
        await Promise.all([vault.stop("SIGKILL"), cluster.agents.a.stop("SIGKILL")]);
        expect(readRestoreRecord(recordPath).isPartial).toBe(true);
        await patch({ snapshotTask: null });
        cluster.agents.a.start();
        await cluster.waitFor(
          "the boot is refused",
          ({ a }) => a?.trouble?.includes("incomplete restore") === true,
          timeoutMs,
        );

        vault.start();
        await perform(restore);
        await stop();
        await patch({ snapshotTask: null, restoredTask: restore.id });
        await cluster.waitUntilProtected("a", timeoutMs);
        await write(2);
        await cluster.waitFor(
          "the standby is complete",
          ({ b }) => b?.snapshots?.isIncomplete === undefined,
          timeoutMs,
        );
        expect(pairHosts.map(hasWrites)).toEqual([
          [true, false],
          [true, false],
        ]);

        const undo = await planRestore("undo", "saved", "saved-again");
        await perform({ ...undo, step: "Vault" });
        await write(3);
        await stop();
        await perform(undo);
        expect(readFileSync(diskOf("a")).equals(before)).toBe(true);
        // The first restore followed an offline change. The second could rely on the engine's changed blocks.
        const compared = readFileSync(join(lab.logDirectory, "agent-a.log"), "utf8").matchAll(/"comparedBytes":(\d+)/g);
        expect(Number([...compared].at(-1)?.[1])).toBeLessThan(before.length / 10);
      };
      await runPodScenario({ cluster, waitTimeoutMs: timeoutMs, run }).finally(() => vault.stop());
    }),
  6 * timeoutMs,
);
