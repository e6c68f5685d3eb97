/** Resync by changed blocks, by hash comparison and by full copy, with a rate limit and interruptions. */
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import type { EngineReport } from "../../../src/replication/core/assignment.ts";
import { quickFailover } from "../../lab/cluster.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import type { Lab } from "../../lab/hosts.ts";
import { waitForReplies, type Witness } from "../../lab/load.ts";
import type { PairHost } from "../../lab/placement.ts";
import { type LoggedResync, readResyncs, touchGranules } from "../../lab/resyncs.ts";
import { expectUnnoticed } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";

const waitTimeoutMs = 120_000;

const withPair = sharePair({ failover: quickFailover });

/** Whatever `body` does, nobody notices, and the disks are equal to the last byte. */
function withClients(body: (pair: Pair, witnesses: readonly Witness[]) => Promise<void>): Promise<void> {
  return withPair(async (pair) => {
    await expectUnnoticed(pair, (witnesses) => body(pair, witnesses), { stallMs: waitTimeoutMs });
    const path = (host: PairHost): string => present(pair.guest.specs[host].disks[0], "a disk").path;
    expect((await compareDisks(path("a"), path("b"), 10_000)).differingOffsets).toEqual([]);
  });
}

/** Waits until the pair is in sync, and returns the resync after the first `count`. */
async function waitForResync({ lab, cluster, primary }: Pair, count: number): Promise<LoggedResync> {
  await cluster.waitFor("another resync is complete", () => readResyncs(lab, primary).length > count, waitTimeoutMs);
  await cluster.waitUntilProtected(waitTimeoutMs);
  return present(readResyncs(lab, primary).at(-1), "a copy");
}

function setLinks(lab: Lab, change: "cutLink" | "restoreLink"): void {
  lab[change]("replication1");
  lab[change]("replication2");
}

test(
  "a standby that was cut off gets what changed meanwhile",
  () =>
    withClients(async (pair) => {
      const { lab, cluster, guest, primary } = pair;
      const before = readResyncs(lab, primary).length;
      setLinks(lab, "cutLink");
      await cluster.waitFor(
        "the primary is alone",
        ([view]) => view?.sides[primary]?.report?.state === "alone",
        waitTimeoutMs,
      );
      await touchGranules(lab, guest, 128);
      setLinks(lab, "restoreLink");
      const resync = await waitForResync(pair, before);
      expect(resync).toMatchObject({ ram: "delta", disks: "delta" });
      expect(resync.mib).toBeLessThan(60);
    }),
  3 * waitTimeoutMs,
);

test(
  "one whose engine died gets the whole memory, and what changed on the disks",
  () =>
    withClients(async (pair) => {
      const { lab, cluster, guest, primary } = pair;
      const before = readResyncs(lab, primary).length;
      await cluster.killEngine(pair.standby, guest.name);
      expect(await waitForResync(pair, before)).toMatchObject({ ram: "full", disks: "changes" });
    }),
  3 * waitTimeoutMs,
);

test(
  "a requested full copy obeys the rate limit, reports progress and an estimate, and resumes after an interruption",
  () =>
    withClients(async (pair, witnesses) => {
      const { lab, cluster, guest, primary } = pair;
      await touchGranules(lab, guest, 1024); // Something to copy: 64 MiB of granules that hold data.
      const before = readResyncs(lab, primary).length;
      cluster.reassign(guest.name, { checkpoint: { resyncMiBPerSecond: 8 }, fullResync: "once" });
      const isCopying = (report: EngineReport | null | undefined): boolean =>
        typeof report?.resync?.secondsLeft === "number" && report.syncPercent >= 20;
      const view = await cluster.waitFor(
        "a fifth is copied",
        ([now]) => isCopying(now?.sides[primary]?.report),
        waitTimeoutMs,
      );
      expect(view[0]?.sides[primary]?.report?.syncPercent).toBeLessThan(90);
      await waitForReplies(witnesses, 10, waitTimeoutMs);

      setLinks(lab, "cutLink");
      await cluster.waitFor(
        "the primary is alone",
        ([now]) => now?.sides[primary]?.report?.state === "alone",
        waitTimeoutMs,
      );
      setLinks(lab, "restoreLink");
      const resync = await waitForResync(pair, before);
      expect(resync).toMatchObject({ ram: "full", disks: "full" });
      expect(resync.mib / resync.seconds).toBeLessThan(9);
      cluster.reassign(guest.name, { checkpoint: {}, fullResync: "once" });
    }),
  4 * waitTimeoutMs,
);
