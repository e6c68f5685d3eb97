/** Expands a VM's instance type and preference, so that doctor checks the spec that its replicas get. */
import { parseNotes } from "../../cluster/core/objects/guest-notes.ts";
import { expandSpec, type ExpansionResult, hasPresets, pinPresets } from "../../cluster/core/objects/spec-expansion.ts";
import { createSpecExpander, requestExpansion } from "../../cluster/informers/spec-expander.ts";
import { type Json, mergeJson, readObject } from "../../lib/json-merge.ts";
import { known, valueOr } from "../../lib/known.ts";
import type { ClusterReader } from "../../platform/kube/cluster-reader.ts";
import type { GuestFacts } from "./core/facts.ts";

export async function expandGuestFacts(reader: ClusterReader, guest: GuestFacts): Promise<GuestFacts> {
  const machine = valueOr(guest.virtualMachine, undefined);
  const given: Json = machine?.spec ?? readObject(guest.vm.spec, "virtualMachineTemplate", "spec");
  if (!hasPresets(given)) {
    return guest;
  }
  const expansion = await readExpansion(reader, guest, pinPresets(given, machine?.status));
  const spec: Json = expansion.tag === "expanded" ? expandSpec(given, expansion.expansion) : given;
  return machine === undefined
    ? {
        ...guest,
        expansion,
        vm: mergeJson(guest.vm, { spec: { virtualMachineTemplate: { spec } } }) as GuestFacts["vm"],
      }
    : { ...guest, expansion, virtualMachine: known({ ...machine, spec }) };
}

async function readExpansion(reader: ClusterReader, { vm, pair }: GuestFacts, spec: Json): Promise<ExpansionResult> {
  const stored = pair.tag === "known" ? parseNotes(pair.value)?.expansion : undefined;
  return stored === undefined
    ? requestExpansion(createSpecExpander(reader), vm.metadata.namespace ?? "", spec)
    : { tag: "expanded", expansion: stored };
}
