import { expect, test } from "@jest/globals";
import { buildVmView } from "../../../../test/fixtures/ui/vm-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { decideReady } from "./protection-wait.ts";

const progressOf = (status: Json): string =>
  decideReady({ ...buildVmView(), status } satisfies ProtectedVmView).message;

test("a percentage is shown only while a standby receives a copy", () => {
  const disks = [{ name: "system", syncPercent: 99 }];
  expect(progressOf({ disks })).not.toContain("%");
  expect(progressOf({ disks, resync: { percent: 40.5 } })).toContain("40%");
});

test("the pause is left out until it is reported, and then named as QEMU's", () => {
  expect(progressOf({ liveProtection: { phase: "Moved" } })).not.toContain("pause");
  expect(progressOf({ liveProtection: { phase: "Moved", pauseMs: 868 } })).toMatch(/QEMU.*868 ms/);
});
