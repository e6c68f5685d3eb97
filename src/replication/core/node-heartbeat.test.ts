import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { failureWith } from "../../../test/fixtures/messages.ts";
import {
  encodeNodeHeartbeat,
  NodeHeartbeatDecoder,
  NodeHeartbeatFailure,
  type NodeHeartbeat,
} from "./node-heartbeat.ts";

const heartbeat: fc.Arbitrary<NodeHeartbeat> = fc.record({
  tag: fc.constantFrom("ping", "pong", "uplinkDown"),
  uplinksUp: fc.boolean(),
  sequence: fc.nat(0xffff_ffff),
  sentAtMs: fc.double({ noNaN: true, noDefaultInfinity: true }),
});

test("heartbeats round-trip however the stream is chunked", async () => {
  await fc.assert(
    fc.property(fc.array(heartbeat), fc.integer({ min: 1, max: 40 }), (sent, cut) => {
      const stream = Buffer.concat(sent.map(encodeNodeHeartbeat));
      const decoder = new NodeHeartbeatDecoder();
      const got: NodeHeartbeat[] = [];
      for (let at = 0; at < stream.length; at += cut) {
        got.push(...decoder.push(stream.subarray(at, at + cut)));
      }
      expect(got).toEqual(sent);
    }),
  );
});

test("the decoder throws only its own failure on arbitrary input", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
      try {
        new NodeHeartbeatDecoder().push(bytes);
      } catch (error) {
        expect(error).toBeInstanceOf(NodeHeartbeatFailure);
      }
    }),
  );
});

test("a version mismatch is refused and names both versions", () => {
  const bytes = encodeNodeHeartbeat({ tag: "ping", uplinksUp: true, sequence: 1, sentAtMs: 1 });
  bytes[2] = 9;
  expect(() => new NodeHeartbeatDecoder().push(bytes)).toThrow(failureWith("HeartbeatVersionMismatch", "9", "1"));
});
