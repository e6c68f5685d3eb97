import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FAILBACK_ANNOTATION, type FailbackStatus } from "../../api/failback.ts";
import { offerFailbackCancellation, offerFailback } from "./failback-request.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

const build = (known?: Partial<FailbackStatus>, isRequested = false, use = "Takeover"): ProtectedVmView =>
  ({
    metadata: { name: "web", uid: "1", annotations: isRequested ? { [FAILBACK_ANNOTATION]: "true" } : {} },
    spec: { recoverFrom: { use } },
    status: {
      recovery: { site: "hamburg", completedAt: "then", return: known && { id: "a", message: "so", ...known } },
    },
  }) as unknown as ProtectedVmView;

test("only a recovered VM can fail back, and only a failback in progress can be cancelled", () => {
  expect(offerFailback(build(undefined, false, "Test")).refused).toEqual(textWith());
  expect(offerFailback(build()).refused).toBeUndefined();
  expect(offerFailbackCancellation(build()).refused).toEqual(textWith("web"));
  expect(offerFailbackCancellation(build({ phase: "Returned" }, true)).refused).toEqual(textWith("hamburg"));
  expect(offerFailbackCancellation(build({ phase: "Finishing" }, true)).refused).toBeUndefined();
});

test("following a failback ignores an earlier cancelled one, and waits through transient blockers", () => {
  const earlier = build({ phase: "CalledOff" });
  const { evaluate } = offerFailback(earlier);
  expect(evaluate(earlier).tag).toBe("waiting");
  expect(evaluate(build({ id: "b", phase: "Copying", obstacle: "no host" }, true))).toEqual({
    tag: "waiting",
    message: "so; no host",
  });
  expect(evaluate(build({ id: "b", phase: "Asked", obstacle: "no" }, true)).tag).toBe("refused");
  expect(evaluate(build({ id: "b", phase: "CalledOff" })).tag).toBe("refused");
  expect(evaluate(build({ id: "b", phase: "Returned" }, true)).tag).toBe("done");
});

test("a cancellation that comes too late is refused", () => {
  const { evaluate } = offerFailbackCancellation(build({ phase: "Finishing" }, true));
  expect(
    ["Finishing", "CalledOff", "Returned", "Overtaken"].map(
      (phase) => evaluate(build({ phase } as FailbackStatus)).tag,
    ),
  ).toEqual(["waiting", "done", "refused", "refused"]);
  const overtaken = build({ phase: "Overtaken" }, true);
  expect(offerFailbackCancellation(overtaken).refused).toMatch(/would run twice/);
  expect(offerFailback(overtaken).evaluate(overtaken).tag).toBe("refused");
});

test("a VM with a DRPolicy cannot start a failback, but an existing one is followed", () => {
  const withPolicy = (vm: ProtectedVmView): ProtectedVmView => ({
    ...vm,
    spec: { ...vm.spec, disasterRecovery: { policyRef: { name: "far" } } },
  });
  expect(offerFailback(withPolicy(build())).refused).toEqual(textWith("spec.disasterRecovery"));
  expect(offerFailback(withPolicy(build({ phase: "Copying" }, true))).refused).toBeUndefined();
});
