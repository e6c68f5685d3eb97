/**
 * Copies an epoch that the shim has encoded into a slot. The VM's pod can change the shared memory at any time, so each number is
 * read once, and every length is derived from the copy. The engine then builds the frames as for any other epoch.
 */
import { countSetBits } from "../../../lib/bits.ts";
import { STATE_MASKS_BYTES } from "../../../platform/memory/capture-layout.ts";
import type { EncodedEpoch } from "../../../platform/memory/capture-permit.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { STATE_MASK_BYTES, type StateDelta, WIRE_BLOCK_BYTES } from "../../core/frames.ts";
import { reservePages, type Slot } from "./epoch-slots.ts";
import { listSortedPages } from "./sent-pages.ts";

/** Throws unless the pages ascend and lie in the guest's memory. */
export function copyEncodedPages({ areas, pagesCount }: EncodedEpoch, slot: Slot, guestPageCount: number): void {
  const { runs, full, deltas } = slot;
  listSortedPages(areas.table, pagesCount, slot);
  if (runs.length > 0 && runs.start(runs.length - 1) + runs.count(runs.length - 1) > guestPageCount) {
    throw new RangeError("the shim names a page outside of the VM's memory");
  }
  const fullBytes = full.pageCount * PAGE_BYTES;
  reservePages(slot, full.pageCount);
  const changedBytes = deltas.blockCount * WIRE_BLOCK_BYTES;
  deltas.reserve(changedBytes);
  areas.pages.copy(slot.pages, 0, 0, fullBytes);
  areas.pages.copy(deltas.data, 0, fullBytes, fullBytes + changedBytes);
}

/**
 * Returns the state's changes, which lie in `target`. If it returns undefined, `target` has the whole state. Throws if a change lies
 * beyond the state.
 */
export function copyEncodedState(encoded: EncodedEpoch, target: Buffer): StateDelta | undefined {
  const { areas, stateBytes } = encoded;
  if (!encoded.hasStateDelta) {
    areas.state.copy(target, 0, 0, stateBytes);
    return undefined;
  }
  const masks = new Uint32Array(target.buffer, target.byteOffset, Math.ceil(stateBytes / STATE_MASK_BYTES));
  areas.stateMasks.copy(target, 0, 0, masks.byteLength);
  const blocksOfLast = Math.ceil(stateBytes / WIRE_BLOCK_BYTES) % 32;
  if (blocksOfLast > 0 && (masks.at(-1) ?? 0) >>> blocksOfLast !== 0) {
    throw new RangeError("the shim names a change beyond the end of the device state");
  }
  const bytes = areas.stateChanges.copy(target, STATE_MASKS_BYTES, 0, countSetBits(masks) * WIRE_BLOCK_BYTES);
  return { rawBytes: stateBytes, masks, data: target.subarray(STATE_MASKS_BYTES, STATE_MASKS_BYTES + bytes) };
}
