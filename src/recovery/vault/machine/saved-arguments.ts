/**
 * QEMU arguments for a guest that resumes from saved memory, which requires exactly the same devices.
 *
 * The source specifies only the devices. Only those that QEMU emulates by itself are accepted, no value may name a
 * file, and their backends (disks, networks, the console) are the vault's own, as for a guest that boots.
 */
import { Failure } from "../../../lib/failure.ts";
import { encodeQemuValues, parseQemuValues, type QemuValues } from "../../../lib/qemu-options.ts";
import type { SavedArgument, SavedMachine } from "../../core/wire/saved-memory.ts";
import {
  diskNodeOf,
  encodeDiskNode,
  encodeNetwork,
  joinsBridge,
  listHostArguments,
  type MachineNetwork,
  type MachinePlan,
} from "./machine-arguments.ts";

/** The guest cannot resume on this host. The message is a clause that gives the reason. */
export class IncompatibleMemoryFailure extends Failure<{ readonly code: "MemoryMisfit" }> {
  constructor(reason: string, cause?: unknown) {
    super({ code: "MemoryMisfit" }, reason, { cause });
  }
}

export type SavedPlan = Omit<MachinePlan, "network"> & {
  /** One network for each NIC; the last one serves all further NICs. With null the NICs are not connected. */
  readonly networks: readonly MachineNetwork[] | null;
  /** This host's CPU, in the form that a machine description uses. */
  readonly cpu: string;
};

/** The devices that a saved machine may have. They neither reach the host nor keep state that QEMU does not save. */
const DEVICES = [
  /^virtio-(blk|net|scsi|serial|balloon|rng|vga|gpu|keyboard|mouse|tablet)(-pci)?(-non-transitional|-transitional)?$/,
  /^(virtserialport|virtconsole|isa-serial|pci-serial|scsi-(hd|cd|disk)|ide-(hd|cd))$/,
  /^(e1000|e1000e|rtl8139|VGA|bochs-display|cirrus-vga|pvpanic|pvpanic-pci|i6300esb|vmcoreinfo|vmgenid)$/,
  /^(ahci|ich9-ahci|lsi53c895a|megasas|pcie-root-port|pcie-pci-bridge|pci-bridge|i82801b11-bridge|ioh3420)$/,
  /^(x3130-upstream|xio3130-downstream|qemu-xhci|nec-usb-xhci|piix3-usb-uhci|usb-ehci|ich9-usb-[a-z0-9]+)$/,
  /^(usb-(tablet|kbd|mouse|hub)|intel-hda|ich9-intel-hda|hda-(duplex|output|micro)|AC97|intel-iommu)$/,
];
const NAME = /^[A-Za-z0-9][-\w.]*$/;
/** A value may not contain a slash, so that it cannot be a path. */
const VALUE = /^[-\w.:+ =@]*$/;
/** These keys are dropped, because they name files or things that are recreated here. */
const DROPPED = new Set([
  ...["accel", "append", "dtb", "dumpdtb", "firmware", "initrd", "kernel", "pflash0", "pflash1", "vhostfd"],
  ...["confidential-guest-support", "memory-encryption"],
]);
const AGENT = "org.qemu.guest_agent.0";

/** Throws an {@link IncompatibleMemoryFailure}. */
export function listSavedArguments(saved: SavedMachine, plan: SavedPlan): readonly string[] {
  assertCompatible(saved, plan);
  const builder = new SavedArgumentBuilder(saved, plan);
  return [
    ...listHostArguments({ ...plan, isTest: plan.networks === null, hasBridge: joinsBridge(plan.networks ?? []) }),
    ...["-accel", plan.accelerator, "-global", "migration.send-configuration=off"],
    ...saved.arguments.flatMap((argument) => builder.list(argument)),
  ];
}

function assertCompatible({ accelerator, processor, unknown, arguments: given }: SavedMachine, plan: SavedPlan): void {
  const [name] = unknown;
  if (name !== undefined) {
    throw new IncompatibleMemoryFailure(`its QEMU was started with -${name}, whose effect is unknown`);
  }
  if (accelerator !== plan.accelerator) {
    const names = { kvm: "KVM", tcg: "emulation" } as const;
    throw new IncompatibleMemoryFailure(
      `it ran with ${names[accelerator]}, but this host uses ${names[plan.accelerator]}`,
    );
  }
  if (processor !== null && processor !== plan.cpu) {
    throw new IncompatibleMemoryFailure("it used host CPU passthrough, and this host has a different CPU").withSubcode(
      "HostCpu",
    );
  }
  if (!given.some((argument) => argument.name === "nodefaults")) {
    throw new IncompatibleMemoryFailure("its QEMU was started without -nodefaults, so its device list is incomplete");
  }
}

/** A device's backend, and the property that refers to it. */
type Backend = { readonly key: "drive" | "netdev" | "chardev"; readonly id: string; readonly args: readonly string[] };

class SavedArgumentBuilder {
  readonly #saved: SavedMachine;
  readonly #plan: SavedPlan;
  #othersCount = 0;
  #nicsCount = 0;
  #hasConsole = false;
  #hasAgent = false;

  constructor(saved: SavedMachine, plan: SavedPlan) {
    this.#saved = saved;
    this.#plan = plan;
  }

  list({ name, value }: SavedArgument): readonly string[] {
    switch (name) {
      case "nodefaults":
      case "chardev":
      case "netdev":
        return []; // These are created when a device refers to them.
      case "no-acpi":
      case "no-hpet":
      case "usb":
        return [`-${name}`];
      case "machine":
        // The machine's original name may mean another version here, so the saved type is used.
        return ["-machine", encodeQemuValues({ ...sanitize(parseQemuValues(value, "type")), type: this.#saved.type })];
      case "cpu":
        return ["-cpu", this.#encodeCpu(value)];
      case "global":
        return value.startsWith("migration.")
          ? []
          : ["-global", encodeQemuValues(sanitize(parseQemuValues(value, "driver")))];
      case "serial":
      case "parallel":
        return [
          `-${name}`,
          parseQemuValues(value, "chardev")["chardev"] === "none" ? "none" : this.#claimConsole(name),
        ];
      case "object":
        return this.#listObject(sanitize(parseQemuValues(value, "qom-type")));
      case "audiodev":
        return ["-audiodev", encodeQemuValues({ driver: "none", ...sanitize(parseQemuValues(value, "id")) })];
      case "drive":
        return this.#listDrive(parseQemuValues(value, "file"));
      case "device":
        return this.#listDevice(parseQemuValues(value, "driver"));
      case "vga":
        return ["-vga", sanitize(parseQemuValues(value, "type"))["type"] ?? "std"];
      case "m":
      case "smp":
      case "numa":
      case "rtc":
        return [`-${name}`, encodeQemuValues(sanitize(parseQemuValues(value, "type")))];
      default:
        throw new IncompatibleMemoryFailure(`its QEMU was started with -${name}, which the vault does not support`);
    }
  }

  /** A model that has a name is the same everywhere, or QEMU does not start. */
  #encodeCpu(value: string): string {
    const { model = "", ...features } = sanitize(parseQemuValues(value, "model"));
    const isStrict = this.#saved.accelerator === "kvm" && this.#saved.processor === null;
    const others = encodeQemuValues({ ...features, ...(isStrict ? { enforce: "on" } : {}) });
    return others === "" ? model : `${model},${others}`;
  }

  #claimConsole(name: string): string {
    if (name !== "serial" || this.#hasConsole) {
      return "null";
    }
    this.#hasConsole = true;
    return "chardev:console";
  }

  #listObject({ "qom-type": type = "", id = "" }: QemuValues): readonly string[] {
    if (type.startsWith("memory-backend-")) {
      const block = this.#saved.ramBlocks.find((each) => each.name === id || each.name.endsWith(`/${id}`));
      return ["-object", `memory-backend-ram,id=${id},size=${block?.bytes ?? 0}`];
    }
    if (type === "iothread") {
      return ["-object", `iothread,id=${id}`];
    }
    return type.startsWith("rng-") ? ["-object", `rng-builtin,id=${id}`] : [];
  }

  /** Other drives create devices at unknown addresses. The UEFI flash comes from `listHostArguments`. */
  #listDrive({ if: kind = "ide" }: QemuValues): readonly string[] {
    if (kind !== "none" && kind !== "pflash") {
      throw new IncompatibleMemoryFailure(
        `its QEMU was started with -drive if=${kind}, not with a -device for that disk`,
      );
    }
    return [];
  }

  #listDevice({ driver = "", ...given }: QemuValues): readonly string[] {
    if (!DEVICES.some((known) => known.test(driver))) {
      throw new IncompatibleMemoryFailure(`it has the device ${driver.slice(0, 64)}, which the vault does not support`);
    }
    const values = sanitize(given);
    if ((values["romfile"] ?? "") !== "") {
      throw new IncompatibleMemoryFailure(`its ${driver} has a custom ROM, which is not available here`);
    }
    const { drive, netdev, chardev, name } = values;
    const backends: readonly (Backend | undefined)[] = [
      drive === undefined ? undefined : this.#createBlockNode(drive),
      netdev === undefined ? undefined : this.#createNetdev(),
      chardev === undefined ? undefined : this.#createChardev(chardev, driver, name),
    ];
    const created = backends.filter((each) => each !== undefined);
    const all = encodeQemuValues({ ...values, ...Object.fromEntries(created.map(({ key, id }) => [key, id])) });
    return [...created.flatMap(({ args }) => args), "-device", all === "" ? driver : `${driver},${all}`];
  }

  #createBlockNode(drive: string): Backend {
    const found = this.#saved.drives.find((each) => each.name === drive);
    const index = this.#plan.machine.disks.findIndex((disk) => disk.id === found?.disk);
    this.#othersCount += index < 0 ? 1 : 0;
    // Live snapshots address the disks by node names that are derived from their index in the description.
    const id = index < 0 ? `other${this.#othersCount}` : diskNodeOf(index);
    if (found === undefined) {
      throw new IncompatibleMemoryFailure(`its drive ${drive} is unknown`);
    }
    if (found.disk === null) {
      const node = { driver: "null-co", "node-name": id, size: found.bytes, "read-zeroes": true, "read-only": true };
      return { key: "drive", id, args: ["-blockdev", JSON.stringify(node)] };
    }
    const path = this.#plan.disks.find((disk) => disk.id === found.disk)?.path;
    if (path === undefined) {
      throw new IncompatibleMemoryFailure(`the point does not have its disk ${found.disk}`);
    }
    return {
      key: "drive",
      id,
      args: ["-blockdev", JSON.stringify(encodeDiskNode(id, path, this.#plan.keyFile !== undefined))],
    };
  }

  /**
   * A virtio NIC resumes only on a backend that supports the negotiated packet headers, such as a tap. A tap without a
   * bridge is isolated.
   */
  #createNetdev(): Backend {
    const index = this.#nicsCount;
    this.#nicsCount += 1;
    const { networks } = this.#plan;
    const id = `nic${index}`;
    const value = networks === null ? `tap,id=${id},script=no,downscript=no` : encodeNetwork(networks, index);
    return { key: "netdev", id, args: ["-netdev", value] };
  }

  #createChardev(chardev: string, driver: string, port: string | undefined): Backend {
    if (port === AGENT && !this.#hasAgent) {
      this.#hasAgent = true;
      return { key: "chardev", id: "agent", args: [] };
    }
    if (driver === "isa-serial" && !this.#hasConsole) {
      this.#hasConsole = true;
      return { key: "chardev", id: "console", args: [] };
    }
    const id = `line-${chardev}`;
    return { key: "chardev", id, args: ["-chardev", `null,id=${id}`] };
  }
}

/** Returns the values without the dropped keys. Throws if a name or a value has characters that are not allowed. */
function sanitize(values: QemuValues): QemuValues {
  const allowed = Object.entries(values).filter(([key]) => !DROPPED.has(key));
  const invalid = allowed.find(([key, value]) => !NAME.test(key) || !VALUE.test(value));
  if (invalid !== undefined) {
    throw new IncompatibleMemoryFailure(
      `its QEMU was started with ${invalid.join("=").slice(0, 128)}, which the vault does not allow`,
    ).withSubcode("ForbiddenOption");
  }
  return Object.fromEntries(allowed);
}
