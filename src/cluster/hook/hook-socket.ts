/**
 * Name and startup delay of the hook's socket.
 *
 * virt-launcher passes the domain through the sidecars in the order in which it finds their sockets; priorities apply
 * only within a sidecar. Twinrun's hook must come last, because others may drop elements that they do not know. The
 * kubelet starts containers in order, so earlier ones are already running, and the delay lets them open their sockets.
 * virt-launcher waits for all.
 *
 * It also treats sockets with the same name as one, even in different directories.
 */
export type HookSocket = { readonly name: string; readonly opensAfterMs: number };

/** virt-launcher's directory for hook sidecar sockets. */
export const SIDECARS_DIRECTORY = "/var/run/kubevirt-hooks";

/** The other hooks get enough time to start an interpreter on a busy node. */
const OTHERS_START_MS = 3_000;

/**
 * `containerName` is what KubeVirt calls the sidecar, hook-sidecar-NUMBER; undefined before KubeVirt 1.6. Without it the hook
 * cannot tell whether others come before it, so it waits.
 */
export function planHookSocket(containerName: string | undefined): HookSocket {
  const isFirst = containerName?.endsWith("-0") === true;
  return {
    name: containerName === undefined ? "twinrun.sock" : `twinrun-${containerName}.sock`,
    opensAfterMs: isFirst ? 0 : OTHERS_START_MS,
  };
}
