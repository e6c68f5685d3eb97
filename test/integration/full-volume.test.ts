/** The standby's volume is full: the guest continues without it, and is protected again when there is space. */
import { expect, test } from "@jest/globals";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { createCluster } from "../lab/cluster.ts";
import { compareDisks } from "../lab/disk-comparison.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;
/** An empty guest fits in; what its clients write within a few seconds does not. */
const smallBytes = 128 * 1024;
const enoughBytes = 256 * 1024 * 1024;

test(
  "[standby-volume-full] a full volume of the standby costs protection, nothing else, until it is enlarged",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const volume = join(lab.diskDirectory("b"), "guest");
      lab.mountVolume(volume, smallBytes);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      cluster.start();
      await waitForGuest(guest, waitTimeoutMs / 4);
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 4, thinkMs: 10, stallMs: 60_000 });

      const problem = { type: "DisksHealthy", reason: "VolumeFull", names: ["disk0", "ENOSPC"] } as const;
      const refused = await cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs / 4);
      expect(refused).toMatchObject({ primary: "a", isProtected: false });
      await cluster.waitForProblem("b", guest.name, problem, waitTimeoutMs / 4);
      // However often the resync is retried, the standby must not acknowledge data that is not on its disk.
      const fullSinceMs = Date.now();
      await sleep(8000);
      await waitForReplies(witnesses, 100, waitTimeoutMs / 4);
      const claims = cluster.transitions.b.all.filter(({ to, atMs }) => to === "holding" && atMs > fullSinceMs);
      expect(claims).toEqual([]);

      lab.resizeVolume(volume, enoughBytes);
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
      const [a, b] = (["a", "b"] as const).map((host) => present(guest.specs[host].disks[0], "a disk").path);
      const { differingOffsets } = await compareDisks(present(a, "disk on A"), present(b, "disk on B"), 10_000);
      expect(differingOffsets).toEqual([]);
    });
  },
  waitTimeoutMs,
);
