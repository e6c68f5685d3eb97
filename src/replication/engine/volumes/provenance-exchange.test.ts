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
