import { expect, test } from "@jest/globals";
import { claimBytesFor, diskBytesFor, tightClaimBytesFor, tightDiskBytesFor } from "./volume-overhead.ts";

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

test("KubeVirt enlarges no disk in its tight claim, and a tight disk needs no larger claim", () => {
  const enlarge = (claim: number): number => Math.floor(((1 - 0.055) * claim) / MIB) * MIB;
  const isWrong = (claim: number, disk: number): boolean =>
    tightClaimBytesFor(disk, "Filesystem") > claim || enlarge(tightClaimBytesFor(disk, "Filesystem")) > disk;
  expect(sizes.filter((claim) => isWrong(claim, tightDiskBytesFor(claim, "Filesystem"))).slice(0, 5)).toEqual([]);
});
