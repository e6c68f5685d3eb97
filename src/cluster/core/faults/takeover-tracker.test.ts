import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { EngineTransition } from "../../../replication/core/assignment.ts";
import { stepTakeover, type PendingTakeover, type RecordedTakeover } from "./takeover-tracker.ts";

type Step = readonly [from: string, to: string, cause: string, peerSilentMs?: number];

function replay(steps: readonly Step[]): readonly RecordedTakeover[] {
  let track: PendingTakeover = null;
  return steps.flatMap(([from, to, cause, peerSilentMs], index) => {
    const transition: EngineTransition = {
      role: "standby",
      from,
      to,
      term: 4,
      epoch: 41,
      cause,
      peerSilentMs,
    };
    const step = stepTakeover(track, transition, 1_000 + index * 30);
    track = step.pending;
    return step.takeover === undefined ? [] : [step.takeover];
  });
}

test.each<{
  when: string;
  steps: Step[];
  cause: unknown;
  durationMs?: number;
}>([
  {
    when: "the primary's QEMU died",
    steps: [
      ["holding", "asking", "received"],
      ["asking", "activating", "quorumAnswered"],
      ["activating", "alone", "activated"],
    ],
    cause: textWith(),
    durationMs: 60,
  },
  {
    when: "every link went silent",
    steps: [
      ["holding", "asking", "timerFired"],
      ["asking", "activating", "quorumAnswered"],
      ["activating", "alone", "activated"],
    ],
    cause: textWith(),
    durationMs: 60,
  },
  {
    when: "it was handed over",
    steps: [
      ["holding", "activating", "received"],
      ["activating", "alone", "activated"],
    ],
    cause: textWith(),
    durationMs: 30,
  },
  {
    when: "the primary was faster",
    steps: [
      ["holding", "asking", "timerFired"],
      ["asking", "holding", "quorumAnswered"],
    ],
    cause: undefined,
  },
  {
    when: "the load failed",
    steps: [
      ["holding", "activating", "received"],
      ["activating", "ended", "activateFailed"],
    ],
    cause: undefined,
  },
  {
    when: "a primary continues alone after losing its standby",
    steps: [["arbitrating", "alone", "quorumAnswered"]],
    cause: undefined,
  },
])("$when", ({ steps, cause, durationMs }) => {
  expect(replay(steps)).toEqual(cause === undefined ? [] : [{ cause, durationMs, term: 4, epoch: 41 }]);
});

test("the detection is the silence before the request to the quorum, and is not part of the duration", () => {
  const steps: readonly Step[] = [
    ["holding", "asking", "timerFired", 4_000],
    ["asking", "activating", "quorumAnswered", 4_030],
    ["activating", "alone", "activated", 4_060],
  ];
  expect(replay(steps)).toMatchObject([{ detectionMs: 4_000, durationMs: 60 }]);
});
