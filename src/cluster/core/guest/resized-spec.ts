/**
 * The spec of a guest with `spec.hardware` applied. A template gets that whenever it is read. An adopted VirtualMachine is
 * rewritten, because KubeVirt starts its VMI and it keeps the hardware when protection ends; an annotation records how to undo
 * that.
 */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import {
  diffJson,
  isJson,
  isSameJson,
  type Json,
  mergeJson,
  readObject,
  readPath,
  parseJsonObject,
  asObject,
} from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import { listResizedParts, applyHardware } from "../objects/hardware-changes.ts";
import { readInstanceSpec, readHardware, type VmHardware } from "../objects/vm-hardware.ts";
import { DEFERRED_ANNOTATION } from "./deferred-edit.ts";
import { ORIGINAL_ANNOTATION, readOriginalSpec, readUndoPatch } from "./original-spec.ts";
import type { Action, Observed } from "./plan-types.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { type VmSpec, type InstanceInterface, listInstanceInterfaces } from "../../../api/kube-types.ts";

/**
 * On a VirtualMachine, as JSON: the applied hardware as `overrides`, the `parts` that it changes, the patch `undo` of its original
 * spec, and the `macs` of its interfaces.
 */
export const RESIZED_ANNOTATION = "twinrun.dev/resized";

export const readResizeRecord = ({ metadata }: VirtualMachine): Json =>
  parseJsonObject(metadata.annotations?.[RESIZED_ANNOTATION]);

/** A new VM from a template starts with its `spec.hardware`. A VirtualMachine may be running already. */
export function readAppliedHardware({ pair, protectedVm: { spec } }: Observed): HardwareSpec | undefined {
  return pair === undefined ? spec.virtualMachineTemplate && spec.hardware : parseNotes(pair)?.resize?.applied;
}

/** The template from which replicas are created; undefined for an adopted VirtualMachine. */
export function readTemplateSpec(observed: Observed): Json | undefined {
  const template = observed.protectedVm.spec.virtualMachineTemplate?.spec;
  const applied = template && readAppliedHardware(observed);
  return applied === undefined ? template : buildResizedSpec(observed, applied);
}

type SpecOwner = {
  readonly protectedVm: {
    readonly metadata: { readonly name: string };
    readonly spec: Pick<Observed["protectedVm"]["spec"], "virtualMachineTemplate">;
  };
  readonly virtualMachine: VirtualMachine | undefined;
};

/** The spec as its owner wrote it, with only this hardware applied. */
export function buildResizedSpec({ protectedVm, virtualMachine }: SpecOwner, hardware: HardwareSpec = {}): VmSpec {
  const template = protectedVm.spec.virtualMachineTemplate?.spec;
  if (template !== undefined || virtualMachine === undefined) {
    return applyHardware(template ?? {}, hardware, { name: protectedVm.metadata.name, isTemplate: true });
  }
  const base = mergeJson(readOriginalSpec(virtualMachine), readObject(readResizeRecord(virtualMachine), "undo"));
  return applyHardware(base, hardware, { name: virtualMachine.metadata.name, isTemplate: false });
}

/**
 * Writes the hardware into a stopped VirtualMachine; empty once it has that. The settings of a replica that derive from the
 * hardware are dropped, and adoption.ts adds them again with the next start.
 */
export function planVmRewrite(observed: Observed, hardware: HardwareSpec = {}): readonly Action[] {
  const { virtualMachine: vm } = observed;
  if (vm === undefined || isSameJson(readObject(readResizeRecord(vm), "overrides"), hardware)) {
    return [];
  }
  const { spec = {}, metadata } = vm;
  const [base, original] = [buildResizedSpec(observed), buildResizedSpec(observed, hardware)];
  // After live protection, only the adopted spec has the identity that the guest knows.
  const current = Object.fromEntries(listInterfaces(spec).map(({ name, macAddress }) => [String(name), macAddress]));
  const macs = mergeJson(readObject(readResizeRecord(vm), "macs"), current);
  const interfaces = listInterfaces(original).map((nic) => mergeJson(nic, { macAddress: macs[String(nic.name)] }));
  const { firmware } = asObject(spec.template?.spec?.domain);
  // A VMI that `virtctl start` creates in the meantime must not boot.
  const instance = mergeJson(readInstanceSpec(original), {
    startStrategy: "Paused",
    livenessProbe: null,
    domain: { firmware, devices: { interfaces } },
  });
  const template = { ...asObject(spec.template), spec: instance };
  const adopted = { ...original, template, running: spec.running, runStrategy: spec.runStrategy };
  const { runStrategy } = readUndoPatch(vm);
  const annotations = {
    [ORIGINAL_ANNOTATION]: JSON.stringify({ ...diffJson(adopted, original), runStrategy }),
    // The original spec has the edit.
    [DEFERRED_ANNOTATION]: null,
    [RESIZED_ANNOTATION]: JSON.stringify({
      overrides: hardware,
      parts: listResizedParts(base, original),
      undo: diffJson(original, base),
      macs,
    }),
  };
  const patch = { metadata: { annotations, resourceVersion: metadata.resourceVersion }, spec: diffJson(spec, adopted) };
  return [
    {
      tag: "patchObject",
      kind: "VirtualMachine",
      name: { namespace: metadata.namespace ?? "", name: metadata.name },
      patch,
    },
  ];
}

/** Returns the spec with the applied hardware again, if a manifest from before the resize has been applied. */
export function restoreAppliedHardware(observed: Observed): Json | undefined {
  const { virtualMachine: vm } = observed;
  const { overrides: written, parts } = vm === undefined ? {} : readResizeRecord(vm);
  if (vm?.spec === undefined || !Array.isArray(parts)) {
    return undefined;
  }
  const hardware = readAppliedHardware(observed) ?? {};
  // The manifest lacks a detached disk, whose claim must not become that of an added one.
  const base = buildResizedSpec(observed);
  const sized = applyHardware(vm.spec, hardware, { name: vm.metadata.name, isTemplate: false }, base);
  const resources = restoreResources(vm.spec, base, buildResizedSpec(observed, hardware));
  const changed = listResizedParts(vm.spec, sized);
  const isReverted = changed.length > 0 || !isSameJson(resources, readResources(vm.spec));
  return isReverted && isSameJson(written, hardware) && changed.every((part) => parts.includes(part))
    ? mergeJson(sized, { template: { spec: { domain: diffJson({ resources: readResources(sized) }, { resources }) } } })
    : undefined;
}

const readResources = (vmSpec: VmSpec): Json => asObject(vmSpec.template?.spec?.domain?.resources);

/** Returns the requests and limits of `current`. Those that are as in `base` become as in `resized`; others are the owner's edits. */
function restoreResources(current: Json, base: Json, resized: Json): Json {
  const restore = (value: unknown, path: readonly string[]): unknown => {
    if (isJson(value)) {
      return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, restore(each, [...path, key])]));
    }
    return value === readPath(readResources(base), ...path) ? readPath(readResources(resized), ...path) : value;
  };
  return restore(readResources(current), []) as Json;
}

const listInterfaces = (vmSpec: VmSpec): readonly InstanceInterface[] =>
  listInstanceInterfaces(readInstanceSpec(vmSpec));

export type AttachedClaim = { readonly disk: string; readonly claim: string; readonly isCdrom: boolean };

export const listAttachedClaims = ({ disks = [] }: HardwareSpec = {}): readonly AttachedClaim[] =>
  disks.flatMap(({ name, claimName, cdrom = false, state }) =>
    claimName === undefined || state === "Absent" ? [] : [{ disk: name, claim: claimName, isCdrom: cdrom }],
  );

/** The disk as the VM has it with this hardware. */
export const findResizedDisk = (
  observed: Observed<"protectedVm" | "virtualMachine">,
  hardware: HardwareSpec | undefined,
  disk: string,
): VmHardware["disks"][number] | undefined =>
  readHardware(buildResizedSpec(observed, hardware)).disks.find(({ name }) => name === disk);

/** The claims that the hardware `to` attaches, and that the VM lacks with the hardware `from`. */
export const listAddedClaims = (
  observed: Observed<"protectedVm" | "virtualMachine">,
  from: HardwareSpec | undefined,
  to: HardwareSpec | undefined,
): readonly AttachedClaim[] =>
  listAttachedClaims(to).filter(
    ({ disk, claim }) =>
      findResizedDisk(observed, from, disk)?.claim !== claim && findResizedDisk(observed, to, disk)?.claim === claim,
  );

/** The claims of `hardware` with which the VM has not run, so that only the holder has their data. */
export const listUncopiedClaims = (
  observed: Observed<"protectedVm" | "virtualMachine">,
  { notes: { resize } }: { readonly notes: GuestNotes },
  hardware: HardwareSpec | undefined,
): readonly AttachedClaim[] => listAddedClaims(observed, resize?.previous ?? resize?.applied, hardware);
