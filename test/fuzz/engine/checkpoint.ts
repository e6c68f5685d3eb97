/** The results of a checkpoint: the table of pages, the device state and its changes, and the times. */
import { expect } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { messageOf } from "../../../src/lib/failure.ts";
import * as layout from "../../../src/platform/memory/capture-layout.ts";
import { CapturePermit } from "../../../src/platform/memory/capture-permit.ts";
import { PAGE_TABLE_BYTES, TABLE_PAGES } from "../../../src/platform/memory/page-table.ts";
import { PAGE_BYTES } from "../../../src/platform/memory/ram-blocks.ts";
import { FrameDecoder } from "../../../src/replication/core/frame-decoder.ts";
import * as frames from "../../../src/replication/core/frames.ts";
import { copyEncodedPages, copyEncodedState } from "../../../src/replication/engine/session/encoded-epoch.ts";
import { EpochSlots, type Slot } from "../../../src/replication/engine/session/epoch-slots.ts";
import type { FuzzedPod, PodMemory } from "./fuzzed-pod.ts";

const WORD = layout.CAPTURE_WORD;
const STATE_BYTES_MAX = 4 * 2 ** 20;
const MASKS_OFFSET = PAGE_BYTES + STATE_BYTES_MAX;
const TABLE_OFFSET = layout.CACHE_OFFSET - PAGE_TABLE_BYTES;
const [GUEST_PAGES, PAGES_MAX, ENCODED] = [4096, 32, 4];
const slot = new EpochSlots().acquire();

export function fuzzCheckpoint(pod: FuzzedPod): string | undefined {
  const memory = pod.createMemory("capture", layout.CAPTURE_BYTES);
  const status = [pod.mutate(1, 0.02), pod.mutate(0, 0.02)];
  memory.write(0, Uint32Array.of(...status, pod.nameEventfd(memory), pod.nameEventfd(memory)));
  let permit: CapturePermit;
  try {
    permit = pod.opened.adopt(new CapturePermit(pod.pid), (each) => each.close());
  } catch (error) {
    return `QEMU takes no fast checkpoints: ${messageOf(error)}`;
  }
  permit.grant(false, 1000, { pagesMax: PAGES_MAX, cachePages: 1, hasBases: false, knownLosses: 0 });
  const pagesCount = writePages(pod, memory);
  writeState(pod, memory);
  memory.setWord(WORD.permit, ENCODED);
  expectPossibleTimes(pod, memory, permit);
  const refusal = copyEpoch(permit);
  expect(pod.isFaulty || slot.runs.pageCount === pagesCount).toBe(true);
  expect(permit.readState(slot.state)).toBeLessThanOrEqual(STATE_BYTES_MAX);
  // The state, its changes and the permitted pages, each rounded up to huge pages. The whole file has 136 MiB.
  expect(memory.allocatedBytes).toBeLessThanOrEqual(2 * STATE_BYTES_MAX + 8 * 2 ** 20);
  return refusal;
}

/** Returns the cause of a refusal. The checkpointer reports any error, so only its text shows that it was foreseen. */
function copyEpoch(permit: CapturePermit): string | undefined {
  let delta: frames.StateDelta | undefined;
  try {
    const encoded = present(permit.readEncoded(), "an epoch");
    copyEncodedPages(encoded, slot, GUEST_PAGES);
    delta = encoded.stateBytes === 0 ? undefined : copyEncodedState(encoded, slot.state);
  } catch (error) {
    return messageOf(error);
  }
  expectPagesInRange(slot);
  if (delta !== undefined) {
    expectDecodable(frames.encodeStateDelta(1, delta));
  }
  return undefined;
}

function writePages(pod: FuzzedPod, memory: PodMemory): number {
  const { random } = pod;
  const count = random.below(PAGES_MAX + 1);
  let page = pod.pick([-1, GUEST_PAGES - 1 - 2 * count]);
  const pages = Uint32Array.from({ length: count }, () => pod.mutate((page += random.between(1, 2)), 0.01));
  memory.write(TABLE_OFFSET, pages);
  memory.write(TABLE_OFFSET + 4 * TABLE_PAGES, pod.createBytes(8 * count));
  const isFull = Uint8Array.from({ length: count }, () => pod.mutate(random.below(2), 0.05));
  memory.write(TABLE_OFFSET + 12 * TABLE_PAGES, isFull);
  memory.setWord(WORD.pagesCount, pod.mutate(count, 0.1));
  return count;
}

function writeState(pod: FuzzedPod, memory: PodMemory): void {
  const bytes = pod.random.chance(0.02) ? STATE_BYTES_MAX : pod.random.between(8, 20_000);
  const blocks = Math.ceil(bytes / frames.WIRE_BLOCK_BYTES);
  const masks = Uint32Array.from({ length: Math.ceil(blocks / 32) }, (_, index) =>
    pod.mutate(pod.random.uint32() >>> Math.max(0, 32 * (index + 1) - blocks), 0.1),
  );
  memory.write(MASKS_OFFSET, masks);
  memory.setWord(WORD.stateBytes, pod.mutate(bytes, 0.15));
  memory.setWord(WORD.hasStateDelta, pod.mutate(pod.pick([0, 1, 1]), 0.05));
}

function expectPossibleTimes(pod: FuzzedPod, memory: PodMemory, permit: CapturePermit): void {
  for (const phase of Object.values(layout.CAPTURE_TIME)) {
    memory.write(8 * phase, Float64Array.of(pod.pick([0, 0.5, -1, 1e300, NaN, Infinity, -Infinity])));
    const ms = permit.readDurationMs(phase, 10);
    expect(ms >= 0 && ms <= 10).toBe(true);
  }
  expect(Number.isFinite(permit.budget.heldSinceMs ?? 0)).toBe(true);
}

function expectPagesInRange({ runs, full, deltas }: Slot): void {
  const pages = deltas.pages.subarray(0, deltas.pageCount);
  const ends = [runs, full].flatMap((each) => Array.from(each.table().starts, (start, run) => start + each.count(run)));
  expect(Math.max(0, ...ends, ...Array.from(pages, (page) => page + 1))).toBeLessThanOrEqual(GUEST_PAGES);
  expect(full.pageCount + deltas.pageCount).toBeLessThanOrEqual(Math.min(runs.pageCount, PAGES_MAX));
  if (pages.length > 0) {
    const data = deltas.data.subarray(0, deltas.blockCount * frames.WIRE_BLOCK_BYTES);
    expectDecodable(frames.encodePageDeltas(1, { pages, masks: deltas.masks.subarray(0, 2 * pages.length), data }));
  }
}

/** The standby must accept what the primary has accepted. Otherwise the status would blame the link. */
function expectDecodable(parts: readonly Uint8Array[]): void {
  expect(new FrameDecoder().push(new Uint8Array(Buffer.concat(parts)))).toHaveLength(1);
}
