import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { haveCommonPosition } from "../../core/change-position.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { DiskChangeRecord } from "./change-record.ts";

const GRANULES = 12;
const BYTES = GRANULES * GRANULE_BYTES;

const listMarked = (map: DirtyMap | undefined): number[] | undefined =>
  map && Array.from({ length: GRANULES }, (_, granule) => granule).filter((granule) => map.has(granule));

function mapOf(...granules: readonly number[]): DirtyMap {
  const map = new DirtyMap(BYTES);
  granules.forEach((granule) => map.mark(granule * GRANULE_BYTES, 1));
  return map;
}

function write(record: DiskChangeRecord, epoch: number, granule: number): void {
  record.setEpoch(epoch);
  record.mark(0, granule * GRANULE_BYTES, 1);
}

/** A record whose standby was compared in session `a`, and has confirmed epoch 1. */
function createInSync(): DiskChangeRecord {
  const record = new DiskChangeRecord([BYTES, BYTES]);
  record.merge("a", new Map());
  record.confirm("a", 1);
  return record;
}

test("a compared disk is known only once the standby has confirmed an epoch of that session", () => {
  const record = new DiskChangeRecord([BYTES]);
  expect(record.merge("a", new Map([[0, mapOf()]])).size).toBe(0);
  record.confirm("a", 0);
  record.confirm("b", 5);
  expect(record.read(0)).toBeUndefined();
  record.confirm("a", 1);
  expect(listMarked(record.read(0))).toEqual([]);
});

test("writes are dropped two confirmations later, or as soon as the standby has all of them", () => {
  const record = createInSync();
  write(record, 2, 2);
  write(record, 3, 3);
  record.confirm("a", 2);
  write(record, 5, 5);
  record.confirm("a", 4);
  expect(listMarked(record.read(0))).toEqual([5]);
  record.confirm("a", 5);
  expect(listMarked(record.read(0))).toEqual([]);
});

test("the differences are the changes of both replicas, on the disks that both know", () => {
  const record = createInSync();
  write(record, 2, 2);
  const differences = record.merge("b", new Map([[0, mapOf(7)]]));
  expect([...differences].map(([disk, map]) => [disk, listMarked(map)])).toEqual([[0, [2, 7]]]);
  expect(record.read(1)).toBeUndefined();
});

test("after a fault, only a comparison restores the trust", () => {
  const record = createInSync();
  record.distrust();
  record.continueIn("b");
  record.confirm("b", 3);
  expect(record.read(0)).toBeUndefined();
  expect(record.merge("c", new Map([[0, mapOf()]])).size).toBe(0);
});

test.each([
  ["a follower that is further ahead", { session: "a", epoch: 6, isWriter: false }, true],
  ["a follower at the same epoch", { session: "a", epoch: 5, isWriter: false }, true],
  ["a follower that is behind", { session: "a", epoch: 4, isWriter: false }, false],
  ["a follower of another session", { session: "b", epoch: 5, isWriter: false }, false],
  ["a copy of itself", { session: "a", epoch: 5, isWriter: true }, false],
])("a writer's position and that of %s", (_, peer, expected) => {
  const writer = { session: "a", epoch: 5, isWriter: true };
  expect(haveCommonPosition([writer], [peer])).toBe(expected);
});

test("a former primary is trusted only as far back as the new primary's own record reaches", () => {
  const followed = [5, 9].map((epoch) => ({ session: "a", epoch, isWriter: false }));
  const isTrusted = (epoch: number) => haveCommonPosition(followed, [{ session: "a", epoch, isWriter: true }]);
  expect([4, 5, 7, 9].map(isTrusted)).toEqual([false, true, true, true]);
});

const granule = fc.nat(GRANULES - 1);
const anyStep = fc.oneof(
  { weight: 4, arbitrary: fc.record({ tag: fc.constant("write"), granule }) },
  { weight: 6, arbitrary: fc.record({ tag: fc.constantFrom("endEpoch", "commit", "sync", "confirm", "copy") }) },
  { weight: 1, arbitrary: fc.record({ tag: fc.constant("losePower"), written: fc.array(granule) }) },
);

test("whenever the standby loses power, and whichever of its unsynced writes survive, a resync makes the disks equal", async () => {
  const property = fc.property(fc.array(anyStep, { maxLength: 120, size: "max" }), (steps) => {
    const record = createInSync();
    const primary = new Array<number>(GRANULES).fill(0);
    let [cached, durable] = [[...primary], [...primary]];
    let stored = { session: "a", epoch: 1, isWriter: false };
    let [session, epoch, committed] = ["a", 2, 1];
    let uncopied: number[] = [];
    let inFlight: { readonly epoch: number; readonly granule: number; readonly value: number }[] = [];
    record.setEpoch(epoch);
    for (const [index, step] of steps.entries()) {
      if ("granule" in step) {
        primary[step.granule] = index + 1;
        record.mark(0, step.granule * GRANULE_BYTES, 1);
        inFlight.push({ epoch, granule: step.granule, value: index + 1 });
      } else if ("written" in step) {
        step.written.forEach((each) => (durable[each] = cached[each] ?? 0));
        [cached, inFlight, session, epoch, committed] = [[...durable], [], `s${index}`, 0, 0];
        expect(haveCommonPosition(record.positions, [stored])).toBe(true);
        uncopied = listMarked(record.merge(session, new Map([[0, mapOf()]])).get(0)) ?? [];
        expect(primary.filter((value, each) => value !== cached[each] && !uncopied.includes(each))).toEqual([]);
      } else if (step.tag === "copy") {
        inFlight.push(...uncopied.splice(0, 4).map((each) => ({ epoch, granule: each, value: primary[each] ?? 0 })));
      } else if (step.tag === "endEpoch" && uncopied.length === 0) {
        epoch += 1;
        record.setEpoch(epoch);
      } else if (step.tag === "commit") {
        committed = Math.max(0, Math.min(committed + 1, epoch - 1));
        inFlight.filter((each) => each.epoch <= committed).forEach((each) => (cached[each.granule] = each.value));
        inFlight = inFlight.filter((each) => each.epoch > committed);
      } else if (step.tag === "sync") {
        [durable, stored] = [[...cached], { session, epoch: committed, isWriter: false }];
      } else if (step.tag === "confirm") {
        record.confirm(stored.session, stored.epoch);
      }
      // The record retains the positions of only a few resyncs that the standby has not stored.
      fc.pre(record.positions.length < 8);
    }
  });
  await fc.assert(property, { numRuns: 500, seed: 1 });
});
