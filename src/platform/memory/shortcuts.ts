/** Reads which of the shim's shortcuts are inactive, and why. Both lists mirror the enums of shim/shortcuts.h. */
import { SPEEDUPS_OFF_REASON } from "./shim-layout.ts";

const SHORTCUTS = [
  "fast checkpoints",
  "unused queue addresses",
  "unused queue sizes",
  "unused PCI queues",
  "chipset block",
  "plain arrays",
  "page thread",
  "short stop",
  "idle disks",
  "uncreated queues",
  "single log sync",
  "log view",
  "ROM watch",
  "TPM cache",
  "idle eventfds",
] as const;
export type Shortcut = (typeof SHORTCUTS)[number];

const REPORTS_OFFSET = 204;
const REPORT_BYTES = 48;
const REPORT_VERSION = "report the QEMU version";

/** The first two mean "not needed yet" and "active". */
const CAUSES: readonly ((subject: string) => string | undefined)[] = [
  () => undefined,
  () => undefined,
  () => SPEEDUPS_OFF_REASON,
  (version) =>
    `this QEMU is newer than ${version}, the newest tested version: upgrade Twinrun, or test this QEMU with the ` +
    'annotation twinrun.dev/speedups or the variable TWINRUN_SPEEDUPS set to "all"',
  (symbol) => `this QEMU does not export ${symbol}: use a QEMU that was built with modules, or ${REPORT_VERSION}`,
  (name) => `the shim does not recognize "${name}" in this build of QEMU: ${REPORT_VERSION}`,
  (name) =>
    `the self-test found a difference from QEMU's own result in ${name}: ${REPORT_VERSION} and the VM's devices`,
  () => "QEMU may not call mprotect on its own data: check its seccomp and SELinux policies",
  (resource) => `QEMU could not create a ${resource}: check its limits of memory, processes and open files`,
  () => "QEMU could not save its devices: see QEMU's log",
  () => "the device state exceeds 4 MiB: remove devices from the VM",
  () => "the shim cannot read a vCPU's current registers: QEMU's log has the cause and the fix",
];

/** `header` is the start of the shim's shared memory. Undefined if the shortcut is active. */
export function explainShortcut(header: Int32Array, shortcut: Shortcut): string | undefined {
  const at = header.byteOffset + REPORTS_OFFSET + SHORTCUTS.indexOf(shortcut) * REPORT_BYTES;
  const report = Buffer.from(header.buffer, at, REPORT_BYTES);
  // The pod can write anything here, and the text reaches terminals.
  const subject = /^[\w ./:@-]*/.exec(report.toString("latin1", 1))?.[0] ?? "";
  const explain = CAUSES[report.readUInt8(0)];
  return explain === undefined ? "the shim is of a later release: upgrade the agent" : explain(subject);
}

/** Returns one line for each cause. The shim's checkpoints are left out, because the engine has further causes for them. */
export function listInactiveShortcuts(header: Int32Array): readonly string[] {
  const byReason = Map.groupBy(SHORTCUTS.slice(1), (shortcut) => explainShortcut(header, shortcut));
  return [...byReason].flatMap(([reason, names]) => (reason === undefined ? [] : `${names.join(", ")}: ${reason}`));
}
