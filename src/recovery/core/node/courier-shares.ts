/**
 * Bandwidth shares of a node's couriers: the current limit, divided among those that have data to send.
 *
 * An idle courier is given the share that it would have if it were sending, so that it can start without a request.
 */
import type { RecoverySpec } from "../../../replication/core/journal/recovery-spec.ts";
import { isTimeZone, minuteOfDayAt, parseMinuteOfDay } from "../../../lib/time-zone.ts";

export type CourierDemand = {
  readonly guest: string;
  /** Couriers of one policy share one limit; if their specs differ, the lowest counts. */
  readonly spec: Pick<RecoverySpec, "policy" | "bandwidth" | "timeZone">;
  readonly isSending: boolean;
};

const MIB = 1024 * 1024;

/** Each guest's limit in bytes a second, or undefined for no limit. */
export function planCourierShares(
  couriers: readonly CourierDemand[],
  nowMs: number,
): ReadonlyMap<string, number | undefined> {
  const shares = [...Map.groupBy(couriers, ({ spec }) => spec.policy).values()].flatMap((sharing) => {
    const limits = sharing.flatMap(({ spec }) => findLimit(spec.bandwidth, findMinute(nowMs, spec.timeZone)) ?? []);
    const sendingCount = sharing.filter(({ isSending }) => isSending).length;
    return sharing.map(({ guest, isSending }): readonly [string, number | undefined] => [
      guest,
      limits.length === 0 ? undefined : Math.round((Math.min(...limits) * MIB) / (sendingCount + (isSending ? 0 : 1))),
    ]);
  });
  return new Map(shares);
}

/** The limit in MiB/s at this minute of the day; undefined if unlimited. */
export function findLimit(bandwidth: RecoverySpec["bandwidth"], minute: number): number | undefined {
  const hours = bandwidth?.hours?.find(({ from, to }) =>
    isWithin(minute, parseMinuteOfDay(from), parseMinuteOfDay(to)),
  );
  return (hours ?? bandwidth)?.mibPerSecond;
}

/** A window that ends before it starts spans midnight. Equal times mean the full day. */
const isWithin = (minute: number, from: number, to: number): boolean =>
  from < to ? minute >= from && minute < to : minute >= from || minute < to;

/** An operator with a newer time zone database may name a zone that this agent lacks, which must not stop the agent. */
const findMinute = (nowMs: number, timeZone: string | undefined): number =>
  minuteOfDayAt(nowMs, timeZone !== undefined && isTimeZone(timeZone) ? timeZone : undefined);
