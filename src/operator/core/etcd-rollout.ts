/**
 * etcd rollout planner: chooses the next member of the chart's etcd to replace. Each member is a separate StatefulSet
 * (see the chart), so only the operator can serialize restarts: with two of three members down, no guest can fail over.
 */
import type { ValidityPeriod } from "../../lib/certificate-expiry.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type EtcdMember = {
  readonly name: string;
  /** The StatefulSet's controller has not observed its new spec yet. */
  readonly isPending: boolean;
  /** Undefined while there is no pod, or only one that is being deleted. */
  readonly pod: EtcdPod | undefined;
};

export type EtcdPod = {
  readonly name: string;
  /** The pod's revision differs from its StatefulSet's update revision, or it may have an earlier CA. */
  readonly isOutdated: boolean;
  /** Its container runs, by its kubelet's last report. */
  readonly isRunning: boolean;
  /** Its container has exited, or cannot be created or pulled. */
  readonly isFailing: boolean;
  /** When the pod became ready; undefined while it is not ready. */
  readonly readySinceMs: number | undefined;
};

/** After a member has been ready for this long, it has caught up with what it missed while it was away. */
export const ETCD_SETTLE_MS = 10_000;

const MEMBERS_COUNT = 3;

/** By then every kubelet has the renewed CA, and every node's clock has passed its start. */
const CA_SETTLE_MS = 3_600_000;

/**
 * True if a member may have read the predecessor of `ca`. etcd reads its CA only at startup, and refuses everyone once that expires,
 * which is after a third of the lifetime of `ca`. A member that started just after the renewal may still have got the earlier
 * file, so those are replaced too, though only after a quarter.
 */
export function mayHaveEarlierCa(
  startedAtMs: number,
  { notBeforeMs, notAfterMs }: ValidityPeriod,
  nowMs: number,
): boolean {
  const [ageMs, lifetimeMs] = [nowMs - notBeforeMs, notAfterMs - notBeforeMs];
  const doubtMs = ageMs > lifetimeMs / 4 ? lifetimeMs / 8 : 0;
  return ageMs > CA_SETTLE_MS && startedAtMs < notBeforeMs + doubtMs;
}

/**
 * The pod to evict; undefined when all are up to date, or have to settle first.
 *
 * An outdated member that does not run casts no vote, and its volume stays. It goes first, also if others are down, because the
 * update may be what repairs them all. But it may only be restarting, so it stays if the update has so far done nothing but fail.
 *
 * A member that runs may vote although it is not ready, as while its kubelet restarts. It goes only if both others have settled.
 */
export function chooseOutdatedMember(members: readonly EtcdMember[], nowMs: number): string | undefined {
  if (members.some(({ isPending }) => isPending)) {
    return undefined;
  }
  const pods = members.map(({ pod }) => pod).filter((pod) => pod !== undefined);
  const outdated = pods.filter(({ isOutdated }) => isOutdated);
  const unsettledCount = MEMBERS_COUNT - pods.filter(({ readySinceMs }) => isSettled(readySinceMs, nowMs)).length;
  if (unsettledCount === 0) {
    return outdated[0]?.name;
  }
  const updated = pods.filter(({ isOutdated }) => !isOutdated);
  const isUpdateFailing = updated.some(({ isFailing }) => isFailing) && !updated.some(isReady);
  const isDispensable = (pod: EtcdPod): boolean => !isReady(pod) && (!pod.isRunning || unsettledCount === 1);
  return isUpdateFailing ? undefined : outdated.find(isDispensable)?.name;
}

const isReady = ({ readySinceMs }: EtcdPod): boolean => readySinceMs !== undefined;

/**
 * Checks whether a member was just replaced or is about to be: each replacement briefly blocks quorum requests. A
 * member that never becomes ready does not count, because the other two keep working.
 */
export const isEtcdChanging = (members: readonly EtcdMember[], nowMs: number): boolean =>
  members.some(({ isPending, pod }) => {
    const isFresh = pod?.readySinceMs !== undefined && !isSettled(pod.readySinceMs, nowMs);
    return isPending || pod === undefined || pod.isOutdated || isFresh;
  });

const isSettled = (readySinceMs: number | undefined, nowMs: number): boolean =>
  readySinceMs !== undefined && elapsedSince(readySinceMs, nowMs) >= ETCD_SETTLE_MS;
