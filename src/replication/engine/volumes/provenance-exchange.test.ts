import { expect, test } from "@jest/globals";
import { record } from "../../../../test/fixtures/replication/protocol-side.ts";
import { applyStoreOverride } from "../../core/forced-store.ts";
import { advanceAsOwner, type Generation } from "../../core/generation.ts";
import type { Message } from "../../core/messages.ts";
import type { QuorumRecord, QuorumRequest } from "../../core/quorum-record.ts";
import { ProvenanceExchange } from "./provenance-exchange.ts";

const inSync: QuorumRecord = { ...record, peerState: "InSync" };
const alone: QuorumRecord = { ...inSync, version: inSync.version + 1, peerState: "Stale" };
const request: QuorumRequest = {
  guest: record.guest,
  by: record.owner,
  expectedVersion: inSync.version,
  requestId: "1",
  change: { tag: "runAlone" },
};
const forced = applyStoreOverride({ before: inSync, request, record: alone }, "2026-03-01T10:00:00Z");

const serialOf =
  (serial: number) =>
  ({ term, overrideTerm }: Generation) => ({ lineage: `${term}/${overrideTerm}`, serial });
const create = (parts: object) => new ProvenanceExchange(parts as ConstructorParameters<typeof ProvenanceExchange>[0]);

/** Returns the response of a standby to which its primary had reported the serial 7. */
function greet(quorumRecord: QuorumRecord, serial: number): Message[] {
  const hello = {
    tag: "hello",
    node: "a",
    engine: "new",
    generation: advanceAsOwner(undefined, quorumRecord),
  } as Message;
  const primary = create({ side: { record: quorumRecord }, volumes: { readSerial: serialOf(serial) } });
  const sent: Message[] = [];
  const standby = create({
    side: { node: "b" },
    volumes: {
      content: { state: "Consistent" },
      provenance: { primary: serialOf(7)(advanceAsOwner(undefined, inSync)) },
    },
    links: { send: (_link: string, message: Message) => sent.push(message), closeLink: () => undefined },
    problems: { recordSent: () => undefined },
  });
  standby.receive("link", primary.complete(hello));
  return sent;
}

test.each([
  ["an ordinary grant", alone],
  ["force-sole", forced],
])("a primary that has booted after %s is refused only if its server was reverted", (_what, granted) => {
  expect(greet(granted, 7)).toEqual([]);
  expect(greet(granted, 6)).toMatchObject([{ tag: "refuse", code: "PrimaryOutdated" }]);
});

test.each([
  { serial: 7, responses: [] },
  { serial: 6, responses: [{ tag: "refuse", code: "PrimaryOutdated" }] },
])("a standby that has reported the serial 7 and boots with $serial gets $responses", ({ serial, responses }) => {
  const owner = advanceAsOwner(undefined, inSync);
  const session = { session: `${inSync.term}.old.1`, link: "link" };
  const sent: Message[] = [];
  const links = { connection: () => ({}), closeLink: () => undefined };
  const provenance = {};
  const formerOwner = create({
    side: { state: { role: "primary", tag: "protected", ...session } },
    volumes: {
      content: { state: "Consistent" },
      provenance,
      updateProvenance: (change: object) => Object.assign(provenance, change),
    },
    links: { ...links, send: (_link: string, message: Message) => sent.push(message) },
    problems: { recordSent: () => undefined },
  });
  const standby = create({
    side: { state: { role: "standby", tag: "holding", ...session }, generation: { ...owner, isOwner: false } },
    volumes: { readSerial: serialOf(7) },
    links: { ...links, send: (link: string, message: Message) => formerOwner.receive(link, message) },
  });
  standby.tick();
  const takenOver = { ...alone, term: alone.term + 3 };
  const booted = create({ side: { record: takenOver }, volumes: { readSerial: serialOf(serial) } });
  const hello = { tag: "hello", engine: "new", generation: advanceAsOwner(undefined, takenOver) } as Message;
  formerOwner.receive("link", booted.complete(hello));
  expect(sent).toMatchObject(responses);
});

test("a standby reports its serial at once in each session, and then every ten seconds if it has changed", () => {
  const state = { role: "standby", tag: "holding", session: "2.n.1", link: "link" };
  const stored = { serial: 1 };
  const sent: string[] = [];
  const standby = create({
    side: { state, generation: { ...advanceAsOwner(undefined, inSync), isOwner: false } },
    volumes: { readSerial: (generation: Generation) => serialOf(stored.serial)(generation) },
    links: {
      connection: () => ({}),
      send: (_link: string, { session, serial }: Extract<Message, { tag: "recordStored" }>) =>
        sent.push(`${session} ${serial.lineage} ${serial.serial}`),
    },
  });
  for (; stored.serial <= 12; stored.serial += 1) {
    standby.tick();
  }
  state.session = "2.n.2";
  standby.tick();
  expect(sent).toEqual(["2.n.1 3/0 1", "2.n.1 3/0 10", "2.n.2 3/0 13"]);
});

test("a primary forgets the serial of a standby that it resyncs, which may have been reverted", () => {
  const provenance = { primary: serialOf(7)(advanceAsOwner(undefined, inSync)) };
  const primary = create({ volumes: { updateProvenance: (change: object) => Object.assign(provenance, change) } });
  primary.onResyncBegun();
  expect(provenance.primary).toBeUndefined();
});
