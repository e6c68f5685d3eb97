import { expect, test } from "@jest/globals";
import { decideVerificationPolicy, deriveProvenance } from "./provenance.ts";

test.each([
  ["Compared", "Compared", "none", true],
  ["Compared", "Recorded", "advised", true],
  ["Recorded", "Compared", "advised", false],
  ["Recorded", "Recorded", "advised", true],
  ["LegacyPrimary", "LegacyStandby", "required", true],
  ["LegacyPrimary", "LegacyPrimary", "required", true],
  ["LegacyStandby", "LegacyPrimary", "advised", false],
  ["Disputed", "Recorded", "none", false],
  ["Recorded", "Disputed", "required", true],
  ["LegacyPrimary", undefined, "none", true],
  ["LegacyStandby", undefined, "none", false],
] as const)(
  "a primary that is %s with a standby that is %s: need %s, repair %s",
  (primary, standby, need, mayRepairDisks) => {
    expect(decideVerificationPolicy(primary, standby)).toEqual({ need, mayRepairDisks });
  },
);

test.each([
  ["Compared", "Recorded"],
  ["LegacyStandby", "LegacyStandby"],
  ["Disputed", "Disputed"],
] as const)("a replica that was %s is %s after a reboot", (proof, expected) => {
  const record = { serial: 9, provenance: { proof, boot: "first", sharedSerial: 5 } };
  expect(deriveProvenance(record, "first")).toEqual(record.provenance);
  expect(deriveProvenance(record, "second")).toEqual({ proof: expected, boot: "second", sharedSerial: 5 });
});

test("a record of 0.3.0 proves only the replica's last role", () => {
  const proofOf = (isOwner: boolean) => deriveProvenance({ serial: 9, generation: { isOwner } }, "boot").proof;
  expect([proofOf(true), proofOf(false)]).toEqual(["LegacyPrimary", "LegacyStandby"]);
});
