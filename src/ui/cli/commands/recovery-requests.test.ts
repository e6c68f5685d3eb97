import { describe, expect, test } from "@jest/globals";
import { failureWith, textWith } from "../../../../test/fixtures/messages.ts";
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { evaluateRecoveryStart, evaluateTestRun } from "../../core/new-recovery.ts";
import { draftRecovery } from "./recovery-requests.ts";
import { parseCommandLine } from "../command-line.ts";
import type { Session } from "../shell/session.ts";
import { runRecovery } from "./recovery.ts";

const draft = (line: string): unknown => {
  const invocation = parseCommandLine(["recovery", ...line.split(" ")]);
  const operation = invocation.names[0] as "test" | "start" | "move";
  return draftRecovery(invocation, { guest: invocation.names[1] ?? "", namespace: "shop", operation });
};

describe("the ProtectedVM", () => {
  test("of a test has a name of its own, and any two nodes", () => {
    expect(draft("test web")).toMatchObject({
      metadata: { name: "web-recovery-test", namespace: "shop" },
      spec: {
        recoverFrom: { guest: "shop/web", use: "Test" },
        placement: { nodeSelector: { "kubernetes.io/os": "linux" } },
      },
    });
  });

  test("of a start has the VM's name and the command line's settings", () => {
    const line = "start store/web --at 17 --uid 0a1b --reason fire --nodes a,b --mode HighAvailability";
    expect(draft(line)).toMatchObject({
      metadata: { name: "web" },
      spec: {
        mode: "HighAvailability",
        recoverFrom: { guest: "store/web", use: "Takeover", at: "17", uid: "0a1b", reason: "fire" },
        placement: { nodes: ["a", "b"] },
      },
    });
  });

  test("of a move is that of a start whose source still runs", () => {
    expect(draft("move web --reason repair")).toMatchObject({
      metadata: { name: "web" },
      spec: { recoverFrom: { guest: "shop/web", use: "Takeover", source: "Running", reason: "repair" } },
    });
  });

  test("of a day that does not exist is refused", () => {
    expect(() => draft("test web --at 2025-11-31T12:00:00Z")).toThrow(failureWith("UsageWrong", "--at"));
  });

  test("of an invalid point is refused with the field's name", () => {
    expect(() => draft("test web --at yesterday")).toThrow(
      failureWith("InputInvalid", "spec.recoverFrom.at", "Latest"),
    );
  });
});

const disks = [{ name: "system", claim: "web-system", bytes: 200, filledBytes: 50 }];
const recovery: RecoveryStatus = {
  request: "",
  guest: "shop/web",
  uid: "1",
  site: "far",
  point: 17,
  at: "2026-01-31T08:30:00Z",
  disks,
  use: "Test",
};

const show = (status: ProtectedVmView["status"] & object): ProtectedVmView => ({
  apiVersion: "twinrun.dev/v1alpha1",
  kind: "ProtectedVM",
  metadata: { name: "web", namespace: "shop" },
  status,
});
const condition = (type: string, status: "True" | "False", message: string) => ({
  type,
  status,
  message,
  reason: "Because",
  lastTransitionTime: "2026-01-31T08:30:00Z",
});

describe("the output shows", () => {
  test("the progress of the volumes", () => {
    const conditions = [condition("Ready", "False", "waiting for disk system")];
    expect(evaluateTestRun(show({ recovery, conditions }))).toEqual({
      tag: "waiting",
      message: textWith("system", "25%"),
    });
  });

  test("what the operator waits for", () => {
    const conditions = [condition("Stalled", "True", "there is no vault")];
    expect(evaluateRecoveryStart(show({ conditions }))).toEqual({
      tag: "refused",
      message: textWith("Because", "there is no vault"),
    });
    expect(evaluateRecoveryStart(undefined)).toMatchObject({ tag: "refused" });
  });

  test.each([
    ["Passed", "done", "passed: shop/web, point 17"],
    ["Failed", "refused", "failed: shop/web, point 17"],
    ["Unproven", "refused", ["shop/web", "17"]],
  ] as const)("how a test ended: %s", (result, tag, message) => {
    const evaluated = evaluateTestRun(
      show({ recovery: { ...recovery, test: { result, message: "it", at: recovery.at } } }),
    );
    expect(evaluated).toEqual({ tag, message: textWith(message) });
  });

  test("where the guest runs", () => {
    const primary = { node: "node-a", vmi: { namespace: "shop", name: "web" } };
    expect(evaluateRecoveryStart(show({ recovery, primary }))).toMatchObject({
      tag: "done",
      message: textWith("shop/web", "node-a", "17"),
    });
  });
});

test("recovery failback accepts --call-off", async () => {
  const session = { invocation: parseCommandLine(["recovery", "failback", "--call-off"]) } as Session;
  await expect(runRecovery(session)).rejects.toEqual(failureWith("UsageWrong", "failback", "NAME"));
});
