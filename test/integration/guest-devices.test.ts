/** Device state after a takeover, and device changes under protection. */
import { expect, test } from "@jest/globals";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { QmpFailure } from "../../src/platform/qemu/qmp-failure.ts";
import { queryGuestAgent } from "../lab/guest-commands.ts";
import { agentChannelOf } from "../lab/guests.ts";
import type { PairHost } from "../lab/placement.ts";
import {
  runInGuest,
  waitTimeoutMs,
  plugDisk,
  runHmp,
  type Scenario,
  waitForFault,
  withMonitor,
  expectUnnoticed,
  waitUntilOn,
} from "./guest-scenario.ts";
import { type Pair, sharePair } from "./shared-pair.ts";

const withPair = sharePair({
  disksCount: 3,
  options: { vcpuCount: 4, memoryMiB: 192, display: true, secondMonitor: true, devices: ["agent", "balloon"] },
});
/** Busy clients would take most of the CPU from the guest while it fills its memory and its balloon. */
const withClients = (body: (pair: Pair) => Promise<void>): Promise<void> =>
  withPair((pair) => expectUnnoticed(pair, () => body(pair), { thinkMs: 200 }));

test(
  "display, balloon and frozen file systems survive a takeover; disks cannot be resized",
  async () => {
    await withClients(async (scenario) => {
      const { cluster, guest, primary, standby } = scenario;
      const agent = (host: PairHost, command: string): Promise<unknown> =>
        queryGuestAgent(agentChannelOf(guest.specs[host]), command, waitTimeoutMs);
      expect(await runInGuest(scenario, "devices")).toBe("vda vdb vdc eth0 4");
      const blank = await readScreen(scenario, primary);
      expect(await runInGuest(scenario, "draw twinrun")).toBe("done");
      const drawn = await readScreen(scenario, primary);
      expect(drawn.equals(blank)).toBe(false);
      await setBalloon(scenario, primary, 128);
      const remembered = await runInGuest(scenario, "remember");
      expect(remembered).toMatch(/^[0-9a-f]{40}/);
      expect(await runInGuest(scenario, "mount vdc")).toBe("done");
      expect(await runInGuest(scenario, "write before")).toBe("before");
      expect(await agent(primary, "guest-fsfreeze-freeze")).toEqual({ return: 1 });
      await expectNoResize(scenario);
      // Unlike network output, the guest agent's responses are not buffered until the standby acknowledges them.
      expect(await runInGuest(scenario, "devices")).toBe("vda vdb vdc eth0 4");
      await cluster.waitUntilProtected(waitTimeoutMs);

      await cluster.killQemu(primary, guest.name);
      await waitUntilOn(scenario, standby);
      expect((await readScreen(scenario, standby)).equals(drawn)).toBe(true);
      expect(await runHmp(scenario, standby, "info balloon")).toContain("actual=128");
      expect(await runInGuest(scenario, "recall")).toBe(remembered);
      await setBalloon(scenario, standby, 192);
      expect(await runInGuest(scenario, "recall")).toBe(remembered);
      expect(await agent(standby, "guest-fsfreeze-status")).toEqual({ return: "frozen" });
      expect(await agent(standby, "guest-fsfreeze-thaw")).toEqual({ return: 1 });
      expect(await runInGuest(scenario, "write after")).toBe("after");
    });
  },
  3 * waitTimeoutMs,
);

test(
  "a disk hotplugged into one side despite the policies is dropped: the guest fails over without it",
  async () => {
    await withClients(async (scenario) => {
      const { primary, standby } = scenario;
      expect(await runInGuest(scenario, "devices")).toBe("vda vdb vdc eth0 4");
      await withMonitor(scenario, primary, (monitor) => plugDisk(scenario, monitor));
      await waitUntilOn(scenario, standby);
      expect(await runInGuest(scenario, "devices")).toBe("vda vdb vdc eth0 4");
      await waitForFault(scenario, primary);
    });
  },
  2 * waitTimeoutMs,
);

async function setBalloon(scenario: Scenario, host: PairHost, mib: number): Promise<void> {
  expect(await runHmp(scenario, host, `balloon ${mib}`)).toBe("");
  const deadlineMs = Date.now() + waitTimeoutMs;
  while ((await runHmp(scenario, host, "info balloon")).trim() !== `balloon: actual=${mib}`) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(100);
  }
}

async function readScreen(scenario: Scenario, host: PairHost): Promise<Buffer> {
  const path = join(scenario.lab.logDirectory, `screen-${host}.ppm`);
  expect(await runHmp(scenario, host, `screendump ${path}`)).toBe("");
  return readFileSync(path);
}

/** QEMU itself refuses that while a disk is mirrored, whoever asks. */
async function expectNoResize(scenario: Pair): Promise<void> {
  const { id, path, sizeBytes } = present(scenario.guest.specs[scenario.primary].disks[0], "a disk");
  const refused = await withMonitor(scenario, scenario.primary, (monitor) =>
    monitor.execute("block_resize", { "node-name": id, size: 2 * sizeBytes }).catch((error: unknown) => error),
  );
  expect(refused).toBeInstanceOf(QmpFailure);
  expect((refused as QmpFailure).message).toMatch(/in use|busy|conflict/i);
  expect(statSync(path).size).toBe(sizeBytes);
}
