/** Limits of `spec.hardware`. They are separate from its schema because the browser checks them too. */
export const VM_CPUS_MAX = 256;
export const DISK_BYTES_MAX = 64 * 2 ** 40;

/** The name that users enter for the pod network. */
export const POD_NETWORK = "pod";

export const DEVICE_NAME_PATTERN = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?$/;
export const NETWORK_PATTERN = /^([a-z0-9][-a-z0-9]*[/])?[a-z0-9][-a-z0-9.]*$/;

export const isClaimName = (name: string): boolean =>
  name.length <= 253 && name.split(".").every((label) => DEVICE_NAME_PATTERN.test(label));
