/** The shim's header: the ring's geometry, descriptors, the table of mappings and the counters. */
import { expect } from "@jest/globals";
import { openShim, type Shim } from "../../../src/platform/memory/shim.ts";
import * as layout from "../../../src/platform/memory/shim-layout.ts";
import { type FuzzedPod, readRefusal } from "./fuzzed-pod.ts";

const { WORD } = layout;

export function fuzzShimHeader(pod: FuzzedPod): string | undefined {
  const ringBytes = 2 ** pod.random.between(12, 25);
  const memory = pod.createMemory("shim", layout.RING_OFFSET + ringBytes);
  const mappingCount = pod.random.below(layout.MAPPINGS_MAX + 1);
  const header = new Uint32Array(layout.RING_OFFSET / 4);
  header.set([layout.SHIM_MAGIC, layout.SHIM_VERSION, ringBytes, layout.RING_OFFSET]);
  header[WORD.mappingCount] = mappingCount;
  header[WORD.readsLeaseEnd] = 1;
  for (let slot = 0; slot < mappingCount; slot += 1) {
    header.set([slot << 20, 0x7f00, 4096, 0, 1, slot], (layout.MAPPINGS_OFFSET + slot * layout.MAPPING_BYTES) / 4);
  }
  const words = header.map((word, index) => pod.mutate(word, 4 * index < layout.MAPPINGS_OFFSET ? 0.05 : 0.005));
  words[WORD.wakeFd] = pod.nameEventfd(memory);
  words[WORD.userfaultfd] = pod.fails(0.04) ? memory.fd : -1;
  words[WORD.lock] = pod.pick([layout.LOCK.free, layout.LOCK.engine]); // With any other, each seed would wait for QEMU.
  memory.write(0, words);
  let shim: Shim;
  try {
    shim = pod.opened.adopt(openShim(pod.pid), (each) => each.close());
  } catch (error) {
    return readRefusal(error).replace(/^QEMU \d+/, "QEMU");
  }
  expectInRange(shim);
  expect(pod.isFaulty || shim.mappings.length === mappingCount).toBe(true);
  shim.gate.discard();
  expect(shim.gate.heldBytes).toBe(0);
  // Whatever the counters say, a ring of holes is not read beyond its first record.
  expect(memory.allocatedBytes).toBeLessThanOrEqual(layout.RING_OFFSET + 2 * 2 ** 21);
  return undefined;
}

function expectInRange({ gate, mappings, clock, cacheRecord }: Shim): void {
  expect(Array.from({ length: 14 }, (_, index) => 4096 << index)).toContain(gate.ringBytes);
  expect(layout.MODES).toContain(gate.mode);
  expect(["kept", "loses"]).toContain(clock);
  expect(cacheRecord).toHaveLength(layout.CACHE_RECORD_BYTES);
  expect(mappings.length).toBeLessThanOrEqual(layout.MAPPINGS_MAX);
  expect(mappings.filter(({ bytes }) => bytes <= 0)).toEqual([]);
  expect([gate.heldPackets, gate.droppedPackets, gate.sentPackets ?? 0].filter((count) => !(count >= 0))).toEqual([]);
}
