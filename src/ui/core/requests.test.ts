import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildVmView, healthyStatus, buildCondition } from "../../../test/fixtures/ui/vm-views.ts";
import type { WaitStep } from "./requests.ts";
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import { countEvents, evaluateRequest, listNewEvents, type Request, type RequestObservation } from "./requests.ts";
import { decideUnprotectStep, buildUnprotectConfirmation } from "./confirmations.ts";
import { decideReady } from "../cli/commands/protection-wait.ts";

const event = (reason: string, note = "", uid = "1"): KubeEvent => ({
  apiVersion: "events.k8s.io/v1",
  kind: "Event",
  metadata: { name: "a", uid },
  reason,
  note,
});
const to = (node: string): Request => ({ tag: "switchover", to: node });
const from = (node: string): Request => ({ tag: "failover", from: node });
const requesting = (key: string, node: string) => buildVmView({ annotations: { [`twinrun.dev/${key}`]: node } });
const moved = buildVmView({
  status: { ...healthyStatus, primary: { node: "node-b", vmi: { namespace: "shop", name: "b" } } },
});

const rebooted = buildVmView({
  status: {
    ...moved.status,
    term: 2,
    switchoverFailure: {
      outcome: "Rebooted",
      term: 2,
      at: "",
      message: "it boots from its disks",
      pausesPlannedWork: true,
    },
  },
});

describe("request progress", () => {
  test.each<
    Partial<RequestObservation> & { readonly when: string; readonly step: WaitStep["tag"]; readonly message: Names }
  >([
    { when: "asked", vm: requesting("switchover-to", "node-b"), step: "waiting", message: [] },
    {
      when: "under way",
      vm: buildVmView({
        annotations: { "twinrun.dev/switchover-to": "node-b" },
        conditions: [buildCondition("Reconciling", "True", "ChangingSides", "moving to node-b")],
      }),
      step: "waiting",
      message: "node-b",
    },
    { when: "done", vm: moved, step: "done", message: "node-b" },
    { when: "rebooted, before the operator's event arrives", vm: rebooted, step: "waiting", message: [] },
    {
      when: "rebooted",
      vm: rebooted,
      newEvents: [event("SwitchoverRefused", "it boots from its disks")],
      step: "refused",
      message: "boots",
    },
    { when: "taken away a moment ago", vm: buildVmView(), goneForMs: 100, step: "waiting", message: [] },
    {
      when: "taken away without a word",
      vm: buildVmView(),
      goneForMs: 60_000,
      step: "refused",
      message: [],
    },
    {
      when: "refused",
      vm: buildVmView(),
      newEvents: [event("SwitchoverRefused", "not in sync")],
      step: "refused",
      message: "not in sync",
    },
    { when: "told by an event", vm: buildVmView(), newEvents: [event("SwitchedOver")], step: "done", message: [] },
    { when: "asked by another", vm: requesting("switchover-to", "node-c"), step: "refused", message: "node-c" },
    {
      when: "a fault is cleared",
      request: { tag: "clear", what: "node-a/host" } as const,
      vm: buildVmView(),
      newEvents: [event("FaultsCleared")],
      step: "done",
      message: [],
    },
    {
      when: "nothing like that has failed",
      request: { tag: "clear", what: "roof" } as const,
      vm: buildVmView(),
      newEvents: [event("ClearRefused", "roof?")],
      step: "refused",
      message: "roof?",
    },
    { when: "deleted", vm: undefined, step: "refused", message: "deleted" },
    { when: "failed over", request: from("node-a"), vm: moved, step: "done", message: "node-b" },
    { when: "not yet failed over", request: from("node-a"), vm: buildVmView(), step: "waiting", message: [] },
  ])("$when", ({ step, message, vm, request = to("node-b"), newEvents = [], goneForMs = 0 }) => {
    const decided = evaluateRequest({ vm, request, newEvents, goneForMs });
    expect(decided.tag).toBe(step);
    expect(decided.message).toEqual(textWith(message));
  });

  test("only events count that are new or have happened again", () => {
    const before = countEvents([event("A", "", "1"), event("B", "", "2")]);
    const again = { ...event("B", "", "2"), series: { count: 2 } };
    expect(listNewEvents([event("A", "", "1"), again, event("C", "", "3")], before)).toEqual([
      again,
      event("C", "", "3"),
    ]);
  });
});

describe("the end of a protection", () => {
  const adopted = buildVmView({ uid: "1" });
  const owned = buildVmView({ uid: "1", spec: { virtualMachineTemplate: { spec: { template: { spec: {} } } } } });

  test("an adopted VM is confirmed with yes or no, a VM that is deleted by its name", () => {
    expect(buildUnprotectConfirmation(adopted).word).toBeUndefined();
    expect(buildUnprotectConfirmation(owned)).toMatchObject({ word: "web" });
    expect(buildUnprotectConfirmation(owned).explains.join(" ")).toEqual(textWith());
  });

  test("names the restart that a VM needs if it ran under protection", () => {
    expect(decideUnprotectStep(undefined, adopted).message).toContain("virtctl restart web -n shop");
    expect(decideUnprotectStep(undefined, { ...adopted, status: {} }).message).not.toContain("restart");
  });

  test("shows progress until the object is gone, or another has its name", () => {
    expect(decideUnprotectStep(adopted, adopted).tag).toBe("waiting");
    expect(decideUnprotectStep(undefined, adopted)).toMatchObject({ tag: "done" });
    expect(decideUnprotectStep(buildVmView({ uid: "2" }), adopted)).toMatchObject({ tag: "done" });
  });

  test("without its VirtualMachine the VM ends, and its last copy needs consent", () => {
    const stalledBy = (reason: string): typeof adopted => ({
      ...adopted,
      status: {
        term: 2,
        conditions: [
          { type: "Stalled", status: "True", reason, message: "", lastTransitionTime: "2026-11-27T12:00:00Z" },
        ],
      },
    });
    const before = stalledBy("VirtualMachineNotFound");
    const { word, explains } = buildUnprotectConfirmation(before);
    expect([word, explains.join()]).toEqual(["web", expect.stringContaining("twinrun.dev/discard-disks=true")]);
    expect(decideUnprotectStep(stalledBy("LastCopy"), before).tag).toBe("refused");
    expect(decideUnprotectStep(undefined, before).message).not.toContain("VirtualMachine");
  });
});

describe("the beginning of a protection", () => {
  test.each([
    { when: "nobody has looked", vm: buildVmView({ conditions: [] }), tag: "waiting" },
    { when: "it is ready", vm: buildVmView(), tag: "done" },
    {
      when: "a person has to act",
      vm: buildVmView({ conditions: [buildCondition("Stalled", "True", "NodesMissing", "add a node")] }),
      tag: "refused",
    },
    { when: "it was deleted", vm: undefined, tag: "refused" },
  ])("$when: $tag", ({ vm, tag }) => {
    expect(decideReady(vm).tag).toBe(tag);
  });
});
