import { expect, test } from "@jest/globals";
import { isVmReplaced } from "./replaced-vm.ts";
import type { Observed } from "./plan-types.ts";

const createdOn = (day: number, annotations = {}) => ({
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
  ["older than the pair", createdOn(1), undefined, false],
  ["younger, and stopped", createdOn(3), undefined, true],
  ["younger, and runs by itself", createdOn(3), createdOn(4), true],
  ["younger, beside the instance of the deleted one", createdOn(3), createdOn(2, asSide), true],
  ["younger, and a side since that release", createdOn(3), createdOn(4, asSide), false],
])("for an older pair without a recorded UID, a VirtualMachine that is %s", (_what, virtualMachine, vmi, isOther) => {
  const pair = { ...createdOn(2), spec: { guest: "shop-web" } };
  const observed = { pair, virtualMachine, protectedVm: createdOn(2), findVmi: () => vmi } as unknown as Observed;
  expect(isVmReplaced(observed)).toBe(isOther);
});
