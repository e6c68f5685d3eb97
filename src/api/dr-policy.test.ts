import { describe, expect, test } from "@jest/globals";
import { expectAccepted, expectChange, expectRefused } from "../../test/fixtures/api/validators.ts";
import { buildDrPolicy } from "../../test/fixtures/cluster/resources.ts";
import { drPolicyRows } from "../../test/fixtures/api/dr-policy-rows.ts";
import { parseDrPolicy, drPolicyResource } from "./dr-policy.ts";

describe("zod and the CRD accept", () => {
  test.each(drPolicyRows.accepted)("$when", ({ object }) => {
    expectAccepted(drPolicyResource, parseDrPolicy, object);
  });
});

describe("zod and the CRD refuse", () => {
  test.each(drPolicyRows.refused)("$when", ({ spec, status, path, message }) => {
    expectRefused(drPolicyResource, parseDrPolicy, buildDrPolicy(spec, status), { path, message });
  });
});

describe("the CRD's transition rules:", () => {
  test.each(drPolicyRows.changes)("$when", ({ before, after, refused }) => {
    expectChange(drPolicyResource, {
      before: buildDrPolicy(before),
      after: buildDrPolicy(after),
      refused,
    });
  });
});

test("by default the RPO is one minute and a superseded guest is stopped", () => {
  expect(parseDrPolicy(buildDrPolicy(), "object").spec).toMatchObject({
    recoveryPointObjectiveSeconds: 60,
    whenSuperseded: "Stop",
  });
});
