import { expect, test } from "@jest/globals";
import { isVmReplaced } from "./replaced-vm.ts";
import type { Observed } from "./plan-types.ts";

const made = (day: number, annotations = {}) => ({
  metadata: {
    name: "web",
    namespace: "shop",
    uid: `uid-${day}`,
    creationTimestamp: `2026-03-0${day}T00:00:00Z`,
    annotations,
  },
});
const asSide = { "twinrun.dev/guest": "shop-web" };

test.each([
  ["older than the pair", made(1), undefined, false],
  ["younger, and stopped", made(3), undefined, true],
  ["younger, and runs by itself", made(3), made(4), true],
  ["younger, beside the instance of the deleted one", made(3), made(2, asSide), true],
  ["younger, and a side since that release", made(3), made(4, asSide), false],
])("for an older pair without a recorded UID, a VirtualMachine that is %s", (_what, virtualMachine, vmi, isOther) => {
  const pair = { ...made(2), spec: { guest: "shop-web" } };
  const observed = { pair, virtualMachine, protectedVm: made(2), findVmi: () => vmi } as unknown as Observed;
  expect(isVmReplaced(observed)).toBe(isOther);
});
