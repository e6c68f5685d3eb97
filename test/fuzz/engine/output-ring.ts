/** The output ring, in several rounds of packets. The taps only record what they are given. */
import { expect, jest } from "@jest/globals";
import { OutputGate } from "../../../src/platform/memory/output-gate.ts";
import { PodDescriptor } from "../../../src/platform/memory/pod-files.ts";
import { RECORD_HEADER_BYTES, RING_OFFSET, SKIP, WORD } from "../../../src/platform/memory/shim-layout.ts";
import type { FuzzedPod } from "./fuzzed-pod.ts";

const RING_BYTES = 4096;
const TAPS = [20, 21];
const wake = { watch: () => ({ close: () => undefined, unref: () => undefined }) };

export function fuzzOutputRing(pod: FuzzedPod): string | undefined {
  const memory = new ArrayBuffer(RING_OFFSET + RING_BYTES);
  const [words, ring] = [new Uint32Array(memory), Buffer.from(memory, RING_OFFSET)];
  const sent = recordPackets(pod);
  words[WORD.head] = words[WORD.released] = pod.pick([0, 2 ** 31, 2 ** 32]) - 8 * pod.random.below(RING_BYTES / 8);
  const gate = new OutputGate({
    pid: pod.pid,
    pidfd: -1,
    wake,
    memory,
    ringOffset: RING_OFFSET,
    ringBytes: RING_BYTES,
  });
  pod.opened.defer(() => gate.close());
  for (let round = 0, last = gate.position(); round < 4; round += 1) {
    const packets = appendPackets(pod, words, ring);
    words[WORD.released] = pod.mutate(words[WORD.released] ?? 0, 0.04);
    const isWellFormed = hasWholeRecords(words, ring);
    const position = gate.position(pod.fails(0.05) ? pod.random.uint32() : undefined);
    expect(position).toBeGreaterThanOrEqual(last);
    const isDiscarded = pod.random.chance(0.2);
    if (isDiscarded) {
      gate.discard();
    } else {
      gate.releaseThrough(position);
      gate.releaseThrough(last);
      gate.releaseAll();
    }
    last = position;
    expect([gate.heldBytes, words[WORD.tail]]).toEqual([0, words[WORD.head]]);
    expect(isWellFormed || gate.problem !== undefined).toBe(true);
    expect(sent.reduce((sum, { length }) => sum + RECORD_HEADER_BYTES + length, 0)).toBeLessThanOrEqual(RING_BYTES);
    const texts = sent.splice(0).map((packet) => Buffer.from(packet).toString("hex"));
    expect(pod.isFaulty ? texts : isDiscarded ? [] : packets).toEqual(texts);
  }
  return gate.problem;
}

function recordPackets(pod: FuzzedPod): Uint8Array[] {
  const sent: Uint8Array[] = [];
  const write = (packet: Uint8Array): "written" => (sent.push(packet), "written");
  const tap = { fd: -1, write, [Symbol.dispose]: () => undefined } as unknown as PodDescriptor;
  const find = jest.spyOn(PodDescriptor, "find").mockImplementation((_, fd) => (TAPS.includes(fd) ? tap : undefined));
  pod.opened.defer(() => find.mockRestore());
  return sent;
}

/** Appends as the shim does, and returns the packets in hexadecimal. */
function appendPackets(pod: FuzzedPod, words: Uint32Array, ring: Buffer): string[] {
  let head = words[WORD.head] ?? 0;
  const packets = Array.from({ length: pod.random.below(9) }, () => pod.createBytes(pod.random.between(14, 400)));
  for (const packet of packets) {
    const bytes = RECORD_HEADER_BYTES + 8 * Math.ceil(packet.length / 8);
    head = Math.ceil(head / 8) * 8;
    if ((head % RING_BYTES) + bytes > RING_BYTES) {
      ring.writeUInt32LE(pod.mutate(SKIP, 0.1), head % RING_BYTES);
      head += RING_BYTES - (head % RING_BYTES);
    }
    ring.writeUInt32LE(pod.mutate(packet.length, 0.03), head % RING_BYTES);
    ring.writeUInt32LE(pod.mutate(pod.pick(TAPS), 0.03), (head % RING_BYTES) + 4);
    packet.copy(ring, (head % RING_BYTES) + RECORD_HEADER_BYTES);
    head += bytes;
  }
  words[WORD.head] = pod.mutate(head, 0.08);
  return packets.map((packet) => packet.toString("hex"));
}

/** The reference parser: true if the records end exactly at the head, and none crosses the end of the ring. */
function hasWholeRecords(words: Uint32Array, ring: Buffer): boolean {
  const from = words[WORD.released] ?? 0;
  const end = from + (((words[WORD.head] ?? 0) - from) >>> 0);
  let at = from;
  while (at < end && at % 8 === 0 && end - from <= RING_BYTES) {
    const [length, untilWrap] = [ring.readUInt32LE(at % RING_BYTES), RING_BYTES - (at % RING_BYTES)];
    const bytes = length === SKIP ? untilWrap : RECORD_HEADER_BYTES + 8 * Math.ceil(length / 8);
    at += bytes > untilWrap ? Infinity : bytes;
  }
  return at === end;
}
