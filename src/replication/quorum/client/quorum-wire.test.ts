import { describe, expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { aRecord, aRequest } from "../../../../test/fixtures/quorum/records.ts";
import {
  encodeQuorumMessage,
  parseResponseMessage,
  parseCallMessage,
  QuorumMessageDecoder,
  QuorumWireFailure,
  type CallMessage,
  type QuorumResponse,
} from "./quorum-wire.ts";

const CALLS: readonly CallMessage[] = [
  { version: 1, id: 1, call: { tag: "health" } },
  { version: 1, id: 9, call: { tag: "remove", guest: "web-0123abcd" } },
  { version: 1, id: 2, call: { tag: "read", guest: "ns/guest" } },
  { version: 1, id: 3, call: { tag: "change", request: aRequest() } },
  { version: 1, id: 4, call: { tag: "change", request: aRequest({ change: { tag: "handOver", epoch: 5 } }) } },
  { version: 1, id: 5, call: { tag: "change", request: aRequest({ change: { tag: "takeOver" } }) } },
];
const RESPONSES: readonly QuorumResponse[] = [
  { tag: "granted", changed: true, record: aRecord() },
  { tag: "refused", reason: "PeerStale", record: aRecord() },
  { tag: "refused", reason: "NoRecord", record: undefined },
  { tag: "record", record: undefined },
  { tag: "health", storeAnswers: true, store: "etcd /twinrun/" },
  { tag: "removed" },
  { tag: "unknown", why: "no leader" },
  { tag: "notDone", code: "ForeignNode", why: "b for a" },
];

describe("messages", () => {
  test("round-trip however the stream is chunked", async () => {
    const bytes = Buffer.concat([
      ...CALLS.map(encodeQuorumMessage),
      ...RESPONSES.map((response, id) => encodeQuorumMessage({ version: 1, id, answer: response })),
    ]);
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 1, max: 200 }), { minLength: 1 }), (sizes) => {
        const decoder = new QuorumMessageDecoder();
        const messages: unknown[] = [];
        for (let at = 0, turn = 0; at < bytes.length; turn += 1) {
          const end = at + (sizes[turn % sizes.length] ?? 1);
          messages.push(...decoder.push(bytes.subarray(at, end)));
          at = end;
        }
        expect(messages.slice(0, CALLS.length).map(parseCallMessage)).toEqual(CALLS);
        expect(messages.slice(CALLS.length).map((message) => parseResponseMessage(message).answer)).toEqual(RESPONSES);
      }),
      { numRuns: 50 },
    );
  });

  test("unknown fields are dropped at every level", () => {
    const extend = (message: object): unknown =>
      JSON.parse(JSON.stringify(message), (_, value: unknown) =>
        typeof value === "object" ? { ...value, added: 1 } : value,
      );
    expect(CALLS.map(extend).map(parseCallMessage)).toEqual(CALLS);
    expect(RESPONSES.map((response) => parseResponseMessage(extend({ id: 1, answer: response })).answer)).toEqual(
      RESPONSES,
    );
  });

  test("arbitrary input throws only a Failure", async () => {
    const onlyFailures = (act: () => unknown): boolean => {
      try {
        act();
        return true;
      } catch (error) {
        return error instanceof QuorumWireFailure;
      }
    };
    const check = async <T>(arbitrary: fc.Arbitrary<T>, act: (value: T) => unknown): Promise<void> => {
      await fc.assert(fc.property(arbitrary, (value) => onlyFailures(() => act(value))));
    };
    await check(fc.uint8Array({ maxLength: 300 }), (bytes) => new QuorumMessageDecoder().push(bytes));
    await check(fc.jsonValue(), parseCallMessage);
    const call = { tag: fc.constantFrom("change", "read"), guest: fc.jsonValue(), request: fc.jsonValue() };
    await check(fc.record({ version: fc.constant(1), id: fc.nat(), call: fc.record(call) }), parseCallMessage);
    const response = { tag: fc.constantFrom("granted", "refused", "record"), record: fc.jsonValue() };
    await check(fc.record({ id: fc.nat(), answer: fc.record(response) }), parseResponseMessage);
  });

  test("a message longer than allowed is refused by its length alone", () => {
    const head = Buffer.alloc(4);
    head.writeUInt32BE(16 * 1024 + 1);
    expect(() => new QuorumMessageDecoder().push(head)).toThrow(failureWith("MessageTooLong", "16384"));
  });
});
