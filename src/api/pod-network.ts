/** A VM's interface on the pod network: which bindings can be protected, and the change from bridge to masquerade. */
import { z } from "zod";
import { type Json, mergeJson, asText, asObjects } from "../lib/json-merge.ts";
import { type GuestBlocker, isBridged } from "./guest-blockers.ts";
import {
  type InstanceNetwork,
  type InstanceInterface,
  type InstanceSpec,
  listInstanceInterfaces,
} from "./kube-types.ts";

export const allowMasquerade = z
  .boolean("true or false")
  .describe(
    "Changes a bridge binding on the pod network, which cannot be protected, to masquerade at the VM's next start. " +
      "A VirtualMachine gets its binding back when protection ends.",
  );

/** OVN-Kubernetes gives a namespace a primary user-defined network only if it has this label, with any value. */
const PRIMARY_NETWORK_LABEL = "k8s.ovn.org/primary-user-defined-network";

type Problem = Omit<GuestBlocker, "field">;

/** Whether this is the pod's own network, also if Multus provides it. */
export const isPodsOwnNetwork = (network: InstanceNetwork): boolean =>
  asText(network.multus?.networkName) === undefined || network.multus?.default === true;

/** OpenShift's binding for primary user-defined networks. */
const isL2Bridge = (device: InstanceInterface): boolean => device.binding?.name === "l2bridge";

/** KubeVirt has masquerade only for `pod: {}`. */
const canMasquerade = (device: InstanceInterface, network: InstanceNetwork | undefined): boolean =>
  network?.pod !== undefined && isBridged(device) && !isL2Bridge(device);

/** `network` is the pod's own. The message follows the interface's name. */
export function validatePodInterface(
  device: InstanceInterface,
  network: InstanceNetwork,
  namespaceLabels: Json = {},
): Problem | undefined {
  if (isL2Bridge(device)) {
    return onUserDefinedNetwork("binding l2bridge");
  }
  if (PRIMARY_NETWORK_LABEL in namespaceLabels) {
    return onUserDefinedNetwork(`namespace label ${PRIMARY_NETWORK_LABEL}`);
  }
  return isBridged(device) ? refuseBridge(device, network) : undefined;
}

const onUserDefinedNetwork = (evidence: string): Problem => ({
  code: "NetworkIsUserDefined",
  severity: "refused",
  message: `is on a primary user-defined network (${evidence}), which ties the VM's addresses to one pod`,
  remedy:
    "replace it with an interface on a secondary layer2 or localnet network without IPAM, " +
    "or use masquerade in a namespace without a primary user-defined network",
});

function refuseBridge(device: InstanceInterface, network: InstanceNetwork): Problem {
  const ports = asObjects(device.ports).length === 0 ? "" : "; masquerade forwards only the interface's listed ports";
  return {
    code: "BridgeOnPodNetwork",
    severity: "refused",
    message: "is bridged to the pod network: after a failover the VM keeps the lost pod's address and is unreachable",
    remedy: canMasquerade(device, network)
      ? "let Twinrun change it to masquerade while the VM is protected: protect --allow-masquerade, " +
        `"Change it to masquerade" in the console, or spec.allowMasquerade: true${ports}`
      : "give it `masquerade: {}` in place of its binding, on a network with `pod: {}`, and restart the VM",
  };
}

/** Finds the interface that `spec.allowMasquerade` changes. `spec` is that of a VMI. */
export const findPodBridge = (spec: InstanceSpec): InstanceInterface | undefined =>
  listInstanceInterfaces(spec).find((device) =>
    canMasquerade(
      device,
      asObjects(spec.networks).find(({ name }) => name === device.name),
    ),
  );

/** Applies `spec.allowMasquerade` of a ProtectedVM to the spec of a VMI. Idempotent. */
export function applyMasquerade(spec: InstanceSpec, isAllowed: boolean | undefined): Json {
  const bridge = isAllowed === true ? findPodBridge(spec) : undefined;
  const interfaces = listInstanceInterfaces(spec).map((device) =>
    device === bridge ? mergeJson(device, { bridge: null, binding: null, masquerade: {} }) : device,
  );
  return bridge === undefined ? spec : mergeJson(spec, { domain: { devices: { interfaces } } });
}
