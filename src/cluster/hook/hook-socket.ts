/**
 * The name of the hook's socket, and when it is opened.
 *
 * virt-launcher hands the domain from one sidecar to the next in the order in which it finds their sockets; priorities count only
 * within a sidecar. Twinrun's hook has to come last, because others may drop what they do not know. The kubelet starts containers
 * in their order, so those before this one run already, and get the time to open their sockets. virt-launcher waits for all.
 *
 * It also takes two sockets of one name for the same one, whatever folders they are in.
 */
export type HookSocket = { readonly name: string; readonly opensAfterMs: number };

/** Where virt-launcher has the sockets of hook sidecars. */
export const SIDECARS_DIRECTORY = "/var/run/kubevirt-hooks";
/** Where virt-launcher and the hook both have the folder of the Plugin; KubeVirt demands that it has the Plugin's name. */
export const PLUGIN_DIRECTORY = "/var/run/kubevirt-plugin/twinrun";
/** The socket that the chart's Plugin names. Plugins are asked after all sidecars, so it need not wait for any. */
export const PLUGIN_SOCKET: HookSocket = { name: "hook.sock", opensAfterMs: 0 };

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
