/** The parts of machine pinning (sides/pinned-context.ts) that follow from the notes: identity, description and machine model. */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { mergeJson, readText, asText } from "../../../lib/json-merge.ts";
import { isFinal, type ClusterNode, type Vmi } from "../objects/cluster-objects.ts";
import { DEFERRED_MARK } from "./deferred-edit.ts";
import type { GuestSource } from "./guest-source.ts";
import type { PairView, PairSide } from "./pair-view.ts";
import { chooseMachine, type MachineChoice, type MachineModel } from "../objects/common-machine.ts";
import { readOriginalSpec } from "./original-spec.ts";
import { parseTscFrequency } from "../../../lib/tsc.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { listInstanceInterfaces } from "../../../api/kube-types.ts";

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
  const interfaces = listInstanceInterfaces(source.spec).map((device) =>
    mergeJson(device, { macAddress: readText(macs, asText(device.name) ?? "") }),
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
  const requested = asText(spec.domain?.machine?.type);
  const type = /[0-9][.][0-9]/.test(requested ?? "") ? requested : (stored.type ?? requested);
  const choice = choose(type);
  if (choice.tag === "chosen" || type !== stored.type) {
    return choice;
  }
  const original = virtualMachine && readOriginalSpec(virtualMachine);
  return choose(original === undefined ? requested : asText(original.template?.spec?.domain?.machine?.type));
}

/**
 * The TSC frequency of the VM that runs, or the stored one. With `invtsc` or Hyper-V re-enlightenment, KubeVirt gives each
 * instance the cluster's lowest frequency at its creation, which changes when nodes fail or reboot, and QEMU rejects a state with
 * another one. So the pair stores the primary's, and the hook writes it into every later instance.
 */
const findPairTsc = ({ primary, notes }: PairView): number | undefined =>
  readInstanceTsc(primary?.vmi) ?? notes.machine.tscFrequency;

/** A standby can have another frequency if it was created together with the primary, or by an older release. */
export function findTscMismatch({ primary }: PairView, { vmi }: PairSide): string | undefined {
  const [expected, own] = [readInstanceTsc(primary?.vmi), readInstanceTsc(vmi)];
  return expected === undefined || own === undefined || own === expected
    ? undefined
    : `its TSC frequency is ${own} Hz, and the VM's ${expected} Hz`;
}

export const hasCdDrive = ({ metadata }: Vmi): boolean => metadata.annotations?.[vmiAnnotations.cdDrive] !== undefined;

/** KubeVirt may have started the VM from a template that was about to change. The notes follow the VM first. */
export function findCdDriveMismatch({ primary, notes }: PairView, { vmi }: PairSide): string | undefined {
  const hasDrive = notes.cdDrive !== undefined;
  return primary?.vmi !== undefined && hasCdDrive(primary.vmi) === hasDrive && vmi && hasCdDrive(vmi) !== hasDrive
    ? "its CD drive differs from that of the running VM"
    : undefined;
}

function readInstanceTsc(vmi: Vmi | undefined): number | undefined {
  const annotations = vmi?.metadata.annotations ?? {};
  // The description of a VM that was protected live has its own frequency, which replaces the hint.
  return vmi === undefined || isFinal(vmi) || vmiAnnotations.runningMachine in annotations
    ? undefined
    : parseTscFrequency(annotations[vmiAnnotations.tscFrequency] ?? vmi.status?.topologyHints?.tscFrequency);
}
