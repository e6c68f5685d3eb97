/** The ProtectedVM of the smoke test. It has KubeVirt's default devices, and no volume that could outlive it. */
import { API_VERSION } from "../../../api/custom-resource.ts";
import type { Node, ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { POD_NETWORK } from "../../../api/hardware-limits.ts";
import { encodeNic } from "../../../cluster/core/objects/vm-hardware.ts";
import { ALLOW_NETWORK_LOSS_ANNOTATION } from "../../../api/network-blockers.ts";
import { ALLOW_DELETE_LABEL } from "../../../api/unprotect-options.ts";

export const SMOKE_TEST_LABEL = "twinrun.dev/smoke-test";

export type SmokeTestSettings = {
  readonly namespace: string;
  readonly name: string;
  readonly hookImage: string;
  readonly hookMode: string | undefined;
  /** Default: the operator chooses two nodes. */
  readonly placement: Json | undefined;
  /** A NetworkAttachmentDefinition. Default: the pod network. */
  readonly network: string | undefined;
  readonly tolerations?: readonly Json[];
};

/** The VM stays off dedicated nodes, unless it would then not have two. `nodes` are those that can host a replica. */
export function listSmokeTestTolerations(nodes: readonly Node[]): readonly Json[] {
  const keys = nodes.map(({ spec }) =>
    (spec?.taints ?? []).flatMap(({ key, effect }) => (effect === "PreferNoSchedule" ? [] : [key])),
  );
  const hasEnough = keys.filter(({ length }) => length === 0).length >= 2;
  return hasEnough ? [] : [...new Set(keys.flat())].map((key) => ({ key, operator: "Exists" }));
}

export function encodeSmokeTestVm(settings: SmokeTestSettings): ObjectHead & { readonly spec: Json } {
  const { namespace, name, hookImage, hookMode, tolerations = [], network: networkName = POD_NETWORK } = settings;
  const { nic, network } = encodeNic("default", networkName, {});
  // In this mode the hook gets into the pod only through a bridge interface.
  const interfaces = [hookMode === "NetworkBinding" ? { name: "default", bridge: {} } : nic];
  // That is refused on the pod network, but this VM does not use its network.
  const isPodBridge = hookMode === "NetworkBinding" && networkName === POD_NETWORK;
  const consent = isPodBridge ? { annotations: { [ALLOW_NETWORK_LOSS_ANNOTATION]: "true" } } : {};
  const spec = {
    terminationGracePeriodSeconds: 0,
    ...(tolerations.length > 0 && { tolerations }),
    networks: [network],
    volumes: [{ name: "system", containerDisk: { image: hookImage } }],
    domain: {
      memory: { guest: "64Mi" },
      devices: { disks: [{ name: "system", disk: { bus: "virtio" } }], interfaces },
    },
  };
  return {
    apiVersion: API_VERSION,
    kind: "ProtectedVM",
    metadata: {
      namespace,
      name,
      labels: { [SMOKE_TEST_LABEL]: "true", [ALLOW_DELETE_LABEL]: "true" },
      ...consent,
    },
    spec: {
      mode: "FaultTolerant",
      placement: settings.placement ?? { nodeSelector: { "kubernetes.io/arch": "amd64" } },
      virtualMachineTemplate: { spec: { template: { spec } } },
    },
  };
}
