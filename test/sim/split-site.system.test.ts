/**
 * Fault table for two sites: each single fault, each two in either order, a cold start of both sites, and the choice
 * between two viable sides, at every distance and over many seeds. Each row checks which side serves clients during the
 * faults, and that the pair is protected afterwards with no invariant violated (no split brain, no lost output).
 */
import { afterAll, describe, expect, test } from "@jest/globals";
import type { FaultName } from "./faults.ts";
import type { NodeName } from "./network.ts";
import { World } from "./world.ts";

type NodeFault = readonly [FaultName, NodeName];
type Row = {
  readonly when: string;
  readonly faults: readonly NodeFault[];
  readonly servedBy: NodeName | "nobody";
  /** Both could continue and the healthier one should, but a slow quorum response may let the other win. */
  readonly isLikely?: boolean;
};

const SEEDS = 6;
const DISTANCES_MS = [5, 10, 20];
/** The delay between faults, long enough for the pair to stabilize. */
const BETWEEN_MS = 3_000;
const HEALED_MS = 25_000;
const SAMPLE_MS = 3_000;
const FOREVER_MS = 1_000_000;

const north: NodeFault = ["powerLost", "a"];
const south: NodeFault = ["powerLost", "b"];
const cut: NodeFault = ["allLinksCut", "a"];
const quorum: NodeFault = ["quorumDown", "a"];

/** The guest runs in the north, node a. */
const rows: readonly Row[] = [
  { when: "the north is lost", faults: [north], servedBy: "b" },
  { when: "the south is lost", faults: [south], servedBy: "a" },
  { when: "the sites are cut from one another", faults: [cut], servedBy: "a" },
  { when: "the quorum is lost", faults: [quorum], servedBy: "a" },
  { when: "the north is lost, then the WAN link is cut", faults: [north, cut], servedBy: "b" },
  { when: "the north is lost, then the quorum", faults: [north, quorum], servedBy: "b" },
  { when: "the south is lost, then the WAN link is cut", faults: [south, cut], servedBy: "a" },
  { when: "the south is lost, then the quorum", faults: [south, quorum], servedBy: "a" },
  { when: "cut, then the north is lost, which continues alone", faults: [cut, north], servedBy: "nobody" },
  { when: "cut, then the south is lost", faults: [cut, south], servedBy: "a" },
  { when: "cut, then the quorum is lost", faults: [cut, quorum], servedBy: "a" },
  { when: "the quorum is lost, then the north", faults: [quorum, north], servedBy: "nobody" },
  { when: "the quorum is lost, then the south", faults: [quorum, south], servedBy: "nobody" },
  { when: "the quorum is lost, then the WAN link is cut", faults: [quorum, cut], servedBy: "nobody" },
  { when: "both sites are lost, and start from cold", faults: [north, south], servedBy: "nobody" },
  { when: "the north is impaired, then cut", faults: [["impaired", "a"], cut], servedBy: "b", isLikely: true },
  { when: "the south is impaired, then cut", faults: [["impaired", "b"], cut], servedBy: "a", isLikely: true },
  {
    when: "both are impaired, then cut",
    faults: [["impaired", "a"], ["impaired", "b"], cut],
    servedBy: "a",
    isLikely: true,
  },
  { when: "the north is impaired, then the south is lost", faults: [["impaired", "a"], south], servedBy: "a" },
  {
    when: "the record moves to the other quorum, then the north is lost",
    faults: [["quorumMoved", "a"], north],
    servedBy: "b",
  },
  {
    when: "the record moves to the other quorum, then cut",
    faults: [["quorumMoved", "a"], cut],
    servedBy: "a",
    isLikely: true,
  },
];

type Observation = {
  readonly servedBy: NodeName | "nobody";
  readonly violation: string | undefined;
  readonly recoveredMs: number;
};

async function runRow({ faults }: Row, seed: number, roundTripMs: number): Promise<Observation> {
  let servedBy: Observation["servedBy"] = "nobody";
  const plan = (world: World): void => {
    onceProtected(world, () => {
      faults.forEach(([fault, node], index) => {
        world.clock.after(index * BETWEEN_MS, () => {
          world.faults.apply(fault, node, FOREVER_MS);
        });
      });
    });
    world.clock.after(HEALED_MS - SAMPLE_MS, () => {
      const { repliesCount } = world.client;
      world.clock.after(SAMPLE_MS - 10, () => {
        servedBy =
          world.client.repliesCount > repliesCount ? (world.quorum.record?.owner === "b" ? "b" : "a") : "nobody";
      });
    });
  };
  const { violation, recoveredMs = 0 } = await new World(seed, { plan, roundTripMs, healedMs: HEALED_MS }).run();
  return { servedBy, violation, recoveredMs };
}

function onceProtected(world: World, then: () => void): void {
  world.clock.after(200, () => {
    if (world.isProtected() && world.quorum.record?.peerState === "InSync") {
      world.clock.after(500, then);
    } else {
      onceProtected(world, then);
    }
  });
}

describe("two sites", () => {
  const table: (readonly [string, string, number])[] = [];

  afterAll(() => {
    const width = Math.max(...rows.map(({ when }) => when.length));
    const lines = table.map(([when, servedBy, recoveredMs]) => {
      return `${when.padEnd(width)}  pass  ${servedBy.padEnd(6)}  protected again after ${(recoveredMs / 1000).toFixed(1)} s at most\n`;
    });
    process.stdout.write(
      `node that serves clients during the fault, with ${DISTANCES_MS.join(", ")} ms between the sites\n${lines.join("")}`,
    );
  });

  test.each(rows)(
    "$when: $servedBy",
    async (row) => {
      let slowestMs = 0;
      let surprises = 0;
      for (const roundTripMs of DISTANCES_MS) {
        for (let seed = 1; seed <= SEEDS; seed += 1) {
          const { servedBy, violation, recoveredMs } = await runRow(row, seed, roundTripMs);
          surprises += servedBy === row.servedBy ? 0 : 1;
          const expected = row.isLikely === true ? servedBy : row.servedBy;
          expect({ seed, roundTripMs, servedBy, violation }).toEqual({
            seed,
            roundTripMs,
            servedBy: expected,
            violation: undefined,
          });
          slowestMs = Math.max(slowestMs, recoveredMs);
        }
      }
      expect(surprises).toBeLessThan(0.2 * SEEDS * DISTANCES_MS.length);
      table.push([row.when, row.servedBy === "nobody" ? "nobody" : `node ${row.servedBy}`, slowestMs]);
    },
    300_000,
  );
});
