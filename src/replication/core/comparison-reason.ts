/** Why a resync reads a whole disk, instead of copying only its recorded changes. */
import { anEnum, type ParsedBy } from "../../lib/message-parsers.ts";

export type ComparisonReason = ParsedBy<typeof aComparisonReason>;
export const aComparisonReason = anEnum(
  "NoRecord",
  "NoCommonPosition",
  "BlockDevice",
  "Replaced",
  "Modified",
  "TooManyChanges",
  "Distrusted",
);

const TEXTS: Readonly<Record<ComparisonReason, string>> = {
  NoRecord: "has no change record",
  NoCommonPosition: "has a change record from another point in time",
  BlockDevice: "is a block device, which may have been written to or exchanged before QEMU opened it",
  Replaced: "does not have its recorded content",
  Modified: "was modified or recreated after its changes were recorded",
  TooManyChanges: "has changed in too many places",
  Distrusted: "may have changes that were not recorded, after a fault or an override",
};

export const formatComparisonReason = (replica: "primary" | "standby", reason: ComparisonReason): string =>
  `the ${replica}'s volume ${TEXTS[reason]}`;

/** `reasons` has a text for each disk's ID. Disks with the same reason are listed together. */
export const formatComparisons = (reasons: Readonly<Record<string, string>>): string =>
  [...Map.groupBy(Object.keys(reasons), (id) => reasons[id] ?? "")]
    .map(([reason, ids]) => `comparing disk ${ids.join(", ")}, because ${reason}`)
    .join("; ");

/** Finds the text of {@link formatComparisons} at the end of a condition's message. */
export const findComparisons = (message: string): string | undefined => /comparing disk .*/.exec(message)?.[0];
