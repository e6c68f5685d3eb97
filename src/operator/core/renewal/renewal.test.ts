import { expect, test } from "@jest/globals";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { findOutdatedPart } from "./successor-trial.ts";

test.each([
  { hookMode: "Sidecar", created: "hook:2", part: undefined },
  { hookMode: "Sidecar", created: "hook:1", part: "hook" },
  { hookMode: "Sidecar", created: undefined, part: "hook" },
  { hookMode: "NetworkBinding", created: "hook:1", part: undefined },
  { hookMode: "NetworkBinding", created: "hook:0", part: "hook" },
])("with hook:2 installed and hook:1 in KubeVirt's binding: %j", ({ hookMode, created, part }) => {
  const configuration = { network: { binding: { twinrun: { sidecarImage: "hook:1" } } } };
  const observed = {
    settings: { hookMode, hookImage: "hook:2" },
    scheduling: { kubevirt: { spec: { configuration } } },
  };
  const vmi = { metadata: { annotations: { "twinrun.dev/hook-image": created } } };
  expect(findOutdatedPart(observed as unknown as Observed, vmi as unknown as Vmi)).toBe(part);
});
