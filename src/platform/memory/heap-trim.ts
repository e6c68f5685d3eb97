/** Heap trimming after an initial sync, which passes hundreds of MiB through this process. */
import { mallocTrim } from "./libc.ts";

/** Collects garbage, where Node was started with --expose-gc, and returns what is free to the kernel. Takes some 10 ms. */
export function trimHeap(): void {
  globalThis.gc?.();
  // SAFETY: an integer only.
  mallocTrim(0);
}
