/**
 * Derives a guest's hardware description from its QEMU arguments, so that a vault can start it at another site.
 *
 * Supports the syntax in QEMU's manual: one or two dashes, values as `key=value,...` or JSON, disks by `-device` or
 * `-drive if=`. Omitted options have QEMU's defaults. Anything that cannot be determined gets the most common value and
 * a warning.
 */
import { parseQemuValues, type QemuValues as Values } from "../../../lib/qemu-options.ts";
import type { RecoveredMachine } from "../../../replication/core/journal/recovery-spec.ts";

export type DerivedMachine = { readonly machine: RecoveredMachine; readonly warnings: readonly string[] };

type Bus = RecoveredMachine["disks"][number]["bus"];
type NicModel = RecoveredMachine["nics"][number]["model"];
/** `impliedKey` is the implied key of a leading value. */
type Options = { readonly all: (name: string, impliedKey: string) => readonly Values[] };

const BUSES: readonly (readonly [RegExp, Bus])[] = [
  [/^virtio-blk/, "virtio"],
  [/^scsi-/, "scsi"],
  [/^ide-/, "sata"],
];
const DRIVE_BUSES: Readonly<Record<string, Bus>> = { virtio: "virtio", scsi: "scsi", ide: "sata" };
const MODELS: readonly (readonly [RegExp, NicModel])[] = [
  [/^virtio(-net.*)?$/, "virtio"],
  [/^e1000e$/, "e1000e"],
  [/^e1000/, "e1000"],
  [/^rtl8139$/, "rtl8139"],
];

/** `diskIds` is in assignment order. Without `bootindex` the guest boots from the first one. */
export function deriveMachine(args: readonly string[], diskIds: readonly string[]): DerivedMachine {
  const options = readOptions(args);
  const warnings: string[] = [];
  const machine = {
    processors: readCpuCount(options),
    memoryMiB: readMemoryMiB(options, warnings),
    firmware: readFirmware(options),
    chipset: readChipset(options, warnings),
    disks: readDisks(options, diskIds, warnings),
    nics: readNics(options, warnings),
  } as const;
  if (options.all("readconfig", "file").length > 0) {
    warnings.push("-readconfig names a file that is not read here: hardware in it is missing");
  }
  if (options.all("kernel", "file").length > 0) {
    warnings.push(
      "-kernel names a file on this host: copy it to the vault and set it under `guests` in the vault's configuration",
    );
  }
  return { machine, warnings };
}

function readOptions(args: readonly string[]): Options {
  return {
    all: (name, impliedKey) =>
      args.flatMap((arg, index) =>
        arg === `-${name}` || arg === `--${name}` ? [parseQemuValues(args[index + 1] ?? "", impliedKey)] : [],
      ),
  };
}

function readCpuCount(options: Options): number {
  const {
    cpus,
    sockets = "1",
    dies = "1",
    clusters = "1",
    cores = "1",
    threads = "1",
  } = options.all("smp", "cpus").at(-1) ?? {};
  const product = [sockets, dies, clusters, cores, threads].reduce((all, each) => all * Number(each), 1);
  const count = Number(cpus ?? product);
  return Number.isSafeInteger(count) && count > 0 ? count : 1;
}

const DEFAULT_MEMORY_MIB = 128;
const UNIT_MIB: Readonly<Record<string, number>> = { "": 1, K: 1 / 1024, M: 1, G: 1024, T: 1024 * 1024 };

function readMemoryMiB(options: Options, warnings: string[]): number {
  const { size } = options.all("m", "size").at(-1) ?? {};
  if (size === undefined) {
    return DEFAULT_MEMORY_MIB;
  }
  const [, number = "", unit = ""] = /^([0-9]+(?:[.][0-9]+)?)([KMGT]?)B?$/i.exec(size) ?? [];
  const memoryMiB = Math.ceil(Number(number) * (UNIT_MIB[unit.toUpperCase()] ?? 1));
  if (number === "" || memoryMiB === 0) {
    warnings.push(`-m ${size} is not a recognized size: the VM gets ${DEFAULT_MEMORY_MIB} MiB of memory`);
    return DEFAULT_MEMORY_MIB;
  }
  return memoryMiB;
}

/** Detects UEFI from a pflash drive or the name of the BIOS file. */
function readFirmware(options: Options): RecoveredMachine["firmware"] {
  const machines = [...options.all("machine", "type"), ...options.all("M", "type")];
  const hasFlash = options.all("drive", "file").some((drive) => drive["if"] === "pflash");
  const hasNamedFlash = machines.some((machine) => machine["pflash0"] !== undefined);
  const hasFile = options.all("bios", "file").some(({ file = "" }) => /OVMF|edk2|uefi/i.test(file));
  return hasFlash || hasNamedFlash || hasFile ? "UEFI" : "BIOS";
}

function readChipset(options: Options, warnings: string[]): RecoveredMachine["chipset"] {
  const machines = [...options.all("machine", "type"), ...options.all("M", "type")];
  const type = machines.findLast((machine) => machine["type"] !== undefined)?.["type"] ?? "pc";
  if (/^(pc-)?q35/.test(type)) {
    return "q35";
  }
  if (!/^pc(-i440fx.*)?$/.test(type)) {
    warnings.push(`-machine ${type} is not supported by the vault: the VM gets a q35`);
    return "q35";
  }
  return "pc";
}

function readDisks(options: Options, diskIds: readonly string[], warnings: string[]): RecoveredMachine["disks"] {
  const devices = options.all("device", "driver");
  const drives = options.all("drive", "file");
  const disks = diskIds.map((id, index) => {
    const device = devices.find(({ drive }) => drive === id);
    const bus =
      BUSES.find(([pattern]) => pattern.test(device?.["driver"] ?? ""))?.[1] ??
      DRIVE_BUSES[drives.find((drive) => drive["id"] === id)?.["if"] ?? ""];
    if (bus === undefined) {
      warnings.push(`no recognized -device has drive=${id}: the disk gets the virtio bus`);
    }
    const bootIndex = Number(device?.["bootindex"] ?? Infinity);
    return { id, bus: bus ?? "virtio", bootOrder: Number.isNaN(bootIndex) ? Infinity : bootIndex, index };
  });
  const sorted = disks.toSorted((a, b) =>
    a.bootOrder === b.bootOrder ? a.index - b.index : a.bootOrder - b.bootOrder,
  );
  return sorted.map(({ id, bus }) => ({ id, bus }));
}

/** QEMU numbers default MAC addresses from this value. */
const FIRST_MAC = 0x56;

function readNics(options: Options, warnings: string[]): RecoveredMachine["nics"] {
  const devices = options
    .all("device", "driver")
    .filter(({ netdev }) => netdev !== undefined)
    .map(({ driver, mac }) => ({ model: driver, mac }));
  const fromNicOption = options
    .all("nic", "type")
    .filter(({ type }) => type !== "none")
    .map(({ model, mac }) => ({ model, mac }));
  const fromNetOption = options
    .all("net", "type")
    .filter(({ type }) => type === "nic")
    .map(({ model, macaddr }) => ({ model, mac: macaddr }));
  return [...devices, ...fromNicOption, ...fromNetOption].map(({ model, mac }, index) => {
    const known = MODELS.find(([pattern]) => pattern.test(model ?? "e1000"))?.[1];
    if (known === undefined) {
      warnings.push(`${model ?? ""} is not a NIC that the vault supports: the VM gets a virtio NIC`);
    }
    const numbered = `52:54:00:12:34:${(FIRST_MAC + index).toString(16).padStart(2, "0")}`;
    return { mac: mac ?? numbered, model: known ?? "virtio" };
  });
}
