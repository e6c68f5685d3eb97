/** Accelerator for test guests: TCG by default, or KVM with `TWINRUN_ACCELERATOR=kvm` (set by `make kvm`). */
import { assert } from "../../src/lib/assert.ts";

export type Accelerator = { readonly name: "tcg" | "kvm"; readonly cpuModel: "max" | "host" };

function readAccelerator(): Accelerator {
  const name = process.env["TWINRUN_ACCELERATOR"] ?? "tcg";
  assert(name === "tcg" || name === "kvm", `TWINRUN_ACCELERATOR is ${name}: tcg or kvm`);
  return { name, cpuModel: name === "tcg" ? "max" : "host" };
}

export const accelerator = readAccelerator();
