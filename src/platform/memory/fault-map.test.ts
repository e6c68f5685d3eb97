/**
 * What must hold: a page that was written before a scan is in a region that the scan is told, however faults, writes and scans
 * follow one another.
 */
import { describe, expect, test } from "@jest/globals";
import { FaultMap, type FaultSource, REGION_BYTES } from "./fault-map.ts";

class FakeFaults implements FaultSource {
  readonly address = 7 * REGION_BYTES;
  readonly counters: Uint32Array;
  lost = 0n;
  isClosed = false;

  constructor(regionCount: number) {
    this.counters = new Uint32Array(2 * regionCount);
  }

  begin(region: number): void {
    this.counters[2 * region] = (this.counters[2 * region] ?? 0) + 1;
  }

  end(region: number): void {
    this.counters[2 * region + 1] = (this.counters[2 * region + 1] ?? 0) + 1;
  }

  readLostCount(): bigint {
    return this.lost;
  }

  close(): void {
    this.isClosed = true;
  }
}

const namesOf = (map: FaultMap): number[] => Array.from(map.named.subarray(0, map.namedCount));

/** A fault goes through its three steps one at a time, with anything in between. */
type Fault = { readonly region: number; step: "begun" | "lifted" };
type Region = { isProtected: boolean; isWritten: boolean };

describe("a written page is never passed over", () => {
  const draw = (state: { seed: number }, below: number): number => {
    state.seed = (Math.imul(state.seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((state.seed / 2 ** 32) * below);
  };

  test.each([1, 2, 3, 4])("20,000 steps of faults, writes and scans in any order, seed %i", (seed) => {
    const random = { seed };
    const source = new FakeFaults(3);
    const map = new FaultMap(source, () => 0, 0);
    map.take();
    const regions: Region[] = [0, 1, 2].map(() => ({ isProtected: true, isWritten: false }));
    const faults: Fault[] = [];
    let scansCount = 0;
    let passedOver = 0;
    for (let step = 0; step < 20_000; step += 1) {
      const chosen = draw(random, 3);
      const region = regions[chosen] as Region;
      const fault = faults[draw(random, Math.max(1, faults.length))];
      switch (draw(random, 4)) {
        case 0: // Somebody writes: at once where the page may be written, by way of a fault where not.
          region.isWritten ||= !region.isProtected;
          if (region.isProtected && faults.length < 4) {
            source.begin(chosen);
            faults.push({ region: chosen, step: "begun" });
          }
          break;
        case 1:
        case 2:
          if (fault?.step === "begun") {
            (regions[fault.region] as Region).isProtected = false;
            fault.step = "lifted";
          } else if (fault !== undefined) {
            source.end(fault.region);
            faults.splice(faults.indexOf(fault), 1);
          }
          break;
        case 3:
          expect(map.take()).toBe(true);
          scansCount += 1;
          passedOver += 3 - map.namedCount;
          for (const name of namesOf(map)) {
            Object.assign(regions[name] as Region, { isProtected: true, isWritten: false });
          }
          expect(regions.filter(({ isWritten }) => isWritten)).toEqual([]);
          break;
      }
    }
    expect(scansCount).toBeGreaterThan(1000);
    expect(passedOver).toBeGreaterThan(500);
  });
});

test("nothing is passed over at first, nor once a fault was lost", () => {
  const source = new FakeFaults(4);
  let nowMs = 0;
  const map = new FaultMap(source, () => nowMs, 1000);
  expect(map.take()).toBe(false);
  nowMs = 999;
  expect(map.take()).toBe(false);
  nowMs = 5000;
  expect(map.take()).toBe(false); // The scan that finds what was written before the counting began.
  expect(map.take()).toBe(true);
  source.lost = 1n;
  expect(map.take()).toBe(false);
  expect(map.isBroken).toBe(true);
  source.lost = 0n;
  expect(map.take()).toBe(false);
});

test("stretches follow the memory asked for, and one clean region does not part them", () => {
  const source = new FakeFaults(20);
  const map = new FaultMap(source, () => 0, 0);
  for (const region of [1, 3, 6, 19]) {
    source.begin(region);
    source.end(region);
  }
  map.take();
  const at = (regions: number): number => source.address + regions * REGION_BYTES;
  const visited = (from: number, to: number): number[][] => {
    const stretches: number[][] = [];
    map.visitNamed(from, to, (start, end) => stretches.push([start, end]));
    return stretches;
  };
  expect(visited(at(0), at(20))).toEqual([
    [at(1), at(4)],
    [at(6), at(7)],
    [at(19), at(20)],
  ]);
  // Blocks that share a region both get their part of it.
  expect(visited(at(1.25), at(1.5))).toEqual([[at(1.25), at(1.5)]]);
  expect(visited(at(1.5), at(6.5))).toEqual([
    [at(1.5), at(4)],
    [at(6), at(6.5)],
  ]);
  expect(visited(at(7), at(19))).toEqual([]);
});
