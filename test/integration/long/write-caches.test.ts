/** A real guest OS retains its disks' write cache settings in a live protection, an upgrade and a failover. */
import { expect, test } from "@jest/globals";
import { statSync, truncateSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { waitForShimCheckpoints } from "../../lab/checkpoint-path.ts";
import { createCluster } from "../../lab/cluster.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { withLab } from "../../lab/hosts.ts";
import { placeGuest } from "../../lab/placement.ts";
import { waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { buildEarlierRelease, installOnHosts, PREVIOUS_RELEASE } from "../installed-release.ts";
import { runMigrationScenario } from "../migration-scenario.ts";
import { expectCachesRetained, turnCachesOff, withCacheHardware } from "../write-caches.ts";

test(
  "a live protection retains the write cache settings, and the last block of a SCSI disk whose new image was smaller",
  () =>
    withCacheHardware((hardware) =>
      runMigrationScenario(async (scenario) => {
        const { lab, guest } = scenario.cluster;
        await turnCachesOff({ lab, guest });
        guest.specs.b.disks.slice(2).forEach(({ path }) => truncateSync(path, statSync(path).size - 2 ** 20));
        const readEnd = "dd if=/dev/sdb of=/dev/null skip=$(($(cat /sys/block/sdb/size) - 1)) iflag=direct";
        const loop = `while :; do ${readEnd} || touch /tmp/failed; done >/dev/null 2>&1 </dev/null & echo done`;
        await queryGuest(lab, guest, loop, waitTimeoutMs);
        // The guest already runs on the target here, and has not been notified of any size yet.
        await scenario.injectAt("b", "granted", () => sleep(3_000));
        expect(await scenario.readOutcome()).toMatchObject({ phase: "Moved" });
        await expectCachesRetained({ lab, guest });
        expect(await queryGuest(lab, guest, "test -e /tmp/failed; echo $?", waitTimeoutMs)).toBe("1");
      }, hardware),
    ),
  3 * waitTimeoutMs,
);

test(
  "a switchover from a QEMU with the previous release's shim retains the settings, and so does the next failover",
  () =>
    withCacheHardware((hardware) =>
      withLab({}, async (lab) => {
        buildEarlierRelease(lab, PREVIOUS_RELEASE);
        const sourceTree = installOnHosts(lab, "earlier");
        const guest = placeGuest(lab, { name: "guest", kind: "busybox", index: 0, ...hardware }, "a");
        const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", sourceTree });
        const scenario = { lab, cluster, guest };
        cluster.start();
        await waitForGuest(guest, waitTimeoutMs);
        await waitUntilOn(scenario, "a");
        await turnCachesOff(scenario);

        await cluster.powerOff("b");
        await cluster.waitFor("A runs alone", ([view]) => view?.sides.a?.report?.state === "alone", waitTimeoutMs);
        await cluster.agents.a.stop();
        installOnHosts(lab, "current");
        cluster.startAgent("a");
        cluster.powerOn("b");
        await waitUntilOn(scenario, "a");
        await cluster.switchOver("a", guest.name);
        await waitUntilOn(scenario, "b");
        await expectCachesRetained(scenario);

        await waitForShimCheckpoints(cluster, guest.name, waitTimeoutMs);
        await cluster.killQemu("b", guest.name);
        await waitUntilOn(scenario, "a");
        await expectCachesRetained(scenario);
      }),
    ),
  4 * waitTimeoutMs,
);
