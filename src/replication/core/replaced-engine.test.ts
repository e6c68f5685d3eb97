/** Engine replacement on a standby: the old engine stops, and the new one adopts the waiting QEMU. */
import { describe, expect, test } from "@jest/globals";
import { buildSide, holding, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { type StandbyPosition, PROTOCOL_VERSION } from "./messages.ts";
import { startSide, step } from "./side.ts";
import type { Side, SideEvent, Step } from "./side-state.ts";

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };
const held: StandbyPosition = { session, epoch: 8 };
const hello: SideEvent = {
  tag: "received",
  link: "one",
  message: { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 2, shape },
};

const applyEvents = (side: Side, events: readonly SideEvent[]): Side =>
  events.reduce((before, event) => step(before, event).side, side);

/** Starts node b's next engine and sends it the primary's hello; `holds`: the epoch found in its QEMU. */
function receiveHello(holds: StandbyPosition | null): Step {
  const mode = "FaultTolerant";
  const fresh = startSide({ guest: "web", node: "b", peer: "a", createsRecord: false, mode, nonce: "m" });
  const waiting = applyEvents(fresh, [
    { tag: "started", found: "incoming", shape },
    { tag: "recordRead", record },
    { tag: "guestReady", shape, holds },
    { tag: "linkUp", link: "one" },
  ]);
  return step(waiting, hello);
}

const listSent = ({ effects }: Step): readonly unknown[] =>
  effects.flatMap((effect) => (effect.tag === "send" ? [effect.message] : []));

describe("a standby that is asked to stop", () => {
  const leaving = step(buildSide("b", holding, ["one", "two"], 8), { tag: "stopAsked" });

  test("disconnects from the primary before it saves its position for the next engine", () => {
    expect(leaving.effects).toEqual([
      { tag: "closeLink", link: "one" },
      { tag: "closeLink", link: "two" },
      { tag: "keepHolding", ...held },
    ]);
    expect(step(leaving.side, { tag: "holdingKept" }).side.state).toEqual({ tag: "ended", reason: "stopped" });
  });

  test("can no longer take over, and accepts no session", () => {
    const disconnected = applyEvents(leaving.side, [{ tag: "linkDown", link: "one", by: "closed" }]);
    const greeted = step(applyEvents(disconnected, [{ tag: "linkDown", link: "two", by: "closed" }]), hello);
    expect(greeted.effects).toMatchObject([{ tag: "send", message: { code: "NotStandby" } }, { tag: "closeLink" }]);
    expect(greeted.side.state).toEqual({ role: "standby", tag: "leaving" });
  });

  test("stays while the guest is being handed over to it, and takes it", () => {
    const expecting = applyEvents(buildSide("b", holding, ["one"], 8), [
      { tag: "received", link: "one", message: { tag: "expectGuest", session } },
    ]);
    const requested = step(expecting, { tag: "stopAsked" });
    expect(requested.effects).toEqual([]);
    const message = { tag: "handOver", session, epoch: 8, term: 3 } as const;
    expect(step(requested.side, { tag: "received", link: "one", message }).side.state.tag).toBe("activating");
  });

  test("exits immediately if it has no state", () => {
    const waiting = buildSide("b", { role: "standby", tag: "waiting", ready: true, holds: null }, [], 0);
    expect(step(waiting, { tag: "stopAsked" }).side.state).toEqual({ tag: "ended", reason: "stopped" });
  });
});

describe("the next engine", () => {
  test.each([held, null])("reports the position of its adopted QEMU to the primary: %j", (holds) => {
    expect(listSent(receiveHello(holds))).toMatchObject([{ tag: "welcome", holds, disksKnown: holds !== null }]);
  });

  test("does not request a takeover based on that position", () => {
    const alone = step(receiveHello(held).side, { tag: "linkDown", link: "one", by: "silent" });
    expect(alone.effects.map(({ tag }) => tag)).toEqual(["startTimer"]);
    expect(alone.side.timers).toEqual(["look"]);
  });

  test("discards the position at the first frame of another session", () => {
    const full = { tag: "full" } as const;
    const message = { tag: "syncBegin", session: "2.n.2", ram: full, disks: full } as const;
    const broken = applyEvents(receiveHello(held).side, [
      { tag: "received", link: "one", message },
      { tag: "linkDown", link: "one", by: "closed" },
      { tag: "linkUp", link: "one" },
    ]);
    expect(listSent(step(broken, hello))).toMatchObject([{ tag: "welcome", holds: null }]);
  });
});

test("after a hand-over the new owner polls the record until it has its term, despite a quorum outage", () => {
  const message = { tag: "handOver", session, epoch: 8, term: 3 } as const;
  const received = step(buildSide("b", holding, ["one"], 8), { tag: "received", link: "one", message });
  expect(received.effects.map(({ tag }) => tag)).toContain("readRecord");
  const running = applyEvents(received.side, [{ tag: "recordUnread" }, { tag: "activated" }]);
  expect([running.state.tag, running.timers]).toEqual(["alone", ["look"]]);
  const polled = step(running, { tag: "timerFired", timer: "look" });
  expect(polled.effects).toEqual([{ tag: "readRecord" }]);
  const own = { ...record, version: 5, term: 3, owner: "b", peer: "a", peerState: "Stale" } as const;
  const known = applyEvents(polled.side, [{ tag: "recordUnread" }, { tag: "recordRead", record: own }]);
  expect(known.record?.term).toBe(3);
  expect(step(known, { tag: "timerFired", timer: "look" }).effects).toEqual([]);
});

describe("the beginning of a session", () => {
  const full = { tag: "full" } as const;
  const receive = (links: readonly string[], received: string): string => {
    const message = { tag: "syncBegin", session: received, ram: full, disks: full } as const;
    return step(buildSide("b", holding, links, 8), { tag: "received", link: "two", message }).side.state.tag;
  };

  test.each([
    ["of the next engine", ["one", "two"], "2.m.1", "receiving"],
    ["of the same one", ["two", "one"], "2.n.2", "receiving"],
    ["of an engine that is gone, which a cut link has kept back,", ["two", "one"], "2.m.1", "holding"],
  ])("%s on links that came up in the order %j", (_, links, received, becomes) => {
    expect(receive(links, received)).toBe(becomes);
  });

  test("that the engine has given up is ignored, also after the later session was interrupted", () => {
    const begin = (link: string, session: string) =>
      ({ tag: "received", link, message: { tag: "syncBegin", session, ram: full, disks: full } }) as const;
    const later = applyEvents(buildSide("b", holding, ["one", "two"], 8), [begin("two", "2.n.10")]);
    expect(applyEvents(later, [begin("one", "2.n.9")]).state).toMatchObject({ session: "2.n.10", link: "two" });
    const interrupted = applyEvents(later, [{ tag: "linkDown", link: "two", by: "closed" }]);
    expect(applyEvents(interrupted, [begin("one", "2.n.9")]).state.tag).toBe("waiting");
    expect(applyEvents(interrupted, [begin("one", "2.n.11")]).state.tag).toBe("receiving");
  });
});

describe("the guestDied message", () => {
  const standby = buildSide("b", holding, ["one", "two"], 8);
  const receive = (received: string): string => {
    const message = { tag: "guestDied", epoch: 7, session: received } as const;
    return step(standby, { tag: "received", link: "two", message }).side.state.tag;
  };

  test("triggers a takeover request only in its own session, because a partition may have delayed it", () => {
    expect([receive(session), receive("2.n.0")]).toEqual(["asking", "holding"]);
  });

  test("names the session, and is not sent without one", () => {
    const epochs = { first: 5, captured: 8, acked: 8 };
    const claim = { session, link: "one", mode: "FaultTolerant", epochs, isResuming: false } as const;
    const die = (side: Side): readonly unknown[] => listSent(step(side, { tag: "guestDied" }));
    const protectedSide = buildSide("a", { role: "primary", tag: "protected", ...claim }, ["one"], 8);
    expect(die(protectedSide)).toEqual([{ tag: "guestDied", epoch: 8, session }]);
    const last = { session, epoch: 8, mode: "FaultTolerant" } as const;
    const arbitrating = { role: "primary", tag: "arbitrating", paused: false } as const;
    expect(die(buildSide("a", { ...arbitrating, last }, ["one"], 8))).toEqual([
      { tag: "guestDied", epoch: 8, session },
    ]);
    expect(die(buildSide("a", { ...arbitrating, last: null }, ["one"], 8))).toEqual([]);
  });
});
