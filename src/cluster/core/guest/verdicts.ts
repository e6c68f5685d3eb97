/** Conversion of verdicts into status conditions. */
import type { Condition } from "../../../api/conditions.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type Verdict<Reason extends string = string> = {
  readonly status: Condition["status"];
  readonly reason: Reason;
  readonly message: string;
};

export type ConditionsContext = {
  /** The conditions as they were last written. */
  readonly previous: readonly Condition[] | undefined;
  readonly generation: number | undefined;
  readonly nowMs: number;
};

/** The conditions come in the order of `verdicts`. The time of a condition changes only together with its status. */
export function encodeConditions(
  { previous, generation, nowMs }: ConditionsContext,
  verdicts: Readonly<Record<string, Verdict>>,
): Condition[] {
  const now = encodeTime(nowMs);
  return Object.entries(verdicts).map(([type, { status, reason, message }]) => {
    const before = previous?.find((condition) => condition.type === type);
    return {
      type,
      status,
      ...omitUndefined({ observedGeneration: generation }),
      lastTransitionTime: before?.status === status ? before.lastTransitionTime : now,
      reason,
      message,
    };
  });
}
