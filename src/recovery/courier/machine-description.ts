/**
 * Describes the guest-visible part of a QEMU command line. The vault needs an identical machine to resume from a memory
 * snapshot.
 */
import { encodeQemuValues, listQemuOptions, parseQemuValues, type QemuValues } from "../../lib/qemu-options.ts";
import type { SavedArgument, SavedMachine } from "../core/wire/saved-memory.ts";

/**
 * `impliedKey` is the implied key of a leading value. `keys` lists the keys sent to the vault; default: all. Paths are
 * always omitted.
 */
type ArgumentRule = { readonly as?: string; readonly impliedKey: string; readonly keys?: readonly string[] };

const ARGUMENT_RULES: Readonly<Record<string, ArgumentRule>> = {
  machine: { impliedKey: "type" },
  M: { as: "machine", impliedKey: "type" },
  cpu: { impliedKey: "model" },
  smp: { impliedKey: "cpus" },
  m: { impliedKey: "size" },
  numa: { impliedKey: "type" },
  device: { impliedKey: "driver" },
  global: { impliedKey: "driver" },
  vga: { impliedKey: "type" },
  rtc: { impliedKey: "base" },
  usb: { impliedKey: "on", keys: [] },
  nodefaults: { impliedKey: "on", keys: [] },
  "no-acpi": { impliedKey: "on", keys: [] },
  "no-hpet": { impliedKey: "on", keys: [] },
  serial: { impliedKey: "chardev", keys: ["chardev"] },
  parallel: { impliedKey: "chardev", keys: ["chardev"] },
  chardev: { impliedKey: "backend", keys: ["id"] },
  netdev: { impliedKey: "type", keys: ["id"] },
  audiodev: { impliedKey: "driver", keys: ["id"] },
  object: { impliedKey: "qom-type", keys: ["qom-type", "id"] },
  drive: { impliedKey: "file", keys: ["if", "unit", "id"] },
};

/** These arguments change nothing for a running guest, or are covered by other parts of the description. */
const IGNORED_ARGUMENTS = new Set([
  ...[
    "S",
    "accel",
    "action",
    "add-fd",
    "append",
    "blockdev",
    "boot",
    "chroot",
    "compat",
    "D",
    "d",
    "daemonize",
    "display",
  ],
  ...["enable-kvm", "fw_cfg", "incoming", "initrd", "k", "kernel", "mem-prealloc", "mon", "monitor", "msg", "name"],
  ...["no-reboot", "no-shutdown", "no-user-config", "overcommit", "pidfile", "qmp", "qmp-pretty", "run-with", "runas"],
  ...["sandbox", "smbios", "spice", "trace", "uuid", "vnc", "watchdog-action"],
]);

export type DescribedQemu = Pick<SavedMachine, "qemuVersion" | "type" | "drives" | "ramBlocks"> & {
  /** Its command line, the program first. */
  readonly command: readonly string[];
  /** The CPU of this host; see `describeHostCpu`. */
  readonly processor: string;
  /** Features of `-cpu` that QEMU has left out. The vault insists on every feature that is not turned off. */
  readonly missingCpuFeatures?: readonly string[] | undefined;
};

export function describeMachine({
  command,
  processor,
  missingCpuFeatures = [],
  ...machine
}: DescribedQemu): SavedMachine {
  const turnedOff = Object.fromEntries(missingCpuFeatures.map((name) => [name, "off"]));
  const given = listQemuOptions(command);
  const retained = given.flatMap(({ name, value }) => {
    const rule = ARGUMENT_RULES[name];
    const picked = rule && pickValues(parseQemuValues(value, rule.impliedKey), rule);
    return picked === undefined
      ? []
      : [{ name: rule?.as ?? name, value: encodeQemuValues(name === "cpu" ? { ...picked, ...turnedOff } : picked) }];
  });
  const unknown = given
    .map(({ name }) => name)
    .filter((name) => ARGUMENT_RULES[name] === undefined && !IGNORED_ARGUMENTS.has(name));
  const accelerator = given.some(enablesKvm) ? "kvm" : "tcg";
  const model = parseQemuValues(retained.findLast(({ name }) => name === "cpu")?.value ?? "", "model")["model"];
  const isHostCpu = accelerator === "kvm" && (model === "host" || model === "max");
  return { ...machine, accelerator, processor: isHostCpu ? processor : null, arguments: retained, unknown };
}

const enablesKvm = ({ name, value }: SavedArgument): boolean =>
  name === "enable-kvm" || (name === "accel" && /^(accel=)?kvm\b/.test(value)) || /\baccel=kvm\b/.test(value);

/** Leaves paths out: they are useless at another site, and private. */
function pickValues(values: QemuValues, { keys }: ArgumentRule): QemuValues {
  const isRetained = ([key, value]: readonly [string, string]): boolean =>
    !value.includes("/") && (keys?.includes(key) ?? true);
  return Object.fromEntries(Object.entries(values).filter(isRetained));
}
