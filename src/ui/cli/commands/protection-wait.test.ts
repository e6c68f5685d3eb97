import { expect, test } from "@jest/globals";
import { buildCondition, buildVmView } from "../../../../test/fixtures/ui/vm-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { decideReady } from "./protection-wait.ts";

const progressOf = (status: Json): string =>
  decideReady({ ...buildVmView(), status } satisfies ProtectedVmView).message;

const unready = (reason: string): Json => ({ conditions: [buildCondition("Ready", "False", reason, "why")] });

test("a percentage is shown only while a standby receives a copy", () => {
  const disks = [{ name: "system", syncPercent: 99 }];
  expect(progressOf({ ...unready("Unprotected"), disks })).not.toContain("%");
  expect(progressOf({ ...unready("Synchronising"), disks, resync: { percent: 40.5 } })).toMatch(/^copying: 40 %/);
});

test("the pause is left out until it is reported, and then named as QEMU's", () => {
  expect(progressOf({ liveProtection: { phase: "Moved" } })).not.toContain("pause");
  expect(progressOf({ liveProtection: { phase: "Moved", pauseMs: 868 } })).toMatch(/QEMU.*868 ms/);
});

test.each<[string, Json]>([
  ["preparing", unready("Creating")],
  ["preparing", { liveProtection: { phase: "Preparing" } }],
  ["copying", { liveProtection: { phase: "Disks" } }],
  ["moving", { liveProtection: { phase: "Switch" } }],
  ["preparing", { ...unready("Unprotected"), liveProtection: { phase: "Moved" } }],
  ["copying", unready("Synchronising")],
  ["moving", unready("ChangingSides")],
  ["protected", { conditions: [buildCondition("Ready", "True", "Protected", "why")] }],
])("the step is %s in case %#", (step, status) => {
  expect(progressOf(status).split(":")[0]).toBe(step);
});
