/** Messages for a VMI that has ended or that no agent attaches to. test/scenario covers the rest of a side's lifecycle. */
import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { CREATED_BY_LABEL } from "../../../api/vmi-contract.ts";
import { encodeOwnSidecar, HOOK_ANNOTATION } from "../objects/hook-sidecars.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { planSideInstance } from "./side-instance.ts";

const hookImage = "registry.example/twinrun-hook:2";
const waiting = textWith("VMI shop/web");
const blame = (...names: readonly string[]): object => textWith("VMI shop/web", "sidecar", names);

function planSide(context: object, fields: object): object {
  const side = { node: "node-a", state: {}, vmiName: { namespace: "shop", name: "web" }, ...fields };
  const view = { sides: [side], faults: [], notes: {}, pair: { metadata: {}, spec: { roles: { primary: "node-a" } } } };
  return planSideInstance(context as GuestContext, view as unknown as PairView, side as unknown as PairSide);
}

test.each([
  { when: "none", sidecars: [], message: waiting },
  {
    when: "only Twinrun's of an earlier release",
    sidecars: [encodeOwnSidecar("registry.example/twinrun-hook:1")],
    message: waiting,
  },
  { when: "another one", sidecars: [{ image: "example/disks:1" }], message: blame("example/disks:1") },
  { when: "one without an image", sidecars: [{ args: [] }], message: blame("KubeVirt") },
])(
  "[foreign-sidecar-named] a hook sidecar that may have undone the edit of the domain is named: $when",
  ({ sidecars, message }) => {
    const context = {
      observed: { launchers: [], settings: { hookImage } },
      source: { annotations: { [HOOK_ANNOTATION]: JSON.stringify(sidecars) }, spec: {} },
    };
    const vmi = { metadata: { name: "web" }, status: { phase: "Running" } };
    expect(planSide(context, { vmi, report: { role: "primary", wantedShape: "primary" } })).toMatchObject({
      actions: [],
      waitsFor: message,
    });
  },
);

test.each([
  { reason: "Error", message: textWith("replacement") },
  { reason: "StartError", message: textWith("compute", "StartError") },
])("the exit of an ended VMI's container is shown only if it never started: $reason", ({ reason, message }) => {
  const containerStatuses = [{ name: "compute", state: { terminated: { exitCode: 1, reason } } }];
  const launchers = [{ metadata: { labels: { [CREATED_BY_LABEL]: "uid-1" } }, status: { containerStatuses } }];
  const context = { observed: { launchers, settings: { hookImage } }, source: { annotations: {}, spec: {} } };
  const vmi = { metadata: { name: "web", uid: "uid-1" }, status: { phase: "Failed" } };
  expect(planSide(context, { vmi })).toMatchObject({ actions: [], waitsFor: message });
});
