/** The runStrategy of an adopted VirtualMachine, which its owner's GitOps tool may set back at any time. */
import { readText, asText } from "../../../lib/json-merge.ts";
import { readUndoPatch } from "./original-spec.ts";
import type { PairView } from "./pair-view.ts";
import { isTerminating, type VirtualMachine } from "../objects/cluster-objects.ts";
import type { VmSpec } from "../../../api/kube-types.ts";

export const readRunStrategy = (spec: VmSpec | undefined): string =>
  asText(spec?.runStrategy) ?? (spec?.running === true ? "Always" : "Halted");

export const restartsAutomatically = (spec: VmSpec | undefined): boolean =>
  ["Always", "RerunOnFailure"].includes(readRunStrategy(spec));

/**
 * Decides the strategy while no VMI is to be created. The owner's own strategy has no effect while the VMI runs, so a
 * reapplied one stays until a replica ends. A VMI that KubeVirt creates in that moment has the hook, and waits for an engine.
 */
export function decideIdleStrategy(vm: VirtualMachine, { sides, isInSync, pair }: PairView): string {
  const original = readText(readUndoPatch(vm), "runStrategy");
  if (!restartsAutomatically(vm.spec) || original !== readRunStrategy(vm.spec)) {
    return "Manual";
  }
  const areRunning = sides.every(({ vmi }) => vmi?.status?.phase === "Running" && !isTerminating(vmi));
  const isStable = isInSync && areRunning && (pair.spec.power?.state ?? "Running") === "Running";
  return isStable && sides.some(({ isVirtualMachine }) => isVirtualMachine) ? original : "Manual";
}
