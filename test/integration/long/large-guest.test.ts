/** A guest with the maximum number of CPUs, disks and NICs. */
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { guestPorts } from "../../lab/guests.ts";
import { runInGuest, waitTimeoutMs, runWithClients, waitUntilOnB } from "../guest-scenario.ts";

test(
  "a guest with 16 CPUs, 8 disks and 4 NICs survives a kill of its QEMU, with all of them and equal disks",
  async () => {
    const options = { vcpuCount: 16, memoryMiB: 256 };
    await runWithClients({ options, disksCount: 8, nicsCount: 4 }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      await cluster.killQemu("a", guest.name);
      await waitUntilOnB(scenario);
      expect(await runInGuest(scenario, "devices")).toBe("vda vdb vdc vdd vde vdf vdg vdh eth0 eth1 eth2 eth3 16");
      for (const [index, { address, mac }] of guest.specs.b.nics.entries()) {
        // A guest responds for all its addresses on any NIC.
        lab.run("c", ["ip", "neigh", "replace", address, "lladdr", mac, "dev", "guest"]);
        const echoScript = `exec 3<>/dev/tcp/${address}/${guestPorts.echo + index}; echo card >&3; head -n 1 <&3`;
        expect(await lab.execute("c", ["timeout", "60", "bash", "-c", echoScript])).toBe("card\n");
      }
      for (const [index, { path }] of guest.specs.a.disks.entries()) {
        const other = present(guest.specs.b.disks[index], "the other side's disk").path;
        expect((await compareDisks(path, other, 10_000)).differingOffsets).toEqual([]);
      }
    });
  },
  4 * waitTimeoutMs,
);
