/** Address announcements: while the guest is not running, client traffic must queue on the side that will resume it. */
import { describe, expect, test } from "@jest/globals";
import { buildSide, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { present } from "../../lib/assert.ts";
import { type Message, PROTOCOL_VERSION } from "./messages.ts";
import { decideQuorumRequest } from "./quorum-record.ts";
import { step } from "./side.ts";
import type { Effect, Side, SideEvent, SideState } from "./side-state.ts";

const epochs = { first: 5, captured: 7, acked: 7 };
const inSession = { session, link: "one", mode: "FaultTolerant", isResuming: false } as const;
const protectedState = { role: "primary", tag: "protected", ...inSession, epochs } as const;
const holding = { role: "standby", tag: "holding", session, term: 2, epoch: 7, expectsGuest: false } as const;

const sideIn = (node: "a" | "b", state: SideState, links: readonly string[]): Side => buildSide(node, state, links, 7);

function effectsOf(side: Side, event: SideEvent): readonly Effect["tag"][] {
  return step(side, event).effects.map(({ tag }) => tag);
}

describe("a standby that may have to take over", () => {
  const holds = (links: readonly string[]): Side => sideIn("b", { ...holding, link: "one" }, links);
  const lost = (link: string): SideEvent => ({ tag: "linkDown", link, by: "silent" });
  const received = (message: Message): SideEvent => ({ tag: "received", link: "one", message });

  test("announces the guest when the last link goes down, before it requests the takeover", () => {
    const effects = effectsOf(holds(["one"]), lost("one"));
    expect(effects).toContain("announceGuest");
    expect(effects).not.toContain("readRecord");
  });

  test("does not announce it while another link is up", () => {
    expect(effectsOf(holds(["one", "two"]), lost("one"))).not.toContain("announceGuest");
  });

  test.each<Message>([
    { tag: "guestDied", epoch: 7, session },
    { tag: "handOver", session, epoch: 7, term: 3 },
  ])("announces it immediately on $tag", (message) => {
    const effects = effectsOf(holds(["one", "two"]), received(message));
    expect(effects).toContain("announceGuest");
    expect(effects.indexOf("announceGuest")).toBeLessThan(effects.findIndex((tag) => /activate|readRecord/.test(tag)));
  });
});

describe("a hand-over", () => {
  const begun = step(sideIn("a", protectedState, ["one"]), { tag: "switchoverAsked" }).side;
  const stopped = step(begun, { tag: "captured", session, epoch: 8, final: true });
  const expectGuest: Message = { tag: "expectGuest", session };

  test("is reported to the standby as soon as the guest is stopped, before the quorum request", () => {
    const { effects } = step(sideIn("a", protectedState, ["one"]), { tag: "switchoverAsked" });
    expect(effects).toEqual([{ tag: "captureFinal" }, { tag: "send", link: "one", message: expectGuest }]);
  });

  test("is reported again after output is released, because switches relearn the old port from it", () => {
    const acked = step(stopped.side, { tag: "received", link: "one", message: { tag: "ack", session, epoch: 8 } });
    const tags = acked.effects.map((effect) => (effect.tag === "send" ? effect.message.tag : effect.tag));
    expect(tags.filter((tag) => /releaseOutput|expectGuest|loadState/.test(tag))).toEqual([
      "releaseOutput",
      "expectGuest",
      "loadState",
    ]);
  });

  test("makes the standby announce the guest and queue inbound packets, even if the last epoch arrives later", () => {
    const standby = sideIn("b", { ...holding, link: "one" }, ["one"]);
    const received = step(standby, { tag: "received", link: "one", message: expectGuest });
    expect(received.effects.map(({ tag }) => tag)).toEqual(["announceGuest"]);
    const held = step(received.side, { tag: "epochHeld", session, epoch: 8 }).side;
    expect(held.state).toMatchObject({ tag: "holding", epoch: 8, expectsGuest: true });
  });

  test("of another session is ignored by the standby", () => {
    const standby = sideIn("b", { ...holding, link: "one" }, ["one"]);
    expect(effectsOf(standby, { tag: "received", link: "one", message: { ...expectGuest, session: "2.n.0" } })).toEqual(
      [],
    );
  });

  test("that the quorum refuses leaves the guest here, announced again", () => {
    const acked = step(stopped.side, { tag: "received", link: "one", message: { tag: "ack", session, epoch: 8 } }).side;
    const loaded = step(acked, { tag: "received", link: "one", message: { tag: "stateLoaded", session } }).side;
    const refused = step(loaded, {
      tag: "quorumAnswered",
      requestId: present(loaded.ask, "a quorum request").request.requestId,
      outcome: { tag: "refused", reason: "VersionMismatch", record: { ...record, version: 5 } },
    }).side;
    const { request } = present(refused.ask, "a quorum request");
    const outcome = decideQuorumRequest({ ...record, version: 5 }, request);
    expect(effectsOf(refused, { tag: "quorumAnswered", requestId: request.requestId, outcome })).toContain(
      "announceGuest",
    );
  });
});

test("[announce-new-standby] a primary announces the guest when a standby appears, because the standby's NIC briefly had its address", () => {
  const alone = sideIn("a", { role: "primary", tag: "alone", last: null }, ["one"]);
  const message: Message = {
    tag: "welcome",
    version: PROTOCOL_VERSION,
    node: "b",
    term: 2,
    holds: null,
    disksKnown: false,
  };
  const effects = effectsOf(alone, { tag: "received", link: "one", message });
  expect(effects).toEqual(expect.arrayContaining(["beginSync", "announceGuest"]));
});

describe("a primary that stays the owner", () => {
  const lose = (side: Side): Side => step(side, { tag: "linkDown", link: "one", by: "silent" }).side;
  const arbitrating = lose(sideIn("a", protectedState, ["one"]));
  const grant = (side: Side): SideEvent => {
    const request = present(side.ask, "a quorum request").request;
    const decision = decideQuorumRequest(record, request);
    return { tag: "quorumAnswered", requestId: request.requestId, outcome: decision };
  };

  test("announces the guest's addresses again when it may run alone", () => {
    const effects = effectsOf(arbitrating, grant(arbitrating));
    expect(effects.indexOf("announceGuest")).toBeGreaterThan(effects.indexOf("openOutput"));
    expect(effects).toContain("openOutput");
  });

  test("announces them when the standby returns before the quorum responds", () => {
    const up = step(arbitrating, { tag: "linkUp", link: "one" }).side;
    const holds = { session, epoch: 7 };
    const message: Message = { tag: "welcome", version: PROTOCOL_VERSION, node: "b", term: 2, holds, disksKnown: true };
    const back = step(up, { tag: "received", link: "one", message }).side;
    expect(back.state).toMatchObject({ tag: "syncing", held: true });
    expect(effectsOf(back, grant(back))).toContain("announceGuest");
  });
});
