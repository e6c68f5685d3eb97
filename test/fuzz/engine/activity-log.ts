/** The activity log: its counters, and each slot's result and written extents. */
import { expect } from "@jest/globals";
import { ACTIVITY_EXTENTS, ACTIVITY_SLOTS, ActivitySlots } from "../../../src/platform/memory/activity-slots.ts";
import { type FuzzedPod, readRefusal } from "./fuzzed-pod.ts";

const [HEADER_BYTES, SLOT_BYTES, WRITTEN_OFFSET] = [4096, 86_016, 69_632];
const SLOT = { generation: 7, request: 8, served: 9, error: 10, marked: 1024 };
const IMAGE = { device: 1n, inode: 2n, extentShift: 18, log: { path: "/disk.activity", inode: 3n } };

export function fuzzActivityLog(pod: FuzzedPod): string | undefined {
  const { random } = pod;
  const memory = pod.createMemory("activity", HEADER_BYTES + ACTIVITY_SLOTS * SLOT_BYTES);
  const counters = [random.below(ACTIVITY_SLOTS + 1), random.uint32(), random.below(1000)];
  memory.write(0, Uint32Array.from(counters.map((word) => pod.mutate(word, 0.3))));
  const slots = pod.opened.adopt(ActivitySlots.open(pod.pid), (each) => each?.close());
  if (slots === undefined) {
    return "the shim has no activity log";
  }
  const slot = pod.pick([0, ACTIVITY_SLOTS - 1, random.below(ACTIVITY_SLOTS)]);
  const slotAt = (HEADER_BYTES + slot * SLOT_BYTES) / 4;
  slots.reset();
  slots.assign(slot, IMAGE);
  const [request = 0] = memory.readWords(slotAt + SLOT.request, 1);
  const [served, errno] = [pod.mutate(request, 0.1), pod.mutate(0, 0.1)];
  memory.write(4 * (slotAt + SLOT.served), Uint32Array.of(served, errno));
  expect(slots.findProblem(slot) === undefined).toBe(served === request && errno === 0);

  const written = new Uint8Array(ACTIVITY_EXTENTS).fill(pod.mutate(0, 0.1));
  [0, ACTIVITY_EXTENTS - 1, random.below(ACTIVITY_EXTENTS)].forEach((at) => (written[at] = pod.mutate(1, 0.2)));
  memory.write(4 * slotAt + WRITTEN_OFFSET, written);
  const extents = slots.takeWritten(slot);
  expect(extents.join()).toBe([...written.keys()].filter((extent) => written[extent] === 1).join());
  expect(slots.takeWritten(slot)).toEqual([]);

  let generation: number;
  try {
    generation = slots.allocateGeneration();
  } catch (error) {
    return readRefusal(error);
  }
  slots.setGeneration(slot, generation, extents);
  expect(generation).toBeGreaterThan(0); // 0 turns the log off.
  expect(memory.readWords(slotAt + SLOT.generation, 1)[0]).toBe(generation);
  const marked = memory.readWords(slotAt + SLOT.marked, ACTIVITY_EXTENTS);
  expect(marked.filter((word) => word === generation)).toHaveLength(extents.length);
  return slots.findProblem(slot);
}
