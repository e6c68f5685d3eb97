/**
 * Hardware change of a VM from form fields: validation, summary and patches.
 *
 * The fields are "processors", "memory", "card NAME" (the NIC's network; empty removes it), "size NAME" and "detach
 * NAME" for a disk, and "newCard N" and "newDisk N", counted from 0. A missing field means no change.
 */
import { type Json, mergeJson, readObject, readObjects, readText } from "../../lib/json-merge.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import { type FieldErrors, validateCount, validateNetwork, validateSize, unlessEmpty } from "./form-fields.ts";
import {
  encodeNic,
  encodeDataVolume,
  encodeGuestSize,
  POD_NETWORK,
  VM_CPUS_MAX,
  readHardware,
  readInstanceSpec,
  readItemName,
} from "./vm-hardware.ts";

export type HardwareFields = Readonly<Record<string, string>>;

export type EditableVm = {
  readonly name: string;
  /** The spec of the VirtualMachine as its owner wrote it, or that of a ProtectedVM's template. */
  readonly spec: Json;
  /** The PersistentVolumeClaims of its namespace, as far as they are known. */
  readonly claims: readonly Json[];
};

export type HardwareChange = {
  /** A line for each difference; none if nothing changes. */
  readonly summary: readonly string[];
  /** A merge patch of the spec. */
  readonly patch: Json;
  readonly enlarged: readonly { readonly claim: string; readonly size: string }[];
};

const findClaim = ({ claims }: EditableVm, name: string | undefined): Json | undefined =>
  claims.find((claim) => readText(claim, "metadata", "name") === name);

/** Returns the form's initial values. */
export function defaultHardwareFields(machine: EditableVm): HardwareFields {
  const { cpus, memory, nics, disks } = readHardware(machine.spec);
  const sizes = disks.flatMap(({ name, claim, isCdrom }) => {
    const size = readText(findClaim(machine, claim), "spec", "resources", "requests", "storage");
    return size === undefined || isCdrom ? [] : [[`size ${name}`, size] as const];
  });
  return {
    processors: String(cpus),
    memory,
    ...Object.fromEntries(nics.map(({ name, network }) => [`card ${name}`, network])),
    ...Object.fromEntries(sizes),
  };
}

/** Lists the name and value of each non-empty field with this prefix. */
const listFilled = (fields: HardwareFields, prefix: string): readonly (readonly [string, string])[] =>
  Object.entries(fields).filter(([field, value]) => field.startsWith(`${prefix} `) && value !== "");

export function validateHardwareFields(machine: EditableVm, given: HardwareFields): FieldErrors {
  const before = defaultHardwareFields(machine);
  const fields = { ...before, ...given };
  const nics = [...listFilled(fields, "card"), ...listFilled(fields, "newCard")];
  const [, ...extraPodNics] = nics.filter(([, network]) => network === POD_NETWORK).map(([field]) => field);
  const { disks } = readHardware(machine.spec);
  const detached = listFilled(fields, "detach");
  const validateGrowth = (field: string, size: string): string | undefined =>
    (parseQuantity(size) ?? 0) < (parseQuantity(before[field] ?? "") ?? 0)
      ? `must be ${before[field] ?? ""} or more: a disk cannot shrink`
      : undefined;
  const deviceErrors: readonly (readonly [string, string | undefined])[] = [
    ...nics.map(([field, network]) => [field, validateNetwork(network)] as const),
    ...extraPodNics.map((field) => [field, "must be another network: only one NIC can be on the pod network"] as const),
    ...listFilled(fields, "size").map(
      ([field, size]) => [field, validateSize(size) ?? validateGrowth(field, size)] as const,
    ),
    ...listFilled(fields, "newDisk").map(([field, size]) => [field, unlessEmpty(size, validateSize)] as const),
    ...(detached.length < disks.length
      ? []
      : detached.slice(0, 1).map(([field]) => [field, "must stay empty: the VM needs a disk"] as const)),
  ];
  return {
    processors: validateCount(fields["processors"] ?? "", 1, VM_CPUS_MAX),
    memory: validateSize(fields["memory"] ?? ""),
    ...Object.fromEntries(deviceErrors),
  };
}

/** The fields must be valid. */
export function planHardwareChange(machine: EditableVm, given: HardwareFields): HardwareChange {
  const before = defaultHardwareFields(machine);
  const fields = { ...before, ...given };
  const { processors = "", memory = "" } = fields;
  const domain = encodeGuestSize(machine.spec, { cpus: Number(processors), memory });
  const size = {
    summary: [
      ...("cpu" in domain ? [`CPUs: ${processors} instead of ${before["processors"] ?? ""}.`] : []),
      ...("memory" in domain ? [`Memory: ${memory} instead of ${before["memory"] ?? ""}.`] : []),
    ],
    patch: { template: { spec: { domain } } },
  };
  const enlarged = readHardware(machine.spec).disks.flatMap(({ name, claim = "" }) => {
    const [current = "", desired = ""] = [before[`size ${name}`], fields[`size ${name}`]];
    return (parseQuantity(desired) ?? 0) > (parseQuantity(current) ?? Infinity)
      ? [{ name, claim, current, size: desired }]
      : [];
  });
  const parts = [size, planNics(machine, fields), planDisks(machine, fields)].filter(
    ({ summary }) => summary.length > 0,
  );
  return {
    summary: [
      ...parts.flatMap(({ summary }) => summary),
      ...enlarged.map(({ name, current, size: desired }) => `Disk ${name}: ${desired} instead of ${current}.`),
    ],
    // The first patch is taken as it is, because merging it would drop its nulls; the others have none.
    patch: parts.slice(1).reduce((all, { patch }) => mergeJson(all, patch), parts[0]?.patch ?? {}),
    enlarged: enlarged.map(({ claim, size: desired }) => ({ claim, size: desired })),
  };
}

type Part = Pick<HardwareChange, "summary" | "patch">;

/** Returns `count` unused names such as `disk2`. */
function listFreeNames(prefix: string, count: number, isTaken: (name: string) => boolean): readonly string[] {
  const names: string[] = [];
  for (let number = 2; names.length < count; number += 1) {
    names.push(...[`${prefix}${number}`].filter((name) => !isTaken(name)));
  }
  return names;
}

const pickText = (from: Json | undefined, field: string): Json =>
  readText(from, field) === undefined ? {} : { [field]: readText(from, field) };

function planNics({ spec }: EditableVm, fields: HardwareFields): Part {
  const instance = readInstanceSpec(spec);
  const interfaces = readObjects(instance, "domain", "devices", "interfaces");
  const { nics } = readHardware(spec);
  const old = nics.map(({ name, network }, index) => {
    const desired = fields[`card ${name}`] ?? network;
    const nic = interfaces.find((each) => readItemName(each) === name) ?? { name };
    if (desired === network) {
      return { summary: [], items: [{ nic, network: readObjects(instance, "networks")[index] }] };
    }
    const preserved = { ...pickText(nic, "model"), ...pickText(nic, "macAddress") };
    return desired === ""
      ? { summary: [`NIC ${name} is removed.`], items: [] }
      : {
          summary: [`NIC ${name}: on ${desired} instead of ${network}.`],
          items: [encodeNic(name, desired, preserved)],
        };
  });
  const networks = listFilled(fields, "newCard").map(([, network]) => network);
  const added = listFreeNames("net", networks.length, (name) => nics.some((nic) => nic.name === name)).map(
    (name, index) => ({
      summary: [`A new NIC ${name} on ${networks[index] ?? ""}.`],
      // The guest has a driver for the model of its first NIC.
      items: [encodeNic(name, networks[index] ?? "", pickText(interfaces[0], "model"))],
    }),
  );
  const all = [...old, ...added];
  const items = all.flatMap(
    (each): readonly { readonly nic: Json; readonly network: Json | undefined }[] => each.items,
  );
  const devices = {
    interfaces: items.map(({ nic }) => nic),
    ...(items.length === 0 ? { autoattachPodInterface: false } : {}),
  };
  return {
    summary: all.flatMap(({ summary }) => summary),
    patch: { template: { spec: { domain: { devices }, networks: items.map(({ network }) => network) } } },
  };
}

function planDisks(machine: EditableVm, fields: HardwareFields): Part {
  const instance = readInstanceSpec(machine.spec);
  const { disks } = readHardware(machine.spec);
  const detached = disks.filter(({ name }) => (fields[`detach ${name}`] ?? "") !== "");
  const isRetained = (item: Json): boolean => !detached.some(({ name }) => name === readItemName(item));
  const attached = readObjects(instance, "domain", "devices", "disks");
  // New disks are like the first one: the guest has a driver for its bus, and its class has volumes on the guest's node.
  const bus = attached.flatMap((disk) => readText(disk, "disk", "bus") ?? [])[0] ?? "virtio";
  const model = disks
    .map(({ claim }) => readObject(findClaim(machine, claim), "spec"))
    .find((spec) => readText(spec, "storageClassName") !== undefined);
  const [storageClass, accessModes] = [readText(model, "storageClassName") ?? "", model?.["accessModes"]];
  const sizes = listFilled(fields, "newDisk").map(([, size]) => size);
  const isTaken = (name: string): boolean =>
    disks.some((disk) => disk.name === name) || findClaim(machine, `${machine.name}-${name}`) !== undefined;
  const added = listFreeNames("disk", sizes.length, isTaken).map((name, index) => ({
    name,
    claim: `${machine.name}-${name}`,
    size: sizes[index] ?? "",
  }));
  const templates = readObjects(machine.spec, "dataVolumeTemplates").filter(
    (each) => !detached.some(({ claim }) => claim === readText(each, "metadata", "name")),
  );
  const volumes = [
    ...readObjects(instance, "volumes").filter(isRetained),
    ...added.map(({ name, claim }) => ({ name, dataVolume: { name: claim } })),
  ];
  return {
    summary: [
      ...detached.map(
        ({ name, claim }) => `Disk ${name} is detached${claim === undefined ? "" : `; its volume ${claim} stays`}.`,
      ),
      ...added.map(({ name, size }) => `A new, empty disk ${name} of ${size}.`),
    ],
    patch: {
      dataVolumeTemplates: [
        ...templates,
        ...added.map(({ claim, size }) =>
          encodeDataVolume({ claim, size, storageClass, accessModes, source: { blank: {} } }),
        ),
      ],
      template: {
        spec: {
          domain: {
            devices: { disks: [...attached.filter(isRetained), ...added.map(({ name }) => ({ name, disk: { bus } }))] },
          },
          volumes,
        },
      },
    },
  };
}
