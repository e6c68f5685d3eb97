/** The CD drive whose CD changes while the VM runs: the name on which the hook and the engine agree. */

/** Its device in QEMU. Neither KubeVirt nor libvirt knows it, so they never undo a change. */
export const CD_DEVICE = "twinrun-cd";
