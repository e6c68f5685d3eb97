/** Protection of a stopped VirtualMachine, shared by `protect`, its checks and the console. */
import { readRunStrategy } from "../../cluster/core/guest/run-strategy.ts";
import type { Json } from "../../lib/json-merge.ts";

type VmState = { readonly spec?: Json | undefined; readonly status?: Json | undefined };

/** True if the VM would stay off without Twinrun. KubeVirt reports `created` from the creation of its VMI until the deletion. */
export function isStoppedVm({ spec, status = {} }: VmState): boolean {
  const strategy = readRunStrategy(spec);
  const hasEnded = status["printableStatus"] === "Stopped";
  const hasInstance = status["created"] === true || status["printableStatus"] === "Running";
  // These two strategies start a new VM at once, and leave it off later.
  const startsOnce = strategy === "RerunOnFailure" || strategy === "Once";
  return startsOnce ? hasEnded : strategy !== "Always" && (hasEnded || !hasInstance);
}
