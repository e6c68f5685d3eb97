/** The command `unprotect` of the command table, and the flags that only it takes. */
export const UNPROTECT_FLAGS = {
  "keep-vm": { help: "turn a VM from a template into an ordinary VirtualMachine with its disks" },
} as const;

export const UNPROTECT_COMMAND = {
  summary: "remove protection from a VM",
  usage: "NAME",
  arguments: { min: 1, max: 1, completes: "protectedVm" },
  flags: ["restart", "keep-vm", "yes", "wait", "timeout"],
  redefinedFlags: { restart: { help: "restart a running VM, so that KubeVirt can live-migrate it again" } },
  waits: { isDefault: true, until: "protection has ended", timeoutMs: 600_000 },
  details: [
    "An adopted VM gets its original spec back and keeps running. It stays tied to its node until its next restart, which " +
      "--restart does at once.",
    "A VM that was created from the ProtectedVM's own template is shut off, and the volumes that were created for it are " +
      "deleted. With --keep-vm it becomes a VirtualMachine instead, with its data, MAC addresses, firmware identity and TPM. " +
      "If it is running, that needs --restart.",
    "The operator completes the work if you interrupt the command.",
  ],
  examples: [
    { line: "unprotect web", summary: "explain the consequences, ask for confirmation, and wait" },
    { line: "unprotect web --restart", summary: "also restart the VirtualMachine" },
    { line: "unprotect db --keep-vm --restart", summary: "keep a VM from a template" },
  ],
} as const;
