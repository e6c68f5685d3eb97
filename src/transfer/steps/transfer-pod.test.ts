import { expect, test } from "@jest/globals";
import { buildTransferPod } from "./transfer-pod.ts";

const pod = {
  access: "write",
  image: "registry.example/twinrun:1",
  volume: { namespace: "shop", claim: "web-root", isBlock: false },
} as const;

test("[transfer-pull-secret] the pod of a transfer pulls its image with the Secret that was named, or with those of its account", () => {
  expect(buildTransferPod(pod, "registry")).toMatchObject({ spec: { imagePullSecrets: [{ name: "registry" }] } });
  expect(buildTransferPod(pod)).not.toHaveProperty("spec.imagePullSecrets");
});

test("the pod selects its node by name, which may differ from the node's hostname label", () => {
  const term = { matchFields: [{ key: "metadata.name", operator: "In", values: ["node-a"] }] };
  const built = buildTransferPod({ ...pod, node: "node-a" });
  expect(built).toHaveProperty("spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution", {
    nodeSelectorTerms: [term],
  });
  expect(built).not.toHaveProperty("spec.nodeSelector");
});
