/**
 * How the guests of one group get recovery points of one instant.
 *
 * Their standbys are on one node, whose agent has the couriers of all. What a guest says, or in HighAvailability has written, counts
 * for others only once its standby has acknowledged it. So each engine stops to acknowledge when it cuts, and goes on when all have
 * cut: whatever one guest knows of another, the other one's point has as well.
 *
 *   engine -> agent   ready     a courier waits for a cut that is to be one with the group's others
 *   agent  -> engine  cut       to all, once all are ready; they cut, and acknowledge nothing
 *   engine -> agent   cut
 *   agent  -> engine  over      to all, once all have cut, or one does not; `why` is empty if the points belong together
 *
 * An engine that hears nothing goes on by itself, and its point is one of its own.
 */
export type GroupCutUpdate = "ready" | "cut";

export type GroupCutStep =
  /** `atMs`: the instant that all their points show. */
  | { readonly tag: "cut"; readonly atMs: number; readonly groupSize: number }
  | { readonly tag: "over"; readonly why: string };
