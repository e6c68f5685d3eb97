/** The parts of machine pinning (sides/pinned-context.ts) that follow from the notes: identity, description and machine model. */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { mergeJson, readObjects, readText } from "../../../lib/json-merge.ts";
import { isFinal } from "../objects/cluster-objects.ts";
import type { GuestNotes } from "../objects/guest-notes.ts";
import { chooseNextMachine } from "./next-machine.ts";
import { DEFERRED_MARK } from "./deferred-edit.ts";
import type { GuestSource } from "./guest-source.ts";
import { findPairTsc } from "./pair-tsc.ts";
import type { PairView } from "./pair-view.ts";

/** An edit that waits for the guest's next start. */
export type PendingEdit = { readonly source: GuestSource; readonly fields: readonly string[] };

/** An adopted template may carry the annotations of an earlier pass. */
export function withDescription(source: GuestSource, description: string | undefined): GuestSource {
  const { runningMachine } = vmiAnnotations;
  const others = Object.entries(source.annotations).filter(
    ([name]) => name !== runningMachine && name !== DEFERRED_MARK,
  );
  const own = description === undefined ? [] : [[runningMachine, description] as const];
  return { ...source, annotations: Object.fromEntries([...others, ...own]) };
}

/** Applies the identity and description of a guest that was started without Twinrun, and protected live. */
export function pinRunningMachine(source: GuestSource, running: GuestNotes["running"]): GuestSource {
  if (running === undefined) {
    return withDescription(source, undefined);
  }
  const { description, macs, uuid, serial } = running;
  const interfaces = readObjects(source.spec, "domain", "devices", "interfaces").map((device) =>
    mergeJson(device, { macAddress: readText(macs, readText(device, "name") ?? "") }),
  );
  const devices = interfaces.length === 0 ? undefined : { interfaces };
  return {
    ...withDescription(source, description),
    spec: mergeJson(source.spec, { domain: { firmware: { uuid, serial }, devices } }),
  };
}

/** After a shutdown, selects the machine again. */
export function planMachineNotes(source: GuestSource, view: PairView): Pick<GuestNotes, "machine" | "running"> {
  const { running } = view.notes;
  const machine = { ...view.notes.machine, tscFrequency: hasNoQemu(view) ? undefined : findPairTsc(view) };
  const [first, second] = view.sides.map(({ state }) => state.node);
  if (!hasNoQemu(view) || first === undefined || second === undefined) {
    return { machine, running };
  }
  const choice = chooseNextMachine(source, machine, [first, second]);
  return choice.tag === "chosen" ? { machine: choice.machine, running: running && {} } : { machine, running };
}

/** A VMI that a side has requested may still be created from the previous notes in this pass. */
export const hasNoQemu = ({ hasShutDown, sides }: PairView): boolean =>
  hasShutDown &&
  sides.every(({ vmi, report }) => (vmi === undefined || isFinal(vmi)) && report?.wantedShape === undefined);
