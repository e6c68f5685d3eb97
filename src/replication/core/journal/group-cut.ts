/**
 * Group cut protocol: mutually consistent recovery points for the guests of a group.
 *
 * Their standbys are on one node, whose agent runs all their couriers. A guest's output (in HighAvailability, its
 * writes) becomes visible to others only once its standby has acknowledged it. So each engine suspends acknowledgements
 * when it cuts, and resumes when all have cut: anything that one guest has observed of another is also in the other's
 * point.
 *
 *   engine -> agent   ready     a courier is waiting for a group cut
 *   agent  -> engine  cut       to all, once all are ready; they cut and suspend acknowledgements
 *   engine -> agent   cut
 *   agent  -> engine  over      to all, once all have cut or one has failed to; `why` is empty on success
 *
 * An engine that gets no response resumes after a timeout, and its point is independent of the group.
 */
export type GroupCutUpdate = "ready" | "cut";

export type GroupCutStep =
  /** `atMs`: the common timestamp of the points. */
  | { readonly tag: "cut"; readonly atMs: number; readonly groupSize: number }
  | { readonly tag: "over"; readonly why: string };
