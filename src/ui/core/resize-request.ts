/** Resize of a protected VM: validates a request, merges it into `spec.hardware`, and follows its progress. */
import { DEVICE_NAME_PATTERN, DISK_BYTES_MAX, NETWORK_PATTERN, VM_CPUS_MAX } from "../../api/hardware-limits.ts";
import type { HardwareSpec, HardwareStatus } from "../../api/hardware-spec.ts";
import { findVmCondition, isStatusBehind, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { isSameJson, type Json, mergeJson } from "../../lib/json-merge.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import { formatSize } from "../../lib/size.ts";
import { explainContents } from "./content-text.ts";
import type { GuestChange } from "./guest-changes.ts";
import { formatVmHardware } from "./hardware-summary.ts";
import type { WaitStep } from "./requests.ts";

type ByName = Readonly<Record<string, string>>;

export type ResizeRequest = {
  readonly cpus?: number | undefined;
  readonly memory?: string | undefined;
  readonly instancetype?: string | undefined;
  /** Sizes. Growing and adding are separate, so that a misspelled name adds no disk. */
  readonly growDisks?: ByName | undefined;
  readonly addDisks?: ByName | undefined;
  readonly removeDisks?: readonly string[] | undefined;
  /** The networks of new or existing interfaces. */
  readonly nics?: ByName | undefined;
  readonly removeNics?: readonly string[] | undefined;
  /** ISO 8601. Without it, a planned restart stays planned. */
  readonly restartAt?: string | undefined;
  /** Withdraws all that has not been applied. */
  readonly cancel?: boolean | undefined;
};

type Named = { readonly name: string };

const MIB = 2 ** 20;

const bytesOf = (size: string): number => parseQuantity(size) ?? 0;

/** Rounds up to whole MiB, because the spec takes neither 1.5Gi nor 2G. */
function encodeSize(size: string): string {
  const mib = Math.ceil(bytesOf(size) / MIB);
  return mib % 1_024 === 0 ? `${mib / 1_024}Gi` : `${mib}Mi`;
}

const findNamed = <Item extends Named>(items: readonly Item[] | undefined, name: string): Item | undefined =>
  items?.find((item) => item.name === name);

/** With `waitsForRestart`, the change is done only after the restart. */
export function offerResize(vm: ProtectedVmView, request: ResizeRequest, waitsForRestart = false): GuestChange {
  const { name, uid, generation } = vm.metadata;
  const [before, now] = [vm.spec?.hardware ?? {}, vm.status?.hardware];
  const hardware =
    request.cancel === true && now !== undefined ? encodeCancel(before, now) : encodeChange(before, request);
  const explains = explainRequest(request);
  return {
    refused: explains.length === 0 ? "nothing is to be changed" : findProblem(request, now),
    confirmation: { explains: [...explains, ...explainDetachedContent(vm, request)], asks: `Resize ${name}?` },
    patch: { metadata: { uid }, spec: { hardware } },
    evaluate: (current) => {
      const isStored = current.metadata.generation !== generation || isSameJson(before, mergeJson(before, hardware));
      return isStored && !isStatusBehind(current)
        ? evaluateResize(current, waitsForRestart)
        : { tag: "waiting", message: "waiting for the operator" };
    },
  };
}

const explainDetachedContent = (vm: ProtectedVmView, { removeDisks = [] }: ResizeRequest): readonly string[] =>
  removeDisks.length === 0 ? [] : explainContents(vm);

function findProblem(request: ResizeRequest, now: HardwareStatus | undefined): string | undefined {
  if (now === undefined) {
    return "the operator has not reported the VM's hardware: wait until the VM has its replicas";
  }
  if (now.phase === "Restarting" || now.phase === "RollingBack") {
    return "the VM is restarting for another change: wait until that has ended";
  }
  const { memory, growDisks, addDisks, nics = {} } = request;
  const sizes = [...(memory === undefined ? [] : [memory]), ...Object.values({ ...growDisks, ...addDisks })];
  return [
    ...sizes
      .filter((size) => bytesOf(size) < MIB || bytesOf(size) > DISK_BYTES_MAX)
      .map((size) => `"${size}" is not a size from 1Mi to 64Ti, such as 20Gi`),
    ...Object.keys({ ...addDisks, ...nics })
      .filter((name) => !DEVICE_NAME_PATTERN.test(name))
      .map((name) => `"${name}" is not a name of lower-case letters, digits and "-"`),
    ...Object.values(nics)
      .filter((network) => !NETWORK_PATTERN.test(network))
      .map((network) => `"${network}" is not a network: give pod, NAME or NAMESPACE/NAME`),
    findSizeProblem(request, now),
    ...listDeviceProblems(request, now),
  ].find((problem) => problem !== undefined);
}

function findSizeProblem({ cpus, memory, instancetype }: ResizeRequest, now: HardwareStatus): string | undefined {
  if (now.instancetype !== undefined) {
    const problem = `instance type ${now.instancetype} sets the CPUs and memory: choose another instance type`;
    return (cpus ?? memory) === undefined ? undefined : problem;
  }
  if (instancetype !== undefined) {
    return "the VM has no instance type: set its CPUs and memory instead";
  }
  const isValid = cpus === undefined || (Number.isInteger(cpus) && cpus >= 1 && cpus <= VM_CPUS_MAX);
  return isValid ? undefined : `the number of CPUs must be from 1 to ${VM_CPUS_MAX}`;
}

function listDeviceProblems(request: ResizeRequest, { disks, interfaces }: HardwareStatus): readonly string[] {
  const { growDisks = {}, addDisks = {}, removeDisks = [], removeNics = [], nics } = request;
  const listUnknown = (kind: string, names: readonly string[], items: readonly Named[] = []): readonly string[] =>
    names
      .filter((name) => findNamed(items, name) === undefined)
      .map((name) => `the VM has no ${kind} ${name}; it has: ${items.map((item) => item.name).join(", ")}`);
  return [
    ...listUnknown("disk", [...Object.keys(growDisks), ...removeDisks], disks),
    ...listUnknown("interface", removeNics, interfaces),
    ...[
      ...removeDisks.filter((name) => name in growDisks),
      ...removeNics.filter((name) => nics?.[name] !== undefined),
    ].map((name) => `${name} cannot be both changed and removed`),
    ...Object.keys(addDisks)
      .filter((name) => findNamed(disks, name) !== undefined)
      .map((name) => `the VM has a disk ${name} already: choose another name`),
    ...Object.entries(growDisks).flatMap(([name, size]) => {
      const bytes = findNamed(disks, name)?.bytes ?? 0;
      return bytesOf(size) < bytes ? [`disk ${name} has ${formatSize(bytes)}, and cannot shrink to ${size}`] : [];
    }),
  ];
}

/** Items keep their places, on which the order of added devices depends. Undefined leaves the list alone. */
function mergeItems(before: readonly Named[] | undefined, changed: readonly Named[]): readonly Named[] | undefined {
  const merged = new Map([...(before ?? []), ...changed].map((item) => [item.name, item]));
  return changed.length === 0 ? undefined : [...merged.values()];
}

const encodeAbsent = (name: string): Named & Json => ({ name, state: "Absent" });

function encodeChange(before: HardwareSpec, request: ResizeRequest): Json {
  const {
    cpus,
    memory,
    instancetype,
    restartAt,
    growDisks,
    addDisks,
    removeDisks = [],
    nics = {},
    removeNics = [],
  } = request;
  const sized = Object.entries({ ...growDisks, ...addDisks }).map(([name, size]) => ({ name, size: encodeSize(size) }));
  const connected = Object.entries(nics).map(([name, network]) => ({ name, network }));
  const disks = mergeItems(before.disks, [...sized, ...removeDisks.map(encodeAbsent)]);
  const interfaces = mergeItems(before.interfaces, [...connected, ...removeNics.map(encodeAbsent)]);
  return mergeJson(
    {},
    { cpus, memory: memory === undefined ? undefined : encodeSize(memory), instancetype, disks, interfaces, restartAt },
  );
}

/** Sets each override to what the VM has. Removing it instead would undo an earlier resize. */
function encodeCancel(before: HardwareSpec, now: HardwareStatus): Json {
  const disks = before.disks?.map(({ name }) => {
    const disk = findNamed(now.disks, name);
    const size = disk?.bytes === undefined ? undefined : `${Math.floor(disk.bytes / MIB)}Mi`;
    return disk === undefined ? encodeAbsent(name) : { name, size };
  });
  const interfaces = before.interfaces?.map(({ name }) => findNamed(now.interfaces, name) ?? encodeAbsent(name));
  const { cpus, memory = "", instancetype } = now;
  // A size that is not whole MiB never came from an override.
  const wholeMemory = bytesOf(memory) % MIB === 0 ? encodeSize(memory) : null;
  const current = instancetype === undefined ? { cpus, memory: wholeMemory } : { instancetype };
  const size = Object.fromEntries(Object.entries(current).filter(([field]) => field in before));
  return { cpus: null, memory: null, instancetype: null, ...size, disks, interfaces, restartAt: null };
}

function explainRequest(request: ResizeRequest): readonly string[] {
  if (request.cancel === true) {
    return [
      "Pending changes and a planned restart are cancelled. Claims that were created, or that the storage has expanded, stay.",
    ];
  }
  const { growDisks = {}, restartAt } = request;
  const changes = explainRestartChanges(request);
  const later = changes.length === 0 ? [] : ["This takes effect when the VM is next stopped or restarted."];
  return [
    ...Object.entries(growDisks).map(
      ([name, size]) => `Disk ${name} grows to ${size} without a restart. It cannot shrink again.`,
    ),
    ...changes,
    ...(restartAt === undefined
      ? later
      : [`If a change needs it, the VM restarts at ${restartAt}, and its clients lose their connections.`]),
  ];
}

function explainRestartChanges(request: ResizeRequest): readonly string[] {
  const { cpus, memory, instancetype, addDisks = {}, removeDisks = [], nics = {}, removeNics = [] } = request;
  return [
    ...Object.entries({ CPUs: cpus, Memory: memory, "Instance type": instancetype }).flatMap(([part, value]) =>
      value === undefined ? [] : `${part}: ${value}.`,
    ),
    ...Object.entries(addDisks).map(([name, size]) => `Disk ${name} of ${size} is added.`),
    ...removeDisks.map((name) => `Disk ${name} is detached. Its volumes are retired, and stay until you release them.`),
    ...Object.entries(nics).map(([name, network]) => `Interface ${name} is connected to ${network}.`),
    ...removeNics.map((name) => `Interface ${name} is removed.`),
  ];
}

function evaluateResize(vm: ProtectedVmView, waitsForRestart: boolean): WaitStep {
  const { hardware } = vm.status ?? {};
  if (hardware === undefined) {
    return { tag: "waiting", message: "waiting for the operator" };
  }
  const { phase, message = `${vm.metadata.name} has ${formatVmHardware(hardware)}` } = hardware;
  const isStopped = findVmCondition(vm, "Running")?.reason === "Stopped";
  const tags: Readonly<Record<HardwareStatus["phase"], WaitStep["tag"]>> = {
    Applied: "done",
    Growing: isStopped ? "done" : "waiting",
    RestartRequired: waitsForRestart ? "waiting" : "done",
    Restarting: "waiting",
    RollingBack: "waiting",
    RolledBack: "refused",
    Refused: "refused",
  };
  return { tag: tags[phase], message };
}
