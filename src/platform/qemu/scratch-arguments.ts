/**
 * Command line of a scratch QEMU: the machine of a waiting QEMU, with none of its host resources.
 *
 * Options that define the machine are copied verbatim, so that every property takes part in the load. Backends are replaced by
 * empty ones of the same name and kind. All other options are left out, so an unknown one cannot reach a disk or a socket.
 */
import { encodeQemuValues, listQemuOptions, parseQemuValues, type QemuValues } from "../../lib/qemu-options.ts";
import type { MachineDisk } from "./machine.ts";

/** The descriptors that the scratch QEMU inherits. Those of the taps follow, in the order of `taps`. */
export const SCRATCH_FDS = { monitor: 3, incoming: 4, tpm: 5, firstTap: 6 } as const;

/** A tap to create. virtio-net's features and state depend on it, so no other backend can stand in. */
export type ScratchTap = {
  readonly queues: number;
  /** The descriptor of the original in the waiting QEMU, which tells whether it has the offload header. */
  readonly fdInQemu: number | undefined;
  readonly hasHeader: boolean;
};

export type ScratchPlan = {
  readonly args: readonly string[];
  readonly taps: readonly ScratchTap[];
  /** The IDs of the memory backends, in the order in which QEMU creates their memfds. */
  readonly backends: readonly string[];
  readonly hasTpm: boolean;
};

type Disk = Pick<MachineDisk, "node" | "path" | "bytes">;

const MACHINE_OPTIONS = new Set([
  ...[
    "machine",
    "M",
    "accel",
    "enable-kvm",
    "cpu",
    "smp",
    "m",
    "numa",
    "device",
    "global",
    "vga",
    "rtc",
    "icount",
    "bios",
    "L",
  ],
  ...["nodefaults", "no-user-config", "no-acpi", "no-hpet", "usb", "usbdevice", "tpmdev"],
]);
const IMAGE_OPTIONS = new Set(["hda", "hdb", "hdc", "hdd", "cdrom", "fda", "fdb"]);
/** The kernel's limit for a tap. */
const QUEUES_MAX = 256;
const DRIVE_KEYS = ["id", "if", "index", "bus", "unit", "media", "readonly", "read-only", "werror", "rerror"];

/** `command` is the waiting QEMU's command line, the program first. */
export function planScratch(command: readonly string[], disks: readonly Disk[]): ScratchPlan {
  const options = listQemuOptions(command);
  const tpm = options.find(({ name }) => name === "tpmdev");
  const builder = new ScratchBuilder(disks, tpm && parseQemuValues(tpm.value, "type")["chardev"]);
  const args = [
    ...options.flatMap(({ name, value }) => builder.convert(name, value)),
    ...["-display", "none", "-S", "-incoming", `fd:${SCRATCH_FDS.incoming}`],
    ...[
      "-chardev",
      `socket,id=scratch-monitor,fd=${SCRATCH_FDS.monitor}`,
      "-mon",
      "chardev=scratch-monitor,mode=control",
    ],
  ];
  return { args, taps: builder.taps, backends: builder.backends, hasTpm: tpm !== undefined };
}

const pick = (values: QemuValues, keys: readonly string[]): QemuValues =>
  Object.fromEntries(Object.entries(values).filter(([key]) => keys.includes(key)));

/** JSON's booleans are spelled differently in `key=value` lists. */
const encode = (values: QemuValues): string =>
  encodeQemuValues(values).replaceAll(/=(true|false)(?=,|$)/g, (_, flag) => (flag === "true" ? "=on" : "=off"));

function describeTap(values: QemuValues): ScratchTap {
  const originals = (values["fds"] ?? values["fd"])?.split(":");
  return {
    queues: Math.min(originals?.length ?? Number(values["queues"] ?? 1), QUEUES_MAX),
    fdInQemu: originals && Number(originals[0]),
    hasHeader: !/^(off|false)$/.test(values["vnet_hdr"] ?? ""),
  };
}

class ScratchBuilder {
  readonly taps: ScratchTap[] = [];
  readonly backends: string[] = [];
  readonly #disks: readonly Disk[];
  readonly #tpmChardev: string | undefined;

  constructor(disks: readonly Disk[], tpmChardev: string | undefined) {
    this.#disks = disks;
    this.#tpmChardev = tpmChardev;
  }

  convert(name: string, value: string): readonly string[] {
    const converted = MACHINE_OPTIONS.has(name) ? value : this.#replaceBackend(name, value);
    return converted === undefined ? [] : [`-${name}`, ...(converted === "" ? [] : [converted])];
  }

  #replaceBackend(name: string, value: string): string | undefined {
    switch (name) {
      case "blockdev":
        return this.#replaceNode(parseQemuValues(value, "driver"));
      case "drive":
        return this.#replaceDrive(parseQemuValues(value, "file"));
      case "netdev":
      case "nic":
        return value === "none" ? value : this.#replaceNetdev(parseQemuValues(value, "type"));
      case "net":
        return /^(nic|none)\b/.test(value) ? value : undefined;
      case "chardev":
        return this.#replaceChardev(parseQemuValues(value, "backend"));
      case "serial":
      case "parallel":
        return /^(none$|chardev:)/.test(value) ? value : "null";
      case "audiodev":
        return encode({ driver: "none", ...pick(parseQemuValues(value, "driver"), ["id"]) });
      case "object":
        return this.#replaceObject(parseQemuValues(value, "qom-type"));
      default:
        return IMAGE_OPTIONS.has(name) ? "null-co://" : undefined;
    }
  }

  /** A flash device takes its size from its drive. */
  #emptyImage(matches: (disk: Disk) => boolean): QemuValues {
    const bytes = this.#disks.find(matches)?.bytes;
    return { driver: "null-co", "read-zeroes": "on", ...(bytes === undefined ? {} : { size: String(bytes) }) };
  }

  #replaceNode(values: QemuValues): string {
    const image = this.#emptyImage(({ node }) => node === values["node-name"]);
    return encode({ ...image, ...pick(values, ["node-name", "read-only"]) });
  }

  #replaceDrive(values: QemuValues): string {
    const hasMedium = Object.keys(values).some((key) => /^(file|driver)\b/.test(key));
    const image = hasMedium ? this.#emptyImage(({ path }) => path === values["file"]) : {};
    return encode({ ...pick(values, DRIVE_KEYS), ...image });
  }

  #replaceNetdev(values: QemuValues): string {
    const kept = pick(values, ["id", "model", "mac"]);
    if (values["type"] !== "tap" && values["type"] !== "bridge") {
      return encode({ type: "hubport", hubid: "0", ...kept });
    }
    const tap = describeTap(values);
    const firstFd = SCRATCH_FDS.firstTap + this.taps.reduce((count, { queues }) => count + queues, 0);
    const fds = Array.from({ length: tap.queues }, (_, queue) => firstFd + queue).join(":");
    this.taps.push(tap);
    return encode({ type: "tap", ...kept, [tap.queues === 1 ? "fd" : "fds"]: fds });
  }

  #replaceChardev(values: QemuValues): string {
    const backend = values["id"] === this.#tpmChardev ? `socket,fd=${SCRATCH_FDS.tpm}` : "null";
    return `${backend},${encode(pick(values, ["id", "mux"]))}`;
  }

  /** Memory is neither preallocated nor of huge pages, so it costs only what the load touches. */
  #replaceObject(values: QemuValues): string | undefined {
    const { "qom-type": type = "", id = "" } = values;
    if (type.startsWith("memory-backend-")) {
      this.backends.push(id);
      return encode({ "qom-type": "memory-backend-memfd", id, share: "on", ...pick(values, ["size"]) });
    }
    const replacement = type.startsWith("rng-") ? "rng-builtin" : type;
    return ["rng-builtin", "iothread"].includes(replacement) ? encode({ "qom-type": replacement, id }) : undefined;
  }
}
