import { expect, test } from "@jest/globals";
import { encodeVerification } from "./protected-vm-status.ts";

const ended = (at: string): { readonly last: NonNullable<Parameters<typeof encodeVerification>[0]>["last"] } => ({
  last: { at, epoch: 7, comparedBytes: 4096, differingBytes: 0, leftBytes: 0, unknownBytes: 0 },
});
const [early, late] = [ended("2026-01-31T08:30:00Z"), ended("2026-01-31T09:30:00Z")];

test.each([
  { when: "there never was one", reported: undefined, previous: undefined, shows: undefined },
  { when: "the first one is under way", reported: { percent: 4 }, previous: undefined, shows: { percent: 4 } },
  { when: "a later one has ended", reported: late, previous: early, shows: late },
  { when: "the guest's new side knows an older one", reported: early, previous: late, shows: late },
  { when: "the guest's new side knows none", reported: undefined, previous: { percent: 4, ...late }, shows: late },
])("the last verification stays: $when", ({ reported, previous, shows }) => {
  expect(encodeVerification(reported, previous)).toEqual(shows === undefined ? {} : { verification: shows });
});

test("a verification under a clock that was ahead does not hide later ones", () => {
  expect(encodeVerification(late, ended("2027-01-31T08:30:00Z"), "2026-01-31T09:31:00Z")).toEqual({
    verification: late,
  });
});
