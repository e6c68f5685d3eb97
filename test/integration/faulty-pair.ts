/** A shared pair whose disks can be made to fail. */
import { expect } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { compareDisks } from "../lab/disk-comparison.ts";
import { FaultyDisk } from "../lab/faulty-disk.ts";
import type { Witness } from "../lab/load.ts";
import type { PairHost } from "../lab/placement.ts";
import { expectUnnoticed, type ScenarioGuest, waitTimeoutMs } from "./guest-scenario.ts";
import { type Pair, type PairOptions, sharePair } from "./shared-pair.ts";

export type FaultyPair = Pair & {
  readonly disks: Readonly<Record<PairHost, FaultyDisk>>;
  readonly witnesses: readonly Witness[];
};

/** Each test runs under synced writes. Afterwards the guest is protected, no client has lost anything, and the disks are equal. */
export function shareFaultyPair(
  failover: ScenarioGuest["failover"] = {},
): (body: (pair: FaultyPair) => Promise<void>, options?: PairOptions) => Promise<void> {
  let disks: FaultyPair["disks"];
  const withPair = sharePair({
    failover,
    options: { directDisk: true },
    prepare: async ({ lab, guest }) => {
      const insert = (host: PairHost): Promise<FaultyDisk> =>
        FaultyDisk.insert(lab, host, present(guest.specs[host].disks[0], "a disk").path);
      disks = { a: await insert("a"), b: await insert("b") };
    },
  });
  return (body, options) =>
    withPair(async (pair) => {
      await expectUnnoticed(
        pair,
        async (witnesses) => {
          await body({ ...pair, disks, witnesses });
          await pair.cluster.waitUntilProtected(waitTimeoutMs);
        },
        { connectionsCount: 4, thinkMs: 10, stallMs: waitTimeoutMs },
      );
      expect((await compareDisks(disks.a.path, disks.b.path, 10_000)).differingOffsets).toEqual([]);
    }, options);
}
