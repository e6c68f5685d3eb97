/**
 * Verification planner: decides which part of the guest is compared with its standby next, and how to treat differences. Pure:
 * it takes the result of a comparison, and returns the next state and the units to copy again. A unit is a page of memory, or
 * 64 KiB of a disk.
 *
 *   unseen --equal--> done          suspect --equal--> done            copiedAgain --equal--> done, and it was a fault
 *          --differs-> suspect              --differs-> copiedAgain                --differs-> done, and the standby is wrong
 *
 * A difference is a fault only if seen twice. A range that the guest has discarded has no defined content and may differ: it
 * is copied again, so that it counts the next time. If the guest wrote to a unit during a comparison (`isCertain` is false), a
 * difference is inconclusive and the unit is compared again. If that keeps happening, it is copied again as well: a unit that is
 * equal only after the copy was a fault, and one that is never equal counts as unknown.
 */
import { type VerifiedPart, verifiedUnitBytes } from "../../core/frames.ts";

export type VerifiedArea = {
  /** The area's number in frames. */
  readonly area: number;
  /** The area's name in faults. */
  readonly component: "memory" | `disk/${string}`;
  readonly bytes: number;
};

export type AreaFindings = {
  /** The bytes in which the standby differed from the guest. */
  readonly differingBytes: number;
  /** The bytes that still differed after they were copied again. */
  readonly leftBytes: number;
  /** The bytes that the guest wrote to during every comparison, so that the result is unknown. */
  readonly unknownBytes: number;
};

type Doubt = {
  /** `copiedUncertain`: it differed in every comparison, but the guest wrote to it each time. */
  readonly stage: "suspect" | "copiedAgain" | "copiedUncertain";
  readonly looksCount: number;
};

export type VerificationState = {
  readonly areas: readonly VerifiedArea[];
  readonly findings: readonly AreaFindings[];
  /** The index in `areas` of the area that is being compared. */
  readonly index: number;
  /** The area has been compared up to this offset, apart from the suspect units. */
  readonly offset: number;
  /** The suspect units, by their offsets. */
  readonly doubts: ReadonlyMap<number, Doubt>;
};

export type Difference = {
  readonly offset: number;
  /** False if the guest wrote to the unit meanwhile, which may explain the difference. */
  readonly isCertain: boolean;
  readonly isDiscarded: boolean;
};

export type Look = {
  readonly part: VerifiedPart;
  /** The bytes compared from the beginning of the part; the standby may have had no time for the rest. */
  readonly comparedBytes: number;
  readonly differences: readonly Difference[];
};

const NOTHING: AreaFindings = { differingBytes: 0, leftBytes: 0, unknownBytes: 0 };
/**
 * Limits what one comparison copies again, because that happens while the guest is paused, or competes with its disk writes.
 */
const COPIED_AT_ONCE_BYTES = 4 * 1024 * 1024;
/** Number of comparisons of a unit that the guest keeps writing to, before it is copied again or counted as unknown. */
const LOOKS_MAX = 8;

export function startVerification(areas: readonly VerifiedArea[]): VerificationState {
  const state = { areas, findings: areas.map(() => NOTHING), index: 0, offset: 0, doubts: new Map<number, Doubt>() };
  return skipFinished(state);
}

/**
 * Returns the next part, of at most `bytesMax`: from the first suspect on, or else the next unseen part. Returns
 * undefined when all was compared.
 */
export function planPart(state: VerificationState, bytesMax: number): VerifiedPart | undefined {
  const current = state.areas[state.index];
  if (current === undefined) {
    return undefined;
  }
  const { area, bytes } = current;
  if (state.doubts.size === 0) {
    return { area, offset: state.offset, bytes: Math.min(bytesMax, bytes - state.offset) };
  }
  const offsets = [...state.doubts.keys()];
  const offset = offsets.reduce((least, each) => Math.min(least, each));
  const end = Math.min(bytes, offsets.reduce((most, each) => Math.max(most, each)) + verifiedUnitBytes(area));
  return { area, offset, bytes: Math.min(bytesMax, end - offset) };
}

/** `copyAgain`: the offsets of units that the standby is to get once more. */
export function noteLook(
  state: VerificationState,
  { part, comparedBytes, differences }: Look,
): { readonly state: VerificationState; readonly copyAgain: readonly number[] } {
  const current = state.areas[state.index];
  if (current === undefined) {
    return { state, copyAgain: [] };
  }
  const unitBytes = verifiedUnitBytes(part.area);
  const end = part.offset + comparedBytes;
  const judged = new JudgedUnits(state, unitBytes, current.bytes);
  const differing = new Set(differences.map(({ offset }) => offset));
  for (const offset of state.doubts.keys()) {
    if (offset >= part.offset && offset < end && !differing.has(offset)) {
      judged.noteEqual(offset);
    }
  }
  for (const difference of differences) {
    judged.note(difference);
  }
  const findings = state.findings.map((each, index) => (index === state.index ? judged.findings : each));
  const after = { ...state, findings, doubts: judged.doubts, offset: Math.max(state.offset, end) };
  return { state: skipFinished(after), copyAgain: judged.copyAgain };
}

/** Collects the changes of one comparison. It is mutable, but never leaves `noteLook`. */
class JudgedUnits {
  readonly doubts: Map<number, Doubt>;
  readonly copyAgain: number[] = [];
  findings: AreaFindings;
  readonly #unitBytes: number;
  readonly #areaBytes: number;

  constructor({ doubts, findings, index }: VerificationState, unitBytes: number, areaBytes: number) {
    this.doubts = new Map(doubts);
    this.findings = findings[index] ?? NOTHING;
    this.#unitBytes = unitBytes;
    this.#areaBytes = areaBytes;
  }

  noteEqual(offset: number): void {
    if (this.doubts.get(offset)?.stage === "copiedUncertain") {
      this.#add("differingBytes", offset);
    }
    this.doubts.delete(offset);
  }

  note({ offset, isCertain, isDiscarded }: Difference): void {
    const { stage, looksCount } = this.doubts.get(offset) ?? { stage: "unseen", looksCount: 0 };
    if (!isCertain) {
      this.#lookAgain(offset, stage === "unseen" ? "suspect" : stage, looksCount + 1);
    } else if (stage === "copiedAgain") {
      this.doubts.delete(offset);
      this.#add("leftBytes", offset);
    } else if (isDiscarded && this.#hasRoom()) {
      this.copyAgain.push(offset);
      this.doubts.set(offset, { stage: "suspect", looksCount });
    } else if (stage !== "unseen" && !isDiscarded && this.#hasRoom()) {
      this.copyAgain.push(offset);
      this.doubts.set(offset, { stage: "copiedAgain", looksCount: 0 });
      this.#add("differingBytes", offset);
    } else {
      this.doubts.set(offset, { stage: "suspect", looksCount });
    }
  }

  #lookAgain(offset: number, stage: Doubt["stage"], looksCount: number): void {
    if (looksCount < LOOKS_MAX) {
      this.doubts.set(offset, { stage, looksCount });
    } else if (stage === "suspect" && this.#hasRoom()) {
      this.copyAgain.push(offset);
      this.doubts.set(offset, { stage: "copiedUncertain", looksCount: 0 });
    } else {
      this.doubts.delete(offset);
      this.#add("unknownBytes", offset);
    }
  }

  #hasRoom(): boolean {
    return (this.copyAgain.length + 1) * this.#unitBytes <= COPIED_AT_ONCE_BYTES;
  }

  #add(field: keyof AreaFindings, offset: number): void {
    const bytes = Math.min(this.#unitBytes, this.#areaBytes - offset);
    this.findings = { ...this.findings, [field]: this.findings[field] + bytes };
  }
}

function skipFinished(state: VerificationState): VerificationState {
  const current = state.areas[state.index];
  return current !== undefined && state.doubts.size === 0 && state.offset >= current.bytes
    ? skipFinished({ ...state, index: state.index + 1, offset: 0 })
    : state;
}

export function comparedBytesOf({ areas, index, offset }: VerificationState): number {
  return areas.slice(0, index).reduce((sum, { bytes }) => sum + bytes, offset);
}

export function percentVerified(state: VerificationState): number {
  const totalBytes = state.areas.reduce((sum, { bytes }) => sum + bytes, 0);
  return totalBytes === 0 ? 100 : Math.floor((100 * comparedBytesOf(state)) / totalBytes);
}
