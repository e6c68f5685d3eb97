import { expect, test } from "@jest/globals";
import { decideVerificationNeed, isLegacyStandby, deriveProvenance } from "./provenance.ts";

test.each([
  ["Compared", "Compared", "none", false],
  ["Compared", "Recorded", "advised", false],
  ["Recorded", "Compared", "advised", false],
  ["Recorded", "Recorded", "advised", false],
  ["Recorded", "LegacyPrimary", "required", true],
  ["LegacyPrimary", "LegacyStandby", "required", true],
  ["LegacyPrimary", "LegacyPrimary", "required", false],
  ["LegacyStandby", "LegacyPrimary", "advised", false],
  ["Disputed", "Recorded", "advised", false],
  ["Disputed", "LegacyStandby", "advised", false],
  ["Recorded", "Disputed", "advised", false],
  ["LegacyPrimary", undefined, "none", false],
] as const)(
  "a primary that is %s with a standby that is %s: need %s, repair %s",
  (primary, standby, need, isRepaired) => {
    expect([decideVerificationNeed(primary, standby), isLegacyStandby(primary, standby)]).toEqual([need, isRepaired]);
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
