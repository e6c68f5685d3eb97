/** Selection of the machine for a guest's next start after a shutdown. */
import { mergeJson, readText } from "../../../lib/json-merge.ts";
import type { ClusterNode } from "../objects/cluster-objects.ts";
import { chooseMachine, type MachineChoice, type MachineModel } from "../objects/common-machine.ts";
import type { GuestSource } from "./guest-source.ts";
import { readOriginalSpec } from "./original-spec.ts";

/**
 * Selects the CPU again, as for a first start. The machine type stays, unless the spec names a version or the nodes' QEMU no
 * longer has it. Then the owner's own type counts, which the adoption of a VirtualMachine has replaced by a versioned one.
 */
export function chooseNextMachine(
  { spec, virtualMachine }: Pick<GuestSource, "spec" | "virtualMachine">,
  stored: MachineModel,
  [first, second]: readonly [ClusterNode, ClusterNode],
): MachineChoice {
  const choose = (type: string | undefined): MachineChoice =>
    chooseMachine(mergeJson(spec, { domain: { machine: { type: type ?? null } } }), first, second);
  const requested = readText(spec, "domain", "machine", "type");
  const type = /[0-9][.][0-9]/.test(requested ?? "") ? requested : (stored.type ?? requested);
  const choice = choose(type);
  if (choice.tag === "chosen" || type !== stored.type) {
    return choice;
  }
  const original = virtualMachine && readOriginalSpec(virtualMachine);
  return choose(
    original === undefined ? requested : readText(original, "template", "spec", "domain", "machine", "type"),
  );
}
