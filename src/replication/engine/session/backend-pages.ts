/** Reads guest pages by memory backend and offset, which is how a scratch QEMU names them (scratch-qemu.ts). */
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { BackendPage } from "../../../platform/qemu/scratch-qemu.ts";

/** A page that the guest does not have reads as zeros. */
export function readBackendPages(memory: GuestMemory, pages: readonly BackendPage[]): Uint8Array[] {
  const runs = new PageRuns(1);
  return pages.map(({ backend, offset }) => {
    const block = memory.blocks.find(({ name }) => name === backend || name === `/objects/${backend}`);
    const content = new Uint8Array(PAGE_BYTES);
    if (block !== undefined && offset < block.bytes) {
      runs.clear();
      runs.add(block.firstPage + offset / PAGE_BYTES, 1);
      memory.read(runs, content);
    }
    return content;
  });
}
