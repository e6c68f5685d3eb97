/**
 * Node capability report, from tests run in the init container of the node's agent (src/main/node-probe.ts).
 *
 * The report is that container's termination message, which kubelet copies into the pod's status. So the agent need not
 * write a Node or a Pod, and a node can report only for itself.
 */
import { z } from "zod";
import { counter, struct, text } from "./fields.ts";

export const NODE_PROBE_CONTAINER = "node-probe";
/** Kubelet truncates a termination message at 4 KiB. */
export const PROBE_ERROR_LENGTH_MAX = 512;

/** No error means that it works. */
const probeResult = struct({ error: text(PROBE_ERROR_LENGTH_MAX).optional() });

const nodeReport = struct({
  /** Loading the shim into a process, attaching to it, and reading and writing that process's memory. */
  shim: probeResult,
  userfaultfd: probeResult,
  swapBytes: counter(),
  /** Whether a container that requests no seccomp profile gets one, as with kubelet's seccompDefault. */
  hasSeccompFilter: z.boolean(),
});

export type NodeReport = z.output<typeof nodeReport>;

/** Undefined for anything else, such as a message of the container runtime. */
export function parseNodeReport(message: string): NodeReport | undefined {
  try {
    return nodeReport.parse(JSON.parse(message));
  } catch {
    return undefined;
  }
}
