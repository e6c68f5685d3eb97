import { expect, test } from "@jest/globals";
import type { PairView } from "./pair-view.ts";
import { findGenerationConflict, findOpenConflict } from "./replica-conflict.ts";

const override = { term: 5 };
const owner = { isUnresponsive: false, report: { term: 5, override, conditions: [] } };
const inConflict = (reason: string, term: number) => ({
  isUnresponsive: false,
  report: { term, conflict: reason, conditions: [{ reason }] },
});
const viewOf = (...sides: readonly object[]) => ({ term: 5, sides }) as unknown as PairView;

test("nobody is asked to override again while the other replica has yet to read the new record", () => {
  const view = viewOf(owner, inConflict("RecordLost", 4));
  expect(findOpenConflict(view)).toBeUndefined();
  // Deletions and moves still wait for it.
  expect(findGenerationConflict(view)?.message).toBe("RecordLost");
});

test.each([
  ["is as new as the override", owner, inConflict("RecordLost", 5)],
  ["is in conflict with its peer", owner, inConflict("GenerationConflict", 4)],
  ["has a peer without an override", { ...owner, report: { term: 5, conditions: [] } }, inConflict("RecordLost", 4)],
  ["has a peer that is lost", { ...owner, isUnresponsive: true }, inConflict("RecordLost", 4)],
  ["has a peer without a report", { isUnresponsive: false }, inConflict("RecordLost", 4)],
])("a replica that %s needs an override", (_, peer, side) => {
  expect(findOpenConflict(viewOf(peer, side))?.message).toBe(side.report.conflict);
});

test("both replicas need one if the record is lost again after an override", () => {
  const peer = { ...owner, report: { ...owner.report, conflict: "lost again" } };
  expect(findOpenConflict(viewOf(peer, inConflict("RecordLost", 4)))?.message).toBe("lost again. Also, RecordLost");
});
