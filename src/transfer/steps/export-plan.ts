/** Finds the volume that has the present content of a guest's disk, and decides whether it may be read. */
import { applyKubevirtDefaults } from "../../api/kubevirt-defaults.ts";
import { isWritableDisk } from "../../api/writable-disk.ts";
import { parseSideSuffix, sideSuffix, sideName } from "../../api/guest-names.ts";
import { parseNotes, readHeldClaims } from "../../cluster/core/objects/guest-notes.ts";
import { readMemorySize, readSockets } from "../../cluster/core/objects/guest-size.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import type { OvaMachine } from "../core/ova-writer.ts";
import { type Json, readObject, readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { CliFailure, usageError } from "../../lib/cli-failure.ts";
import { type Known, valueOr } from "../../lib/known.ts";
import {
  findVmCondition,
  isAdopted,
  type GuestPairView,
  type ProtectedVmView,
} from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { readFirmwareSettings } from "../../api/firmware-settings.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";
import { isRestoring } from "../../api/snapshot-request.ts";

export type CurrentSide = {
  readonly node: string;
  readonly vmi: { readonly namespace: string; readonly name: string };
  readonly isRunning: boolean;
};

export type GuestDisk = {
  readonly disk: string;
  readonly namespace: string;
  readonly claim: string;
  /** The node of this side, if the disk is read-only and so was never copied there. */
  readonly mayBeEmptyOn?: string;
};

/** The side that runs the guest, or the one that it ran on last. Throws Refused with what to do. */
export function decideCurrentSide(vm: ProtectedVmView, pair: Known<GuestPairView>, isLive: boolean): CurrentSide {
  const { name } = vm.metadata;
  assertNotRestoring(vm);
  const primary = vm.status?.primary;
  if (primary !== undefined) {
    if (!isLive) {
      const message = `${name} runs on ${primary.node}, and its disk changes while it is read`;
      throw new CliFailure("Refused", `${message}: stop it (kubectl twinrun stop), or use --live (see help export)`);
    }
    return { ...primary, isRunning: true };
  }
  if (pair.tag === "unknown") {
    const message = `the node that ${name} last ran on is recorded in its GuestPair, which you may not read (${pair.why})`;
    throw new CliFailure(
      "Refused",
      `${message}: let an administrator export it, or start it and export it with --live`,
    );
  }
  const found = findShutDownSide(valueOr(pair, undefined));
  if (found === undefined) {
    const ready = findVmCondition(vm, "Ready");
    const message = `${name} is not running and was not shut down cleanly (${ready?.message ?? "its state is unknown"})`;
    throw new CliFailure("Refused", `${message}; see: kubectl twinrun describe ${name}`);
  }
  return { ...found, isRunning: false };
}

function assertNotRestoring({ metadata, status }: ProtectedVmView): void {
  if (isRestoring(status)) {
    throw new CliFailure("Refused", `a restore or snapshot is using the disks of ${metadata.name}: wait until it ends`);
  }
}

/** The confirmation prompt for a live export. */
export const buildPauseConfirmation = (name: string, { vmi }: CurrentSide): ConfirmationPrompt => ({
  explains: [
    `${name} is running. It is paused for a final comparison of its entire disk, and then resumes.`,
    "The export is crash-consistent, as after a power loss: the guest's file systems are not frozen.",
    `If this command is killed meanwhile: virtctl unpause vmi ${vmi.name} -n ${vmi.namespace}`,
  ],
  asks: `Pause ${name} for that long?`,
});

/** If both sides report a shutdown in the same term, the owner in the quorum record ran the guest last. */
function findShutDownSide(pair: GuestPairView | undefined): Pick<CurrentSide, "node" | "vmi"> | undefined {
  const reports = pair?.status?.sides ?? [];
  const term = Math.max(0, ...reports.map((report) => report.term));
  const ended = reports.filter((report) => report.role === "ended" && report.term === term);
  const owner =
    ended.flatMap(({ primaryNode }) => primaryNode ?? [])[0] ?? (ended.length === 1 ? ended[0]?.node : undefined);
  return pair?.spec?.sides?.find(({ node }) => node === owner);
}

/** The side on which a guest shut down, and the UID of its VMI. Each start creates a new VMI, and begins a new power cycle. */
export type StoppedGuestState = {
  readonly side: CurrentSide;
  readonly instance: string | undefined;
  readonly cycle?: number | undefined;
};

/** Throws Refused if a guest that was shut down has run since, even if it has stopped again. */
export function assertNotRestarted(name: string, before: StoppedGuestState, now: StoppedGuestState): void {
  const isStarted = now.instance !== undefined && now.instance !== before.instance;
  if (isStarted || (now.cycle ?? 0) !== (before.cycle ?? 0) || now.side.node !== before.side.node) {
    const message = `${name} was started while its disk was read`;
    throw new CliFailure("Refused", `${message}: start the same command again, which reads what differs`);
  }
}

export type DiskQuery = {
  readonly vm: ProtectedVmView;
  readonly pair: GuestPairView | undefined;
  readonly side: CurrentSide;
  /** The spec of the template, or of the adopted VirtualMachine. */
  readonly machine: Json;
};

/**
 * The guest's disks on volumes, on this side, in the order in which it tries to boot from them: the machine of an OVA boots from its
 * first disk. Only the side that the guest was started from is sure to have the read-only ones.
 */
export function listGuestDisks({ vm, pair, side, machine }: DiskQuery): readonly GuestDisk[] {
  const { uid = "", namespace = "" } = vm.metadata;
  const instance = applyKubevirtDefaults(readObject(machine, "template", "spec"));
  const disks = readObjects(instance, "domain", "devices", "disks").filter((disk) => disk["cdrom"] === undefined);
  const templates = readObjects(machine, "dataVolumeTemplates").map((each) => readText(each, "metadata", "name"));
  const isOrigin = isOriginSide(side, pair, vm);
  const copied = (pair && parseNotes(pair)?.copied) ?? [];
  const held = readHeldClaims(pair && parseNotes(pair), side.vmi.name);
  /** Whether the operator made the volume, under a name of its own. */
  const isOperatorCreated = (disk: string, given: string): boolean =>
    isOrigin ? templates.includes(given) && !isAdopted(vm) : held?.has(disk) !== true;
  const volumes = new Map(readObjects(instance, "volumes").map((volume) => [readText(volume, "name"), volume]));
  return disks.toSorted(byBootOrder).flatMap((attached) => {
    const disk = readText(attached, "name") ?? "";
    const given = readClaim(volumes.get(disk) ?? {});
    if (given === undefined) {
      return [];
    }
    const warning = isOrigin || isWritableDisk(attached) || copied.includes(disk) ? {} : { mayBeEmptyOn: side.node };
    return isOperatorCreated(disk, given)
      ? [
          {
            disk,
            claim: sideName(disk, parseSideSuffix(side.vmi.name) ?? sideSuffix(uid, side.node)),
            namespace: side.vmi.namespace,
            ...warning,
          },
        ]
      : [{ disk, claim: given, namespace }];
  });
}

const readBootOrder = ({ bootOrder }: Json): number =>
  typeof bootOrder === "number" ? bootOrder : Number.MAX_SAFE_INTEGER;
export const byBootOrder = (a: Json, b: Json): number => readBootOrder(a) - readBootOrder(b);

const readClaim = (volume: Json): string | undefined =>
  readText(volume, "persistentVolumeClaim", "claimName") ?? readText(volume, "dataVolume", "name");

/** Whether the guest was started from this side's volumes. Tenants may not read the GuestPair, so the status repeats it. */
function isOriginSide(side: CurrentSide, pair: GuestPairView | undefined, vm: ProtectedVmView): boolean {
  const notes = pair === undefined ? undefined : parseNotes(pair);
  const origin = notes === undefined ? vm.status?.originNode : (notes.origin ?? "");
  return origin === side.node;
}

/** Selects all disks for an OVA, else one. Throws Refused if one of them may be empty on this side. */
export function chooseDisks(
  disks: readonly GuestDisk[],
  requested: string | undefined,
  isOva: boolean,
): readonly GuestDisk[] {
  const chosen = findRequestedDisks(disks, requested, isOva);
  const { disk, mayBeEmptyOn } = chosen.find((each) => each.mayBeEmptyOn !== undefined) ?? {};
  if (disk !== undefined) {
    const message = `disk ${disk} is read-only, so it was not copied to ${mayBeEmptyOn ?? ""} and may be empty there`;
    const remedy =
      "export the VM on the node that it was first started on; if that replica was replaced, " +
      "export the other disks with --disk, and take this one from its original source";
    throw new CliFailure("Refused", `${message}: ${remedy}`);
  }
  return chosen;
}

function findRequestedDisks(
  disks: readonly GuestDisk[],
  requested: string | undefined,
  isOva: boolean,
): readonly GuestDisk[] {
  const names = disks.map(({ disk }) => disk).join(", ");
  if (disks.length === 0) {
    throw new CliFailure("Refused", "the VM has no disk on a volume; ephemeral disks cannot be exported").withSubcode(
      "NoDisk",
    );
  }
  if (requested === undefined) {
    if (disks.length > 1 && !isOva) {
      throw usageError(`the VM has several disks (${names}): name one with --disk, or write an OVA`);
    }
    return disks;
  }
  const found = disks.find(({ disk }) => disk === requested);
  if (found === undefined) {
    throw usageError(`--disk must be one of ${names}, not ${requested}`);
  }
  return [found];
}

const EXPORT_FORMATS = ["raw", "qcow2", "vmdk", "ova"] as const;
export type ExportFormat = (typeof EXPORT_FORMATS)[number];

const EXTENSIONS: Readonly<Record<string, ExportFormat>> = {
  raw: "raw",
  img: "raw",
  qcow2: "qcow2",
  vmdk: "vmdk",
  ova: "ova",
};

export function parseExportFormat(path: string, given: string | undefined): ExportFormat {
  const extension = /[.]([a-z0-9]+)$/i.exec(path)?.[1]?.toLowerCase() ?? "";
  const format = given === undefined ? EXTENSIONS[extension] : EXPORT_FORMATS.find((each) => each === given);
  if (format === undefined) {
    throw usageError(`--format must be ${EXPORT_FORMATS.join(" or ")}, or the file must end in one of them`);
  }
  return format;
}

/** Describes a guest for an OVF. `machine` is the guest's spec, written as in a VirtualMachine. */
export function describeOvaMachine(
  name: string,
  machine: Json,
  disks: readonly Pick<GuestDisk, "disk">[] = [],
): OvaMachine {
  const instance = applyKubevirtDefaults(readObject(machine, "template", "spec"));
  const { isEfi, hasSecureBoot, hasTpm } = readFirmwareSettings(readObject(instance, "domain"));
  return {
    name,
    cores: countCores(instance),
    memoryBytes: parseQuantity(readMemorySize(instance) ?? "1Gi") ?? 2 ** 30,
    isEfi,
    hasSecureBoot,
    hasTpm,
    hasFirmwareState: disks.at(-1)?.disk === FIRMWARE_DISK,
    networks: listNetworks(instance),
  };
}

function countCores(instance: Json): number {
  return ["cores", "threads"].reduce((product, part) => {
    const count = readPath(instance, "domain", "cpu", part);
    return typeof count === "number" && count > 0 ? product * count : product;
  }, readSockets(instance));
}

const listNetworks = (instance: Json): readonly string[] =>
  readObjects(instance, "networks").map((network) => readText(network, "multus", "networkName") ?? "pod");
