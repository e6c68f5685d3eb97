import { expect, test } from "@jest/globals";
import { type GuestOnUplink, planUplinkHandOver } from "./uplink-hand-over.ts";

const baseline: GuestOnUplink = {
  guest: "web",
  isProtectedPrimary: true,
  peerUplinksUp: true,
  sinceRequestMs: Infinity,
};

test.each<{ when: string; downForMs?: number; guest?: Partial<GuestOnUplink>; moves: boolean }>([
  { when: "its uplink is down and the peer's is up", moves: true },
  { when: "every uplink is up", downForMs: 0, moves: false },
  { when: "the uplink flapped", downForMs: 499, moves: false },
  { when: "the peer's uplink is down as well", guest: { peerUplinksUp: false }, moves: false },
  { when: "the peer's agent is silent", guest: { peerUplinksUp: undefined }, moves: false },
  { when: "it is not in sync, or not the primary", guest: { isProtectedPrimary: false }, moves: false },
  { when: "it was asked a moment ago", guest: { sinceRequestMs: 9_999 }, moves: false },
  { when: "it was asked long ago", guest: { sinceRequestMs: 10_000 }, moves: true },
])("when $when: moves $moves", ({ downForMs = 500, guest, moves }) => {
  expect(planUplinkHandOver({ downForMs, guests: [{ ...baseline, ...guest }] })).toEqual(moves ? ["web"] : []);
});
