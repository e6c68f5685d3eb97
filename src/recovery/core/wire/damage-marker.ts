/**
 * Damage marker: a damaged point is reported to sites and operators as a failed test with a fixed prefix. The wire
 * has no field for damage, and every reader skips a point whose test has failed.
 */
import type { PointSummary } from "../../../replication/core/journal/recovery-spec.ts";

const PREFIX = "damaged: ";

export const encodeDamageMarker = (at: string, problem: string): NonNullable<PointSummary["test"]> => ({
  at,
  passed: false,
  message: PREFIX + problem,
});

export const isDamageMarker = (test: PointSummary["test"]): boolean =>
  test?.passed === false && test.message.startsWith(PREFIX);
