/** The primary loses power: its activity log has every difference from the standby, and spares both a comparison. */
import { describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { GRANULE_BYTES } from "../../../src/replication/engine/disks/dirty-map.ts";
import { PowerLossVolume } from "../../fixtures/power-loss-volume.ts";
import { provideQemuBuilds } from "../../fixtures/replication/guest-qemu.ts";
import { LoggedPrimary } from "../../fixtures/replication/logged-primary.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { nodeName } from "../../lab/lab-certificates.ts";
import { startWitnesses, waitForReplies } from "../../lab/load.ts";
import { pairHosts, placeGuest } from "../../lab/placement.ts";
import { createPodCluster } from "../../lab/pod-cluster.ts";
import { readResyncs, waitForActivityLog } from "../../lab/resyncs.ts";
import { runHmp, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { expectNoClientErrors, runPodScenario } from "../pod-scenario.ts";
import { sharePair } from "../shared-pair.ts";

const MIB = 2 ** 20;
const IMAGE_BYTES = 256 * MIB;
const builds = await provideQemuBuilds();

/** Writes 4 KiB to each granule of a MiB, with concurrent requests. */
async function writeMib(uri: string, mib: number): Promise<void> {
  const pattern = ["--pattern", String(2 + (mib % 200)), "-o", String(mib * MIB), "-S", String(GRANULE_BYTES)];
  await once(spawn("qemu-img", ["bench", "-w", "-f", "raw", "-c", "16", "-d", "8", ...pattern, uri]), "exit");
}

describe.each(builds)("$name", ({ binary }) => {
  test.each(["aio=threads", "aio=threads,cache.direct=on", "aio=native,cache.direct=on"])(
    "with %s, the log covers the writes that were lost, and those that the standby never got",
    async (io) => {
      const directory = mkdtempSync(join(tmpdir(), "twinrun-power-"));
      const volume = new PowerLossVolume(directory);
      let primary: LoggedPrimary | undefined;
      try {
        await volume.format();
        const imagePath = join(volume.path, "disk.raw");
        writeFileSync(imagePath, "");
        truncateSync(imagePath, IMAGE_BYTES);
        primary = await LoggedPrimary.start({ directory, imagePath, binary, io });
        const uri = await primary.exportDisk();
        // Sweeps run during the writes, until they have removed the marks of the first ones.
        let mib = 10;
        for (
          ;
          mib < 30 || (await primary.recover())?.has((12 * MIB) / GRANULE_BYTES) !== false;
          mib = 10 + ((mib - 9) % 200)
        ) {
          await Promise.all([writeMib(uri, mib), primary.tick()]);
          await primary.tick();
        }
        primary.isConnected = false;
        await primary.request("write -q -P 255 220M 4k");
        await primary.request("flush");
        await primary.tick();
        primary.isConnected = true;
        // This writer repeats one write, and would flush it only at its end.
        const place = ["--pattern", "9", "-o", String(230 * MIB), "-S", String(IMAGE_BYTES)];
        const writer = spawn("qemu-img", ["bench", "-w", "-f", "raw", "-c", "1000000", "-d", "1", ...place, uri]);
        while (primary.standby[230 * MIB] !== 9) {
          await sleep(20);
        }
        await volume.losePower().finally(() => writer.kill("SIGKILL"));
        await primary.crash();
        await volume.reboot();

        const changed = present(await primary.recover(), "a log");
        const differences = primary.listDifferences();
        expect(differences.filter((granule) => !changed.has(granule))).toEqual([]);
        expect(differences).toContain((220 * MIB) / GRANULE_BYTES);
        if (io === "aio=threads") {
          expect(differences).toContain((230 * MIB) / GRANULE_BYTES);
        }
        expect(changed.has((12 * MIB) / GRANULE_BYTES)).toBe(false);
      } finally {
        await primary?.crash();
        await volume.unmount();
        rmSync(directory, { recursive: true });
      }
    },
    2 * waitTimeoutMs,
  );
});

describe("a pair", () => {
  const withPair = sharePair({ disksCount: 2, options: { secondMonitor: true } });

  test.each(["FaultTolerant", "HighAvailability"] as const)(
    "in %s compares nothing when its primary returns, and undoes the write that only the primary has",
    (mode) =>
      withPair(
        async (pair) => {
          const { lab, cluster, guest, primary, standby } = pair;
          const [pathA = "", pathB = ""] = pairHosts.map((host) => guest.specs[host].disks[1]?.path);
          const count = readResyncs(lab, standby).length;
          await waitForActivityLog(cluster, guest, primary);
          // QEMU outlives its engine, so this write reaches no standby.
          await cluster.agents[primary].stop("SIGKILL");
          const offset = (mode === "FaultTolerant" ? 5 : 9) * MIB;
          await runHmp(pair, primary, `qemu-io -d disk1-device/virtio-backend "aio_write -P 7 ${offset} 4k"`);
          while (readFileSync(primary === "a" ? pathA : pathB)[offset] !== 7) {
            await sleep(100);
          }
          await cluster.powerOff(primary);
          await cluster.waitFor("a failover", ([view]) => view?.primary === standby, waitTimeoutMs);
          cluster.powerOn(primary);
          await waitUntilOn(pair, standby);
          expect(readResyncs(lab, standby)[count]).toMatchObject({ disks: "changes", compared: [] });
          expect((await compareDisks(pathA, pathB, 10_000)).differingOffsets).toEqual([]);
        },
        { mode },
      ),
    4 * waitTimeoutMs,
  );
});

test(
  "a pair in pods compares nothing after its primary's QEMU has crashed",
  () =>
    withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createPodCluster(lab, await startControlPlane(), guest, { mountsVolumes: true });
      const run = async (): Promise<void> => {
        const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
        const position = join(lab.diskDirectory("a"), "state/changes", `guest@${nodeName("a")}.activity`);
        do {
          await waitForReplies(witnesses, 20, waitTimeoutMs);
        } while (!existsSync(position));
        cluster.podOf("a").process.kill("SIGKILL");
        await cluster.waitUntilProtected("b", waitTimeoutMs);
        await expectNoClientErrors(witnesses);
        expect(readResyncs(lab, "b")[0]).toMatchObject({ disks: "changes", compared: [] });
        const [pathA = "", pathB = ""] = pairHosts.map((host) => guest.specs[host].disks[0]?.path);
        expect((await compareDisks(pathA, pathB, 10_000)).differingOffsets).toEqual([]);
      };
      await runPodScenario({ cluster, waitTimeoutMs, run });
    }),
  2 * waitTimeoutMs,
);
