import { describe, expect, test } from "@jest/globals";
import { buildSide, holding, record, session } from "../../../test/fixtures/replication/protocol-side.ts";
import { present } from "../../lib/assert.ts";
import { advanceAsOwner, findPeerConflict, findRecordConflict, type Generation, hasGoneBack } from "./generation.ts";
import { withoutGeneration } from "./messages.ts";
import { encodeMessageText, parseMessageText } from "./message-codec.ts";
import { type Message, PROTOCOL_VERSION } from "./messages.ts";
import type { Side, Step } from "./side-state.ts";
import { step } from "./side.ts";

/** The generation of node a, in term 2 at version 4. */
const owner: Generation = { ...advanceAsOwner(undefined, record), termStartVersion: 3, syncedVersion: 4 };
const standby: Generation = { ...owner, isOwner: false };
const override = { who: "ann", why: "restored", at: "2026-03-01T10:00:00Z", term: 2 };

test.each([
  ["the same", {}, undefined],
  ["advanced by a release without generations", { term: 5, version: 20, owner: "b" }, undefined],
  ["of an earlier version", { version: 3 }, "Outdated"],
  ["of an earlier term, and has counted past the replica", { term: 1, version: 9 }, "Outdated"],
  ["of the same term with another owner", { owner: "b", version: 9 }, "Outdated"],
  ["taken over from an earlier version", { owner: "b", term: 3 }, "Outdated"],
  ["overridden", { owner: "b", version: 2e9, override }, undefined],
])("a record that is %s", (_what, change, conflict) => {
  expect(findRecordConflict(owner, { ...record, ...change }, "a")).toBe(conflict);
});

test("an override from before the backup is no consent", () => {
  const later = { ...owner, term: 3, overrideTerm: 2 };
  expect(findRecordConflict(later, { ...record, override }, "a")).toBe("Outdated");
  expect(findPeerConflict(later, { ...owner, overrideTerm: 2 })).toBe("Diverged");
});

test.each([
  ["took over", owner, { term: 3, termStartVersion: 5 }, undefined],
  ["took over on a restored record", owner, { term: 3, termStartVersion: 4, recordVersion: 9 }, "Diverged"],
  ["ran in the same term", owner, {}, "Diverged"],
  ["ran alone", standby, { recordVersion: 9 }, undefined],
  ["has restored or blank disks", standby, { recordVersion: 9, syncedVersion: 0 }, "PrimaryOutdated"],
  ["was selected by an unknown override", owner, { overrideTerm: 2, syncedVersion: 0 }, "Retired"],
])("a primary that %s", (_what, own, change, conflict) => {
  expect(findPeerConflict(own, { ...owner, ...change })).toBe(conflict);
});

test.each([
  ["the former primary, by its standby", owner, standby, "Retired"],
  ["a standby, by its primary", standby, owner, undefined],
  ["a standby, by a primary on older disks", standby, { ...owner, syncedVersion: 0 }, "Retired"],
  ["a standby, by volumes of unknown content", standby, undefined, "Retired"],
  ["the former primary, by the replica that took over", owner, { ...owner, term: 3, termStartVersion: 5 }, undefined],
  ["the loser of an earlier override", owner, { ...owner, term: 3, termStartVersion: 3e9, overrideTerm: 3 }, "Retired"],
])("an override against %s", (_what, own, basis, conflict) => {
  const primary = { ...owner, term: 4, overrideTerm: 4 };
  expect(findPeerConflict(own, primary, { term: 4, ...(basis && { basis }) })).toBe(conflict);
});

describe("the state machine", () => {
  const waiting = buildSide("b", { role: "standby", tag: "waiting", ready: true, holds: null }, ["one"], 0);
  const shape = present(waiting.shape, "a layout");
  const hello = { tag: "hello", version: PROTOCOL_VERSION, guest: "web", node: "a", term: 2, shape } as const;
  const inSync = { tag: "inSync", session, epoch: 8, version: 4 } as const;
  const receive = (side: Side, message: Message): Step => step(side, { tag: "received", link: "one", message });

  test("refuses a primary that is behind the last complete copy", () => {
    const { generation } = receive(buildSide("b", holding, ["one"], 8), { ...inSync, generation: owner }).side;
    const restored = { ...owner, recordVersion: 9, syncedVersion: 0 };
    const { side, effects } = receive({ ...waiting, generation }, { ...hello, generation: restored });
    expect(effects[0]).toMatchObject({ message: { tag: "refuse", code: "PrimaryOutdated" } });
    expect(side.generation).toEqual(standby);
  });

  describe("after an override", () => {
    const forced = { ...record, term: 3, version: 3e9, override: { ...override, term: 3, basis: standby } };
    const selected = { ...hello, term: 3, generation: advanceAsOwner(standby, forced) };
    const loser = { ...waiting, generation: owner, record: forced };

    test.each([
      ["this release", selected],
      ["a release without generations", { ...hello, term: 3 }],
    ])("the former primary refuses a primary of %s until it is released", (_what, message) => {
      const refused = receive(loser, message);
      expect(refused.effects[0]).toMatchObject({ message: { tag: "refuse", code: "Retired" } });
      expect(refused.side.generation).toEqual(owner);
      const { side } = step(refused.side, { tag: "volumesReleased" });
      expect(receive(side, message).effects[0]).toMatchObject({ message: { tag: "welcome" } });
    });

    test("a standby reads the override before it accepts its primary", () => {
      const { side, effects } = receive({ ...waiting, generation: standby }, selected);
      expect(effects).toMatchObject([{ message: { code: "NotStandby" } }, { tag: "closeLink" }, { tag: "readRecord" }]);
      const read = step(side, {
        tag: "recordRead",
        record: { ...forced, override: { ...forced.override, basis: owner } },
      });
      expect(receive(read.side, selected).effects[0]).toMatchObject({ message: { tag: "welcome" } });
    });

    test("a release that arrives before the override has no effect", () => {
      expect(step({ ...waiting, generation: owner }, { tag: "volumesReleased" }).side.generation).toEqual(owner);
    });

    test("the refusal does not pause the VM", () => {
      const refusal = { tag: "refuse", code: "Retired", message: "retained", term: 3 } as const;
      const alone = buildSide("a", { role: "primary", tag: "alone", last: null }, ["one"], 0);
      expect(receive(alone, refusal).side.state.tag).toBe("alone");
    });
  });

  test("can send inSync with and without its generation", () => {
    const message = { ...inSync, generation: owner };
    const sent = [message, withoutGeneration(message)].map(encodeMessageText);
    expect(sent.map(parseMessageText)).toStrictEqual([message, inSync]);
  });

  test("refuses a stale peer while it runs alone, unless it is the side that dials", () => {
    const alone = buildSide("a", { role: "primary", tag: "alone", last: null }, ["one"], 0);
    const stale = { ...hello, node: "b", generation: { ...owner, term: 1 } };
    const restored = step(alone, { tag: "recordRead", record: { ...record, term: 1, owner: "b", peer: "a" } });
    expect(restored.effects).toEqual([{ tag: "openLinks", as: "listen" }]);
    expect(receive(restored.side, stale).effects[0]).toMatchObject({ message: { code: "Diverged" } });
    expect(receive(step(alone, { tag: "recordRead", record: null }).side, stale).effects).toEqual([]);
  });

  test("has no generation before the VM has run, so that the operator can place it again", () => {
    const booting = { ...buildSide("a", { role: "primary", tag: "booting" }, [], 0), generation: undefined };
    expect(step(booting, { tag: "recordRead", record }).side.generation).toBeUndefined();
    expect(step(booting, { tag: "guestReady", shape, holds: null }).side.generation).toMatchObject({ isOwner: true });
  });
});

test.each([
  ["a lower serial", { lineage: "2/0/a", serial: 4 }, true],
  ["a lower serial in a later term", { lineage: "14/0/a", serial: 4 }, true],
  ["the same serial", { lineage: "2/0/a", serial: 5 }, false],
  ["other volumes", { lineage: "2/0/b", serial: 4 }, false],
  ["a later override", { lineage: "3/3/a", serial: 4 }, false],
  ["no serial", undefined, false],
])("a replica with %s has gone back: %j %s", (_, now, expected) => {
  expect(hasGoneBack({ lineage: "2/0/a", serial: 5 }, now)).toBe(expected);
  expect(hasGoneBack(undefined, now)).toBe(false);
});
