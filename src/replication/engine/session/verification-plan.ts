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
 *
 * That applies to the units that may be overwritten. Any other difference is only counted, and is disputed once it was seen twice.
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

type Suspect = {
  /**
   * `copiedUncertain`: it differed in every comparison, but the guest wrote to it each time. `certain`: it may not be copied,
   * and the guest did not write to it during the last comparison.
   */
  readonly stage: "suspect" | "certain" | "copiedAgain" | "copiedUncertain";
  readonly attemptsCount: number;
};

export type VerificationState = {
  readonly areas: readonly VerifiedArea[];
  readonly findings: readonly AreaFindings[];
  /** The index in `areas` of the area that is being compared. */
  readonly index: number;
  /** The area has been compared up to this offset, apart from the suspect units. */
  readonly offset: number;
  /** The suspect units, by their offsets. */
  readonly suspects: ReadonlyMap<number, Suspect>;
};

export type Difference = {
  readonly offset: number;
  /** False if the guest wrote to the unit meanwhile, which may explain the difference. */
  readonly isCertain: boolean;
  readonly isDiscarded: boolean;
  /** False if the standby's data must not be overwritten. */
  readonly mayCopy: boolean;
};

export type PartComparison = {
  readonly part: VerifiedPart;
  /** The bytes compared from the beginning of the part; the standby may have had no time for the rest. */
  readonly comparedBytes: number;
  readonly differences: readonly Difference[];
};

const NO_FINDINGS: AreaFindings = { differingBytes: 0, leftBytes: 0, unknownBytes: 0 };
/**
 * Limits what one comparison copies again, because that happens while the guest is paused, or competes with its disk writes.
 */
const COPIED_AT_ONCE_BYTES = 4 * 1024 * 1024;
/** Number of comparisons of a unit that the guest keeps writing to, before it is copied again or counted as unknown. */
const ATTEMPTS_MAX = 8;

export function startVerification(areas: readonly VerifiedArea[]): VerificationState {
  const state = {
    areas,
    findings: areas.map(() => NO_FINDINGS),
    index: 0,
    offset: 0,
    suspects: new Map<number, Suspect>(),
  };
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
  if (state.suspects.size === 0) {
    return { area, offset: state.offset, bytes: Math.min(bytesMax, bytes - state.offset) };
  }
  const offsets = [...state.suspects.keys()];
  const offset = offsets.reduce((min, each) => Math.min(min, each));
  const end = Math.min(bytes, offsets.reduce((max, each) => Math.max(max, each)) + verifiedUnitBytes(area));
  return { area, offset, bytes: Math.min(bytesMax, end - offset) };
}

/** `copyAgain`: the offsets of units that the standby is to get once more. `disputed`: of those that differ, and stay so. */
export function recordComparison(
  state: VerificationState,
  { part, comparedBytes, differences }: PartComparison,
): { readonly state: VerificationState; readonly copyAgain: readonly number[]; readonly disputed: readonly number[] } {
  const current = state.areas[state.index];
  if (current === undefined) {
    return { state, copyAgain: [], disputed: [] };
  }
  const unitBytes = verifiedUnitBytes(part.area);
  const end = part.offset + comparedBytes;
  const evaluation = new UnitEvaluation(state, unitBytes, current.bytes);
  const differing = new Set(differences.map(({ offset }) => offset));
  for (const offset of state.suspects.keys()) {
    if (offset >= part.offset && offset < end && !differing.has(offset)) {
      evaluation.recordEqual(offset);
    }
  }
  for (const difference of differences) {
    if (difference.mayCopy) {
      evaluation.recordDifference(difference);
    } else {
      evaluation.countDifference(difference);
    }
  }
  const findings = state.findings.map((each, index) => (index === state.index ? evaluation.findings : each));
  const after = { ...state, findings, suspects: evaluation.suspects, offset: Math.max(state.offset, end) };
  return { state: skipFinished(after), copyAgain: evaluation.copyAgain, disputed: evaluation.disputed };
}

/** Collects the changes of one comparison. It is mutable, but never leaves `recordComparison`. */
class UnitEvaluation {
  readonly suspects: Map<number, Suspect>;
  readonly copyAgain: number[] = [];
  readonly disputed: number[] = [];
  findings: AreaFindings;
  readonly #unitBytes: number;
  readonly #areaBytes: number;
  readonly #verifiedOffset: number;

  constructor({ suspects, findings, index, offset }: VerificationState, unitBytes: number, areaBytes: number) {
    this.suspects = new Map(suspects);
    this.findings = findings[index] ?? NO_FINDINGS;
    this.#unitBytes = unitBytes;
    this.#areaBytes = areaBytes;
    this.#verifiedOffset = offset;
  }

  recordEqual(offset: number): void {
    if (this.suspects.get(offset)?.stage === "copiedUncertain") {
      this.#add("differingBytes", offset);
    }
    this.suspects.delete(offset);
  }

  recordDifference({ offset, isCertain, isDiscarded }: Difference): void {
    const { stage, attemptsCount } = this.suspects.get(offset) ?? { stage: "unseen", attemptsCount: 0 };
    if (!isCertain) {
      this.#retry(offset, stage === "unseen" ? "suspect" : stage, attemptsCount + 1);
    } else if (stage === "copiedAgain") {
      this.suspects.delete(offset);
      this.#add("leftBytes", offset);
    } else if (isDiscarded && this.#hasCapacity()) {
      this.copyAgain.push(offset);
      this.suspects.set(offset, { stage: "suspect", attemptsCount });
    } else if (stage !== "unseen" && !isDiscarded && this.#hasCapacity()) {
      this.copyAgain.push(offset);
      this.suspects.set(offset, { stage: "copiedAgain", attemptsCount: 0 });
      this.#add("differingBytes", offset);
    } else {
      this.suspects.set(offset, { stage: "suspect", attemptsCount });
    }
  }

  /** A part that begins at a suspect may include units that were already counted, which are those before the verified offset. */
  countDifference({ offset, isCertain }: Difference): void {
    const suspect = this.suspects.get(offset);
    if (suspect === undefined && offset < this.#verifiedOffset) {
      return;
    }
    const attemptsCount = (suspect?.attemptsCount ?? 0) + 1;
    this.suspects.delete(offset);
    if (isCertain && suspect?.stage === "certain") {
      this.disputed.push(offset);
      this.#add("differingBytes", offset);
      this.#add("leftBytes", offset);
    } else if (attemptsCount >= 2 * ATTEMPTS_MAX) {
      this.#add("unknownBytes", offset);
    } else {
      this.suspects.set(offset, { stage: isCertain ? "certain" : "suspect", attemptsCount });
    }
  }

  #retry(offset: number, stage: Suspect["stage"], attemptsCount: number): void {
    if (attemptsCount < ATTEMPTS_MAX) {
      this.suspects.set(offset, { stage, attemptsCount });
    } else if (stage === "suspect" && this.#hasCapacity()) {
      this.copyAgain.push(offset);
      this.suspects.set(offset, { stage: "copiedUncertain", attemptsCount: 0 });
    } else {
      this.suspects.delete(offset);
      this.#add("unknownBytes", offset);
    }
  }

  #hasCapacity(): boolean {
    return (this.copyAgain.length + 1) * this.#unitBytes <= COPIED_AT_ONCE_BYTES;
  }

  #add(field: keyof AreaFindings, offset: number): void {
    const bytes = Math.min(this.#unitBytes, this.#areaBytes - offset);
    this.findings = { ...this.findings, [field]: this.findings[field] + bytes };
  }
}

function skipFinished(state: VerificationState): VerificationState {
  const current = state.areas[state.index];
  return current !== undefined && state.suspects.size === 0 && state.offset >= current.bytes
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
