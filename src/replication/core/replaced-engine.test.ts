/** A standby's engine that is asked to stop, and the one that finds its QEMU waiting. */
import { describe, expect, test } from "@jest/globals";
import { buildSide, holding, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { type Holding, PROTOCOL_VERSION } from "./messages.ts";
import { startSide, step } from "./side.ts";
import { type Side, type SideEvent, type Step } from "./side-state.ts";

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };
const held: Holding = { session, epoch: 8 };
const hello: SideEvent = {
  tag: "received",
  link: "one",
  message: { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 2, shape },
};

const takeAll = (side: Side, events: readonly SideEvent[]): Side =>
  events.reduce((before, event) => step(before, event).side, side);

/** The next engine of node b, greeted by the primary; `holds`: what it found in its QEMU. */
function greet(holds: Holding | null): Step {
  const mode = "FaultTolerant";
  const fresh = startSide({ guest: "web", node: "b", peer: "a", createsRecord: false, mode, nonce: "m" });
  const waiting = takeAll(fresh, [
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

  test("lets the primary go before it leaves the next engine a note of what it holds", () => {
    expect(leaving.effects).toEqual([
      { tag: "closeLink", link: "one" },
      { tag: "closeLink", link: "two" },
      { tag: "keepHolding", ...held },
    ]);
    expect(step(leaving.side, { tag: "holdingKept" }).side.state).toEqual({ tag: "ended", reason: "stopped" });
  });

  test("has no claim to the guest any more, and takes no session", () => {
    const deaf = takeAll(leaving.side, [{ tag: "linkDown", link: "one", by: "closed" }]);
    const greeted = step(takeAll(deaf, [{ tag: "linkDown", link: "two", by: "closed" }]), hello);
    expect(greeted.effects).toMatchObject([{ tag: "send", message: { code: "NotStandby" } }, { tag: "closeLink" }]);
    expect(greeted.side.state).toEqual({ role: "standby", tag: "leaving" });
  });

  test("stays while the guest is being handed over to it, and takes it", () => {
    const expecting = takeAll(buildSide("b", holding, ["one"], 8), [
      { tag: "received", link: "one", message: { tag: "expectGuest", session } },
    ]);
    const asked = step(expecting, { tag: "stopAsked" });
    expect(asked.effects).toEqual([]);
    const message = { tag: "handOver", session, epoch: 8, term: 3 } as const;
    expect(step(asked.side, { tag: "received", link: "one", message }).side.state.tag).toBe("activating");
  });

  test("leaves at once where it holds nothing", () => {
    const waiting = buildSide("b", { role: "standby", tag: "waiting", ready: true, holds: null }, [], 0);
    expect(step(waiting, { tag: "stopAsked" }).side.state).toEqual({ tag: "ended", reason: "stopped" });
  });
});

describe("the next engine", () => {
  test.each([held, null])("tells the primary what was left in its QEMU: %j", (holds) => {
    expect(listSent(greet(holds))).toMatchObject([{ tag: "welcome", holds, disksKnown: holds !== null }]);
  });

  test("does not ask for the guest on the strength of that", () => {
    const alone = step(greet(held).side, { tag: "linkDown", link: "one", by: "silent" });
    expect(alone.effects.map(({ tag }) => tag)).toEqual(["startTimer"]);
    expect(alone.side.timers).toEqual(["look"]);
  });

  test("forgets it with the first frame of another session", () => {
    const full = { tag: "full" } as const;
    const message = { tag: "syncBegin", session: "2.n.2", ram: full, disks: full } as const;
    const broken = takeAll(greet(held).side, [
      { tag: "received", link: "one", message },
      { tag: "linkDown", link: "one", by: "closed" },
      { tag: "linkUp", link: "one" },
    ]);
    expect(listSent(step(broken, hello))).toMatchObject([{ tag: "welcome", holds: null }]);
  });
});

test("a side that was handed the guest reads the record until it knows its term, though the quorum is away for a while", () => {
  const message = { tag: "handOver", session, epoch: 8, term: 3 } as const;
  const told = step(buildSide("b", holding, ["one"], 8), { tag: "received", link: "one", message });
  expect(told.effects.map(({ tag }) => tag)).toContain("readRecord");
  const running = takeAll(told.side, [{ tag: "recordUnread" }, { tag: "activated" }]);
  expect([running.state.tag, running.timers]).toEqual(["alone", ["look"]]);
  const looked = step(running, { tag: "timerFired", timer: "look" });
  expect(looked.effects).toEqual([{ tag: "readRecord" }]);
  const own = { ...record, version: 5, term: 3, owner: "b", peer: "a", peerState: "Stale" } as const;
  const known = takeAll(looked.side, [{ tag: "recordUnread" }, { tag: "recordRead", record: own }]);
  expect(known.record?.term).toBe(3);
  expect(step(known, { tag: "timerFired", timer: "look" }).effects).toEqual([]);
});

describe("the beginning of a session", () => {
  const full = { tag: "full" } as const;
  const hear = (links: readonly string[], told: string): string => {
    const message = { tag: "syncBegin", session: told, ram: full, disks: full } as const;
    return step(buildSide("b", holding, links, 8), { tag: "received", link: "two", message }).side.state.tag;
  };

  test.each([
    ["of the next engine", ["one", "two"], "2.m.1", "receiving"],
    ["of the same one", ["two", "one"], "2.n.2", "receiving"],
    ["of an engine that is gone, which a cut link has kept back,", ["two", "one"], "2.m.1", "holding"],
  ])("%s on links that came up in the order %j", (_, links, told, becomes) => {
    expect(hear(links, told)).toBe(becomes);
  });
});

describe("the news that the guest's QEMU died", () => {
  const standby = buildSide("b", holding, ["one", "two"], 8);
  const hear = (told?: string): string => {
    const message = { tag: "guestDied", epoch: 7, ...(told === undefined ? {} : { session: told }) } as const;
    return step(standby, { tag: "received", link: "two", message }).side.state.tag;
  };

  test("has the standby of its session ask for the guest, and no other: a cut link may have kept it back", () => {
    expect([hear(session), hear(), hear("2.n.0")]).toEqual(["asking", "asking", "holding"]);
  });

  test("names the session, and is not told where there is none", () => {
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
