/**
 * Recovery points of a group of two guests, some with frozen file systems. A client writes to the first guest, waits
 * for the response, and writes the same to the second. No point of the second may be ahead of the first's point of that
 * instant.
 */
import { expect, test } from "@jest/globals";
import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { listEnvironments } from "../../src/platform/linux/linux-process.ts";
import { present } from "../../src/lib/assert.ts";
import type { PointSummary } from "../../src/replication/core/journal/recovery-spec.ts";
import { syncedRange } from "../lab/clients/synced-disk.ts";
import { createCluster } from "../lab/cluster.ts";
import { type RemoteVault, configureRecovery, startRemoteVault } from "../lab/remote-vault.ts";
import { queryGuestAgent, queryGuest } from "../lab/guest-commands.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { agentChannelOf, syncedLayout } from "../lab/guests.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { pairHosts, placeGuest, type PlacedGuest } from "../lab/placement.ts";

const waitTimeoutMs = 900_000;
const stepMs = 300_000;
/** A courier retries after ten minutes, but a restarted one at once. */
const retryMs = 30_000;
const group = "shop";

test(
  "points of a group show one instant, and one an hour frozen file systems; no guest stays frozen",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const options = { devices: ["agent"] as const };
      const [first, second] = [0, 1].map((index) =>
        placeGuest(lab, { name: `guest${index}`, kind: "busybox", image, index, disksCount: 2, options }, "a"),
      ) as [PlacedGuest, PlacedGuest];
      const failover = { detectionTimeoutMs: 2_000 };
      const cluster = await createCluster(lab, { guests: [first, second], firstPrimary: "a", failover });
      cluster.start();
      await waitForGuest(first, stepMs);
      await waitForGuest(second, stepMs);
      await cluster.waitUntilProtected(stepMs);
      expect(await queryGuest(lab, first, "mount vdb", stepMs)).toBe("done");
      expect(await queryGuest(lab, first, "scribble unsaved-words", stepMs)).toBe("done");

      const vault = await startRemoteVault(lab);
      const client = startClient(lab, first, second);
      for (const { name } of [first, second]) {
        configureRecovery(lab, name, { vault, objectiveSeconds: 10, consistency: "Application", group });
      }
      await expectOneInstant(vault, first, second);
      client.disconnect();

      const frozen = await waitForFrozen(lab, vault, first);
      const copy = join(lab.diskDirectory("q"), "frozen.raw");
      const disk = present(first.specs.a.disks[1], "a second disk").id;
      await vault.runCommand("export", first.name, "--point", String(frozen.number), "--disk", disk, "--to", copy);
      expect(readFileSync(copy).includes("unsaved-words")).toBe(true);
      expect(await queryGuest(lab, first, "write saved-words", stepMs)).toBe("saved-words");

      // The guest was frozen by the lost side, so only the new primary can thaw it.
      expect(await queryGuestAgent(agentChannelOf(first.specs.a), "guest-fsfreeze-freeze", stepMs)).toEqual({
        return: 1,
      });
      await cluster.waitUntilProtected(stepMs);
      await cluster.killQemu("a", first.name);
      await cluster.waitFor("the guest runs on B", (views) => views[0]?.primary === "b", stepMs);
      expect(await queryGuest(lab, first, "write more-words", stepMs)).toBe("more-words");
      await vault.process.stop();
    });
  },
  waitTimeoutMs,
);

function startClient(lab: Lab, first: PlacedGuest, second: PlacedGuest): ChildProcess {
  const program = new URL("../fixtures/replication/alternating-client.ts", import.meta.url).pathname;
  const command = [process.execPath, program, first.address, second.address];
  return lab.spawn("c", command, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
}

/** Checks several instants. This may take a while, because on a busy host guests are sometimes cut separately. */
async function expectOneInstant(vault: RemoteVault, first: PlacedGuest, second: PlacedGuest): Promise<void> {
  const deadlineMs = Date.now() + stepMs;
  let compared = 0;
  while (compared < 3) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(5_000);
    const [ones, others] = [await readNumbers(vault, first), await readNumbers(vault, second)];
    const common = [...ones].flatMap(([at, one]) => {
      const other = others.get(at);
      return other === undefined ? [] : [{ at, ahead: one - other }];
    });
    expect(common.filter(({ ahead }) => ahead !== 0 && ahead !== 1)).toEqual([]);
    compared = common.length;
  }
  const { at, guests } = JSON.parse(await vault.runCommand("points", group, "--group", "-o", "json")) as {
    readonly at: string;
    readonly guests: readonly unknown[];
  };
  expect({ guests: guests.length, isPast: Date.parse(at) < Date.now() }).toEqual({ guests: 2, isPast: true });
}

/** On a busy machine the guest may not be frozen in time. */
async function waitForFrozen(lab: Lab, vault: RemoteVault, guest: PlacedGuest): Promise<PointSummary> {
  const deadlineMs = Date.now() + stepMs;
  let triedAtMs = 0; // Several points have come, so the first attempt is over.
  while (Date.now() < deadlineMs) {
    const frozen = (await readPoints(vault, guest)).find(({ kind }) => kind === "Application");
    if (frozen !== undefined) {
      return frozen;
    }
    if (Date.now() - triedAtMs > retryMs) {
      triedAtMs = Date.now();
      killCouriers(lab, guest);
    }
    await sleep(2_000);
  }
  throw new Error("no point has frozen file systems");
}

function killCouriers(lab: Lab, { name }: PlacedGuest): void {
  const marks = pairHosts.map((host) => `TWINRUN_COURIER=${join(lab.runDirectory(host), name)}`);
  for (const { identity } of listEnvironments((entries) => entries.some((entry) => marks.includes(entry)))) {
    process.kill(identity.pid, "SIGKILL");
  }
}

async function readPoints(vault: RemoteVault, { name }: PlacedGuest): Promise<readonly PointSummary[]> {
  const output = await vault.runCommand("points", name, "-o", "json").catch(() => "[]"); // It knows of no guest yet.
  const [known] = JSON.parse(output) as readonly { readonly points: readonly PointSummary[] }[];
  return known?.points ?? [];
}

/** The client's last number at each instant that the guest shares with its group. */
async function readNumbers(vault: RemoteVault, guest: PlacedGuest): Promise<ReadonlyMap<string, number>> {
  if ((await readPoints(vault, guest)).length === 0) {
    return new Map();
  }
  const { firstSector } = syncedRange(0, 0, 2);
  const bytes = (firstSector + syncedLayout.sectorsEach) * syncedLayout.sectorBytes;
  const { points, directory } = await vault.read(guest.name, bytes);
  const together = points.filter((point) => point.group?.name === group);
  return new Map(
    together.map(({ at, number }) => {
      const sectors = readFileSync(join(directory, `${number}.raw`), "latin1");
      const numbers = [...sectors.matchAll(/\b0 ([0-9]+)\n/g)].map(([, written]) => Number(written));
      return [at, Math.max(0, ...numbers)];
    }),
  );
}
