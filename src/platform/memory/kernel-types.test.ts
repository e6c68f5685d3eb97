import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "@jest/globals";
import { findKernelFunction } from "./kernel-types.ts";

const directory = mkdtempSync(join(tmpdir(), "kernel-types-"));
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const [INT, STRUCT, TYPEDEF, FUNCTION, FUNCTION_TYPE] = [1, 4, 8, 12, 13];

/** A description of a kernel with these types: name, kind, members, and as many more words as the kind has. */
function describeKernel(types: readonly (readonly [string, number, number, number])[]): string {
  let strings = "\0";
  const words = types.flatMap(([name, kind, members, more]) => {
    const offset = name === "" ? 0 : strings.length;
    strings += name === "" ? "" : `${name}\0`;
    return [offset, (kind << 24) | members, 0, ...Array.from({ length: more }, () => 0xffff_ffff)];
  });
  const header = [0x0001_eb9f, 24, 0, words.length * 4, words.length * 4, strings.length];
  const path = join(directory, `${types.length}`);
  writeFileSync(
    path,
    Buffer.concat([Buffer.from(Uint32Array.from([...header, ...words]).buffer), Buffer.from(strings)]),
  );
  return path;
}

test("counts types of every length, and takes the function among things of one name", async () => {
  const filling = Array.from({ length: 45_000 }, () => ["", FUNCTION_TYPE, 1, 2] as const);
  const path = describeKernel([
    ["int", INT, 0, 1],
    ["vm_area_struct", STRUCT, 3, 9],
    ...filling,
    ["handle_mm_fault", FUNCTION, 1, 0],
    ["vm_fault_t", TYPEDEF, 0, 0],
    ["other", FUNCTION, 1, 0],
  ]);
  expect(await findKernelFunction("handle_mm_fault", path)).toBe(45_003);
  expect(await findKernelFunction("other", path)).toBe(45_005);
  await expect(findKernelFunction("vm_fault_t", path)).rejects.toThrow(/no function vm_fault_t/);
  await expect(findKernelFunction("missing", path)).rejects.toThrow(/no function missing/);
});

test("a kernel that says something unknown, or nothing, is an error", async () => {
  await expect(findKernelFunction("a", describeKernel([["a", 30, 0, 0]]))).rejects.toThrow(/kind of type \(30\)/);
  await expect(findKernelFunction("a", "/proc/self/cmdline")).rejects.toThrow(/no description/);
  await expect(findKernelFunction("a", join(directory, "none"))).rejects.toThrow(/ENOENT/);
});
