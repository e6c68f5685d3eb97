import { expect, test } from "@jest/globals";
import { present } from "./assert.ts";
import { countOpenMinutes, parseDailyWindow } from "./daily-window.ts";

test.each(["", "22:00-05:00", "22:00-22:00 UTC", "22:00-24:00 UTC", "22:00-05:00 Europe/Nowhere"])(
  "%j is refused",
  (text) => {
    expect(parseDailyWindow(text)).toBeUndefined();
  },
);

test.each([
  ["2027-01-01T20:59Z", undefined],
  ["2027-01-01T21:00Z", 0],
  ["2027-07-01T21:00Z", 60],
  ["2027-01-02T03:59Z", 419],
  ["2027-01-02T04:00Z", undefined],
])("at %s, a night in Berlin has lasted %s minutes", (time, minutes) => {
  const night = present(parseDailyWindow("22:00-05:00 Europe/Berlin"), "the window");
  expect(countOpenMinutes(night, Date.parse(time))).toBe(minutes);
});
