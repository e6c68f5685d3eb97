/**
 * Machine pinning after live protection: every VMI of the guest reproduces the machine that was running then. The pin
 * is released only when no QEMU is left after a shutdown. A boot after a fault is not enough, because the other side
 * may still have a QEMU.
 */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { mergeJson, readObjects, readText } from "../../../lib/json-merge.ts";
import { isFinal } from "../objects/cluster-objects.ts";
import { chooseMachine } from "../objects/common-machine.ts";
import type { GuestNotes } from "../objects/guest-notes.ts";
import type { GuestSource } from "./guest-source.ts";
import { findPairTsc } from "./pair-tsc.ts";
import type { PairView } from "./pair-view.ts";

/** Applies the running machine's identity and description. An adopted template may carry those of an earlier pass. */
export function pinRunningMachine(source: GuestSource, running: GuestNotes["running"]): GuestSource {
  if (running === undefined) {
    return source;
  }
  const { description, macs, uuid, serial } = running;
  const others = Object.entries(source.annotations).filter(([name]) => name !== vmiAnnotations.runningMachine);
  const own = description === undefined ? [] : [[vmiAnnotations.runningMachine, description] as const];
  const interfaces = readObjects(source.spec, "domain", "devices", "interfaces").map((device) =>
    mergeJson(device, { macAddress: readText(macs, readText(device, "name") ?? "") }),
  );
  const devices = interfaces.length === 0 ? undefined : { interfaces };
  return {
    ...source,
    annotations: Object.fromEntries([...others, ...own]),
    spec: mergeJson(source.spec, { domain: { firmware: { uuid, serial }, devices } }),
  };
}

/** After a shutdown, selects a machine model common to both nodes, as for a guest that is started under protection. */
export function planMachineNotes(source: GuestSource, view: PairView): Pick<GuestNotes, "machine" | "running"> {
  const { running } = view.notes;
  const machine = { ...view.notes.machine, tscFrequency: hasNoQemu(view) ? undefined : findPairTsc(view) };
  const [first, second] = view.sides.map(({ state }) => state.node);
  if (running?.description === undefined || !hasNoQemu(view) || first === undefined || second === undefined) {
    return { machine, running };
  }
  const choice = chooseMachine(source.spec, first, second);
  return choice.tag === "chosen" ? { machine: choice.machine, running: {} } : { machine, running };
}

/** A VMI that a side has requested may still be created from the previous notes in this pass. */
const hasNoQemu = ({ hasShutDown, sides }: PairView): boolean =>
  hasShutDown &&
  sides.every(({ vmi, report }) => (vmi === undefined || isFinal(vmi)) && report?.wantedShape === undefined);
