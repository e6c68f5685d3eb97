/**
 * Template for a trial VMI: the machine that a new standby would be, without anything that belongs to the VM.
 *
 * Its QEMU never runs and never touches its memory, so it requests little. It has none of the VM's claims, MAC addresses, labels
 * or host name, so no traffic reaches it. Its hook gets another guest name, so no agent takes its QEMU for a replica's.
 *
 * A persistent TPM stays, because KubeVirt gives it another device model. KubeVirt creates an empty claim for it, owned by the VMI.
 */
import { macOf, sideName, sideSuffix, trialGuestOf } from "../../../api/guest-names.ts";
import { TRIAL_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { type Json, mergeJson, asObjects, asText, asObject } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { encodeSize } from "../../../lib/size.ts";
import type { ClusterObject, ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import { claimNameOf } from "../../../cluster/core/guest/guest-source.ts";
import {
  encodeVmi,
  type GuestIdentity,
  type ReplicaOptions,
  type ReplicaTemplate,
} from "../../../cluster/core/guest/replica-template.ts";
import { type InstanceSpec, listInstanceInterfaces, listInstanceDisks } from "../../../api/kube-types.ts";

/** KubeVirt adds the overhead of QEMU and the launcher. */
const REQUESTS = { cpu: "100m", memoryBytes: 64 * 2 ** 20 };

type Trial = {
  /** The uid of the VMI which the successor would replace. */
  readonly standbyUid: string;
  /** How much more memory the new replicas will request than the present ones. The trial proves that a quota allows it. */
  readonly growthBytes: number;
};

/** Its own suffix keeps the name unique if a long name is shortened. */
export const trialNameOf = ({ namespace, name, uid }: GuestIdentity): ObjectName => ({
  namespace,
  name: sideName(`${name}-trial`, sideSuffix(uid, "/trial")),
});

export function encodeTrialVmi(
  template: ReplicaTemplate,
  standby: ReplicaOptions,
  { standbyUid, growthBytes }: Trial,
): ClusterObject {
  const { identity, source } = template;
  const claims = asObjects(source.spec.volumes).filter((volume) => claimNameOf(volume) !== undefined);
  const volumes = new Map(claims.map((each) => [asText(each.name) ?? "", { emptyDisk: { capacity: "16Mi" } }]));
  const replica = encodeVmi(
    { ...template, source: { ...source, labels: { [TRIAL_LABEL]: standbyUid } } },
    { ...standby, vmi: trialNameOf(identity), volumes },
  );
  const { metadata, spec = {} } = replica;
  const annotations = { ...metadata.annotations, [vmiAnnotations.guest]: trialGuestOf(identity.guest) };
  return { ...replica, metadata: { ...metadata, annotations }, spec: encodeTrialSpec(spec, identity, growthBytes) };
}

function encodeTrialSpec(spec: InstanceSpec, { uid }: GuestIdentity, growthBytes: number): Json {
  const interfaces = listInstanceInterfaces(spec).map((device) => ({
    ...device,
    macAddress: macOf(uid, `trial/${asText(device.name) ?? ""}`),
  }));
  // An empty disk is a qcow2 image, which libvirt does not share.
  const disks = listInstanceDisks(spec).map((disk) => mergeJson(disk, { shareable: null }));
  const hasEfi = spec.domain?.firmware?.bootloader?.efi !== undefined;
  return mergeJson(spec, {
    hostname: null,
    subdomain: null,
    // The standby's node is given. A rule against the VM's own pods would exclude it, and a priority would preempt other pods.
    affinity: null,
    topologySpreadConstraints: null,
    priorityClassName: null,
    readinessProbe: null,
    evictionStrategy: "None",
    terminationGracePeriodSeconds: 0,
    domain: {
      cpu: { dedicatedCpuPlacement: null, isolateEmulatorThread: null, numa: null, realtime: null },
      memory: { hugepages: null },
      resources: { requests: encodeRequests(asObject(spec.domain?.resources?.limits), growthBytes) },
      firmware: hasEfi ? { bootloader: { efi: { persistent: null } } } : undefined,
      devices: { interfaces, disks },
    },
  });
}

/** The limits stay, because a quota may require them and KubeVirt refuses one below the VM's memory. */
function encodeRequests(limits: Json, growthBytes: number): Json {
  const memory = encodeSize(Math.max(REQUESTS.memoryBytes, growthBytes));
  const entries = Object.entries({ cpu: REQUESTS.cpu, memory }).map(([resource, request]) => {
    const limit = asText(limits[resource]);
    const isAbove = (parseQuantity(request) ?? 0) > (parseQuantity(limit ?? request) ?? Infinity);
    return [resource, isAbove ? limit : request] as const;
  });
  return Object.fromEntries(entries);
}
