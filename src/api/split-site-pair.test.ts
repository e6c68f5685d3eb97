import { describe, expect, test } from "@jest/globals";
import { expectAccepted, expectChange, expectRefused } from "../../test/fixtures/api/validators.ts";
import { buildSplitSitePair } from "../../test/fixtures/cluster/resources.ts";
import { splitSitePairRows } from "../../test/fixtures/api/split-site-pair-rows.ts";
import { parseSplitSitePair, splitSitePairResource } from "./split-site-pair.ts";

describe("zod and the CRD accept", () => {
  test.each(splitSitePairRows.accepted)("$when", ({ object }) => {
    expectAccepted(splitSitePairResource, parseSplitSitePair, object);
  });
});

describe("zod and the CRD refuse", () => {
  test.each(splitSitePairRows.refused)("$when", ({ spec, status, path, message }) => {
    expectRefused(splitSitePairResource, parseSplitSitePair, buildSplitSitePair(spec, status), { path, message });
  });
});

describe("the CRD's transition rules:", () => {
  test.each(splitSitePairRows.changes)("$when", ({ before, after, refused }) => {
    expectChange(splitSitePairResource, {
      before: buildSplitSitePair(before),
      after: buildSplitSitePair(after),
      refused,
    });
  });
});

test("the default round-trip limit is ten milliseconds", () => {
  expect(parseSplitSitePair(buildSplitSitePair(), "object").spec.maxRoundTripMs).toBe(10);
});
