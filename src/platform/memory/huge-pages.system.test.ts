import { expect, test } from "@jest/globals";
import { findMissedWrites, type HugePageRules, readHugePageRules } from "./huge-pages.ts";

const old: HugePageRules = { reportsUnmapped: false, areAllowed: true };
const mapping = { address: 0n, bytes: 2 ** 30, shared: true, isNeverHuge: false };

type Case = {
  readonly when: string;
  readonly rules?: Partial<HugePageRules>;
  readonly given?: Partial<typeof mapping>;
  readonly isMissed: boolean;
};

test.each<Case>([
  { when: "memory that may have huge pages, on a kernel without the fix", isMissed: true },
  { when: "a kernel with the fix", rules: { reportsUnmapped: true }, isMissed: false },
  { when: "a shim that keeps huge pages out", given: { isNeverHuge: true }, isMissed: false },
  { when: "memory that nobody shares", given: { shared: false }, isMissed: false },
  { when: "a host that has none", rules: { areAllowed: false }, isMissed: false },
])("$when: missed $isMissed", ({ rules, given, isMissed }) => {
  const found = findMissedWrites([{ ...mapping, ...given }], { ...old, ...rules });
  expect(found !== undefined).toBe(isMissed);
  expect(found ?? "restart the VM").toContain("restart the VM");
});

test("the kernel is probed only once", () => {
  const rules = readHugePageRules();
  expect(rules).toEqual({ reportsUnmapped: expect.any(Boolean), areAllowed: expect.any(Boolean) });
  expect(readHugePageRules()).toBe(rules);
});
