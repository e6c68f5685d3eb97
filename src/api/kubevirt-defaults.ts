/**
 * KubeVirt's defaults for a new VMI (pkg/defaults). They are applied before a spec is validated or copied,
 * because a volume that no disk names is still attached.
 *
 * One difference: KubeVirt gives a VM without interfaces the bridge binding by default, which cannot follow a failover. Here it gets
 * masquerade.
 */
import { mergeJson, asObject, asObjects } from "../lib/json-merge.ts";
import type { InstanceVolume, InstanceSpec } from "./kube-types.ts";

/** The claim that `virtctl memory-dump` has written to. It stays in the VM's spec, but the VM has no disk for it. */
export const isMemoryDump = (volume: InstanceVolume): boolean => volume.memoryDump !== undefined;

/** Idempotent. */
export function applyKubevirtDefaults(spec: InstanceSpec): InstanceSpec {
  const devices = asObject(spec.domain?.devices);
  const [disks, interfaces, networks] = [
    asObjects(devices.disks),
    asObjects(devices.interfaces),
    asObjects(spec.networks),
  ];
  const attached = new Set([...disks, ...asObjects(devices.filesystems)].map(({ name }) => name));
  const unattached = asObjects(spec.volumes).filter((each) => !attached.has(each.name) && !isMemoryDump(each));
  const needsDefaultNetwork =
    interfaces.length === 0 && networks.length === 0 && devices.autoattachPodInterface !== false;
  const added = {
    ...(unattached.length === 0 ? {} : { disks: [...disks, ...unattached.map(({ name }) => ({ name }))] }),
    ...(needsDefaultNetwork ? { interfaces: [{ name: "default", masquerade: {} }] } : {}),
  };
  return Object.keys(added).length === 0
    ? spec
    : mergeJson(spec, {
        domain: { devices: added },
        ...(needsDefaultNetwork ? { networks: [{ name: "default", pod: {} }] } : {}),
      });
}

/** A tablet is the only type that KubeVirt has. */
export const DEFAULT_INPUT = { name: "default-0", type: "tablet" };

/** KubeVirt acts on `autoattachInputDevice` only for a VirtualMachine's own VMI, so the other replica would have no tablet. */
export function attachInputDevice(spec: InstanceSpec): InstanceSpec {
  const devices = asObject(spec.domain?.devices);
  return devices.autoattachInputDevice === true && asObjects(devices.inputs).length === 0
    ? mergeJson(spec, { domain: { devices: { inputs: [DEFAULT_INPUT] } } })
    : spec;
}
