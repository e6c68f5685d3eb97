import { expect, test } from "@jest/globals";
import { closeSync, openSync, readSync, writeSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { runInGuest, waitTimeoutMs, type Scenario, runWithClients } from "../integration/guest-scenario.ts";
import { secondMonitorOf } from "./guests.ts";
import { compareMemory, QemuRam } from "./memory-comparison.ts";

/** Flips one byte of the standby's memory through its QEMU's address space. */
async function damageStandby({ cluster, guest }: Scenario, block: string, offset: number): Promise<void> {
  const { sides } = await cluster.readGuest(guest.name);
  const { pid } = present(sides.b?.qemu, "a standby");
  const monitor = await QmpClient.connect(secondMonitorOf(guest.specs.b));
  const ram = await QemuRam.open(pid, monitor);
  const { address } = present(
    ram.blocks.find(({ name }) => name === block),
    block,
  );
  ram.close();
  monitor.close();
  const memory = openSync(`/proc/${pid}/mem`, "r+");
  const byte = Buffer.alloc(1);
  readSync(memory, byte, 0, 1, address + offset);
  writeSync(memory, Buffer.of(byte.readUInt8() ^ 1), 0, 1, address + offset);
  closeSync(memory);
}

test(
  "a protected guest has the same memory on both sides, and one changed byte is found",
  async () => {
    const options = { secondMonitor: true, display: true, vcpuCount: 2 };
    await runWithClients({ disksCount: 2, options }, async (scenario) => {
      const { cluster, guest } = scenario;
      const equal = await compareMemory(cluster, guest.name);
      expect(equal.differing).toEqual([]);
      expect(equal.blocks).toEqual(expect.arrayContaining(["ram", "pc.bios", "/rom@etc/acpi/tables"]));
      // The guest never writes to the firmware area below 1 MiB or the end of video RAM.
      const vram = present(
        equal.blocks.find((name) => name.endsWith("vga.vram")),
        "the display's memory",
      );
      const damages = [
        { block: "ram", offset: 0xf_0000 },
        { block: vram, offset: 0xff_f000 },
      ];
      for (const { block, offset } of damages) {
        await damageStandby(scenario, block, offset + 4095);
      }
      const damaged = await compareMemory(cluster, guest.name);
      expect(damaged.differing).toHaveLength(2);
      expect(damaged.differing).toEqual(expect.arrayContaining(damages));
      expect(await runInGuest(scenario, "devices")).toContain("vda vdb"); // The guest still runs.
    });
  },
  2 * waitTimeoutMs,
);
