/** The CD drive whose CD changes while the VM runs: the names on which the operator, the hook and the engine agree. */

/** Its device in QEMU. Neither KubeVirt nor libvirt knows it, so they never undo a change. */
export const CD_DEVICE = "twinrun-cd";

/** Where the CD pod has the claim's image open. */
export const CD_POD_PATHS = { Filesystem: "/volume/disk.img", Block: "/dev/volume" } as const;
