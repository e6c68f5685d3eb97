/**
 * Sites and operators learn that a point is damaged as a failed test with a fixed prefix. Earlier releases reject unknown fields, but
 * already skip a point whose test has failed.
 */
import { type PointSummary } from "../../../replication/core/journal/recovery-order.ts";

const PREFIX = "damaged: ";

export const encodeDamageNotice = (at: string, problem: string): NonNullable<PointSummary["test"]> => ({
  at,
  passed: false,
  message: PREFIX + problem,
});

export const isDamageNotice = (test: PointSummary["test"]): boolean =>
  test?.passed === false && test.message.startsWith(PREFIX);
