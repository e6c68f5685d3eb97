/** Replicas whose disks differ in size, with real engines and QEMUs. */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { statSync, truncateSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { createCluster } from "../../lab/cluster.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { type PairHost, type PlacedGuest, placeGuest } from "../../lab/placement.ts";
import { createPodCluster } from "../../lab/pod-cluster.ts";

const TIMEOUT_MS = 600_000;
const WAIT_MS = 120_000;
const MIB = 2 ** 20;

const diskOf = ({ specs }: PlacedGuest, host: PairHost): string => present(specs[host].disks[0], "a disk").path;

test(
  "[larger-standby-disk] a new pair is refused if the VM could not move back from the standby's larger disk",
  async () => {
    const image = await provideImage("busybox", () => undefined);
    await withLab({}, async (lab) => {
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      truncateSync(diskOf(guest, "b"), 192 * MIB);
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      cluster.start();
      const names = ["disk0", String(128 * MIB), String(192 * MIB)];
      const refused = await cluster.waitForProblem("a", "guest", { type: "InSync", names }, WAIT_MS);
      expect(refused).toMatchObject({ primary: "a", isProtected: false });
    });
  },
  TIMEOUT_MS,
);

test(
  "[image-length] a standby's image gets the primary's length if its volume has the space, also after a failover",
  async () => {
    const image = await provideImage("busybox", () => undefined);
    await withLab({}, async (lab) => {
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const [first, second] = [diskOf(guest, "a"), diskOf(guest, "b")];
      const volume = dirname(second);
      const cluster = await createPodCluster(lab, await startControlPlane(), guest);
      try {
        execFileSync("mount", ["-t", "tmpfs", "-o", "size=120M", "tmpfs", volume]);
        writeFileSync(second, Buffer.alloc(MIB));
        await cluster.start();
        await cluster.createPair();
        await cluster.waitFor(
          "the primary reports that the standby lacks space",
          ({ a }) => a?.conditions.some(({ message }) => message.includes("ENOSPC")) === true,
          WAIT_MS,
        );
        expect(statSync(second).size).toBe(MIB);

        execFileSync("mount", ["-o", "remount,size=140M", volume]);
        await cluster.waitUntilProtected("a", WAIT_MS);
        expect(statSync(second).size).toBe(128 * MIB);

        // The next standby has a longer image, as on a new volume.
        cluster.podOf("a").process.kill("SIGKILL");
        truncateSync(first, 136 * MIB);
        await cluster.waitUntilProtected("b", WAIT_MS);
        expect(statSync(first).size).toBe(128 * MIB);
      } finally {
        await cluster.stop();
        await cluster.plane.stop();
        execFileSync("umount", ["--lazy", volume]);
      }
    });
  },
  TIMEOUT_MS,
);
