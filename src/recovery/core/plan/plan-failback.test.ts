import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { pairRecovery } from "../../../../test/fixtures/cluster/resources.ts";
import { FAILBACK_ANNOTATION, type FailbackStatus } from "../../../api/failback.ts";
import { FAILBACK_POLICY } from "../../../api/failback-policy.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { FailbackStepResult } from "../../../cluster/core/guest/recovery-types.ts";
import { planFailback } from "./plan-failback.ts";
import type { FailbackProgress } from "../../../replication/core/journal/recovery-spec.ts";

const nowMs = Date.parse("2026-01-31T08:30:00Z");
const since = new Date(nowMs).toISOString();
const vault = { host: "vault", port: 7443 };
const id = "return-1";

type Scenario = {
  readonly request?: string;
  readonly phase?: FailbackStatus["phase"];
  readonly ordered?: string;
  readonly response?: FailbackStepResult;
  readonly isDeleted?: boolean;
  readonly view?: object;
  readonly hasPolicy?: boolean;
  /** The API server has dropped the status that the operator wrote. */
  readonly isDropped?: boolean;
};

function plan({ request, phase, ordered, response, isDeleted, view, hasPolicy, isDropped }: Scenario) {
  const disks = [{ name: "Root_1", claim: "web-root-1", bytes: 1, filledBytes: 1 }];
  const known = phase && { id, phase, message: "", since };
  const recovery = {
    use: "Takeover",
    uid: "old",
    site: "hamburg",
    generation: 2,
    disks,
    completedAt: since,
    return: known,
  };
  const annotations = request === undefined ? {} : { [FAILBACK_ANNOTATION]: request };
  const order = { ...pairRecovery, policy: FAILBACK_POLICY, guest: { ...pairRecovery.guest, uid: ordered } };
  const observed = {
    protectedVm: {
      metadata: { uid: "new", annotations, deletionTimestamp: isDeleted === true ? since : undefined },
      spec: { recoverFrom: {}, disasterRecovery: hasPolicy === true ? {} : undefined },
      status: isDropped === true ? {} : { recovery },
    },
    previous: { recovery },
    pair: { spec: { recovery: ordered === undefined ? undefined : order } },
    recovery: { failbackResult: response },
    settings: {},
    nowMs,
  };
  const planned = planFailback({ observed: observed as unknown as Observed, view: view as PairView | undefined });
  const steps = planned?.actions.flatMap((action) => (action.tag === "recover" ? [action.step] : []));
  return { ...planned, status: planned?.findings.recovery.return, steps };
}

const accepted = (step: FailbackStepResult["step"], phase: FailbackProgress["phase"]): FailbackStepResult => ({
  tag: "told",
  id,
  step,
  atMs: nowMs,
  progress: { phase, readBytes: 5 },
  vault,
});
const failed = (step: FailbackStepResult["step"]): FailbackStepResult => ({
  tag: "failed",
  id,
  step,
  atMs: nowMs,
  message: "no route",
});

test("a failback starts with the annotation, and names the generation and the disks", () => {
  expect(plan({}).status).toBeUndefined();
  expect(plan({ request: "false" }).status).toBeUndefined();
  expect(plan({ request: "true" }).status?.phase).toBe("Asked");
  const { status, steps } = plan({ request: "true", phase: "Asked" });
  const disks = [{ id: "Root_1", sentAs: "root-1" }];
  expect(steps).toEqual([{ tag: "followReturn", id: status?.id, uid: "old", generation: 2, disks }]);
});

test("the vault is not contacted until the stored status shows the failback", () => {
  const waiting = { status: { phase: "Asked" }, steps: [], recheckAfterMs: 2_000 };
  expect(plan({ request: "true" })).toMatchObject(waiting);
  expect(plan({ request: "true", phase: "Asked", isDropped: true })).toMatchObject(waiting);
  expect(plan({ request: "true", phase: "Sending", ordered: id, isDropped: true }).steps).toHaveLength(1);
});

test("the vault is polled until the failback is complete", () => {
  const response = accepted("followReturn", "Copying");
  expect(plan({ request: "true", phase: "Sending", response })).toMatchObject({
    status: { phase: "Copying", vault, crossedBytes: 5 },
    steps: [],
    recheckAfterMs: 2_000,
  });
  expect(
    plan({ request: "true", phase: "Sending", response: { ...response, atMs: nowMs - 2_000 } }).steps,
  ).toHaveLength(1);
  for (const request of ["true", "false", "abandon"]) {
    expect(plan({ request, phase: "Returned", ordered: id })).toMatchObject({
      status: { phase: "Returned" },
      findings: { ready: { reason: "NotRunning" } },
      steps: [],
      blocksDeletion: false,
    });
  }
});

test("only the vault cancels a failback that it has accepted, unless a user abandons it", () => {
  const inProgress = { phase: "Finishing", ordered: id } as const;
  expect(plan({ ...inProgress, response: failed("followReturn") }).steps).toEqual([
    { tag: "callOffReturn", id, uid: "old" },
  ]);
  const response = failed("callOffReturn");
  expect(plan({ ...inProgress, response }).status).toMatchObject({
    phase: "Finishing",
    obstacle: expect.stringContaining("=abandon"),
  });
  expect(plan({ ...inProgress, response, request: "abandon" }).status?.phase).toBe("CalledOff");
  expect(
    plan({ ...inProgress, response: accepted("callOffReturn", "Returned"), request: "abandon" }).status?.phase,
  ).toBe("Returned");
  expect(plan({ phase: "Asked", response }).status?.phase).toBe("CalledOff");
});

test("the agents' current failback takes precedence over the status and over the next one", () => {
  expect(plan({ ordered: "return-2", phase: "CalledOff" }).steps).toMatchObject([
    { tag: "callOffReturn", id: "return-2" },
  ]);
  expect(plan({ request: "true", ordered: id, phase: "CalledOff" })).toMatchObject({ status: { id }, steps: [] });
  expect(plan({ request: "true", phase: "CalledOff" }).status?.id).not.toBe(id);
});

test("a deletion cancels the failback, unless it was overtaken", () => {
  const deleted = { request: "true", isDeleted: true };
  expect(plan({ ...deleted, phase: "Copying", ordered: id })).toMatchObject({
    steps: [{ tag: "callOffReturn" }],
    blocksDeletion: true,
  });
  expect(plan({ ...deleted, phase: "CalledOff" }).blocksDeletion).toBe(false);
  expect(
    plan({ ...deleted, phase: "Copying", ordered: id, response: accepted("callOffReturn", "Overtaken") }),
  ).toMatchObject({
    status: { phase: "Overtaken" },
    blocksDeletion: false,
  });
});

test("local blockers are reported, and a guest that runs at a third site does not start a failback", () => {
  const withProblem = (reason: string): object => ({
    sides: [{ report: { courier: { points: [], trouble: { reason, message: "so it is" } } } }],
  });
  const sending = {
    request: "true",
    phase: "Sending",
    ordered: id,
    response: accepted("followReturn", "Sending"),
  } as const;
  expect(plan({ ...sending, view: { sides: [], hasShutDown: true } }).status?.obstacle).toEqual(textWith());
  expect(plan({ ...sending, view: withProblem("VaultFull") }).events).toMatchObject([{ reason: "ReturnWaits" }]);
  expect(plan({ ...sending, view: withProblem("Superseded") }).status?.obstacle).toBeUndefined();
  expect(plan({ request: "true", hasPolicy: true, view: withProblem("Superseded") })).toMatchObject({
    status: { phase: "Asked", obstacle: textWith() },
    steps: [],
  });
});

test("a failback waits for the restart of a resize", () => {
  const view = { pair: { spec: {} }, notes: { resize: { step: "Starting", since } } };
  expect(plan({ request: "true", phase: "Asked", view })).toMatchObject({
    status: { phase: "Asked", obstacle: textWith("hardware") },
    steps: [],
  });
});

test("a DRPolicy blocks a new failback, but not one in progress", () => {
  expect(plan({ request: "true", hasPolicy: true })).toMatchObject({
    status: { phase: "Asked", obstacle: textWith("spec.disasterRecovery") },
    steps: [],
  });
  expect(plan({ request: "true", hasPolicy: true, phase: "Sending", ordered: id }).steps).toHaveLength(1);
});
