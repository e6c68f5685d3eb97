import { describe, expect, test } from "@jest/globals";
import { EventSeries } from "./event-series.ts";

const subject = { namespace: "a", name: "web", uid: "u" };

function open(): EventSeries {
  let count = 0;
  return new EventSeries(({ name }) => {
    count += 1;
    return `${name}.${count}`;
  });
}

describe("events", () => {
  test("the same one again becomes a count, at once for the second and then once a minute", () => {
    const series = open();
    expect(series.record("k", subject, 0)).toEqual({ tag: "create", name: "web.1" });
    expect(series.record("k", subject, 1_000)).toMatchObject({ tag: "count", namespace: "a", name: "web.1", count: 2 });
    expect(series.record("k", subject, 2_000)).toEqual({ tag: "later" });
    expect(series.hasUnwritten()).toBe(true);
    expect(series.takeDue(30_000)).toEqual([]);
    expect(series.takeDue(61_000)).toMatchObject([{ key: "k", count: 3 }]);
    expect(series.hasUnwritten()).toBe(false);
    expect(series.record("k", subject, 121_000)).toMatchObject({ tag: "count", count: 4 });
  });

  test("after a long silence, or when the event is gone, it is a new one", () => {
    const series = open();
    series.record("k", subject, 0);
    expect(series.record("k", subject, 360_000)).toEqual({ tag: "create", name: "web.2" });
    series.forget("k");
    expect(series.record("k", subject, 360_001)).toEqual({ tag: "create", name: "web.3" });
  });

  test("the rate limit of one object does not affect others", () => {
    const series = open();
    const tags = Array.from({ length: 30 }, (_, index) => series.record(`k${index}`, subject, 0).tag);
    expect(tags.filter((tag) => tag === "create")).toHaveLength(25);
    expect(series.record("other", { ...subject, uid: "v" }, 0).tag).toBe("create");
    expect(series.record("k99", subject, 30_000).tag).toBe("create");
    expect(series.record("k98", subject, 30_000).tag).toBe("drop");
  });
});
