import { expect, test } from "@jest/globals";
import type { StandbyDiskRecord } from "../disks/disk-permits.ts";
import { areDisksAt } from "./held-disks.ts";

const held = { session: "last", epoch: 40 };
const unchanged: StandbyDiskRecord = { id: "system", changed: undefined, doubt: null };

test.each<[string, object[], Partial<StandbyDiskRecord>, boolean]>([
  ["are unchanged", [{}], {}, true],
  ["have all their last writes", [{}], { missingWrites: [] }, true],
  ["also have the position of an earlier session", [{ session: "earlier" }, {}], {}, true],
  ["were modified", [{}], { doubt: "Modified" }, false],
  ["lack one of their last writes", [{}], { doubt: "BlockDevice", missingWrites: [4096] }, false],
  ["came back with the record of an earlier epoch", [{ epoch: 39 }], {}, false],
  ["came back with the record of an earlier session", [{ session: "earlier", epoch: 90 }], {}, false],
  ["have no position", [], {}, false],
])("whether disks that %s are at the held checkpoint", (_, changes, disk, expected) => {
  const positions = changes.map((change) => ({ ...held, isWriter: false, ...change }));
  expect(areDisksAt(held, { positions, disks: [unchanged, { ...unchanged, id: "data", ...disk }] })).toBe(expected);
});
