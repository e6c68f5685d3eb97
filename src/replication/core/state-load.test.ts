/** The load check before InSync, and the load before a hand-over. test/model explores their interleavings with faults. */
import { describe, expect, test } from "@jest/globals";
import { buildSide, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { present } from "../../lib/assert.ts";
import { type Message, PROTOCOL_VERSION } from "./messages.ts";
import { step } from "./side.ts";
import type { Side, SideEvent, Step } from "./side-state.ts";

const received = (message: Message): SideEvent => ({ tag: "received", link: "one", message });
const run = (side: Side, ...events: readonly SideEvent[]): Step =>
  events.reduce<Step>((done, event) => step(done.side, event), { side, effects: [] });
const tags = ({ effects }: Step): readonly string[] =>
  effects.map((effect) => (effect.tag === "send" ? effect.message.tag : effect.tag));

const inSession = { role: "primary", session, link: "one", mode: "FaultTolerant" } as const;
const epochs = { first: 7, captured: 7, acked: 6 };
const ack = (epoch: number): SideEvent => received({ tag: "ack", session, epoch });

describe("a primary", () => {
  const declaring = { ...inSession, tag: "declaring", held: false, requested: false, epochs } as const;
  const isProtected = buildSide("a", { ...inSession, tag: "protected", isResuming: false, epochs }, ["one"], 7);

  test("releases output during the load check, and declares the standby in sync after it", () => {
    const acked = run(buildSide("a", declaring, ["one"], 7), ack(7));
    expect(tags(acked)).toEqual(["releaseOutput", "checkLoad"]);
    expect(tags(run(acked.side, received({ tag: "loadChecked", session: "2.n.0" })))).toEqual([]);
    expect(tags(run(acked.side, received({ tag: "loadChecked", session })))).toEqual(["askQuorum"]);
  });

  test("requests no check in HighAvailability, but with the first checkpoint after a change of mode", () => {
    const side = buildSide("a", { ...declaring, mode: "HighAvailability" }, ["one"], 7);
    expect(tags(run(side, ack(7)))).toEqual(["releaseOutput", "askQuorum"]);
    expect(tags(run(isProtected, ack(7)))).toContain("checkLoad");
  });

  test("keeps the guest if the standby does not load the final state in time", () => {
    const final = { tag: "captured", session, epoch: 8, final: true } as const;
    const overdue = { tag: "timerFired", timer: "loadOverdue" } as const;
    const { side } = run(isProtected, ack(7), { tag: "switchoverAsked" }, final, ack(8), overdue);
    expect(side).toMatchObject({ state: { tag: "arbitrating" }, ask: { request: { change: { tag: "runAlone" } } } });
  });
});

describe("a standby", () => {
  const state = { role: "standby", tag: "holding", session, link: "one", term: 2, epoch: 7 } as const;
  const holding = buildSide("b", { ...state, expectsGuest: false }, ["one"], 7);
  const { guest, shape } = holding;
  const hello = received({
    tag: "hello",
    version: PROTOCOL_VERSION,
    guest,
    node: "a",
    term: 2,
    shape: present(shape, "a layout"),
  });

  test("that fails the check refuses the primary until the next one, and does not attract its traffic", () => {
    const failed = run(holding, { tag: "loadChecked", session, problem: "it cannot load" });
    expect(tags(failed)).toContain("stale");
    expect(run(failed.side, hello).effects[0]).toMatchObject({ message: { tag: "refuse", message: "it cannot load" } });
    expect(tags(run(failed.side, { tag: "linkDown", link: "one", by: "closed" }))).not.toContain("announceGuest");
    expect(run(failed.side, { tag: "timerFired", timer: "recheck" }, hello).effects).toMatchObject([
      { message: { tag: "welcome", holds: { session, epoch: 7 } } },
    ]);
  });

  test("that has loaded the final state keeps its QEMU until another session begins", () => {
    const loaded = run(holding, received({ tag: "loadState", session, epoch: 7 }), { tag: "stateLoaded", session });
    expect(tags(loaded)).toEqual(["stateLoaded"]);
    expect(run(loaded.side, hello).effects).toMatchObject([{ message: { tag: "welcome", holds: null } }]);
    const begin = received({ tag: "syncBegin", session: "2.n.9", ram: { tag: "full" }, disks: { tag: "hashes" } });
    expect(tags(run(loaded.side, begin))).toEqual(["killGuest", "exit"]);
  });
});
