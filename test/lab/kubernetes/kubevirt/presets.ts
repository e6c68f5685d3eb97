/** Application of an instance type and a preference as in KubeVirt, for the settings of common-presets.ts; pure. */
import {
  isJson,
  type Json,
  mergeJson,
  readObject,
  readObjects,
  readPath,
  readText,
} from "../../../../src/lib/json-merge.ts";
import { parseQuantity } from "./vmi.ts";

export const presetFields = ["instancetype", "preference"] as const;
export type PresetField = (typeof presetFields)[number];

/** The specs of those that a VM references. */
export type Presets = { readonly [Field in PresetField]?: Json | undefined };

/** A preset is missing, or conflicts with the VM. */
export class PresetError extends Error {}

/** The result of both expansion subresources for a VM's spec. Unlike the VM controller, they attach no input device. */
export function expandVmSpec(vmSpec: Json, presets: Presets): Json {
  if (presetFields.every((field) => presets[field] === undefined)) {
    return vmSpec;
  }
  const template = readObject(vmSpec, "template");
  const applied = applyPresets({ ...template, spec: attachDefaults(readObject(template, "spec")) }, presets);
  const defaults = { architecture: "amd64", domain: { machine: { type: "q35" }, resources: {} } };
  return mergeJson(vmSpec, { instancetype: null, preference: null, template: mergeJson({ spec: defaults }, applied) });
}

/** The metadata and spec that the VM controller gives a VM's own VMI. */
export function instantiateTemplate(template: Json, presets: Presets): Json {
  const given = readObject(template, "spec");
  const devices = { ...readPreferred(presets.preference, "devices"), ...readObject(given, "domain", "devices") };
  const needsInput = devices["autoattachInputDevice"] === true && readObjects(devices, "inputs").length === 0;
  const inputs = [{ name: "default-0", type: "tablet" }];
  return applyPresets(
    { ...template, spec: needsInput ? mergeJson(given, { domain: { devices: { inputs } } }) : given },
    presets,
  );
}

function attachDefaults(spec: Json): Json {
  const devices = readObject(spec, "domain", "devices");
  const disks = readObjects(devices, "disks");
  const unattached = readObjects(spec, "volumes").filter(({ name }) => !disks.some((disk) => disk["name"] === name));
  const attached = mergeJson(spec, {
    domain: { devices: { disks: [...disks, ...unattached.map(({ name }) => ({ name }))] } },
  });
  return readObjects(spec, "networks").length > 0 || devices["autoattachPodInterface"] === false
    ? attached
    : mergeJson(attached, {
        domain: { devices: { interfaces: [{ name: "default", bridge: {} }] } },
        networks: [{ name: "default", pod: {} }],
      });
}

function applyPresets(template: Json, { instancetype, preference }: Presets): Json {
  const given = readObject(template, "spec");
  const sized = instancetype === undefined ? given : applyInstancetype(given, instancetype, preference);
  const annotations = { ...readObject(preference, "annotations"), ...readObject(instancetype, "annotations") };
  return mergeJson(Object.keys(annotations).length === 0 ? {} : { metadata: { annotations } }, {
    ...template,
    spec: preference === undefined ? sized : applyPreference(sized, preference),
  });
}

/** A VM with an instance type must not have these fields. */
export const sizeFields = [
  ...["cpu.sockets", "cpu.cores", "cpu.threads", "memory.guest"],
  ...["requests.cpu", "requests.memory", "limits.cpu", "limits.memory"].map((field) => `resources.${field}`),
].map((field) => `domain.${field}`);

/** These conflict if both have them, even with the same value. */
const exclusiveFields = [
  ...["model", "dedicatedCPUPlacement", "isolateEmulatorThread", "numa", "realtime"].map(
    (field) => `domain.cpu.${field}`,
  ),
  ...["memory.hugepages", "memory.maxGuest", "ioThreadsPolicy", "devices.gpus"].map((field) => `domain.${field}`),
  "nodeSelector",
];

function applyInstancetype(spec: Json, instancetype: Json, preference: Json | undefined): Json {
  const { guest: count, ...cpu } = readObject(instancetype, "cpu");
  const { overcommitPercent, ...memory } = readObject(instancetype, "memory");
  const { nodeSelector, ioThreadsPolicy, gpus } = instancetype;
  const requested = parseQuantity(readText(memory, "guest") ?? "") * (1 - Number(overcommitPercent) / 100);
  const resources = overcommitPercent === undefined ? undefined : { requests: { memory: String(requested) } };
  const topology = { sockets: 1, cores: 1, threads: 1, ...planTopology(Number(count), readObject(preference, "cpu")) };
  const patch = {
    nodeSelector,
    domain: { cpu: { ...cpu, ...topology }, memory, resources, ioThreadsPolicy, devices: { gpus } },
  };
  const has = (object: Json, field: string): boolean => readPath(object, ...field.split(".")) !== undefined;
  const conflicts = [...sizeFields, ...exclusiveFields.filter((field) => has(patch, field))].filter((field) =>
    has(spec, field),
  );
  if (conflicts.length > 0) {
    const fields = conflicts.map((field) => `spec.template.spec.${field}`).join(", ");
    throw new PresetError(`VM field(s) ${fields} conflicts with selected instance type`);
  }
  return mergeJson(spec, patch);
}

function planTopology(count: number, preferred: Json): Json {
  const topology = readText(preferred, "preferredCPUTopology") ?? "sockets";
  const cores = Number(readPath(preferred, "spreadOptions", "ratio") ?? 2);
  if (topology !== "spread") {
    return { [topology]: count };
  }
  return count === 1 ? {} : { threads: 2, cores, sockets: Math.floor(count / 2 / cores) };
}

/** Renames a section's fields, such as `preferredDiskBus` to `diskBus`. */
const readPreferred = (preference: Json | undefined, ...section: readonly string[]): Json =>
  Object.fromEntries(
    Object.entries(readObject(preference, ...section)).map(([name, value]) => [
      name.replace(/^preferred(TPM|.)/, (_, first: string) => first.toLowerCase()),
      value,
    ]),
  );

/** A field that the VM has replaces the preferred one as a whole, except for Hyper-V's features. */
function applyPreference(spec: Json, preference: Json): Json {
  const own = (...path: readonly string[]): Json => readObject(spec, "domain", ...path);
  const { architecture, terminationGracePeriodSeconds } = readPreferred(preference);
  const { timer, clockOffset } = readPreferred(preference, "clock");
  const { efi } = readPreferred(preference, "firmware");
  const { hyperv, ...features } = readPreferred(preference, "features");
  const allHyperv = isJson(hyperv) ? { ...hyperv, ...own("features", "hyperv") } : undefined;
  const hasBootloader = Object.keys(own("firmware", "bootloader")).length > 0;
  return mergeJson(
    {},
    {
      architecture,
      terminationGracePeriodSeconds,
      ...mergeJson(spec, {
        domain: {
          clock: isJson(clockOffset) ? { ...clockOffset, timer, ...own("clock") } : undefined,
          features: "features" in preference ? { ...features, ...own("features"), hyperv: allHyperv } : undefined,
          firmware: efi === undefined || hasBootloader ? undefined : { bootloader: { efi } },
          devices: applyDevices(own("devices"), readPreferred(preference, "devices")),
        },
      }),
    },
  );
}

function applyDevices(devices: Json, preferred: Json): Json {
  const {
    diskBus,
    diskDedicatedIoThread,
    interfaceModel,
    inputBus,
    inputType,
    videoType,
    networkInterfaceMultiQueue,
    ...others
  } = preferred;
  const fill = (list: string, defaults: (device: Json) => Json): readonly Json[] | undefined =>
    list in devices
      ? readObjects(devices, list).map((device) => mergeJson(mergeJson({}, defaults(device)), device))
      : undefined;
  const isVirtio = (disk: Json): boolean => (readText(disk, "disk", "bus") ?? diskBus) === "virtio";
  return {
    ...others,
    networkInterfaceMultiqueue: networkInterfaceMultiQueue,
    video: videoType === undefined ? undefined : { type: videoType },
    ...devices,
    disks: fill("disks", (disk) =>
      "cdrom" in disk || "lun" in disk
        ? {}
        : { disk: { bus: diskBus }, dedicatedIOThread: isVirtio(disk) ? diskDedicatedIoThread : undefined },
    ),
    interfaces: fill("interfaces", () => ({ model: interfaceModel })),
    inputs: fill("inputs", () => ({ bus: inputBus, type: inputType })),
  };
}
