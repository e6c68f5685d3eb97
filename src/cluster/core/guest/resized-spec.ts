/**
 * The spec of a guest with hardware overrides. A template gets them whenever it is read. An adopted VirtualMachine is rewritten,
 * because KubeVirt starts its VMI and it keeps the hardware when protection ends; an annotation records how to undo that.
 */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import {
  diffJson,
  isJson,
  isSameJson,
  type Json,
  mergeJson,
  readObject,
  readObjects,
  readPath,
  parseJsonObject,
} from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import { listResizedParts, overrideHardware } from "../objects/hardware-overrides.ts";
import { readInstanceSpec } from "../objects/vm-hardware.ts";
import { DEFERRED_ANNOTATION } from "./deferred-edit.ts";
import { ORIGINAL_ANNOTATION, readOriginalSpec } from "./original-spec.ts";
import type { Action, Observed } from "./plan-types.ts";

/**
 * On a VirtualMachine, as JSON: its `overrides`, the `parts` that they change, the patch `undo` of its original spec, and the `macs`
 * of its interfaces.
 */
export const RESIZED_ANNOTATION = "twinrun.dev/resized";

export const readResizeRecord = ({ metadata }: VirtualMachine): Json =>
  parseJsonObject(metadata.annotations?.[RESIZED_ANNOTATION]);

/** A new VM from a template starts with its overrides. A VirtualMachine may be running already. */
export function readAppliedOverrides({ pair, protectedVm: { spec } }: Observed): HardwareSpec | undefined {
  return pair === undefined ? spec.virtualMachineTemplate && spec.hardware : parseNotes(pair)?.resize?.applied;
}

/** The template from which replicas are created; undefined for an adopted VirtualMachine. */
export function readTemplateSpec(observed: Observed): Json | undefined {
  const template = observed.protectedVm.spec.virtualMachineTemplate?.spec;
  const applied = template && readAppliedOverrides(observed);
  return applied === undefined ? template : buildResizedSpec(observed, applied);
}

type SpecOwner = {
  readonly protectedVm: {
    readonly metadata: { readonly name: string };
    readonly spec: Pick<Observed["protectedVm"]["spec"], "virtualMachineTemplate">;
  };
  readonly virtualMachine: VirtualMachine | undefined;
};

/** The spec as its owner wrote it, with these overrides only. */
export function buildResizedSpec({ protectedVm, virtualMachine }: SpecOwner, overrides: HardwareSpec = {}): Json {
  const template = protectedVm.spec.virtualMachineTemplate?.spec;
  if (template !== undefined || virtualMachine === undefined) {
    return overrideHardware(template ?? {}, overrides, { name: protectedVm.metadata.name, isTemplate: true });
  }
  const base = mergeJson(readOriginalSpec(virtualMachine), readObject(readResizeRecord(virtualMachine), "undo"));
  return overrideHardware(base, overrides, { name: virtualMachine.metadata.name, isTemplate: false });
}

/**
 * Writes the overrides into a stopped VirtualMachine; empty once it has them. The settings of a replica that derive from the
 * hardware are dropped, and adoption.ts adds them again with the next start.
 */
export function planVmRewrite(observed: Observed, overrides: HardwareSpec = {}): readonly Action[] {
  const { virtualMachine: vm } = observed;
  if (vm === undefined || isSameJson(readObject(readResizeRecord(vm), "overrides"), overrides)) {
    return [];
  }
  const { spec = {}, metadata } = vm;
  const [base, original] = [buildResizedSpec(observed), buildResizedSpec(observed, overrides)];
  // After live protection, only the adopted spec has the identity that the guest knows.
  const current = Object.fromEntries(listInterfaces(spec).map(({ name, macAddress }) => [String(name), macAddress]));
  const macs = mergeJson(readObject(readResizeRecord(vm), "macs"), current);
  const interfaces = listInterfaces(original).map((nic) => mergeJson(nic, { macAddress: macs[String(nic["name"])] }));
  const { firmware } = readObject(spec, "template", "spec", "domain");
  // A VMI that `virtctl start` creates in the meantime must not boot.
  const instance = mergeJson(readInstanceSpec(original), {
    startStrategy: "Paused",
    livenessProbe: null,
    domain: { firmware, devices: { interfaces } },
  });
  const template = { ...readObject(spec, "template"), spec: instance };
  const adopted = { ...original, template, running: spec["running"], runStrategy: spec["runStrategy"] };
  const { runStrategy } = parseJsonObject(metadata.annotations?.[ORIGINAL_ANNOTATION]);
  const annotations = {
    [ORIGINAL_ANNOTATION]: JSON.stringify({ ...diffJson(adopted, original), runStrategy }),
    // The original spec has the edit.
    [DEFERRED_ANNOTATION]: null,
    [RESIZED_ANNOTATION]: JSON.stringify({
      overrides,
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

/** Returns the spec with its overrides again, if a manifest from before the resize has been applied. */
export function restoreOverrides(observed: Observed): Json | undefined {
  const { virtualMachine: vm } = observed;
  const { overrides: written, parts } = vm === undefined ? {} : readResizeRecord(vm);
  if (vm?.spec === undefined || !Array.isArray(parts)) {
    return undefined;
  }
  const overrides = readAppliedOverrides(observed) ?? {};
  // The manifest lacks a detached disk, whose claim must not become that of an added one.
  const base = buildResizedSpec(observed);
  const sized = overrideHardware(vm.spec, overrides, { name: vm.metadata.name, isTemplate: false }, base);
  const resources = restoreResources(vm.spec, base, buildResizedSpec(observed, overrides));
  const changed = listResizedParts(vm.spec, sized);
  const isReverted = changed.length > 0 || !isSameJson(resources, readResources(vm.spec));
  return isReverted && isSameJson(written, overrides) && changed.every((part) => parts.includes(part))
    ? mergeJson(sized, { template: { spec: { domain: diffJson({ resources: readResources(sized) }, { resources }) } } })
    : undefined;
}

const readResources = (vmSpec: Json): Json => readObject(vmSpec, "template", "spec", "domain", "resources");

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

const listInterfaces = (vmSpec: Json): readonly Json[] =>
  readObjects(readInstanceSpec(vmSpec), "domain", "devices", "interfaces");
