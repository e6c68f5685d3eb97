import { expect, test } from "@jest/globals";
import { claimBytesFor, diskBytesFor } from "./volume-overhead.ts";

const MIB = 2 ** 20;
const sizes = [
  ...Array.from({ length: 5_000 }, (_, index) => (index + 22) * MIB),
  ...[400e6, 1e9, 10e9, 2e12, 100 * 2 ** 30, 2 ** 44],
];

test.each(["Filesystem", "Block"])("a %s claim gets the largest disk that needs no larger claim", (mode) => {
  const isLargestFit = (claim: number, disk: number): boolean =>
    claimBytesFor(disk, mode) <= claim && claimBytesFor(disk + MIB, mode) > claim;
  expect(sizes.filter((claim) => !isLargestFit(claim, diskBytesFor(claim, mode))).slice(0, 5)).toEqual([]);
});

test.each([
  [10, 0],
  [400, 358],
  [10_240, 9_216],
])("a Filesystem claim of %i MiB holds a disk of %i MiB", (claim, disk) => {
  expect(diskBytesFor(claim * MIB, "Filesystem")).toBe(disk * MIB);
});
