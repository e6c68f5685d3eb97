import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildShownVm, calmStatus, buildCondition } from "../../../test/fixtures/ui/vm-views.ts";
import { type WaitStep } from "./requests.ts";
import { type KubeEvent } from "../../cluster/core/objects/object-views.ts";
import { countEvents, judgeRequest, listNewEvents, type Request, type RequestSight } from "./requests.ts";
import { decideFarewell, encodeFarewell } from "./confirmations.ts";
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
const asking = (key: string, node: string) => buildShownVm({ annotations: { [`twinrun.dev/${key}`]: node } });
const moved = buildShownVm({
  status: { ...calmStatus, primary: { node: "node-b", vmi: { namespace: "shop", name: "b" } } },
});

describe("request progress", () => {
  test.each<Partial<RequestSight> & { readonly when: string; readonly step: WaitStep["tag"]; readonly says: Names }>([
    { when: "asked", vm: asking("switchover-to", "node-b"), step: "waiting", says: [] },
    {
      when: "under way",
      vm: buildShownVm({
        annotations: { "twinrun.dev/switchover-to": "node-b" },
        conditions: [buildCondition("Reconciling", "True", "ChangingSides", "moving to node-b")],
      }),
      step: "waiting",
      says: "node-b",
    },
    { when: "done", vm: moved, step: "done", says: "node-b" },
    { when: "taken away a moment ago", vm: buildShownVm(), goneForMs: 100, step: "waiting", says: [] },
    {
      when: "taken away without a word",
      vm: buildShownVm(),
      goneForMs: 60_000,
      step: "refused",
      says: [],
    },
    {
      when: "refused",
      vm: buildShownVm(),
      newEvents: [event("SwitchoverRefused", "not in sync")],
      step: "refused",
      says: "not in sync",
    },
    { when: "told by an event", vm: buildShownVm(), newEvents: [event("SwitchedOver")], step: "done", says: [] },
    { when: "asked by another", vm: asking("switchover-to", "node-c"), step: "refused", says: "node-c" },
    {
      when: "a fault is cleared",
      request: { tag: "clear", what: "node-a/host" } as const,
      vm: buildShownVm(),
      newEvents: [event("FaultsCleared")],
      step: "done",
      says: [],
    },
    {
      when: "nothing like that has failed",
      request: { tag: "clear", what: "roof" } as const,
      vm: buildShownVm(),
      newEvents: [event("ClearRefused", "roof?")],
      step: "refused",
      says: "roof?",
    },
    { when: "deleted", vm: undefined, step: "refused", says: "deleted" },
    { when: "failed over", request: from("node-a"), vm: moved, step: "done", says: "node-b" },
    { when: "not yet failed over", request: from("node-a"), vm: buildShownVm(), step: "waiting", says: [] },
  ])("$when", ({ step, says, vm, request = to("node-b"), newEvents = [], goneForMs = 0 }) => {
    const decided = judgeRequest({ vm, request, newEvents, goneForMs });
    expect(decided.tag).toBe(step);
    expect(decided.says).toEqual(textWith(says));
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
  const adopted = buildShownVm({ uid: "1" });
  const owned = buildShownVm({ uid: "1", spec: { virtualMachineTemplate: { spec: { template: { spec: {} } } } } });

  test("an adopted VM is confirmed with yes or no, a VM that is deleted by its name", () => {
    expect(encodeFarewell(adopted).word).toBeUndefined();
    expect(encodeFarewell(owned)).toMatchObject({ word: "web" });
    expect(encodeFarewell(owned).explains.join(" ")).toEqual(textWith());
  });

  test("names the restart that a VM needs if it ran under protection", () => {
    expect(decideFarewell(undefined, adopted).says).toContain("virtctl restart web -n shop");
    expect(decideFarewell(undefined, { ...adopted, status: {} }).says).not.toContain("restart");
  });

  test("shows progress until the object is gone, or another has its name", () => {
    expect(decideFarewell(adopted, adopted).tag).toBe("waiting");
    expect(decideFarewell(undefined, adopted)).toMatchObject({ tag: "done" });
    expect(decideFarewell(buildShownVm({ uid: "2" }), adopted)).toMatchObject({ tag: "done" });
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
    const { word, explains } = encodeFarewell(before);
    expect([word, explains.join()]).toEqual(["web", expect.stringContaining("twinrun.dev/discard-disks=true")]);
    expect(decideFarewell(stalledBy("LastCopy"), before).tag).toBe("refused");
    expect(decideFarewell(undefined, before).says).not.toContain("VirtualMachine");
  });
});

describe("the beginning of a protection", () => {
  test.each([
    { when: "nobody has looked", vm: buildShownVm({ conditions: [] }), tag: "waiting" },
    { when: "it is ready", vm: buildShownVm(), tag: "done" },
    {
      when: "a person has to act",
      vm: buildShownVm({ conditions: [buildCondition("Stalled", "True", "NodesMissing", "add a node")] }),
      tag: "refused",
    },
    { when: "it was deleted", vm: undefined, tag: "refused" },
  ])("$when: $tag", ({ vm, tag }) => {
    expect(decideReady(vm).tag).toBe(tag);
  });
});
