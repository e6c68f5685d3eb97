/** JSON merge patches from current to desired state; pure. */
import { diffJson, isJson, type Json } from "../../../../src/lib/json-merge.ts";

/** Returns the patch from `present` to `wanted`, or undefined if they are equal. Arrays are replaced entirely. */
export function planMergePatch(present: unknown, wanted: unknown): Json | undefined {
  const patch = diffJson(toJson(present), toJson(wanted));
  return Object.keys(patch).length === 0 ? undefined : patch;
}

const toJson = (value: unknown): Json => (isJson(value) ? value : {});
