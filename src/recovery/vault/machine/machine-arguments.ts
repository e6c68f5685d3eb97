/**
 * QEMU arguments for a recovered guest, from the description that its source has sent.
 *
 * A source describes only sizes, buses and models: every string is validated, and every path and executable is the
 * vault's own. Besides its hardware, a machine gets a guest agent channel, a pvpanic device, a serial console and a
 * display.
 */
import { join } from "node:path";
import { Failure } from "../../../lib/failure.ts";
import type { RecoveredMachine } from "../../../replication/core/journal/recovery-spec.ts";
import { KEY_ID } from "../store/layer-file.ts";
import type { QemuSandbox } from "./qemu-sandbox.ts";
import { type RunTpm, TPM_CHANNEL_FD } from "./run-tpm.ts";
import { IMAGE_VARIABLES_OFFSET } from "../../../lib/firmware-image.ts";

export type MachineNetwork = { readonly bridge?: string | undefined; readonly tap?: string | undefined };

export type MachinePlan = {
  readonly name: string;
  readonly machine: RecoveredMachine;
  /** Overlays over the disks of a point, in files of their own. */
  readonly disks: readonly { readonly id: string; readonly path: string }[];
  /** The key of an encrypted store. */
  readonly keyFile?: string | undefined;
  readonly sandbox?: QemuSandbox | undefined;
  readonly accelerator: "kvm" | "tcg";
  /** The kernel of a guest that does not boot from its disks. */
  readonly boot?: {
    readonly kernel: string;
    readonly initrd?: string | undefined;
    readonly append?: string | undefined;
  };
  /** For a machine with UEFI. */
  readonly firmware?:
    | {
        readonly code: string;
        /** This machine's own copy of a template, or with `image` the overlay of its point's firmware image. */
        readonly variables: string;
        readonly image?: { readonly variablesBytes: number; readonly needsSmm: boolean };
      }
    | undefined;
  readonly tpm?: RunTpm | undefined;
  /** The directory for the sockets in {@link MACHINE_FILES}. */
  readonly directory: string;
  readonly consoleLog: string;
  /**
   * An isolated guest can reach only the listener at `socket`. A real network has one entry for each NIC, and the last
   * entry serves all further NICs.
   */
  readonly network:
    | { readonly tag: "isolated"; readonly socket: string }
    | { readonly tag: "real"; readonly networks: readonly MachineNetwork[] };
};

/** The names of the sockets in the machine's directory. */
export const MACHINE_FILES = {
  monitor: "qmp.sock",
  agent: "agent.sock",
  console: "console.sock",
  display: "vnc.sock",
} as const;

/** A source sent an invalid machine description. Its points are still stored. */
export class MachineFailure extends Failure<{ readonly code: "BadMachine"; readonly field: string }> {}

const CPUS_MAX = 255;
const MEMORY_MIB_MAX = 16 * 1024 * 1024;
const MAC = /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/i;

/** Throws a {@link MachineFailure} that names the field. */
export function assertMachine(
  { processors, memoryMiB, disks, nics }: RecoveredMachine,
  diskIds: readonly string[],
): void {
  const refuse = (field: string, message: string): never => {
    throw new MachineFailure({ code: "BadMachine", field }, `machine.${field} ${message}`);
  };
  if (processors < 1 || processors > CPUS_MAX) {
    refuse("processors", `must be from 1 to ${CPUS_MAX}, not ${processors}`);
  }
  if (memoryMiB < 1 || memoryMiB > MEMORY_MIB_MAX) {
    refuse("memoryMiB", `must be from 1 to ${MEMORY_MIB_MAX}, not ${memoryMiB}`);
  }
  if (disks.length === 0 || new Set(disks.map(({ id }) => id)).size < disks.length) {
    refuse("disks", "must name at least one disk, and each of them once");
  }
  const unknown = disks.find(({ id }) => !diskIds.includes(id));
  if (unknown !== undefined) {
    refuse("disks", `names ${unknown.id}, which is not sent; disks are ${diskIds.join(", ")}`);
  }
  const invalid = nics.find(({ mac }) => !MAC.test(mac));
  if (invalid !== undefined) {
    refuse("nics", `has the invalid MAC address ${invalid.mac}`);
  }
}

export function listMachineArguments(plan: MachinePlan): readonly string[] {
  const { machine, accelerator, network } = plan;
  const isTest = network.tag === "isolated";
  return [
    ...listHostArguments({ ...plan, isTest, hasBridge: hasBridge(plan) }),
    ...["-accel", accelerator, "-cpu", "max"],
    // Without graphics the BIOS also writes to the serial console, which a test reads.
    ...["-machine", `${machine.chipset},usb=off${isTest ? ",graphics=off" : ""}`],
    ...["-m", `${machine.memoryMiB}M`, "-smp", String(machine.processors), "-rtc", "base=utc"],
    ...["-device", "pvpanic", "-serial", "chardev:console"],
    ...["-device", "virtio-serial-pci,id=channels"],
    ...["-device", "virtserialport,bus=channels.0,chardev=agent,name=org.qemu.guest_agent.0"],
    ...["-vga", "std"],
    ...(isTest ? [] : ["-device", "qemu-xhci,id=usb", "-device", "usb-tablet,bus=usb.0"]),
    ...listDisks(plan),
    ...listSecurityDevices(plan),
    ...(isTest ? listIsolation(network.socket) : []),
    ...machine.nics.flatMap(({ mac, model }, index) => [
      ...["-netdev", isTest ? `hubport,id=nic${index},hubid=0` : encodeNetwork(network.networks, index)],
      ...["-device", `${NIC_DEVICES[model]},netdev=nic${index},mac=${mac},romfile=`],
    ]),
  ];
}

type HostOptions = Omit<MachinePlan, "network" | "disks" | "accelerator"> & {
  readonly isTest: boolean;
  readonly hasBridge: boolean;
};

/**
 * Lists the arguments for everything but the machine itself, so none adds a device that the guest sees. The chardevs
 * `console` and `agent` are created here, and the caller adds their devices.
 */
export function listHostArguments(plan: HostOptions): readonly string[] {
  const { name, boot, directory, consoleLog, keyFile, isTest } = plan;
  const file = (which: keyof typeof MACHINE_FILES): string => escape(join(directory, MACHINE_FILES[which]));
  return [
    ...["-name", `guest=${escape(name)}`, "-nodefaults", "-no-user-config"],
    ...listConfinement(plan),
    ...["-no-shutdown", "-action", "panic=none"],
    ...["-qmp", `unix:${file("monitor")},server=on,wait=off`],
    ...[
      "-chardev",
      `socket,id=console,path=${file("console")},server=on,wait=off,logfile=${escape(consoleLog)},logappend=on`,
    ],
    ...["-chardev", `socket,id=agent,path=${file("agent")},server=on,wait=off`],
    ...["-display", "none", ...(isTest ? [] : ["-vnc", `unix:${file("display")}`])],
    ...(keyFile === undefined ? [] : ["-object", `secret,id=${KEY_ID},file=${escape(keyFile)}`]),
    ...listFirmware(plan),
    ...listBoot(boot),
  ];
}

/** Joining a bridge needs a helper program, and QEMU needs setuid to drop root. */
function listConfinement({ hasBridge, sandbox }: HostOptions): readonly string[] {
  const denied = sandbox === undefined ? ",elevateprivileges=deny,spawn=deny" : ",spawn=deny";
  return ["-sandbox", `on,obsolete=deny${hasBridge ? "" : denied}`, ...(sandbox?.args ?? [])];
}

const NIC_DEVICES: Readonly<Record<RecoveredMachine["nics"][number]["model"], string>> = {
  virtio: "virtio-net-pci",
  e1000: "e1000",
  e1000e: "e1000e",
  rtl8139: "rtl8139",
};

/** In QEMU's lists of options a comma is written twice. */
const escape = (text: string): string => text.replaceAll(",", ",,");

const hasBridge = ({ network }: MachinePlan): boolean => network.tag === "real" && joinsBridge(network.networks);

export const joinsBridge = (networks: readonly MachineNetwork[]): boolean =>
  networks.some(({ bridge }) => bridge !== undefined);

function listSecurityDevices({ firmware, tpm }: MachinePlan): readonly string[] {
  const smm = ["-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on"];
  const backend = ["-chardev", `socket,id=swtpm,fd=${TPM_CHANNEL_FD}`, "-tpmdev", "emulator,id=tpm,chardev=swtpm"];
  return [
    ...(firmware?.image?.needsSmm === true ? smm : []),
    ...(tpm === undefined ? [] : [...backend, "-device", `${tpm.isCrb ? "tpm-crb" : "tpm-tis"},tpmdev=tpm`]),
  ];
}

function listFirmware({ machine, firmware, keyFile }: HostOptions): readonly string[] {
  if (machine.firmware === "BIOS" || firmware === undefined) {
    return [];
  }
  const drive = "if=pflash,format=raw";
  const code = ["-drive", `${drive},unit=0,readonly=on,file=${escape(firmware.code)}`];
  if (firmware.image === undefined) {
    return [...code, "-drive", `${drive},unit=1,file=${escape(firmware.variables)}`];
  }
  // The guest writes its variables into the overlay, where they are encrypted and reach the next point like a disk's data.
  const file = diskNodeOf(machine.disks.length);
  const range = { offset: IMAGE_VARIABLES_OFFSET, size: firmware.image.variablesBytes };
  return [
    ...code,
    ...["-blockdev", JSON.stringify(encodeDiskNode(file, firmware.variables, keyFile !== undefined))],
    ...["-blockdev", JSON.stringify({ driver: "raw", "node-name": "variables", file, ...range })],
    ...["-machine", "pflash1=variables"],
  ];
}

function listBoot(boot: MachinePlan["boot"]): readonly string[] {
  if (boot === undefined) {
    return [];
  }
  const { kernel, initrd, append } = boot;
  return [
    ...["-kernel", kernel],
    ...(initrd === undefined ? [] : ["-initrd", initrd]),
    ...(append === undefined ? [] : ["-append", append]),
  ];
}

/** The name of a disk's block node, by its index in the machine's description. */
export const diskNodeOf = (index: number): string => `disk${index}`;

export function encodeDiskNode(
  node: string,
  filename: string,
  isEncrypted: boolean,
): { readonly "node-name": string; readonly driver: string } {
  const encrypt = isEncrypted ? { encrypt: { format: "luks", "key-secret": KEY_ID } } : {};
  const options = { discard: "unmap", ...encrypt, file: { driver: "file", filename } };
  return { driver: "qcow2", "node-name": node, ...options };
}

const SATA_PORTS = 6;

function listDisks({ machine, disks, keyFile }: MachinePlan): readonly string[] {
  const controllers = new Set<string>();
  let sataCount = 0;
  const devices = machine.disks.flatMap(({ id, bus }, index) => {
    const driveOptions = `drive=${diskNodeOf(index)},bootindex=${index + 1}`;
    const filename = disks.find((disk) => disk.id === id)?.path ?? "";
    const node = encodeDiskNode(diskNodeOf(index), filename, keyFile !== undefined);
    let device = `virtio-blk-pci,${driveOptions}`;
    if (bus === "scsi") {
      controllers.add("virtio-scsi-pci,id=scsi");
      device = `scsi-hd,bus=scsi.0,${driveOptions}`;
    } else if (bus === "sata") {
      const controller = `sata${Math.floor(sataCount / SATA_PORTS)}`;
      controllers.add(`ich9-ahci,id=${controller}`);
      device = `ide-hd,bus=${controller}.${sataCount % SATA_PORTS},${driveOptions}`;
      sataCount += 1;
    }
    return ["-blockdev", JSON.stringify(node), "-device", device];
  });
  return [...[...controllers].flatMap((controller) => ["-device", controller]), ...devices];
}

/** Connects the guest's NICs, an isolated network with DHCP, and the port probe to one hub. */
const listIsolation = (socket: string): readonly string[] => [
  ...["-netdev", "user,id=nowhere,restrict=on", "-netdev", "hubport,id=hub-nowhere,hubid=0,netdev=nowhere"],
  ...["-netdev", `stream,id=probe,server=off,addr.type=unix,addr.path=${escape(socket)}`],
  ...["-netdev", "hubport,id=hub-probe,hubid=0,netdev=probe"],
];

export function encodeNetwork(networks: readonly MachineNetwork[], index: number): string {
  const { bridge, tap } = networks[index] ?? networks.at(-1) ?? {};
  return tap === undefined
    ? `bridge,id=nic${index},br=${bridge ?? ""}`
    : `tap,id=nic${index},ifname=${tap},script=no,downscript=no`;
}
