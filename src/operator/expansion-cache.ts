/** Cache of one VM's expanded presets, until its GuestPair stores them. See spec-expansion.ts. */
import { findSpecToExpand } from "../cluster/core/guest/guest-presets.ts";
import type { Observed } from "../cluster/core/guest/plan-types.ts";
import { parseNotes } from "../cluster/core/objects/guest-notes.ts";
import type { ExpansionResult } from "../cluster/core/objects/spec-expansion.ts";
import { digestSpec, requestExpansion, type SpecExpander } from "../cluster/informers/spec-expander.ts";
import { elapsedSince } from "../lib/elapsed.ts";

export type CachedExpansion = { readonly digest: string; readonly atMs: number; readonly result: ExpansionResult };

/** Presets are not watched, so a VM that waits for a corrected one polls. */
export const EXPANSION_RETRY_MS = 15_000;
/** Of each request, during which the VM is not reconciled. */
export const EXPANSION_TIMEOUT_MS = 5_000;

const readStoredDigest = (pair: Observed["pair"]): string | undefined => pair && parseNotes(pair)?.expansion?.digest;

/** Returns undefined if the VM has no presets, or its GuestPair has their current expansion. */
export async function refreshExpansion(
  expand: SpecExpander,
  observed: Observed,
  cached: CachedExpansion | undefined,
  findSpec = findSpecToExpand,
): Promise<CachedExpansion | undefined> {
  const { pair, protectedVm, nowMs } = observed;
  const spec = findSpec(observed);
  if (spec === undefined) {
    return undefined;
  }
  const digest = digestSpec(spec);
  if (readStoredDigest(pair) === digest) {
    return undefined;
  }
  if (cached?.digest === digest && elapsedSince(cached.atMs, nowMs) < EXPANSION_RETRY_MS) {
    return cached;
  }
  return { digest, atMs: nowMs, result: await requestExpansion(expand, protectedVm.metadata.namespace ?? "", spec) };
}
