/**
 * What each courier of a node may send to its vault: the limit of the hour, divided among those that have something to send.
 *
 * A courier without anything to send is told what it could have if it had, so that it need not ask before it begins.
 */
import { type RecoveryOrder } from "../../../replication/core/journal/recovery-order.ts";
import { isTimeZone, minuteOfDayAt, parseMinuteOfDay } from "../../../lib/time-zone.ts";

export type CourierDemand = {
  readonly guest: string;
  /** Couriers of one policy share one limit; if their orders differ, the lowest counts. */
  readonly order: Pick<RecoveryOrder, "policy" | "bandwidth" | "timeZone">;
  readonly isSending: boolean;
};

const MIB = 1024 * 1024;

/** Each guest's limit in bytes a second, or undefined for no limit. */
export function planCourierShares(
  couriers: readonly CourierDemand[],
  nowMs: number,
): ReadonlyMap<string, number | undefined> {
  const shares = [...Map.groupBy(couriers, ({ order }) => order.policy).values()].flatMap((sharing) => {
    const limits = sharing.flatMap(({ order }) => findLimit(order.bandwidth, findMinute(nowMs, order.timeZone)) ?? []);
    const sendingCount = sharing.filter(({ isSending }) => isSending).length;
    return sharing.map(({ guest, isSending }): readonly [string, number | undefined] => [
      guest,
      limits.length === 0 ? undefined : Math.round((Math.min(...limits) * MIB) / (sendingCount + (isSending ? 0 : 1))),
    ]);
  });
  return new Map(shares);
}

/** MiB a second that count at this minute of the day; undefined while there is no limit. */
export function findLimit(bandwidth: RecoveryOrder["bandwidth"], minute: number): number | undefined {
  const hours = bandwidth?.hours?.find(({ from, to }) =>
    isWithin(minute, parseMinuteOfDay(from), parseMinuteOfDay(to)),
  );
  return (hours ?? bandwidth)?.mibPerSecond;
}

/** What ends before it begins goes past midnight; what ends where it begins is the whole day. */
const isWithin = (minute: number, from: number, to: number): boolean =>
  from < to ? minute >= from && minute < to : minute >= from || minute < to;

/** An operator with a newer time zone database may name a zone that this agent lacks, which must not stop the agent. */
const findMinute = (nowMs: number, timeZone: string | undefined): number =>
  minuteOfDayAt(nowMs, timeZone !== undefined && isTimeZone(timeZone) ? timeZone : undefined);
