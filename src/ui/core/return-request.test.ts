import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { RETURN_ANNOTATION, type ReturnStatus } from "../../api/recovery-return.ts";
import { offerCallOff, offerReturn } from "./return-request.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

const build = (known?: Partial<ReturnStatus>, isAsked = false, use = "Takeover"): ShownVm =>
  ({
    metadata: { name: "web", uid: "1", annotations: isAsked ? { [RETURN_ANNOTATION]: "true" } : {} },
    spec: { recoverFrom: { use } },
    status: {
      recovery: { site: "hamburg", completedAt: "then", return: known && { id: "a", message: "so", ...known } },
    },
  }) as unknown as ShownVm;

test("only a recovered VM can fail back, and only a failback in progress can be cancelled", () => {
  expect(offerReturn(build(undefined, false, "Test")).refused).toEqual(textWith());
  expect(offerReturn(build()).refused).toBeUndefined();
  expect(offerCallOff(build()).refused).toEqual(textWith("web"));
  expect(offerCallOff(build({ phase: "Returned" }, true)).refused).toEqual(textWith("hamburg"));
  expect(offerCallOff(build({ phase: "Finishing" }, true)).refused).toBeUndefined();
});

test("following a failback ignores an earlier cancelled one, and waits through transient blockers", () => {
  const earlier = build({ phase: "CalledOff" });
  const { judge } = offerReturn(earlier);
  expect(judge(earlier).tag).toBe("waiting");
  expect(judge(build({ id: "b", phase: "Copying", obstacle: "no host" }, true))).toEqual({
    tag: "waiting",
    says: "so; no host",
  });
  expect(judge(build({ id: "b", phase: "Asked", obstacle: "no" }, true)).tag).toBe("refused");
  expect(judge(build({ id: "b", phase: "CalledOff" })).tag).toBe("refused");
  expect(judge(build({ id: "b", phase: "Returned" }, true)).tag).toBe("done");
});

test("a cancellation that comes too late is refused", () => {
  const { judge } = offerCallOff(build({ phase: "Finishing" }, true));
  expect(["Finishing", "CalledOff", "Returned"].map((phase) => judge(build({ phase } as ReturnStatus)).tag)).toEqual([
    "waiting",
    "done",
    "refused",
  ]);
});

test("a VM with a DRPolicy cannot start a failback, but an existing one is followed", () => {
  const withPolicy = (vm: ShownVm): ShownVm => ({
    ...vm,
    spec: { ...vm.spec, disasterRecovery: { policyRef: { name: "far" } } },
  });
  expect(offerReturn(withPolicy(build())).refused).toEqual(textWith("spec.disasterRecovery"));
  expect(offerReturn(withPolicy(build({ phase: "Copying" }, true))).refused).toBeUndefined();
});
