import { expect, test } from "@jest/globals";
import { findMissedWrites, type HugePageRules, readHugePageRules } from "./huge-pages.ts";
import type { TrackingMethod } from "./tracker.ts";

const old: HugePageRules = { reportsUnmapped: false, areAllowed: true };
const mapping = { address: 0n, bytes: 2 ** 30, shared: true, isNeverHuge: false };

type Case = {
  readonly when: string;
  readonly method?: TrackingMethod;
  readonly rules?: Partial<HugePageRules>;
  readonly given?: Partial<typeof mapping>;
  readonly isMissed: boolean;
};

test.each<Case>([
  { when: "a guest of an older shim on a kernel without the fix", isMissed: true },
  {
    when: "soft-dirty bits, whatever the kernel",
    method: "softDirty",
    rules: { reportsUnmapped: true },
    isMissed: true,
  },
  { when: "a kernel with the fix", rules: { reportsUnmapped: true }, isMissed: false },
  { when: "a shim that keeps huge pages out", given: { isNeverHuge: true }, isMissed: false },
  { when: "memory that nobody shares", given: { shared: false }, isMissed: false },
  { when: "a host that has none", rules: { areAllowed: false }, isMissed: false },
  { when: "comparing everything", method: "comparison", isMissed: false },
])("$when: missed $isMissed", ({ method = "userfaultfd", rules, given, isMissed }) => {
  const found = findMissedWrites(method, [{ ...mapping, ...given }], { ...old, ...rules });
  expect(found !== undefined).toBe(isMissed);
  expect(found ?? "restart the VM").toContain("restart the VM");
});

test("the kernel is probed only once", () => {
  const rules = readHugePageRules();
  expect(rules).toEqual({ reportsUnmapped: expect.any(Boolean), areAllowed: expect.any(Boolean) });
  expect(readHugePageRules()).toBe(rules);
});
