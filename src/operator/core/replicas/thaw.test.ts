import { expect, test } from "@jest/globals";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { planThaw } from "./thaw.ts";

const takenOverAtMs = Date.parse("2026-11-28T02:00:00Z");
const vmiName = { namespace: "shop", name: "web-node-b" };
const seen = (term: number, afterMs: number): object => ({
  takeover: { term, seenAt: new Date(takenOverAtMs + afterMs).toISOString() },
});
const usual = { frozen: "frozen" as string | undefined, takenOver: true, notes: seen(2, 0), afterMs: 600_000 };

test.each([
  { ...usual, when: "it was frozen when it was taken over", afterMs: 10_000, thaws: true },
  { ...usual, when: "somebody froze it long after that", thaws: false },
  { ...usual, when: "the operator sees the takeover only now", notes: { inSyncTerm: 1 }, thaws: true },
  { ...usual, when: "it has seen only an earlier takeover", notes: seen(1, -60_000), thaws: true },
  { ...usual, when: "it saw the takeover late, and the freeze after it", notes: seen(2, 590_000), thaws: true },
  { ...usual, when: "an earlier release saw the takeover long ago", notes: { inSyncTerm: 2 }, thaws: false },
  { ...usual, when: "somebody froze it where it has always run", takenOver: false, notes: {}, thaws: false },
  { ...usual, when: "nothing is frozen", frozen: undefined, afterMs: 10_000, thaws: false },
])("thaws: $thaws, when $when", ({ frozen, takenOver, notes, afterMs, thaws }) => {
  const lastTakeover = { term: 2, at: new Date(takenOverAtMs).toISOString() };
  const primary = {
    node: "node-b",
    vmiName,
    vmi: { status: { fsFreezeStatus: frozen } },
    report: takenOver ? { lastTakeover } : {},
  };
  const view = { primary, notes } as unknown as PairView;
  const { actions, events } = planThaw({ view, context: { observed: { nowMs: takenOverAtMs + afterMs } } });
  expect(actions).toEqual(thaws ? [{ tag: "thawInstance", name: vmiName }] : []);
  expect(events.map(({ reason }) => reason)).toEqual(thaws ? ["Thawed"] : []);
});
