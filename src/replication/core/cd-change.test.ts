import { expect, test } from "@jest/globals";
import {
  type CdFacts,
  type CdStep,
  decideCdStep,
  findCdSpaceProblem,
  findMissingCd,
  isCdId,
  listUnusedCds,
} from "./cd-change.ts";

const idOf = (claim: string, digit = "0"): string => `${claim}.${digit.repeat(64)}`;
const [OLD, NEW, REWRITTEN] = [idOf("old"), idOf("new"), idOf("new", "1")];
const GIB = 2 ** 30;

const ready: CdFacts = {
  request: { claim: "new" },
  inserted: OLD,
  stored: [OLD, NEW],
  peerStored: [OLD, NEW],
  state: "protected",
  canRunAlone: true,
};

test.each<[string, Partial<CdFacts>, CdStep]>([
  ["both replicas have the image", {}, { tag: "change", id: NEW }],
  ["it is in the drive", { inserted: NEW }, { tag: "none" }],
  ["the drive is empty, as requested", { request: {}, inserted: undefined }, { tag: "none" }],
  ["an ejection needs no image", { request: {}, peerStored: [] }, { tag: "change", id: undefined }],
  ["the primary lacks the image", { stored: [OLD] }, { tag: "wait", for: "image" }],
  ["the standby lacks it", { peerStored: [OLD] }, { tag: "wait", for: "standby" }],
  ["the standby has other content of that claim", { peerStored: [REWRITTEN] }, { tag: "wait", for: "standby" }],
  ["there is no standby", { state: "alone", peerStored: undefined, canRunAlone: false }, { tag: "change", id: NEW }],
  ["the VM could not run alone", { canRunAlone: false }, { tag: "wait", for: "quorum" }],
])("the next step if %s", (_, facts, step) => {
  expect(decideCdStep({ ...ready, ...facts })).toEqual(step);
});

test.each(["syncing", "declaring", "arbitrating", "handingOver", "diverged", "booting"])(
  "nothing changes in the state %s",
  (state) => {
    expect(decideCdStep({ ...ready, state })).toEqual({ tag: "wait", for: "resync" });
  },
);

test("a primary needs any image of the requested claim", () => {
  expect(findMissingCd({ ...ready, stored: [OLD] }, undefined)).toEqual({ claim: "new" });
  expect(findMissingCd({ ...ready, stored: [OLD, REWRITTEN] }, undefined)).toBeUndefined();
  expect(findMissingCd({ ...ready, request: {}, stored: [] }, undefined)).toBeUndefined();
});

test("a standby needs the primary's CD first, and then the primary's copy of the next", () => {
  const primary = { inserted: OLD };
  expect(findMissingCd({ ...ready, stored: [] }, primary)).toEqual({ claim: "old", id: OLD, isInserted: true });
  expect(findMissingCd({ ...ready, stored: [OLD, REWRITTEN] }, primary)).toEqual({
    claim: "new",
    id: NEW,
    isInserted: false,
  });
  expect(findMissingCd({ ...ready, stored: [], peerStored: undefined }, { inserted: undefined })).toEqual({
    claim: "new",
  });
  expect(findMissingCd({ ...ready, stored: [NEW] }, { inserted: NEW })).toBeUndefined();
});

test("an image stays while it is requested, or in a drive", () => {
  const stored = [OLD, NEW, idOf("peer"), idOf("earlier")];
  expect(listUnusedCds({ ...ready, stored }, [OLD, idOf("peer"), undefined])).toEqual([idOf("earlier")]);
});

test("a copy leaves a fifth of the node's disk free", () => {
  const disk = { freeBytes: 25 * GIB, totalBytes: 100 * GIB };
  expect(findCdSpaceProblem({ bytes: 5 * GIB }, disk)).toBeUndefined();
  expect(findCdSpaceProblem({ bytes: 6 * GIB }, disk)).toContain("free 1024 MiB");
  const large = { freeBytes: 1_000 * GIB, totalBytes: 1_000 * GIB };
  expect([findCdSpaceProblem({ bytes: 64 * GIB }, large), findCdSpaceProblem({ bytes: 64 * GIB + 1 }, large)]).toEqual([
    undefined,
    expect.stringContaining("64 GiB"),
  ]);
});

test("a standby copies the CD in the drive for as long as no pod is evicted for that", () => {
  const disk = { freeBytes: 18 * GIB, totalBytes: 100 * GIB };
  expect(findCdSpaceProblem({ bytes: 3 * GIB, isInserted: true }, disk)).toBeUndefined();
  expect(findCdSpaceProblem({ bytes: 4 * GIB, isInserted: true }, disk)).toMatch(/15 %.*free 1024 MiB/);
  expect(findCdSpaceProblem({ bytes: 1, isInserted: false }, disk)).toContain("20 %");
});

test("an ID names no other file", () => {
  expect([NEW, `../${NEW}`, `${NEW}/x`, "new.0", idOf("")].map(isCdId)).toEqual([true, false, false, false, false]);
});
