import { describe, expect, test } from "@jest/globals";
import { planCa, planLeaf, type CaAction, type CaState, type LeafAction, type LeafState } from "./certificate-plan.ts";

const dayMs = 86_400_000;
const timing = { announceMs: dayMs, leafMs: 90 * dayMs } as const;
const validity = (fromDay: number, days: number) => ({
  notBeforeMs: fromDay * dayMs,
  notAfterMs: (fromDay + days) * dayMs,
});

const steady: CaState = {
  current: validity(0, 3_000),
  next: undefined,
  isNextPublished: false,
  signingSinceMs: 0,
  hasPrevious: false,
  isRotationRequested: false,
};

describe("a CA", () => {
  test.each<{ when: string; day: number; state: Partial<CaState>; action: CaAction }>([
    { when: "there is none", day: 0, state: { current: undefined }, action: "create" },
    { when: "it is young", day: 1_999, state: {}, action: "none" },
    { when: "two thirds of its life are over", day: 2_000, state: {}, action: "announceNext" },
    { when: "it was created under a clock that was ahead", day: -365, state: {}, action: "announceNext" },
    {
      when: "the next one was created under a clock that was ahead",
      day: 5,
      state: { next: validity(4_000, 3_000), isNextPublished: true },
      action: "announceNext",
    },
    {
      when: "the next one was created under a clock that was behind, and has expired",
      day: 5,
      state: { next: validity(-20_000, 3_000), isNextPublished: true },
      action: "announceNext",
    },
    { when: "somebody asks for another one", day: 5, state: { isRotationRequested: true }, action: "announceNext" },
    {
      when: "the next one is announced, but may not have reached every peer",
      day: 2_000.5,
      state: { next: validity(2_000, 3_000), isNextPublished: true },
      action: "none",
    },
    {
      when: "the next one is old enough, but was never published",
      day: 2_005,
      state: { next: validity(2_000, 3_000) },
      action: "none",
    },
    {
      when: "the next one has reached every peer",
      day: 2_001,
      state: { next: validity(2_000, 3_000), isNextPublished: true },
      action: "promoteNext",
    },
    {
      when: "what the previous one signed may still be in use",
      day: 2_090,
      state: { current: validity(2_000, 3_000), signingSinceMs: 2_001 * dayMs, hasPrevious: true },
      action: "none",
    },
    {
      when: "what the previous one signed has expired",
      day: 2_093,
      state: { current: validity(2_000, 3_000), signingSinceMs: 2_001 * dayMs, hasPrevious: true },
      action: "forgetPrevious",
    },
    {
      when: "the previous one's leaves have expired, but another rotation is under way",
      day: 2_093,
      state: { next: validity(2_092.5, 3_000), isNextPublished: true, hasPrevious: true },
      action: "none",
    },
  ])("$when => $action", ({ day, state, action }) => {
    expect(planCa({ ...steady, ...state }, day * dayMs, timing)).toBe(action);
  });
});

describe("a certificate", () => {
  const good: LeafState = {
    leaf: validity(0, 90),
    isIssuedByCurrentCa: true,
    matchesSpec: true,
    hasCurrentBundle: true,
  };
  test.each<{ when: string; day: number; early?: number; state: Partial<LeafState>; action: LeafAction }>([
    { when: "all is well", day: 54, state: {}, action: "none" },
    { when: "there is none", day: 0, state: { leaf: undefined }, action: "issue" },
    { when: "two thirds of its life are over", day: 20, state: { leaf: validity(0, 30) }, action: "issue" },
    { when: "the warning is five days away", day: 55, state: {}, action: "issue" },
    { when: "it is to be renewed early", day: 47, early: 0.9, state: {}, action: "issue" },
    { when: "it is not yet time, not even early", day: 45, early: 0.9, state: {}, action: "none" },
    { when: "it has expired", day: 100, state: {}, action: "issue" },
    { when: "another CA signs now", day: 1, state: { isIssuedByCurrentCa: false }, action: "issue" },
    { when: "it is for other names", day: 1, state: { matchesSpec: false }, action: "issue" },
    { when: "the bundle is another one", day: 1, state: { hasCurrentBundle: false }, action: "replaceBundle" },
  ])("$when => $action", ({ day, early, state, action }) => {
    expect(planLeaf({ ...good, ...state }, day * dayMs, early)).toBe(action);
  });
});

test("a certificate that was issued under a clock that was ahead is replaced", () => {
  const state = { leaf: validity(365, 90), isIssuedByCurrentCa: true, matchesSpec: true, hasCurrentBundle: true };
  expect(planLeaf(state, dayMs)).toBe("issue");
});
