/** Both hosts lose power with their caches, while a client has the VM write and flush numbers on two disks by turns. */
import { expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { present } from "../../../src/lib/assert.ts";
import { addShell } from "../../lab/guest-shell.ts";
import { guestPorts, syncedLayout } from "../../lab/guests.ts";
import { provideImage } from "../../lab/images.ts";
import { otherHost, type PairHost, pairHosts } from "../../lab/placement.ts";
import { cutPowerOfBoth } from "../blackout.ts";
import { runGuestScenario, runInGuest, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";

const WRITES_COUNT = 40;
const MIB = 2 ** 20;
/** The second disk is a Block volume, so that a sync of one disk does not write the other back. */
const hardware = { disksCount: 2, diskBytes: [16 * MIB, 16 * MIB], blockDisks: [1], options: { directDisk: true } };

/** Even numbers go to the first disk. Each is sent when the one before it is confirmed. Returns the last confirmed one. */
async function writeUntilBlackout(scenario: Scenario, primary: PairHost = "a"): Promise<number> {
  const { lab, cluster, guest } = scenario;
  const script = `
    exec 3<>/dev/tcp/${guest.address}/${guestPorts.synced} 4<>/dev/tcp/${guest.address}/${guestPorts.synced + 1} || exit
    for ((number = 1; ; number++)); do
      echo $number >&$((3 + number % 2)) && read -r -u $((3 + number % 2)) reply _ && [ "$reply" = $number ] || exit
      echo $number
    done`;
  const client = lab.spawn("c", ["bash", "-c", script], { stdio: ["ignore", "pipe", "inherit"] });
  const closed = once(client, "close");
  let confirmed = 0;
  createInterface(present(client.stdout ?? undefined, "its output")).on("line", (line) => (confirmed = Number(line)));
  await cluster.waitFor(`${WRITES_COUNT} confirmed writes`, () => confirmed >= WRITES_COUNT, waitTimeoutMs);
  expect(await cluster.readGuest(guest.name)).toMatchObject({ primary, isProtected: true });
  await cutPowerOfBoth(scenario, otherHost(primary), 1);
  client.kill("SIGKILL");
  await closed;
  return confirmed;
}

function listNumbersOn({ guest }: Scenario, host: PairHost): number[] {
  const { sectorsEach, sectorBytes } = syncedLayout;
  const images = guest.specs[host].disks.map(({ path }) => readFileSync(path));
  return Array.from({ length: sectorsEach }, (_, number) => number).filter((number) => {
    const [disk, text] = [number % 2, `${number % 2} ${number}\n`];
    const offset = (disk * sectorsEach + number) * sectorBytes;
    return images[disk]?.toString("latin1", offset, offset + text.length) === text;
  });
}

test.each([
  ["FaultTolerant", "every confirmed write", true],
  ["HighAvailability", "every confirmed write", true],
  ["FaultTolerant", "no write without the earlier flushed ones", false],
  ["HighAvailability", "no write without the earlier flushed ones", false],
] as const)(
  "[blackout-standby-content] after a blackout a standby in %s has %s",
  (mode, _, durableCommits) =>
    runGuestScenario({ ...hardware, mode, checkpoint: { durableCommits }, volatileCaches: true }, async (scenario) => {
      const confirmed = await writeUntilBlackout(scenario);
      const numbers = listNumbersOn(scenario, "b");
      // Even without durable commits, the disk that was written back has some.
      expect(numbers.length).toBeGreaterThanOrEqual(durableCommits ? confirmed : 1);
      expect(numbers).toEqual(numbers.map((_number, index) => index + 1));
    }),
  3 * waitTimeoutMs,
);

test(
  "a guest that has turned its write caches off loses no confirmed write in a blackout after a switchover",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-shell-"));
    const image = addShell(await provideImage("busybox", () => undefined), directory);
    const checkpoint = { durableCommits: true };
    await runGuestScenario(
      { ...hardware, image, mode: "HighAvailability", checkpoint, volatileCaches: true },
      async (scenario) => {
        const turnOff = "for disk in /sys/block/vd?; do echo write through >$disk/cache_type; done";
        expect(await runInGuest(scenario, `${turnOff}; echo $(cat /sys/block/vd?/queue/write_cache)`)).toBe(
          "write through write through",
        );
        await scenario.cluster.switchOver("a", scenario.guest.name);
        await waitUntilOn(scenario, "b");
        const confirmed = await writeUntilBlackout(scenario, "b");
        const expected = Array.from({ length: confirmed }, (_, index) => index + 1);
        expect(pairHosts.map((host) => listNumbersOn(scenario, host).slice(0, confirmed))).toEqual([
          expected,
          expected,
        ]);
      },
    ).finally(() => rmSync(directory, { recursive: true }));
  },
  3 * waitTimeoutMs,
);
