/** Removing protection: the owner's behaviour in each state. The other side does nothing. */
import { describe, expect, test } from "@jest/globals";
import { buildSide, holding, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import type { QuorumRecord } from "./quorum-record.ts";
import { step } from "./side.ts";
import type { Effect, PrimaryState, Side, SideEvent } from "./side-state.ts";

const mode = "FaultTolerant";
const epochs = { first: 5, captured: 9, acked: 8 };

const sideIn = (state: PrimaryState): Side => buildSide("a", { role: "primary", ...state }, ["one"], 9);

function applyEvents(
  side: Side,
  ...events: readonly SideEvent[]
): { readonly side: Side; readonly effects: readonly Effect[] } {
  return events.reduce<{ side: Side; effects: readonly Effect[] }>(
    (before, event) => {
      const after = step(before.side, event);
      return {
        side: after.side,
        effects: [...before.effects, ...after.effects],
      };
    },
    { side, effects: [] },
  );
}

const tags = (effects: readonly Effect[]): readonly string[] => effects.map(({ tag }) => tag);
const release: SideEvent = { tag: "releaseAsked" };

describe("an owner that releases its guest", () => {
  test("exits immediately with open output if it runs alone", () => {
    const { side, effects } = applyEvents(sideIn({ tag: "alone", last: null }), release);
    expect(side.state).toEqual({ tag: "ended", reason: "released" });
    expect(effects.filter(({ tag }) => tag === "openOutput" || tag === "exit")).toEqual([
      { tag: "openOutput" },
      expect.objectContaining({ tag: "exit", reason: "released" }),
    ]);
  });

  test("discards an undeclared copy and exits", () => {
    const { side, effects } = applyEvents(
      sideIn({
        tag: "syncing",
        session,
        link: "one",
        mode,
        held: false,
        copied: true,
      }),
      release,
    );
    expect(side.state).toEqual({ tag: "ended", reason: "released" });
    expect(tags(effects)).toEqual(["endSession", "closeLink", "openOutput", "exit"]);
  });

  test("first drops an in-sync standby: gets the quorum's permission, opens the output, then exits", () => {
    const requested = applyEvents(
      sideIn({ tag: "protected", session, link: "one", mode, epochs, isResuming: false }),
      release,
    );
    expect(requested.side.state).toMatchObject({
      role: "primary",
      tag: "arbitrating",
    });
    expect(tags(requested.effects)).not.toContain("openOutput");
    const quorumEffect = requested.effects.find((effect) => effect.tag === "askQuorum");
    const requestId = quorumEffect?.tag === "askQuorum" ? quorumEffect.request.requestId : "";
    expect(quorumEffect).toMatchObject({ request: { change: { tag: "runAlone" } } });

    const waiting = applyEvents(requested.side, release);
    expect(waiting).toEqual({ side: requested.side, effects: [] });

    const alone: QuorumRecord = { ...record, version: 5, peerState: "Stale" };
    const granted: SideEvent = {
      tag: "quorumAnswered",
      requestId,
      outcome: { tag: "granted", changed: true, record: alone },
    };
    const { side, effects } = applyEvents(requested.side, granted, release);
    expect(side.state).toEqual({ tag: "ended", reason: "released" });
    expect(tags(effects)).not.toContain("killGuest");
    expect(tags(effects).at(-1)).toBe("exit");
  });

  test("is fenced like any other when the standby was faster", () => {
    const requested = applyEvents(
      sideIn({
        tag: "declaring",
        session,
        link: "one",
        mode,
        held: false,
        epochs,
        requested: true,
      }),
      release,
    );
    const taken: QuorumRecord = {
      ...record,
      version: 5,
      term: 3,
      owner: "b",
      peer: "a",
      peerState: "Stale",
    };
    const quorumEffect = requested.effects.find((effect) => effect.tag === "askQuorum");
    const { side, effects } = applyEvents(requested.side, {
      tag: "quorumAnswered",
      requestId: quorumEffect?.tag === "askQuorum" ? quorumEffect.request.requestId : "",
      outcome: { tag: "refused", reason: "VersionMismatch", record: taken },
    });
    expect(side.state).toEqual({ tag: "ended", reason: "fenced" });
    expect(tags(effects)).toContain("discardOutput");
  });

  test.each<PrimaryState>([
    { tag: "arbitrating", last: null, paused: false },
    { tag: "syncing", session, link: "one", mode, held: true, copied: false },
    {
      tag: "handingOver",
      session,
      link: "one",
      mode,
      epochs,
      isResuming: false,
      finalEpoch: 0,
      requested: false,
      lost: false,
    },
    { tag: "coldWaiting", requesting: true },
    { tag: "booting" },
  ])("waits for the pending operation while it is $tag", (state) => {
    const side = sideIn(state);
    expect(applyEvents(side, release)).toEqual({ side, effects: [] });
  });
});

describe("a hand-over that takes too long", () => {
  const handingOver = {
    tag: "handingOver",
    session,
    link: "one",
    mode: "HighAvailability",
    epochs,
    isResuming: false,
    finalEpoch: 0,
    lost: false,
  } as const;
  const stay: SideEvent = { tag: "stayAsked" };

  test("is aborted: the guest resumes here with the quorum's permission before its engine exits", () => {
    const requested = applyEvents(sideIn({ ...handingOver, requested: false }), stay, release);
    expect(requested.side.state).toMatchObject({ tag: "arbitrating", paused: true });
    const quorumEffect = requested.effects.find((effect) => effect.tag === "askQuorum");
    expect(quorumEffect).toMatchObject({ request: { change: { tag: "runAlone" } } });
    const requestId = quorumEffect?.tag === "askQuorum" ? quorumEffect.request.requestId : "";
    const alone: QuorumRecord = { ...record, version: 5, peerState: "Stale" };
    const outcome = { tag: "granted", changed: true, record: alone } as const;
    const { side, effects } = applyEvents(requested.side, { tag: "quorumAnswered", requestId, outcome }, release);
    expect(side.state).toEqual({ tag: "ended", reason: "released" });
    expect(tags(effects)).toContain("resumeGuest");
  });

  test("is completed if the quorum request was already sent", () => {
    const side = sideIn({ ...handingOver, requested: true });
    expect(applyEvents(side, stay)).toEqual({ side, effects: [] });
  });
});

test("a standby ignores a release request", () => {
  const side = buildSide("b", holding, ["one"], 9);
  expect(applyEvents(side, release)).toEqual({ side, effects: [] });
});
