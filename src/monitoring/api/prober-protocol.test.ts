import { expect, test } from "@jest/globals";
import { parseProbeResults } from "./prober-protocol.ts";

test.each([
  ["ageMs", { ageMs: 1e15 }],
  ["ms", { ms: 1e308 }],
  ["phases.connect", { phases: { connect: 1e308 } }],
])("a sample with an impossible %s is refused", (field, fields) => {
  const samples = [{ ageMs: 1, ms: 1, phases: {}, roundTripsCount: 1, ...fields }];
  expect(() => parseProbeResults({ targets: [{ id: "a", samples }], paths: [] }, "it")).toThrow(`samples[0].${field}:`);
});
