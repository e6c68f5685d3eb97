/** Simulates months and years of points under the retention of a configuration file. */
import { describe, expect, test } from "@jest/globals";
import { retentionOf } from "../../../../test/fixtures/recovery/vault-retention.ts";
import { present } from "../../../lib/assert.ts";
import { type AgedPoint, checkRetention, decideTier, listExpired, type Retention } from "./retention.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const START_MS = Date.parse("2026-01-01T00:00Z");
const year = { retention: { daily: "30d", weekly: "91d", monthly: "365d" } };

class History {
  points: AgedPoint[] = [];
  pointsMax = 0;
  ranMs = 0;
  retention: Retention;
  sourceClock = (nowMs: number): number => nowMs;
  vaultAheadMs = 0;

  constructor(config: object = {}) {
    this.retention = retentionOf({ timeZone: "UTC", ...config });
    checkRetention(this.retention);
  }

  run(forMs: number, everyMs: number): this {
    for (const endMs = this.ranMs + forMs; this.ranMs < endMs; this.ranMs += everyMs) {
      const { ranMs, points } = this;
      const at = new Date(this.sourceClock(START_MS + ranMs)).toISOString();
      const keptAt = new Date(START_MS + ranMs + this.vaultAheadMs).toISOString();
      const point = { number: (points.at(-1)?.number ?? 0) + 1, ranMs, kind: "Crash", at, keptAt } as const;
      points.push({ ...point, ...decideTier(points, point, this.retention) });
      this.expire(false);
    }
    return this;
  }

  expire(isFull: boolean): void {
    const expired = listExpired(this.points, this.retention, { nowMs: this.ranMs, inUseNumber: 0, isFull }).flat();
    this.points = this.points.filter(({ number }) => !expired.includes(number));
    this.pointsMax = Math.max(this.pointsMax, this.points.length);
  }

  get dates(): readonly string[] {
    return this.points.map(({ ranMs }) => new Date(START_MS + ranMs).toISOString().slice(0, 10));
  }

  get oldestDays(): number {
    return (this.ranMs - present(this.points[0], "a point").ranMs) / DAY_MS;
  }
}

describe("a pause", () => {
  test.each([11, 60, 800])("of %d days keeps the history and the last point before it", (days) => {
    const history = new History().run(11 * DAY_MS, HOUR_MS).run(10 * MINUTE_MS, MINUTE_MS);
    const lasting = history.points.filter(({ lockedForMs }) => lockedForMs > 0);
    const last = present(history.points.at(-1), "a point");
    history.ranMs += days * DAY_MS;
    history.run(50 * MINUTE_MS, 48_000);
    // The points at both ends of the pause replace two hourly and two daily ones.
    expect(lasting.filter((point) => history.points.includes(point))).toHaveLength(lasting.length - 4);
    expect(history.run(8 * DAY_MS, HOUR_MS).points).toContain(last);
    expect(history.run(3 * DAY_MS, HOUR_MS).oldestDays).toBeLessThan(11);
    expect(history.pointsMax).toBeLessThanOrEqual(64);
  });

  test("leaves its last point even if the VM then fills the volume", () => {
    const history = new History().run(DAY_MS + 5 * MINUTE_MS, MINUTE_MS);
    const last = history.points.at(-1);
    history.ranMs += 30 * DAY_MS;
    history.run(HOUR_MS, MINUTE_MS).expire(true);
    expect(history.points[0]).toBe(last);
  });

  test("after every point does not make the history longer than configured", () => {
    expect(new History().run(60 * DAY_MS, DAY_MS).oldestDays).toBeLessThanOrEqual(11);
  });
});

describe("a year of history", () => {
  test("has hourly, daily, weekly and monthly points after 800 days", () => {
    const history = new History(year).run(798 * DAY_MS, DAY_MS).run(2 * DAY_MS, HOUR_MS);
    const months = ["03", "04", "05", "06", "07", "08", "09", "10", "11", "12"].map((month) => `2027-${month}-01`);
    expect(history.dates.filter((date) => date < "2028-02-10")).toEqual([
      ...months,
      ...["2027-12-13", "2027-12-20", "2027-12-27", "2028-01-01", "2028-01-03", "2028-01-10", "2028-01-17"],
      ...["2028-01-24", "2028-01-31", "2028-02-01", "2028-02-07"],
    ]);
    expect(new Set(history.dates.filter((date) => date >= "2028-02-10")).size).toBe(30);
    expect(history.dates.filter((date) => date === "2028-03-10")).toHaveLength(24);
    expect(history.pointsMax).toBeLessThanOrEqual(history.retention.layersMax);
  });

  test("may consist of daily points", () => {
    expect(new History({ retention: { daily: "365d" } }).run(400 * DAY_MS, DAY_MS).points).toHaveLength(365);
  });

  const monthly = { retention: { hourly: "0h", daily: "0d", monthly: "365d" } };

  test("follows the months of its time zone, and loses none when the zone changes", () => {
    const western = new History({ ...monthly, timeZone: "America/Los_Angeles" }).run(70 * DAY_MS, DAY_MS);
    expect(western.dates.slice(1, 4)).toEqual(["2026-01-02", "2026-02-02", "2026-03-02"]);
    const history = new History(monthly);
    history.ranMs = 2 * DAY_MS;
    history.run(70 * DAY_MS, DAY_MS).retention = western.retention;
    expect(history.run(5 * DAY_MS, DAY_MS).dates.slice(0, 3)).toEqual(["2026-01-03", "2026-02-01", "2026-03-01"]);
  });

  test.each<[string, (nowMs: number) => number]>([
    ["is stuck", () => 0],
    ["races", (nowMs) => nowMs * 40],
  ])("is the same if the source's clock %s", (_, sourceClock) => {
    const history = Object.assign(new History(monthly), { sourceClock });
    expect(history.run(100 * DAY_MS, DAY_MS).dates).toEqual(new History(monthly).run(100 * DAY_MS, DAY_MS).dates);
  });

  test("loses no month while the vault's clock is ahead", () => {
    const history = new History(monthly).run(70 * DAY_MS, DAY_MS);
    history.vaultAheadMs = 3_650 * DAY_MS;
    history.run(5 * DAY_MS, DAY_MS).vaultAheadMs = 0;
    const months = ["01", "02", "03", "04"].map((month) => `2026-${month}-01`);
    expect(history.run(40 * DAY_MS, DAY_MS).dates).toEqual(expect.arrayContaining(months));
  });
});

describe("lockedFor", () => {
  test("locks daily points for that long, against a shorter retention and a full volume", () => {
    const history = new History({ lockedFor: "30d" }).run(40 * DAY_MS, DAY_MS);
    expect(history.points.map(({ lockedForMs }) => lockedForMs)).toEqual(Array<number>(30).fill(30 * DAY_MS));
    history.retention = retentionOf({ retention: { daily: "0d" }, lockedFor: "0d" });
    history.expire(true);
    expect(history.points).toHaveLength(29);
  });

  test.each([
    [1_095, 11],
    [3_650, 3],
  ])("of %d days locks weekly or monthly points for that long", (days, count) => {
    const { points } = new History({ lockedFor: `${days}d` }).run(70 * DAY_MS, DAY_MS);
    expect(points.filter(({ lockedForMs }) => lockedForMs === days * DAY_MS)).toHaveLength(count);
  });

  test("does not extend a short retention by default", () => {
    expect(new History({ retention: { daily: "3d" } }).run(20 * DAY_MS, DAY_MS).points).toHaveLength(3);
  });
});
