/** The claim for a VMI's persistent TPM and UEFI variables, and its mounts, as in KubeVirt's package of this name; pure. */
import { type ObjectMeta, podPaths, type Vmi } from "./vmi.ts";

const label = "persistent-state-for";

const hasTpm = ({ spec: { domain } }: Vmi): boolean =>
  domain.devices.tpm?.persistent === true && domain.devices.tpm.enabled !== false;
const hasVariables = ({ spec }: Vmi): boolean => spec.domain.firmware?.bootloader?.efi?.persistent === true;

export const needsStateClaim = (vmi: Vmi): boolean => hasTpm(vmi) || hasVariables(vmi);

export const findStateClaim = (vmi: Vmi, claims: readonly { readonly metadata: ObjectMeta }[]): string | undefined =>
  claims.find(
    ({ metadata: { namespace, labels, deletionTimestamp } }) =>
      namespace === vmi.metadata.namespace && labels?.[label] === vmi.metadata.name && deletionTimestamp === undefined,
  )?.metadata.name;

/** It belongs to the VMI's owners, or else to the VMI, and is deleted with them. */
export function planBackendClaim({
  apiVersion,
  kind,
  metadata: { name, namespace, uid, ownerReferences },
}: Vmi): object {
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {
      name: `${label}-${name}-${uid.slice(0, 5)}`,
      namespace,
      labels: { [label]: name },
      ownerReferences: ownerReferences ?? [{ apiVersion, kind, name, uid, controller: true }],
    },
    spec: { accessModes: ["ReadWriteOnce"], volumeMode: "Filesystem", resources: { requests: { storage: "10Mi" } } },
  };
}

/** The kubelet would create these directories for root only. */
const parents = { "private-libvirt": "libvirt", "private-libvirt-qemu": "libvirt/qemu" };

export const planStateVolumes = (claimName: string | undefined): object[] =>
  claimName === undefined
    ? []
    : [
        { name: "vm-state", persistentVolumeClaim: { claimName } },
        ...Object.keys(parents).map((name) => ({ name, emptyDir: {} })),
      ];

export function planStateMounts(vmi: Vmi): object[] {
  const paths = [
    ...(hasTpm(vmi) ? ["libvirt/qemu/swtpm", "var/lib/swtpm-localca"] : []),
    ...(hasVariables(vmi) ? ["libvirt/qemu/nvram"] : []),
  ];
  const mount = (name: string, path: string): object => ({ name, mountPath: `${podPaths.private}/${path}` });
  return [
    ...(needsStateClaim(vmi) ? Object.entries(parents).map(([name, path]) => mount(name, path)) : []),
    ...paths.map((path) => ({ ...mount("vm-state", path), subPath: path.split("/").at(-1) })),
  ];
}
