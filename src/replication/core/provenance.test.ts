import { expect, test } from "@jest/globals";
import { aProvenance, decideVerificationNeed, isLegacyStandby, deriveProvenance } from "./provenance.ts";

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

test("volumes without a record are not Compared, and a record without a generation was no primary's", () => {
  expect(deriveProvenance(undefined, "boot")).toEqual({ proof: "Recorded", boot: "boot", sharedSerial: 0 });
  expect(deriveProvenance({ serial: 9 }, "boot").proof).toBe("LegacyStandby");
});

test("a stored provenance is read with its dispute and the peer's serial", () => {
  const disputed = [{ disk: "data", offset: 65_536, bytes: 512 }];
  const stored = { proof: "Disputed", disputed, boot: "boot", sharedSerial: 5, primary: { lineage: "a", serial: 3 } };
  expect(aProvenance({ ...stored, ofLaterRelease: true }, "provenance")).toEqual(stored);
});
