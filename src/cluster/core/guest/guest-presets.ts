/** Selection of the expansion that applies to a guest with an instance type or a preference. See spec-expansion.ts. */
import type { Json } from "../../../lib/json-merge.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import { hasPresets, pinPresets, type SpecExpansion } from "../objects/spec-expansion.ts";
import { readEditedSpec } from "./deferred-edit.ts";
import type { Observed } from "./plan-types.ts";
import { readTemplateSpec } from "./resized-spec.ts";

const readStored = ({ pair }: Observed<"pair">): SpecExpansion | undefined => pair && parseNotes(pair)?.expansion;

/** Undefined for a guest that needs no expansion. */
export function findSpecToExpand(observed: Observed): Json | undefined {
  const { virtualMachine } = observed;
  const spec = readTemplateSpec(observed) ?? (virtualMachine === undefined ? {} : readEditedSpec(virtualMachine));
  return hasPresets(spec) && !predatesExpansion(observed) ? pinPresets(spec, virtualMachine?.status) : undefined;
}

/** An earlier release ignored a VirtualMachine's preference, and a new standby has to match the replica that it created. */
const predatesExpansion = (observed: Observed<"pair" | "virtualMachine">): boolean =>
  observed.pair !== undefined &&
  observed.virtualMachine !== undefined &&
  observed.virtualMachine.spec?.["instancetype"] === undefined &&
  readStored(observed) === undefined;

/** If KubeVirt cannot expand a changed spec, the guest stays protected with the settings that it has. */
export const findExpansion = (observed: Observed<"expansion" | "pair">): SpecExpansion | undefined =>
  observed.expansion?.tag === "expanded" ? observed.expansion.expansion : readStored(observed);

export const findExpansionProblem = ({ expansion }: Observed<"expansion">): string | undefined =>
  expansion?.tag === "expanded" ? undefined : expansion?.message;
