/**
 * Recovery points of a guest under load in a remote vault, while each component fails in turn: the WAN link, the
 * courier, the logging engine, the vault, and the guest's QEMU while the vault is down. Every point must be
 * crash-consistent.
 *
 * The guest writes numbers in order, and flushes each before its reply. So a point has all numbers up to the one that
 * the clients had reached at the point's timestamp.
 */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { listEnvironments } from "../../src/platform/linux/linux-process.ts";
import { present } from "../../src/lib/assert.ts";
import type { PointSummary } from "../../src/replication/core/journal/recovery-spec.ts";
import { findMissingNumber, findNewestNumber } from "../lab/clients/synced-disk.ts";
import type { GuestView } from "../lab/cluster.ts";
import { configureRecovery, startRemoteVault, waitForNewPoints } from "../lab/remote-vault.ts";
import { syncedLayout } from "../lab/guests.ts";
import type { Lab } from "../lab/hosts.ts";
import { countReplies, isFlawless, startWitnesses, stopWitnesses, sumVerdicts, type Witness } from "../lab/load.ts";
import { otherHost, type PairHost, pairHosts } from "../lab/placement.ts";
import { type Scenario, runGuestScenario } from "./guest-scenario.ts";

const waitTimeoutMs = 600_000;
const stepMs = 120_000;
const objectiveSeconds = 5;
const connectionBytes = syncedLayout.sectorsEach * syncedLayout.sectorBytes;

test(
  "[points-consistent] every point is one instant of the guest's disk, whatever dies on the way, also in a takeover while the vault is down",
  async () => {
    await runGuestScenario({ mode: "FaultTolerant" }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      const vault = await startRemoteVault(lab);
      const replies = new ReplyLog(startWitnesses(lab, guest, { connectionsCount: 1, thinkMs: 20, stallMs: 60_000 }));
      configureRecovery(lab, guest.name, { vault, objectiveSeconds });

      await waitForPoints(scenario, 2);
      await cluster.waitFor("the standby sends the points", ([view]) => hasDuty(view, "b"), stepMs);

      lab.cutLink("management", "q");
      await sleep(2 * objectiveSeconds * 1000);
      lab.restoreLink("management", "q");
      await waitForPoints(scenario, 2);

      killCourier(lab, await findSender(scenario));
      await waitForPoints(scenario, 2);

      vault.process.kill();
      await waitForPoints(scenario, 2);

      await cluster.killEngine("b", guest.name);
      await waitForPoints(scenario, 2);
      await cluster.waitUntilProtected(stepMs);

      // The vault stays down until clients are served by the other side, and the guest has a standby again.
      await vault.process.stop("SIGKILL");
      await cluster.killQemu("a", guest.name);
      await cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", stepMs);
      const repliesCount = replies.count;
      await cluster.waitFor("clients are served without the vault", () => replies.count > repliesCount + 10, stepMs);
      await cluster.waitUntilProtected(stepMs);
      expect(vault.process.isRunning).toBe(false);
      vault.process.start();
      await waitForPoints(scenario, 3);

      const verdict = sumVerdicts(await replies.stop());
      expect(verdict).toMatchObject({ lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
      await waitForPoints(scenario, 1);

      const { points, directory } = await vault.read(guest.name, connectionBytes);
      expect(points.length).toBeGreaterThan(12);
      for (const point of points) {
        const sectors = readFileSync(join(directory, `${point.number}.raw`));
        expect({ point, ...replies.checkPoint(point, sectors) }).toMatchObject({
          missing: undefined,
          isOfItsInstant: true,
        });
      }
      // The guest has written nothing since, so all that it has is there.
      const newest = readFileSync(join(directory, "newest.raw"));
      for (const host of pairHosts) {
        const disk = readFileSync(present(guest.specs[host].disks[0], "a disk").path);
        expect({ host, isSame: newest.equals(disk) }).toEqual({ host, isSame: true });
      }
    });
  },
  waitTimeoutMs,
);

/** The client's progress over time. */
class ReplyLog {
  readonly #witnesses: readonly Witness[];
  readonly #seen: { readonly atMs: number; readonly count: number }[] = [];
  readonly #watch: NodeJS.Timeout;

  constructor(witnesses: readonly Witness[]) {
    this.#witnesses = witnesses;
    this.#watch = setInterval(() => {
      this.#seen.push({ atMs: Date.now(), count: countReplies(witnesses) });
    }, 100);
  }

  get count(): number {
    return countReplies(this.#witnesses);
  }

  async stop(): ReturnType<typeof stopWitnesses> {
    const results = await stopWitnesses(this.#witnesses);
    clearInterval(this.#watch);
    const count = results.reduce((sum, { result }) => sum + result.repliesCount, 0);
    this.#seen.push({ atMs: Date.now(), count });
    return results;
  }

  /** On a busy host progress is reported late. */
  checkPoint({ at }: PointSummary, sectors: Buffer): { readonly missing: unknown; readonly isOfItsInstant: boolean } {
    const newest = findNewestNumber(sectors, 0);
    const toleranceMs = 3_000;
    const before = this.#seen.findLast(({ atMs }) => atMs < Date.parse(at) - toleranceMs)?.count ?? 0;
    const after = this.#seen.find(({ atMs }) => atMs > Date.parse(at) + toleranceMs)?.count ?? Infinity;
    return { missing: findMissingNumber(sectors, 0, newest), isOfItsInstant: newest >= before && newest <= after + 1 };
  }
}

const waitForPoints = ({ cluster, guest }: Scenario, count: number): Promise<void> =>
  waitForNewPoints(cluster, guest.name, count, stepMs);

/** The host whose side sends the points. */
async function findSender({ cluster }: Scenario): Promise<PairHost> {
  const [view] = await cluster.waitFor(
    "a side sends the points",
    ([now]) => pairHosts.some((host) => hasDuty(now, host)),
    stepMs,
  );
  return hasDuty(view, "b") ? "b" : otherHost("b");
}

const hasDuty = (view: GuestView | undefined, host: PairHost): boolean =>
  view?.sides[host]?.report?.recovery?.hasDuty === true;

function killCourier(lab: Lab, host: PairHost): void {
  const mark = `TWINRUN_COURIER=${lab.runDirectory(host)}/`;
  const found = listEnvironments((entries) => entries.some((entry) => entry.startsWith(mark)));
  expect(found).toHaveLength(1);
  found.forEach(({ identity }) => process.kill(identity.pid, "SIGKILL"));
}
