/** The fields of the hardware form. Those of a device are named `size NAME`, `detach NAME` and `network NAME`. */
import { isClaimName, NETWORK_PATTERN, VM_CPUS_MAX } from "../../api/hardware-limits.ts";
import type { HardwareStatus } from "../../api/hardware-spec.ts";
import { encodeTime } from "../../lib/encode-time.ts";
import { parseDateTime } from "../../lib/past-time.ts";
import { type FieldErrors, unlessEmpty, validateCount, validateName } from "./form-fields.ts";
import { findDiskBytes, readMemoryBytes, resolveBytes, resolveCpus } from "./resize-amounts.ts";
import type { ResizeRequest } from "./resize-request.ts";

type FixedField =
  | "cpus"
  | "memory"
  | "instancetype"
  | "cd"
  | "newDisk"
  | "newDiskSize"
  | "newNic"
  | "newNicNetwork"
  | "restart"
  | "restartAt";
export type ResizeFields = Readonly<Record<string, string>> & Readonly<Record<FixedField, string>>;

const MIB = 2 ** 20;
const GIB = 2 ** 30;

const formatQuantity = (bytes: number): string =>
  bytes % GIB === 0 ? `${bytes / GIB}Gi` : `${Math.floor(bytes / MIB)}Mi`;

export const defaultResizeFields = ({
  cpus,
  memory = "",
  instancetype = "",
  disks = [],
  interfaces = [],
  cdDrive,
}: HardwareStatus): ResizeFields => ({
  ...Object.fromEntries(
    disks.flatMap(({ name, bytes }) => (bytes === undefined ? [] : [[`size ${name}`, formatQuantity(bytes)] as const])),
  ),
  ...Object.fromEntries(interfaces.map(({ name, network }) => [`network ${name}`, network])),
  cpus: String(cpus),
  memory,
  instancetype,
  cd: cdDrive?.claimName ?? "",
  newDisk: "",
  newDiskSize: "",
  newNic: "",
  newNicNetwork: "",
  restart: "later",
  restartAt: "",
});

/** The device names and values of the changed fields that have this prefix. */
function listEdits(
  hardware: HardwareStatus,
  fields: ResizeFields,
  prefix: string,
): readonly (readonly [string, string])[] {
  const defaults = defaultResizeFields(hardware);
  return Object.entries(fields)
    .filter(([field, value]) => field.startsWith(`${prefix} `) && value !== (defaults[field] ?? ""))
    .map(([field, value]) => [field.slice(prefix.length + 1), value]);
}

function checkSize(bytes: number | undefined, currentBytes = 0): string | undefined {
  if (bytes === undefined || bytes < MIB) {
    return "must be a size such as 512Mi or 20Gi";
  }
  return bytes < currentBytes ? `must be over ${formatQuantity(currentBytes)}: a disk cannot shrink` : undefined;
}

function checkDisk(hardware: HardwareStatus, disk: string, size: string): string | undefined {
  const bytes = resolveBytes(size, findDiskBytes(hardware, disk));
  const limit = hardware.disks?.find(({ name }) => name === disk)?.limit;
  return limit !== undefined && (bytes ?? 0) > limit.bytes
    ? `must be at most ${formatQuantity(limit.bytes)}, because ${limit.message}`
    : checkSize(bytes, findDiskBytes(hardware, disk));
}

function checkRestartTime(text: string, nowMs: number): string | undefined {
  const atMs = parseDateTime(text);
  if (atMs === undefined) {
    return "must be a time that exists, and that daylight saving time neither skips nor repeats";
  }
  return atMs > nowMs ? undefined : "must be a time in the future";
}

const checkNetwork = (text: string): string | undefined =>
  NETWORK_PATTERN.test(text) ? undefined : "must be pod, NAME or NAMESPACE/NAME";

const checkNewName = (name: string, devices: readonly { readonly name: string }[] = []): string | undefined =>
  devices.some((each) => each.name === name) ? "is in use" : validateName(name);

export function validateResizeFields(hardware: HardwareStatus, fields: ResizeFields, nowMs: number): FieldErrors {
  const { cpus, memory, instancetype, newDisk, newDiskSize, newNic, newNicNetwork, restart, restartAt } = fields;
  return {
    ...(hardware.instancetype === undefined
      ? {
          cpus: validateCount(String(resolveCpus(cpus, hardware)), 1, VM_CPUS_MAX),
          memory: checkSize(resolveBytes(memory, readMemoryBytes(hardware))),
        }
      : { instancetype: instancetype === "" ? "is required" : undefined }),
    ...Object.fromEntries(
      listEdits(hardware, fields, "size").map(([name, size]) => [`size ${name}`, checkDisk(hardware, name, size)]),
    ),
    ...Object.fromEntries(
      listEdits(hardware, fields, "network").map(([name, network]) => [
        `network ${name}`,
        unlessEmpty(network, checkNetwork),
      ]),
    ),
    ...(newDisk + newDiskSize === ""
      ? {}
      : {
          newDisk: checkNewName(newDisk, hardware.disks),
          newDiskSize: checkSize(resolveBytes(newDiskSize, undefined)),
        }),
    ...(newNic + newNicNetwork === ""
      ? {}
      : { newNic: checkNewName(newNic, hardware.interfaces), newNicNetwork: checkNetwork(newNicNetwork) }),
    cd: fields.cd === "" || isClaimName(fields.cd) ? undefined : "must be the name of a claim in the VM's namespace",
    restartAt: restart === "at" ? checkRestartTime(restartAt, nowMs) : undefined,
  };
}

/** Has only what differs from the VM's present hardware. */
export function encodeResizeFields(hardware: HardwareStatus, fields: ResizeFields, nowMs: number): ResizeRequest {
  const defaults = defaultResizeFields(hardware);
  const edited = (field: FixedField): string | undefined =>
    fields[field] === defaults[field] ? undefined : fields[field];
  const networks = listEdits(hardware, fields, "network");
  const restartMs = { now: nowMs, at: parseDateTime(fields.restartAt) }[fields.restart] ?? NaN;
  return {
    cpus: edited("cpus"),
    memory: edited("memory"),
    instancetype: edited("instancetype"),
    growDisks: Object.fromEntries(listEdits(hardware, fields, "size")),
    addDisks: fields.newDisk === "" ? {} : { [fields.newDisk]: fields.newDiskSize },
    insertedCd: edited("cd") === "" ? null : edited("cd"),
    removeDisks: listEdits(hardware, fields, "detach").map(([name]) => name),
    nics: Object.fromEntries(
      [...networks, [fields.newNic, fields.newNicNetwork] as const].filter(([, network]) => network !== ""),
    ),
    removeNics: networks.flatMap(([name, network]) => (network === "" ? [name] : [])),
    restartAt: Number.isNaN(restartMs) ? undefined : encodeTime(restartMs),
  };
}
