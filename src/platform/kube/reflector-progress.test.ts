import { describe, expect, test } from "@jest/globals";
import { initialProgress, nextStep, type Progress, type ReflectorEvent } from "./reflector-progress.ts";

const timing = { backoffMinMs: 100, backoffMaxMs: 1_000 };
const run = (...events: readonly ReflectorEvent[]): Progress =>
  events.reduce((progress, event) => nextStep(progress, event, timing), initialProgress);

const error = new Error("broken");
const listed: ReflectorEvent = { tag: "listed", resourceVersion: "5" };
const listFailed: ReflectorEvent = { tag: "failed", error, isExpired: false };
const closed: ReflectorEvent = {
  tag: "watchFailed",
  error,
  suspicion: "none",
  resourceVersion: "5",
  madeProgress: false,
};
const failing: ReflectorEvent = { ...closed, suspicion: "some" };
const expired: ReflectorEvent = { ...closed, suspicion: "certainty" };
const ended: ReflectorEvent = { tag: "watchEnded", resourceVersion: "9", madeProgress: true };

describe("a reflector", () => {
  test("begins with a list and then watches from it", () => {
    expect(initialProgress).toMatchObject({ step: { tag: "list" }, delayMs: 0 });
    expect(run(listed)).toMatchObject({ step: { tag: "watch", resourceVersion: "5" }, delayMs: 0, listedCount: 1 });
  });

  test("resumes immediately from the last version when the server closes a watch", () => {
    expect(run(listed, ended)).toMatchObject({ step: { tag: "watch", resourceVersion: "9" }, delayMs: 0 });
  });

  test("backs off when watches end without an event", () => {
    expect(run(listed, { ...ended, madeProgress: false })).toMatchObject({ step: { tag: "watch" }, delayMs: 100 });
  });

  test("doubles its delay up to a limit, and resets it on success", () => {
    const delays = [1, 2, 3, 4, 5, 6].map((count) => run(...Array<ReflectorEvent>(count).fill(listFailed)).delayMs);
    expect(delays).toEqual([100, 200, 400, 800, 1_000, 1_000]);
    expect(run(listFailed, listFailed, listed)).toMatchObject({ delayMs: 0, failedCount: 0 });
    expect(run(listed, closed, closed, { ...closed, madeProgress: true })).toMatchObject({
      delayMs: 100,
      failedCount: 1,
    });
  });

  test("relists when the version has expired or causes server errors, but not after an outage", () => {
    expect(run(listed, closed, closed, closed, closed)).toMatchObject({ step: { tag: "watch", resourceVersion: "5" } });
    expect(run(listed, expired)).toMatchObject({ step: { tag: "list" }, delayMs: 100 });
    expect(run(listed, failing, closed, failing)).toMatchObject({ step: { tag: "watch" } });
    expect(run(listed, failing, closed, failing, failing)).toMatchObject({ step: { tag: "list" } });
  });

  test("lists without pagination only after a paginated list has expired", () => {
    expect(run({ ...listFailed, isExpired: true })).toMatchObject({ step: { tag: "list" }, hasExpired: true });
    expect(run({ ...listFailed, isExpired: true }, listFailed)).toMatchObject({ hasExpired: false });
  });
});
