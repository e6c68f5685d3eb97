import { failureWith } from "../../../../test/fixtures/messages.ts";
import { DEFAULT_RETENTION } from "../../../../test/fixtures/recovery/vault-retention.ts";
import { describe, expect, test } from "@jest/globals";
import { Random } from "../../../lib/random.ts";
import { planRetention } from "../../api/retention-policy.ts";
import { type AgedPoint, checkRetention, decideTier, listExpired, type Retention } from "./retention.ts";

const random = new Random(3);
const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

type Simulation = {
  readonly everyMs: number;
  readonly forMs: number;
  /** The first point after each hour shows frozen file systems. */
  readonly isFrozenHourly?: boolean;
  readonly retention?: Partial<Retention>;
};

/** Commits points at an interval. Returns the final points, and the peak count after a merge. */
function simulate({ everyMs, forMs, isFrozenHourly = false, retention: changes }: Simulation): {
  points: AgedPoint[];
  pointsMax: number;
} {
  const retention = { ...DEFAULT_RETENTION, ...changes };
  let points: AgedPoint[] = [];
  let pointsMax = 0;
  let frozenAtMs = isFrozenHourly ? -HOUR_MS + MINUTE_MS : Infinity;
  for (let number = 1, ranMs = 0; ranMs <= forMs; number++) {
    const kind = ranMs - frozenAtMs >= HOUR_MS ? "Application" : "Crash";
    frozenAtMs = kind === "Application" ? ranMs : frozenAtMs;
    const point = { ranMs, kind, at: new Date(ranMs).toISOString() } as const;
    points.push({ number, ...point, ...decideTier(points, point, retention) });
    const gone = new Set(listExpired(points, retention, { nowMs: ranMs, inUseNumber: 0, isFull: false }).flat());
    for (const point of points) {
      if (gone.has(point.number) && ranMs - point.ranMs < point.lockedForMs) {
        throw new Error(`point ${point.number} was locked`);
      }
    }
    if (gone.size > 0) {
      points = points.filter((point) => !gone.has(point.number));
    }
    pointsMax = Math.max(pointsMax, points.length);
    ranMs += everyMs + (number % 7) * (everyMs / 100); // Jitter.
  }
  return { points, pointsMax };
}

/** The longest gap between consecutive points in that range; the present counts as a point. */
function longestGap(points: readonly AgedPoint[], { fromMs, toMs }: { fromMs: number; toMs: number }): number {
  const nowMs = points.at(-1)?.ranMs ?? 0;
  const ages = points.map(({ ranMs }) => nowMs - ranMs).filter((ageMs) => ageMs >= fromMs && ageMs <= toMs);
  return Math.max(...[toMs, ...ages].map((ageMs, index, all) => ageMs - (all[index + 1] ?? fromMs)));
}

describe("the schedule of retention", () => {
  test.each([
    ["5 seconds, for 3 days", 5 * SECOND_MS, 3 * DAY_MS],
    ["15 seconds, for 12 days", 15 * SECOND_MS, 12 * DAY_MS],
    ["a minute, for 60 days", MINUTE_MS, 60 * DAY_MS],
    ["5 minutes, for 2 years", 5 * MINUTE_MS, 730 * DAY_MS],
    ["6 hours, for 10 years", 6 * HOUR_MS, 3650 * DAY_MS],
  ])("holds for a point every %s", (_, everyMs, forMs) => {
    const { points, pointsMax } = simulate({ everyMs, forMs });
    const late = everyMs * 1.07;
    expect(pointsMax).toBeLessThanOrEqual(64);
    expect(longestGap(points, { fromMs: 0, toMs: 29 * MINUTE_MS })).toBeLessThanOrEqual(
      Math.max(late, 64 * SECOND_MS + late),
    );
    expect(longestGap(points, { fromMs: 0, toMs: 23 * HOUR_MS })).toBeLessThanOrEqual(HOUR_MS + 2 * late);
    const days = Math.min(9, forMs / DAY_MS - 1);
    expect(longestGap(points, { fromMs: 0, toMs: days * DAY_MS })).toBeLessThanOrEqual(DAY_MS + 2 * late);
  });

  test("hourly and daily points are those with frozen file systems, where there are any", () => {
    const { points, pointsMax } = simulate({ everyMs: MINUTE_MS, forMs: 30 * DAY_MS, isFrozenHourly: true });
    const nowMs = points.at(-1)?.ranMs ?? 0;
    const steps = points.filter(({ ranMs }) => nowMs - ranMs > 31 * MINUTE_MS);
    expect(new Set(steps.map(({ kind }) => kind))).toEqual(new Set(["Application"]));
    expect(steps.length).toBeGreaterThan(30);
    expect(pointsMax).toBeLessThanOrEqual(64);
    expect(longestGap(points, { fromMs: 0, toMs: 23 * HOUR_MS })).toBeLessThanOrEqual(HOUR_MS + 3 * MINUTE_MS);
  });

  test("guests of a group keep hourly and daily points of the same instants, also if one came later", () => {
    const group = { name: "shop/db", size: 2 };
    const [first, later]: [AgedPoint[], AgedPoint[]] = [[], []];
    const commit = (points: AgedPoint[], atMs: number, ranMs: number): void => {
      const point = { ranMs, kind: "Crash", group, at: new Date(atMs).toISOString() } as const;
      points.push({ number: points.length, ...point, ...decideTier(points, point, DEFAULT_RETENTION) });
    };
    for (let atMs = 0; atMs < 5 * DAY_MS; atMs += 50 * SECOND_MS) {
      commit(first, atMs, atMs + random.between(0, 9_000)); // Transfer delay.
      if (atMs > 100 * MINUTE_MS) {
        commit(later, atMs, atMs - 100 * MINUTE_MS + random.between(0, 9_000));
      }
    }
    const listSteps = (points: readonly AgedPoint[]): readonly string[] =>
      points.filter(({ tier, at }) => ["hourly", "daily"].includes(tier) && at > "1970-01-01T03").map(({ at }) => at);
    expect(listSteps(first).length).toBeGreaterThan(110);
    expect(listSteps(later)).toEqual(listSteps(first));
  });

  test.each<[string, (ranMs: number) => number]>([
    ["was a month ahead at a daily point", (ranMs) => (ranMs < HOUR_MS ? ranMs + 30 * DAY_MS : ranMs)],
    ["is stuck", () => 0],
  ])("[retention-wrong-clock] a group keeps hourly and daily points although its clock %s", (_, readClock) => {
    const group = { name: "shop/db", size: 2 };
    const points: AgedPoint[] = [];
    for (let ranMs = 0; ranMs < 4 * DAY_MS; ranMs += 5 * MINUTE_MS) {
      const point = { ranMs, kind: "Crash", group, at: new Date(readClock(ranMs)).toISOString() } as const;
      points.push({ number: points.length, ...point, ...decideTier(points, point, DEFAULT_RETENTION) });
    }
    const gapOf = (...tiers: readonly string[]): number =>
      Math.max(
        ...points
          .filter(({ tier }) => tiers.includes(tier))
          .map(({ ranMs }, index, all) => (all[index + 1]?.ranMs ?? 4 * DAY_MS) - ranMs),
      );
    expect(gapOf("hourly", "daily")).toBeLessThanOrEqual(75 * MINUTE_MS);
    expect(gapOf("daily")).toBeLessThanOrEqual(30 * HOUR_MS);
  });

  test("every point of the last half hour is there while they are few", () => {
    const { points } = simulate({ everyMs: 70 * SECOND_MS, forMs: 5 * DAY_MS });
    const nowMs = points.at(-1)?.ranMs ?? 0;
    const recent = points.filter(({ ranMs }) => nowMs - ranMs < 30 * MINUTE_MS).map(({ number }) => number);
    const last = recent.at(-1) ?? 0;
    expect(recent).toEqual(Array.from({ length: recent.length }, (_, index) => last - recent.length + 1 + index));
    expect(recent.length).toBeGreaterThan(23);
  });

  test("[retention-locked] a shorter schedule does not shorten what is locked already", () => {
    const { points } = simulate({ everyMs: 10 * MINUTE_MS, forMs: 9 * DAY_MS });
    const nowMs = points.at(-1)?.ranMs ?? 0;
    const shorter = { ...DEFAULT_RETENTION, hourlyMs: 0, dailyMs: 0, lockedForMs: 0 };
    const gone = new Set(listExpired(points, shorter, { nowMs, inUseNumber: 0, isFull: false }).flat());
    const locked = points.filter(({ lockedForMs }) => lockedForMs > 0);
    expect(locked.length).toBeGreaterThan(30);
    expect(locked.filter(({ number }) => gone.has(number))).toEqual([]);
  });

  test("a point that is being read stays, with all older ones", () => {
    const points = simulate({ everyMs: 10 * MINUTE_MS, forMs: 3 * DAY_MS }).points;
    const later = { nowMs: 400 * DAY_MS, inUseNumber: 0, isFull: true };
    const numbers = points.map(({ number }) => number);
    expect(listExpired(points, DEFAULT_RETENTION, later).flat()).toEqual(numbers.slice(0, -2));
    const held = numbers[10] ?? 0;
    expect(listExpired(points, DEFAULT_RETENTION, { ...later, inUseNumber: held }).flat()).toEqual(
      numbers.slice(11, -2),
    );
  });
});

test("a schedule that cannot be met is refused, with the field", () => {
  expect(() => {
    checkRetention({ ...DEFAULT_RETENTION, dailyMs: 30 * DAY_MS });
  }).toThrow(failureWith("StoreOptions", "84", "layersMax", "64"));
  expect(() => {
    checkRetention({ ...DEFAULT_RETENTION, recentMax: Number.NaN });
  }).toThrow(failureWith("StoreOptions", "recentMax", "NaN"));
  checkRetention(DEFAULT_RETENTION);
});

test("a lock that extends the daily points expires no hourly point from before a pause", () => {
  const schedule = { recent: HOUR_MS, recentMax: 2, hourly: DAY_MS, daily: DAY_MS, weekly: 0, monthly: 0 };
  const points = [0, 1, 2, 24, 25, 96, 97].map((hour, index): AgedPoint => {
    const [ranMs, tier] = [hour * HOUR_MS, hour === 24 || hour === 96 ? "daily" : "hourly"] as const;
    return { number: index + 1, kind: "Crash", at: new Date(ranMs).toISOString(), ranMs, tier, lockedForMs: 0 };
  });
  const expire = (lockedFor: number, daily = DAY_MS): readonly number[] => {
    const retention = planRetention({ retention: { ...schedule, daily }, lockedFor });
    return listExpired(points, retention, { nowMs: 97 * HOUR_MS, inUseNumber: 0, isFull: false }).flat();
  };
  expect(expire(DAY_MS)).toEqual([]);
  expect(expire(2 * DAY_MS)).toEqual([]);
  expect(expire(3 * DAY_MS, 2 * DAY_MS)).toEqual([1, 2, 3]);
});
