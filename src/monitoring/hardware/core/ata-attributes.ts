/** Interpretation of ATA SMART attributes. No standard defines them, so a number counts only if its name and values fit. */
import { readObjects, readPath, readText } from "../../../lib/json-merge.ts";

export type AtaAttribute = {
  readonly id: number;
  readonly name: string;
  /** The normalized value, which falls as the disk degrades. */
  readonly value: number;
  readonly threshold: number;
  readonly raw: number;
  readonly isFailing: boolean;
};

const PRISTINE = 100;
/** No disk has this many spare sectors. */
const COUNT_MAX = 2 ** 24;
/** Several vendors keep other data above the low 16 bits of the attributes 187 and 198. */
const LOW_WORD_MAX = 0xffff;
/** SandForce controllers keep a rate of corrected reads in 198, and normalize it from this value down. */
const RATE_VALUE_MAX = 120;

export function readSmartNumber(value: unknown, ...path: readonly string[]): number | undefined {
  const found = readPath(value, ...path);
  return typeof found === "number" ? found : undefined;
}

export const listAtaAttributes = (report: unknown): readonly AtaAttribute[] =>
  readObjects(report, "ata_smart_attributes", "table").map((row) => ({
    id: readSmartNumber(row, "id") ?? 0,
    name: readText(row, "name") ?? "",
    value: readSmartNumber(row, "value") ?? PRISTINE,
    threshold: readSmartNumber(row, "thresh") ?? 0,
    raw: readRaw(row),
    isFailing: readText(row, "when_failed") === "now",
  }));

/** Vendors pack several numbers into `value`. The text begins with the one that the attribute is named for. */
function readRaw(row: unknown): number {
  const leading = /^(0x[\da-f]+|\d+)/.exec(readText(row, "raw", "string") ?? "")?.[0];
  return Number(leading ?? readSmartNumber(row, "raw", "value"));
}

function isErrorCount({ id, name, value, raw }: AtaAttribute): boolean {
  // smartctl renames an attribute if it knows that the model counts something else there.
  if (!/Realloc|Retired|Bad_Block|Uncor|Pending_Sector/i.test(name) || !(raw < COUNT_MAX)) {
    return false;
  }
  const isPacked = raw > LOW_WORD_MAX && value >= PRISTINE;
  const isRate = value > PRISTINE && value <= RATE_VALUE_MAX;
  return ![187, 198].includes(id) || !(isPacked || isRate);
}

export const listErrorCounts = (attributes: readonly AtaAttribute[], ids: readonly number[]): readonly number[] =>
  attributes.filter((each) => ids.includes(each.id) && isErrorCount(each)).map(({ raw }) => raw);

const ENDURANCE_NAMES = /Wear_Level|Wearout|Life(time)?_?(Left|Remain|Used)|Remaining_Life/i;

/** Returns true if the attribute shows that an SSD has had all its rated writes. */
export function isEnduranceUsedUp({ id, name, value, threshold, raw, isFailing }: AtaAttribute): boolean {
  if (isFailing) {
    // For models that smartctl does not know. 202 is endurance at Micron, with this threshold, and a fatal error at Samsung.
    return ENDURANCE_NAMES.test(name) || id === 173 || (id === 202 && threshold === 1);
  }
  // Western Digital's 230 and some of Kingston's 231 count up from 0.
  const isCountingUp = id === 230 || (id === 231 && value + raw === PRISTINE);
  // 177 and 233 stop at 1. Models that use these numbers for something else leave the value at 0.
  const isAtEnd = [177, 233].includes(id) ? value === 1 : value <= 1;
  return ENDURANCE_NAMES.test(name) && isAtEnd && !isCountingUp;
}
