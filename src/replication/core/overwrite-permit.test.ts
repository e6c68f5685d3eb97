import { describe, expect, test } from "@jest/globals";
import {
  ANY_PLACE,
  aStandbyEvidence,
  mayResync,
  permitOverwrite,
  type ResyncEvidence,
  type StandbyDiskEvidence,
  type StandbyEvidence,
} from "./overwrite-permit.ts";

type Change = {
  isRequested?: boolean;
  isDisputed?: boolean;
  isStandbyLegacy?: boolean;
  primary?: Partial<ResyncEvidence["primary"]>;
  /** null: the standby has sent no evidence. */
  standby?: Partial<StandbyEvidence> | null;
  /** null: the standby does not list the disk. */
  disk?: Partial<StandbyDiskEvidence> | null;
};

const position = (epoch: number, isWriter: boolean, session = "1.a.1") => ({ session, epoch, isWriter });

/** By default, the standby's node has rebooted, and its Block volume is compared. */
function evidenceOf({ isRequested = false, isDisputed = false, isStandbyLegacy = false, ...change }: Change = {}) {
  const rebooted = {
    id: "data",
    content: "Recognized",
    isRecorded: true,
    doubt: "BlockDevice",
    missingWrites: [],
    touchesDispute: false,
  } as const;
  const disk = change.disk === null ? undefined : { ...rebooted, ...change.disk };
  const standby = { isConsistent: true, syncedVersion: 4, positions: [position(9, false)], ...change.standby, disk };
  const primary = {
    isRecorded: true,
    positions: [position(9, true)],
    syncedVersion: 4,
    hasWritten: (offset: number) => offset === 0,
    ...change.primary,
  };
  const resync = { isRequested, primary, standby: change.standby === null ? undefined : standby };
  return { isDisputed, isStandbyLegacy, resync };
}

const tookOver = { positions: [position(9, false), position(0, true, "2.b.1")] };
const noRecord = { disk: { isRecorded: false, doubt: "NoRecord" }, standby: { positions: [] } } as const;
const recorded = { record: "Granule", isDisputed: false } as const;

const UNEXPLAINED: [string, Change][] = [
  ["a reboot of the standby", {}],
  ["a switchover", { primary: tookOver, standby: { positions: [position(9, true)] } }],
  ["an interrupted comparison that both remember", { standby: { isConsistent: false } }],
  ["the loss of the standby's change record", noRecord],
  ["a change record that lacks the disk", { disk: { isRecorded: false } }],
  ["a later write to one of the standby's last sectors", { disk: { missingWrites: [0] } }],
  ["many recorded changes", { disk: { doubt: "TooManyChanges" } }],
  ["a reconnection, on a disk in a pod", { disk: { content: "Unlisted", doubt: null } }],
];

const WITH_GAP: [string, Change, string][] = [
  ["a power loss of the primary", { primary: { isRecorded: false } }, "PrimaryUnrecorded"],
  ["a power loss of the former primary", { ...noRecord, primary: tookOver }, "StandbyUnrecorded"],
  [
    "the same with an old position",
    { disk: noRecord.disk, primary: tookOver, standby: { positions: [position(9, true)] } },
    "StandbyUnrecorded",
  ],
  ["a revert of the standby's server", { standby: { positions: [position(3, false)] } }, "StandbyBehind"],
  ["a missed resync", { ...noRecord, standby: { positions: [], syncedVersion: 2 } }, "StandbyBehind"],
  ["an interrupted resync", { ...noRecord, standby: { positions: [], isConsistent: false } }, "Interrupted"],
  ["the addition of a disk", { disk: null }, "NoCopy"],
  [
    "the loss of the standby's records",
    { disk: { ...noRecord.disk, content: "Unlisted" }, standby: { positions: [], syncedVersion: 0 } },
    "NoCopy",
  ],
];

const WITHOUT_GAP: [string, Change, string][] = [
  ["a write by another program", { disk: { doubt: "Modified" } }, "StandbyAltered"],
  ["an exchange of the volume", { disk: { doubt: "Replaced" } }, "StandbyAltered"],
  ["the loss of one of those sectors", { disk: { missingWrites: [0, 512] } }, "StandbyAltered"],
  ["a disk fault", { disk: { doubt: "Distrusted" } }, "StandbyAltered"],
  ["an upgrade from 0.3.0", { isStandbyLegacy: true }, "LegacyStandby"],
];

describe("a resync", () => {
  test.each(UNEXPLAINED)("after %s overwrites only what a record lists", (_event, change) => {
    expect(permitOverwrite(evidenceOf(change), ANY_PLACE)).toBeUndefined();
    expect(permitOverwrite(evidenceOf(change), recorded)).toBe("Recorded");
    expect(mayResync(evidenceOf({ ...change, isDisputed: true }), false)).toBe(true);
  });

  test("of a standby that has sent no evidence overwrites only what a record lists", () => {
    const evidence = evidenceOf({ standby: null });
    expect([ANY_PLACE, recorded].map((place) => permitOverwrite(evidence, place))).toEqual([undefined, "Recorded"]);
  });

  test.each([...WITH_GAP, ...WITHOUT_GAP])(
    "after %s overwrites everything, unless the disk is in dispute",
    (...row) => {
      const [, change, proof] = row;
      expect(permitOverwrite(evidenceOf(change), ANY_PLACE)).toBe(proof);
      expect(permitOverwrite(evidenceOf({ ...change, isDisputed: true }), ANY_PLACE)).toBeUndefined();
      expect(mayResync(evidenceOf(change), true)).toBe(true);
    },
  );

  test.each(WITH_GAP)("after %s does not begin in a dispute", (_event, change) => {
    expect(mayResync(evidenceOf({ ...change, isDisputed: true }), false)).toBe(false);
  });

  test.each(WITHOUT_GAP)("after %s begins in a dispute", (_event, change) => {
    expect(mayResync(evidenceOf({ ...change, isDisputed: true }), false)).toBe(true);
  });

  test.each<[string, Change, string]>([
    ["that a person has requested", { isRequested: true }, "Requested"],
    ["to a lost volume", { disk: { content: "Lost" } }, "NoCopy"],
  ])("%s overwrites disputed data too", (_what, change, proof) => {
    const evidence = evidenceOf({ ...change, isDisputed: true, primary: { isRecorded: false } });
    expect(permitOverwrite(evidence, { record: "None", isDisputed: true })).toBe(proof);
    expect(mayResync(evidence, true)).toBe(true);
  });

  test("in a dispute copies recorded changes, and does not begin if the sectors of one in a disputed range are not known", () => {
    const evidence = evidenceOf({ isDisputed: true });
    expect(permitOverwrite(evidence, recorded)).toBe("Recorded");
    expect(permitOverwrite(evidence, { ...recorded, isDisputed: true })).toBeUndefined();
    expect(permitOverwrite(evidence, { record: "Sectors", isDisputed: true })).toBe("Recorded");
    expect(mayResync(evidence, true)).toBe(false);
    expect(mayResync(evidenceOf({ isDisputed: true, disk: { touchesDispute: true } }), false)).toBe(false);
  });

  test("without a dispute always begins", () => {
    expect(mayResync(evidenceOf(), true)).toBe(true);
  });
});

test("a verification repairs only a trimmed place, or a standby of 0.3.0", () => {
  const evidence = { resync: undefined, isDisputed: false, isStandbyLegacy: false };
  expect(permitOverwrite(evidence, ANY_PLACE)).toBeUndefined();
  expect(permitOverwrite(evidence, recorded)).toBe("Recorded");
  expect(permitOverwrite({ ...evidence, isStandbyLegacy: true }, ANY_PLACE)).toBe("LegacyStandby");
});

test("a place about which nothing is known is neither recorded nor disputed", () => {
  expect(ANY_PLACE).toEqual({ record: "None", isDisputed: false });
});

test.each(["Recognized", "Lost", "Unlisted"])("a standby's evidence with a %s volume is parsed whole", (content) => {
  const disk = {
    id: "data",
    content,
    isRecorded: false,
    doubt: null,
    missingWrites: [512],
    touchesDispute: false,
  };
  const evidence = { isConsistent: true, syncedVersion: 4, positions: [position(9, false)], disks: [disk] };
  expect(aStandbyEvidence(evidence, "evidence")).toEqual(evidence);
});
