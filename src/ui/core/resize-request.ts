/** Resize of a protected VM: validates a request, merges it into `spec.hardware`, and follows its progress. */
import {
  DEVICE_NAME_PATTERN,
  DISK_BYTES_MAX,
  NETWORK_PATTERN,
  VM_CPUS_MAX,
  isClaimName,
} from "../../api/hardware-limits.ts";
import type { HardwareSpec, HardwareStatus } from "../../api/hardware-spec.ts";
import { findVmCondition, isStatusBehind, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { isSameJson, type Json, mergeJson } from "../../lib/json-merge.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import { encodeSize, formatSize, SIZE_HINT } from "../../lib/size.ts";
import { explainContents } from "./content-text.ts";
import type { GuestChange } from "./guest-changes.ts";
import { formatVmHardware } from "./hardware-summary.ts";
import type { WaitStep } from "./requests.ts";
import { findDiskBytes, isIncrement, readMemoryBytes, resolveBytes, resolveCpus } from "./resize-amounts.ts";

type ByName = Readonly<Record<string, string>>;

/** CPUs and sizes are as the user typed them. */
export type ResizeRequest = {
  readonly cpus?: number | string | undefined;
  readonly memory?: string | undefined;
  readonly instancetype?: string | undefined;
  /** Sizes. Growing and adding are separate, so that a misspelled name adds no disk. */
  readonly growDisks?: ByName | undefined;
  readonly addDisks?: ByName | undefined;
  /** Existing claims, by the name of the new disk or CD. */
  readonly attachDisks?: ByName | undefined;
  readonly cds?: ByName | undefined;
  /** The claim to insert into the CD drive. Null ejects the CD. */
  readonly insertedCd?: string | null | undefined;
  readonly removeDisks?: readonly string[] | undefined;
  /** The networks of new or existing interfaces. */
  readonly nics?: ByName | undefined;
  readonly removeNics?: readonly string[] | undefined;
  /** ISO 8601. Without it, a planned restart stays planned. */
  readonly restartAt?: string | undefined;
  /** Withdraws all that has not been applied. */
  readonly cancel?: boolean | undefined;
};

/** A request with absolute amounts, in the form of the spec. */
type Resolved = Omit<ResizeRequest, "cpus"> & { readonly cpus?: number | undefined };

export type ResizeOffer = GuestChange & { readonly isDecrease: boolean };

type Named = { readonly name: string };

const MIB = 2 ** 20;

const bytesOf = (size: string): number => parseQuantity(size) ?? 0;

const findNamed = <Item extends Named>(items: readonly Item[] | undefined, name: string): Item | undefined =>
  items?.find((item) => item.name === name);

/** With `waitsForRestart`, the change is done only after the restart. */
export function offerResize(vm: ProtectedVmView, typed: ResizeRequest, waitsForRestart = false): ResizeOffer {
  const { name, uid, generation } = vm.metadata;
  const [before, now] = [vm.spec?.hardware ?? {}, vm.status?.hardware];
  const present = now ?? { phase: "Applied", cpus: 0 };
  const request = resolveAmounts(typed, present);
  const hardware =
    request.cancel === true && now !== undefined ? encodeCancel(before, now) : encodeChange(before, request);
  const explains = explainRequest(request, present);
  return {
    refused: explains.length === 0 ? "nothing is to be changed" : findProblem(vm, typed, request),
    isDecrease: isDecrease(request, present),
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

/** Sizes are rounded up to whole MiB. What is no amount becomes zero, which is refused. */
function resolveAmounts(typed: ResizeRequest, now: HardwareStatus): Resolved {
  const { cpus, memory, growDisks = {}, addDisks = {} } = typed;
  const resolveSize = (size: string, presentBytes?: number): string =>
    encodeSize(resolveBytes(size, presentBytes) ?? 0);
  const resolveDisks = (sizes: ByName): ByName =>
    Object.fromEntries(
      Object.entries(sizes).map(([name, size]) => [name, resolveSize(size, findDiskBytes(now, name))]),
    );
  return {
    ...typed,
    cpus: cpus === undefined ? undefined : (resolveCpus(String(cpus), now) ?? 0),
    memory: memory === undefined ? undefined : resolveSize(memory, readMemoryBytes(now)),
    growDisks: resolveDisks(growDisks),
    addDisks: resolveDisks(addDisks),
  };
}

const isDecrease = ({ cpus, memory }: Resolved, now: HardwareStatus): boolean =>
  (cpus !== undefined && cpus < now.cpus) || (memory !== undefined && bytesOf(memory) < (readMemoryBytes(now) ?? 0));

const listSizes = ({ memory, growDisks, addDisks }: ResizeRequest): readonly string[] => [
  ...(memory === undefined ? [] : [memory]),
  ...Object.values({ ...growDisks, ...addDisks }),
];

function explainBadSize(typed: string): string {
  const hint = isIncrement(typed) ? "; + adds only to a present size that the VM reports" : "";
  return `"${typed}" does not give a size from 1Mi to 64Ti: write ${SIZE_HINT}${hint}`;
}

function findProblem(vm: ProtectedVmView, typed: ResizeRequest, request: Resolved): string | undefined {
  const now = vm.status?.hardware;
  if (now === undefined) {
    return "the operator has not reported the VM's hardware: wait until the VM has its replicas";
  }
  if (now.phase === "Restarting" || now.phase === "RollingBack") {
    return "the VM is restarting for another change: wait until that has ended";
  }
  const { addDisks, attachDisks, cds, insertedCd, nics = {} } = request;
  const typedSizes = listSizes(typed);
  return [
    ...listDeviceProblems(request, now),
    ...listSizes(request).flatMap((size, index) =>
      bytesOf(size) < MIB || bytesOf(size) > DISK_BYTES_MAX ? [explainBadSize(typedSizes[index] ?? "")] : [],
    ),
    ...Object.keys({ ...addDisks, ...attachDisks, ...cds, ...nics })
      .filter((name) => !DEVICE_NAME_PATTERN.test(name))
      .map((name) => `"${name}" is not a name of lower-case letters, digits and "-"`),
    findEjectProblem(vm, request),
    ...[...Object.values({ ...attachDisks, ...cds }), ...(typeof insertedCd === "string" ? [insertedCd] : [])]
      .filter((claim) => !isClaimName(claim))
      .map((claim) => `"${claim}" is not the name of a claim in the VM's namespace`),
    ...Object.values(nics)
      .filter((network) => !NETWORK_PATTERN.test(network))
      .map((network) => `"${network}" is not a network: give pod, NAME or NAMESPACE/NAME`),
    findSizeProblem(request, now),
  ].find((problem) => problem !== undefined);
}

const findEjectProblem = ({ spec, status }: ProtectedVmView, { insertedCd }: Resolved): string | undefined =>
  insertedCd === null && (status?.hardware?.cdDrive ?? spec?.hardware?.cdDrive) === undefined
    ? "it has no drive that ejects CDs: remove an attached CD with --remove-disk"
    : undefined;

function findSizeProblem({ cpus, memory, instancetype }: Resolved, now: HardwareStatus): string | undefined {
  if (now.instancetype !== undefined) {
    const problem = `instance type ${now.instancetype} sets the CPUs and memory: choose another instance type`;
    return (cpus ?? memory) === undefined ? undefined : problem;
  }
  if (instancetype !== undefined) {
    return "the VM has no instance type: set its CPUs and memory instead";
  }
  const isValid = cpus === undefined || (cpus >= 1 && cpus <= VM_CPUS_MAX);
  return isValid ? undefined : `the number of CPUs must be from 1 to ${VM_CPUS_MAX}, such as 4, or +2 to add two`;
}

function listDeviceProblems(request: ResizeRequest, { disks, interfaces }: HardwareStatus): readonly string[] {
  const { growDisks = {}, addDisks, attachDisks, cds, removeDisks = [], removeNics = [], nics } = request;
  const added = [addDisks, attachDisks, cds].flatMap((each = {}) => Object.keys(each));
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
    ...added
      .filter((name, index) => findNamed(disks, name) !== undefined || added.indexOf(name) < index)
      .map((name) => `the VM has a disk ${name} already: choose another name`),
    ...Object.entries(growDisks).flatMap(([name, size]) => {
      const { bytes = 0, limit } = findNamed(disks, name) ?? {};
      if (limit !== undefined && bytesOf(size) > limit.bytes) {
        return [`disk ${name} cannot grow beyond ${Math.floor(limit.bytes / MIB)}Mi, because ${limit.message}`];
      }
      return bytesOf(size) > 0 && bytesOf(size) < bytes
        ? [`disk ${name} has ${formatSize(bytes)}, and cannot shrink to ${size}`]
        : [];
    }),
  ];
}

/** Items keep their places, on which the order of added devices depends. Undefined leaves the list alone. */
function mergeItems(before: readonly Named[] | undefined, changed: readonly Named[]): readonly Named[] | undefined {
  const merged = new Map([...(before ?? []), ...changed].map((item) => [item.name, item]));
  return changed.length === 0 ? undefined : [...merged.values()];
}

const encodeAbsent = (name: string): Named & Json => ({ name, state: "Absent" });

/** An attached disk retains its claim when it grows, and when a detachment is cancelled. */
function readClaimFields(before: HardwareSpec, name: string): Json {
  const { claimName, cdrom } = findNamed(before.disks, name) ?? {};
  return mergeJson({}, { claimName, cdrom });
}

function listDiskItems(before: HardwareSpec, request: Resolved): readonly Named[] {
  const { growDisks = {}, addDisks = {}, attachDisks = {}, cds = {}, removeDisks = [] } = request;
  return [
    ...Object.entries(growDisks).map(([name, size]) => ({ name, ...readClaimFields(before, name), size })),
    ...Object.entries(addDisks).map(([name, size]) => ({ name, size })),
    ...Object.entries(attachDisks).map(([name, claimName]) => ({ name, claimName })),
    ...Object.entries(cds).map(([name, claimName]) => ({ name, claimName, cdrom: true })),
    ...removeDisks.map((name) => ({ ...encodeAbsent(name), ...readClaimFields(before, name) })),
  ];
}

function encodeChange(before: HardwareSpec, request: Resolved): Json {
  const { cpus, memory, instancetype, restartAt, insertedCd, nics = {}, removeNics = [] } = request;
  const connected = Object.entries(nics).map(([name, network]) => ({ name, network }));
  const disks = mergeItems(before.disks, listDiskItems(before, request));
  const interfaces = mergeItems(before.interfaces, [...connected, ...removeNics.map(encodeAbsent)]);
  const change = mergeJson({}, { cpus, memory, instancetype, disks, interfaces, restartAt });
  return insertedCd === undefined ? change : { ...change, cdDrive: encodeCdDrive(insertedCd) };
}

const encodeCdDrive = (claimName: string | null): Json => ({ claimName, state: null });

/** Sets each override to what the VM has. Removing it instead would undo an earlier resize. */
function encodeCancel(before: HardwareSpec, now: HardwareStatus): Json {
  const disks = before.disks?.map(({ name }) => {
    const disk = findNamed(now.disks, name);
    const size = disk?.bytes === undefined ? undefined : `${Math.floor(disk.bytes / MIB)}Mi`;
    return disk === undefined ? encodeAbsent(name) : { name, ...readClaimFields(before, name), size };
  });
  const interfaces = before.interfaces?.map(({ name }) => findNamed(now.interfaces, name) ?? encodeAbsent(name));
  const { cpus, memory = "", instancetype } = now;
  // A size that is not whole MiB never came from an override.
  const wholeMemory = bytesOf(memory) % MIB === 0 ? encodeSize(bytesOf(memory)) : null;
  const current = instancetype === undefined ? { cpus, memory: wholeMemory } : { instancetype };
  const size = Object.fromEntries(Object.entries(current).filter(([field]) => field in before));
  const drive = now.cdDrive === undefined ? null : encodeCdDrive(now.cdDrive.claimName ?? null);
  const cd = before.cdDrive === undefined ? {} : { cdDrive: drive };
  return { cpus: null, memory: null, instancetype: null, ...size, ...cd, disks, interfaces, restartAt: null };
}

function explainRequest(request: Resolved, now: HardwareStatus): readonly string[] {
  if (request.cancel === true) {
    return [
      "Pending changes and a planned restart are cancelled. Claims that were created, or that the storage has expanded, stay.",
    ];
  }
  const { growDisks = {}, insertedCd, restartAt } = request;
  const changes = explainRestartChanges(request, now);
  const later = changes.length === 0 ? [] : ["This takes effect when the VM is next stopped or restarted."];
  return [
    ...Object.entries(growDisks).map(
      ([name, size]) =>
        `disk ${name}: ${formatPresentSize(findDiskBytes(now, name))} -> ${size}, without a restart. It cannot shrink again.`,
    ),
    ...(insertedCd === undefined || now.cdDrive === undefined
      ? []
      : [
          `CD drive: ${formatCd(now.cdDrive.claimName)} -> ${formatCd(insertedCd)}, without a restart. The VM is unprotected for one resync.`,
        ]),
    ...changes,
    ...(restartAt === undefined
      ? later
      : [`If a change needs it, the VM restarts at ${restartAt}, and its clients lose their connections.`]),
  ];
}

const formatCd = (claim: string | null | undefined): string => (typeof claim === "string" ? `claim ${claim}` : "empty");

const formatPresentSize = (bytes: number | undefined): string => (bytes === undefined ? "unknown" : encodeSize(bytes));

function explainRestartChanges(request: Resolved, now: HardwareStatus): readonly string[] {
  const { addDisks = {}, attachDisks = {}, cds = {}, removeDisks = [], nics = {}, removeNics = [] } = request;
  const networkOf = (name: string): string => findNamed(now.interfaces, name)?.network ?? "absent";
  return [
    ...Object.entries({ CPUs: "cpus", memory: "memory", "instance type": "instancetype" } as const).flatMap(
      ([part, field]) =>
        request[field] === undefined ? [] : `${part}: ${now[field] ?? "unknown"} -> ${request[field]}`,
    ),
    ...Object.entries(addDisks).map(([name, size]) => `disk ${name}: absent -> ${size}`),
    ...Object.entries(attachDisks).map(
      ([name, claim]) => `disk ${name}: absent -> claim ${claim}, to which the VM may write`,
    ),
    ...Object.entries(cds).map(([name, claim]) => `CD ${name}: absent -> claim ${claim}`),
    ...(request.insertedCd === undefined || now.cdDrive !== undefined
      ? []
      : [`CD drive: absent -> ${formatCd(request.insertedCd)}`]),
    ...removeDisks.map(
      (name) => `disk ${name}: attached -> detached. Its volumes are retired, and stay until you release them.`,
    ),
    ...Object.entries(nics).map(([name, network]) => `interface ${name}: ${networkOf(name)} -> ${network}`),
    ...removeNics.map((name) => `interface ${name}: ${networkOf(name)} -> absent`),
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
