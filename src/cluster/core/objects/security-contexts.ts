/** Security contexts of the pods that Twinrun creates in tenant namespaces. They meet the Pod Security Standard "restricted". */
const QEMU_USER = 107;

/** For a pod that accesses a VM's volume: it runs as the user of KubeVirt's QEMU, which must be able to open the image. */
export const VOLUME_POD_SECURITY = {
  runAsNonRoot: true,
  runAsUser: QEMU_USER,
  runAsGroup: QEMU_USER,
  fsGroup: QEMU_USER,
  seccompProfile: { type: "RuntimeDefault" },
};

export const CONTAINER_SECURITY = {
  allowPrivilegeEscalation: false,
  readOnlyRootFilesystem: true,
  capabilities: { drop: ["ALL"] },
};
