import { expect, test } from "@jest/globals";
import { addAgeSample, type RpoDays, sumDays } from "./rpo-days.ts";

const start = Date.parse("2026-05-01T23:59:40Z");
const addSample = (days: RpoDays, seconds: number, ageSeconds: number): RpoDays =>
  addAgeSample(days, { nowMs: start + seconds * 1_000, sinceSeconds: 10, ageSeconds, objectiveSeconds: 60 });

test("counts only the seconds beyond the RPO, per day", () => {
  const days = [55, 65, 75].reduce<RpoDays>((before, age, index) => addSample(before, index * 10, age), {});
  expect(days).toEqual({
    "2026-05-01": { watchedSeconds: 20, outsideSeconds: 5, worstAgeSeconds: 65 },
    "2026-05-02": { watchedSeconds: 10, outsideSeconds: 10, worstAgeSeconds: 75 },
  });
  expect(sumDays(days, "2026-05-01")).toEqual({ watchedSeconds: 30, outsideSeconds: 15, worstAgeSeconds: 75 });
  expect(sumDays(days, "2026-05-02").watchedSeconds).toBe(10);
  expect(sumDays(days, "2026-05-01", "2026-05-01").watchedSeconds).toBe(20);
  expect(sumDays(days, "2026-05-03").watchedSeconds).toBe(0);
});

test("retention is longer than a year, but bounded", () => {
  let days: RpoDays = {};
  for (let day = 0; day < 500; day += 1) {
    days = addSample(days, day * 86_400, 1);
  }
  expect(Object.keys(days)).toHaveLength(400);
  expect(days).toHaveProperty("2027-09-12");
});
