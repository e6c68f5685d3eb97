/** Messages for a running VMI that no agent attaches to. test/scenario covers the rest of a side's lifecycle. */
import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { encodeOwnSidecar, HOOK_ANNOTATION } from "../objects/hook-sidecars.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { planSideInstance } from "./side-instance.ts";

const hookImage = "registry.example/twinrun-hook:2";
const waiting = textWith("VMI shop/web");
const blame = (...names: readonly string[]): object => textWith("VMI shop/web", "sidecar", names);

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
    const side = {
      node: "node-a",
      state: {},
      vmiName: { namespace: "shop", name: "web" },
      vmi: { metadata: { name: "web" }, status: { phase: "Running" } },
      report: { role: "primary", wantedShape: "primary" },
    };
    const view = { faults: [], notes: {}, pair: { metadata: {}, spec: {} } };
    const plan = planSideInstance(
      context as unknown as GuestContext,
      view as unknown as PairView,
      side as unknown as PairSide,
    );
    expect(plan).toMatchObject({ actions: [], waitsFor: message });
  },
);
