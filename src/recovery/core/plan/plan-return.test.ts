import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { pairRecovery } from "../../../../test/fixtures/cluster/resources.ts";
import { RETURN_ANNOTATION, type ReturnStatus } from "../../../api/recovery-return.ts";
import { RETURN_POLICY } from "../../../api/return-order.ts";
import { type PairView } from "../../../cluster/core/guest/pair-view.ts";
import { type Observed } from "../../../cluster/core/guest/plan-types.ts";
import { type ReturnAnswer } from "../../../cluster/core/guest/recovery-facts.ts";
import { planReturnHome } from "./plan-return.ts";
import { type ReturnProgress } from "../../../replication/core/journal/recovery-order.ts";

const nowMs = Date.parse("2026-01-31T08:30:00Z");
const since = new Date(nowMs).toISOString();
const vault = { host: "vault", port: 7443 };
const id = "return-1";

type Situation = {
  readonly wish?: string;
  readonly phase?: ReturnStatus["phase"];
  readonly ordered?: string;
  readonly answer?: ReturnAnswer;
  readonly isDeleted?: boolean;
  readonly view?: object;
  readonly hasPolicy?: boolean;
  /** The API server has dropped the status that the operator wrote. */
  readonly isDropped?: boolean;
};

function plan({ wish, phase, ordered, answer, isDeleted, view, hasPolicy, isDropped }: Situation) {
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
  const annotations = wish === undefined ? {} : { [RETURN_ANNOTATION]: wish };
  const order = { ...pairRecovery, policy: RETURN_POLICY, guest: { ...pairRecovery.guest, uid: ordered } };
  const observed = {
    protectedVm: {
      metadata: { uid: "new", annotations, deletionTimestamp: isDeleted === true ? since : undefined },
      spec: { recoverFrom: {}, disasterRecovery: hasPolicy === true ? {} : undefined },
      status: isDropped === true ? {} : { recovery },
    },
    previous: { recovery },
    pair: { spec: { recovery: ordered === undefined ? undefined : order } },
    recovery: { returnAnswer: answer },
    nowMs,
  };
  const made = planReturnHome(observed as unknown as Observed, view as PairView | undefined);
  const steps = made?.actions.flatMap((action) => (action.tag === "recover" ? [action.step] : []));
  return { ...made, status: made?.findings.recovery.return, steps };
}

const told = (asked: ReturnAnswer["asked"], phase: ReturnProgress["phase"]): ReturnAnswer => ({
  tag: "told",
  id,
  asked,
  atMs: nowMs,
  progress: { phase, readBytes: 5 },
  vault,
});
const failed = (asked: ReturnAnswer["asked"]): ReturnAnswer => ({
  tag: "failed",
  id,
  asked,
  atMs: nowMs,
  message: "no route",
});

test("a failback starts with the annotation, and names the generation and the disks", () => {
  expect(plan({}).status).toBeUndefined();
  expect(plan({ wish: "false" }).status).toBeUndefined();
  expect(plan({ wish: "true" }).status?.phase).toBe("Asked");
  const { status, steps } = plan({ wish: "true", phase: "Asked" });
  const disks = [{ id: "Root_1", sentAs: "root-1" }];
  expect(steps).toEqual([{ tag: "followReturn", id: status?.id, uid: "old", generation: 2, disks }]);
});

test("the vault is not contacted until the stored status shows the failback", () => {
  const waiting = { status: { phase: "Asked" }, steps: [], recheckAfterMs: 2_000 };
  expect(plan({ wish: "true" })).toMatchObject(waiting);
  expect(plan({ wish: "true", phase: "Asked", isDropped: true })).toMatchObject(waiting);
  expect(plan({ wish: "true", phase: "Sending", ordered: id, isDropped: true }).steps).toHaveLength(1);
});

test("the vault is polled until the failback is complete", () => {
  const answer = told("followReturn", "Copying");
  expect(plan({ wish: "true", phase: "Sending", answer })).toMatchObject({
    status: { phase: "Copying", vault, crossedBytes: 5 },
    steps: [],
    recheckAfterMs: 2_000,
  });
  expect(plan({ wish: "true", phase: "Sending", answer: { ...answer, atMs: nowMs - 2_000 } }).steps).toHaveLength(1);
  for (const wish of ["true", "false", "abandon"]) {
    expect(plan({ wish, phase: "Returned", ordered: id })).toMatchObject({
      status: { phase: "Returned" },
      findings: { ready: { reason: "NotRunning" } },
      steps: [],
      holdsDeletion: false,
    });
  }
});

test("only the vault cancels a failback that it has accepted, unless a user abandons it", () => {
  const under = { phase: "Finishing", ordered: id } as const;
  expect(plan({ ...under, answer: failed("followReturn") }).steps).toEqual([{ tag: "callOffReturn", id, uid: "old" }]);
  const answer = failed("callOffReturn");
  expect(plan({ ...under, answer }).status).toMatchObject({
    phase: "Finishing",
    obstacle: expect.stringContaining("=abandon"),
  });
  expect(plan({ ...under, answer, wish: "abandon" }).status?.phase).toBe("CalledOff");
  expect(plan({ ...under, answer: told("callOffReturn", "Returned"), wish: "abandon" }).status?.phase).toBe("Returned");
  expect(plan({ phase: "Asked", answer }).status?.phase).toBe("CalledOff");
});

test("the agents' current failback takes precedence over the status and over the next one", () => {
  expect(plan({ ordered: "return-2", phase: "CalledOff" }).steps).toMatchObject([
    { tag: "callOffReturn", id: "return-2" },
  ]);
  expect(plan({ wish: "true", ordered: id, phase: "CalledOff" })).toMatchObject({ status: { id }, steps: [] });
  expect(plan({ wish: "true", phase: "CalledOff" }).status?.id).not.toBe(id);
});

test("a deletion cancels the failback, unless it was overtaken", () => {
  const deleted = { wish: "true", isDeleted: true };
  expect(plan({ ...deleted, phase: "Copying", ordered: id })).toMatchObject({
    steps: [{ tag: "callOffReturn", unlessOvertaken: true }],
    holdsDeletion: true,
  });
  expect(plan({ ...deleted, phase: "CalledOff" }).holdsDeletion).toBe(false);
  expect(plan({ ...deleted, phase: "Copying", ordered: id, answer: told("callOffReturn", "Overtaken") })).toMatchObject(
    {
      status: { phase: "Overtaken" },
      holdsDeletion: false,
    },
  );
});

test("local blockers are reported, and a guest that runs at a third site does not start a failback", () => {
  const withTrouble = (reason: string): object => ({
    sides: [{ report: { courier: { points: [], trouble: { reason, message: "so it is" } } } }],
  });
  const sending = { wish: "true", phase: "Sending", ordered: id, answer: told("followReturn", "Sending") } as const;
  expect(plan({ ...sending, view: { sides: [], hasEnded: true } }).status?.obstacle).toEqual(textWith());
  expect(plan({ ...sending, view: withTrouble("VaultFull") }).events).toMatchObject([{ reason: "ReturnWaits" }]);
  expect(plan({ ...sending, view: withTrouble("Superseded") }).status?.obstacle).toBeUndefined();
  expect(plan({ wish: "true", hasPolicy: true, view: withTrouble("Superseded") })).toMatchObject({
    status: { phase: "Asked", obstacle: textWith() },
    steps: [],
  });
});

test("a DRPolicy blocks a new failback, but not one in progress", () => {
  expect(plan({ wish: "true", hasPolicy: true })).toMatchObject({
    status: { phase: "Asked", obstacle: textWith("spec.disasterRecovery") },
    steps: [],
  });
  expect(plan({ wish: "true", hasPolicy: true, phase: "Sending", ordered: id }).steps).toHaveLength(1);
});
