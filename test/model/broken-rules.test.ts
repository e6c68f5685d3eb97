/** Mutation tests: each breaks one rule on purpose, and the model must detect it. */
import { describe, expect, test } from "@jest/globals";
import { decideQuorumRequest } from "../../src/replication/core/quorum-record.ts";
import { step } from "../../src/replication/core/side.ts";
import type { Effect, Side, SideEvent, Step } from "../../src/replication/core/side-state.ts";
import { bootWithoutProof, leaseAtDeclaration, releaseBeforeAck } from "../fixtures/replication/durable-mutants.ts";
import { type Configuration, runConfiguration } from "./configurations.ts";
import { productionRules, type Rules } from "./shell.ts";

const small: Configuration = {
  name: "small",
  from: "protected",
  links: 1,
  budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
  faults: ["linkLost"],
};

type Broken = Partial<Configuration> & {
  readonly rule: string;
  readonly rules: Partial<Rules>;
  readonly finds: RegExp;
};

/** The production step, with its result modified by `change`. */
const stepThen =
  (change: (done: Step, before: Side, event: SideEvent) => Step): Rules["step"] =>
  (side, event) =>
    change(step(side, event), side, event);

const withEffects = (done: Step, ...effects: readonly Effect[]): Step => ({
  ...done,
  effects: [...done.effects, ...effects],
});

/** The primary runs alone without the quorum's permission. */
function runAloneWithoutQuorum(done: Step): Step {
  const { state } = done.side;
  if (!("role" in state) || state.tag !== "arbitrating") {
    return done;
  }
  const side: Side = { ...done.side, ask: null, timers: [], state: { role: "primary", tag: "alone", last: null } };
  return { side, effects: [...done.effects.filter(({ tag }) => tag !== "askQuorum"), { tag: "openOutput" }] };
}

/** The primary takes the response to its request for granted. */
const withoutWaitingFor =
  (request: "checkLoad" | "loadState"): Rules["step"] =>
  (side, event) => {
    const done = step(side, event);
    const sent = done.effects.find((effect) => effect.tag === "send" && effect.message.tag === request);
    if (sent?.tag !== "send" || sent.message.tag !== request) {
      return done;
    }
    const message = {
      tag: request === "checkLoad" ? "loadChecked" : "stateLoaded",
      session: sent.message.session,
    } as const;
    const next = step(done.side, { tag: "received", link: sent.link, message });
    return { side: next.side, effects: [...done.effects.filter((effect) => effect !== sent), ...next.effects] };
  };

const blackout = { durableCommits: true, mode: "HighAvailability", mayBootCold: true, faults: ["blackout"] } as const;

const brokenRules: readonly Broken[] = [
  ...(["FaultTolerant", "HighAvailability"] as const).map((mode): Broken => ({
    ...blackout,
    rule: `an epoch is acknowledged before its sync in ${mode}`,
    mode,
    budget: { ...small.budget, epochs: 1 },
    rules: { afterSync: ["resumed"] },
    finds: /has not synced/,
  })),
  {
    ...blackout,
    rule: "resumed acknowledges epochs that are not synced",
    links: 2,
    faults: ["linkPreferred"],
    rules: { afterSync: ["ack"] },
    finds: /has not synced/,
  },
  {
    ...blackout,
    rule: "a packet passes the leased gate before the acknowledgement",
    rules: { step: releaseBeforeAck },
    finds: /which the standby never held/,
  },
  {
    ...blackout,
    rule: "the lease begins only at the declaration",
    from: "nothing",
    rules: { step: leaseAtDeclaration },
    finds: /may lack the commits/,
  },
  {
    ...blackout,
    rule: "a standby boots after a blackout without durable commits",
    durableCommits: false,
    rules: { step: bootWithoutProof },
    finds: /may lack the commits/,
  },
  {
    rule: "a standby is declared in sync without a load check",
    from: "nothing",
    faults: ["otherMachine"],
    rules: { step: withoutWaitingFor("checkLoad") },
    finds: /cannot load its state/,
  },
  {
    rule: "a guest is handed over before the standby has loaded its state",
    budget: { ...small.budget, switchovers: 1 },
    faults: ["loadFails"],
    rules: { step: withoutWaitingFor("loadState") },
    finds: /its memory is lost/,
  },
  ...(["lost", "restored"] as const).map((store): Broken => ({
    rule: `the quorum's store is ${store}, and replicas do not store their generation`,
    store,
    mayBootCold: true,
    faults: ["hostCrash"],
    rules: { step: (side, event) => step(side, event.tag === "started" ? { ...event, generation: undefined } : event) },
    finds: /is overwritten/,
  })),
  {
    rule: "the quorum grants a takeover to a standby that is stale",
    rules: {
      decide: (record, request) => {
        const isTakeOver = request.change.tag === "takeOver" && record !== undefined;
        return isTakeOver
          ? decideQuorumRequest({ ...record, peerState: "InSync" }, { ...request, expectedVersion: record.version })
          : decideQuorumRequest(record, request);
      },
    },
    finds: /although the record does not say so|while the record does not say|is taken back/,
  },
  {
    rule: "the quorum ignores the version a request was made on",
    budget: { ...small.budget, faults: 2 },
    faults: ["linkLost", "responseLost"],
    rules: {
      decide: (record, request) => decideQuorumRequest(record, { ...request, expectedVersion: record?.version ?? 0 }),
    },
    finds: /although the record does not say so/,
  },
  {
    rule: "output is released before its acknowledgement",
    budget: { ...small.budget, epochs: 1 },
    rules: {
      step: stepThen((done, _, event) =>
        event.tag === "captured" ? withEffects(done, { tag: "releaseOutput", throughEpoch: event.epoch }) : done,
      ),
    },
    finds: /which the standby never held/,
  },
  {
    rule: "an acknowledgement releases one epoch more than it names",
    budget: { ...small.budget, epochs: 2 },
    rules: {
      step: stepThen((done) => ({
        ...done,
        effects: done.effects.map((effect) =>
          effect.tag === "releaseOutput" ? { ...effect, throughEpoch: effect.throughEpoch + 1 } : effect,
        ),
      })),
    },
    finds: /which the standby never held/,
  },
  {
    rule: "a primary that lost its standby runs alone without asking",
    rules: { step: stepThen(runAloneWithoutQuorum) },
    finds: /although the record does not say so|while the record does not say/,
  },
  {
    rule: "a new engine takes a record that says Stale for a leave to run alone",
    from: "nothing",
    faults: ["engineCrash"],
    rules: {
      step: stepThen((done, before) =>
        before.state.tag === "starting" && done.side.record?.peerState === "Stale" ? runAloneWithoutQuorum(done) : done,
      ),
    },
    finds: /although the record does not say so|while the record does not say/,
  },
  {
    rule: "a standby claims the guest after half a copy",
    from: "nothing",
    rules: {
      step: stepThen((done, { state }) =>
        "role" in state && state.tag === "receiving" && done.side.state.tag === "waiting"
          ? {
              ...done,
              side: { ...done.side, state: { ...state, tag: "holding", epoch: 1, link: null, expectsGuest: false } },
            }
          : done,
      ),
    },
    finds: /does not have it/,
  },
  {
    rule: "a standby tells a newer epoch than it holds",
    rules: {
      step: stepThen((done) => ({
        ...done,
        effects: done.effects.map((effect) =>
          effect.tag === "send" && effect.message.tag === "welcome" && effect.message.holds !== null
            ? {
                ...effect,
                message: {
                  ...effect.message,
                  holds: { ...effect.message.holds, epoch: effect.message.holds.epoch + 1 },
                },
              }
            : effect,
        ),
      })),
    },
    finds: /does not hold/,
  },
  {
    rule: "the difference to the standby is sent without knowing it",
    budget: { ...small.budget, faults: 2 },
    faults: ["linkLost", "engineCrash"],
    rules: {
      step: stepThen((done, _, event) => {
        const { state } = done.side;
        if (!("role" in state) || state.tag !== "syncing" || event.tag !== "received") {
          return done;
        }
        const holds = event.message.tag === "welcome" ? event.message.holds : null;
        const basis = holds === null ? null : ({ tag: "delta", ...holds } as const);
        return basis === null
          ? done
          : {
              ...done,
              effects: done.effects.map((effect) => (effect.tag === "beginSync" ? { ...effect, ram: basis } : effect)),
            };
      }),
    },
    finds: /does not know the difference/,
  },
  ...(
    [
      ["Empty", "volumesLost"],
      ["Inconsistent", "forcedInResync"],
    ] as const
  ).map(([content, fault]): Broken => ({
    rule: `an owner boots from volumes that are ${content}`,
    from: "nothing",
    mayBootCold: true,
    faults: [fault],
    rules: {
      step: (side, event) => step(side, event.tag === "volumesChecked" ? { ...event, isUnbootable: false } : event),
    },
    finds: new RegExp(`runs the guest on volumes that are ${content}`),
  })),
  {
    rule: "a standby never asks for the guest of a dead primary",
    faults: ["hostCrash"],
    rules: {
      step: (side, event) =>
        step(
          side,
          event.tag === "timerFired" && event.timer === "grace"
            ? { tag: "guestReady", shape: side.shape ?? noShape, holds: null }
            : event,
        ),
    },
    finds: /protection cannot come back/,
  },
];

const noShape = { qemuVersion: "", machine: "", ramBlocks: [], disks: [], devices: [] };

describe("the model finds that", () => {
  test.each(brokenRules)("$rule", (broken) => {
    const { rules, finds } = broken;
    const found = runConfiguration({ ...small, ...broken }, { ...productionRules, ...rules });
    const bad = found.violation ?? found.deadlock;
    expect(bad?.message).toMatch(finds);
    expect(bad?.trace.length).toBeGreaterThan(0);
  });
});

test("the production rules hold in an exhaustive search of a small world", () => {
  const found = runConfiguration(small);
  expect(found.violation ?? found.deadlock).toBeUndefined();
  expect(found.isComplete).toBe(true);
  expect(found.protectedCount).toBeGreaterThan(1);
});
