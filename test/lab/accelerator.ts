/** Accelerator for test guests: TCG by default, or KVM with `TWINRUN_ACCELERATOR=kvm` (set by `make kvm`). */
import { assert } from "../../src/lib/assert.ts";

export type Accelerator = { readonly name: "tcg" | "kvm"; readonly processor: "max" | "host" };

function readAccelerator(): Accelerator {
  const name = process.env["TWINRUN_ACCELERATOR"] ?? "tcg";
  assert(name === "tcg" || name === "kvm", `TWINRUN_ACCELERATOR is ${name}: tcg or kvm`);
  return { name, processor: name === "tcg" ? "max" : "host" };
}

export const accelerator = readAccelerator();
