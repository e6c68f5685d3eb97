/** Original spec of an adopted VirtualMachine, which is modified while the guest is protected (adoption.ts). */
import { isJson, type Json, mergeJson } from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";

/** On the VirtualMachine: the merge patch for its spec that undoes the adoption. */
export const ORIGINAL_ANNOTATION = "twinrun.dev/original";

export function parseOriginal(text: string | undefined): Json {
  try {
    const parsed: unknown = JSON.parse(text ?? "{}");
    return isJson(parsed) ? parsed : {};
  } catch {
    return {}; // The annotation was edited by hand, so the spec is left as it is.
  }
}

export const readOriginalSpec = ({ spec = {}, metadata }: VirtualMachine): Json =>
  mergeJson(spec, parseOriginal(metadata.annotations?.[ORIGINAL_ANNOTATION]));
