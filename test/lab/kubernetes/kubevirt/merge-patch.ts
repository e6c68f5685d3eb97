/** JSON merge patches from current to desired state; pure. */
import { diffJson, isJson, type Json } from "../../../../src/lib/json-merge.ts";

/** Returns the patch from `current` to `desired`, or undefined if they are equal. Arrays are replaced entirely. */
export function planMergePatch(current: unknown, desired: unknown): Json | undefined {
  const patch = diffJson(toJson(current), toJson(desired));
  return Object.keys(patch).length === 0 ? undefined : patch;
}

const toJson = (value: unknown): Json => (isJson(value) ? value : {});
