/** The command `resize` of the command table, and the flags that only it takes. */
export const RESIZE_FLAGS = {
  instancetype: { value: "NAME", help: "the new instance type, for a VM that has one" },
  "add-disk": { value: "NAME=SIZE,...", multiple: true, help: "add empty disks" },
  attach: { value: "NAME=CLAIM,...", multiple: true, help: "add existing claims as disks, with their data" },
  cd: { value: "NAME=CLAIM,...", multiple: true, help: "add existing claims as CDs, such as an imported ISO" },
  "remove-disk": { value: "NAME,...", multiple: true, help: "detach disks and CDs; their volumes are retired" },
  nic: { value: "NAME=NETWORK,...", multiple: true, help: "add network interfaces, or move them to another network" },
  "remove-nic": { value: "NAME,...", multiple: true, help: "remove network interfaces" },
  restart: { value: "WHEN", help: "now, a delay such as 8h, or a time such as 2027-01-31T02:00:00Z" },
  cancel: { help: "withdraw the pending changes and a planned restart" },
} as const;

export const RESIZE_COMMAND = {
  summary: "grow a disk online, or change CPUs, memory, disks, CDs and network interfaces",
  usage: "NAME",
  arguments: { min: 1, max: 1, completes: "protectedVm" },
  flags: [
    ...([
      "disk",
      "cpus",
      "memory",
      "instancetype",
      "add-disk",
      "attach",
      "cd",
      "remove-disk",
      "nic",
      "remove-nic",
    ] as const),
    ...(["restart", "cancel", "yes", "wait", "timeout"] as const),
  ],
  incrementalFlags: ["cpus"],
  flagHelp: {
    disk: "grow disks, each given as NAME=SIZE",
    cpus: "the new number of CPUs",
    memory: "the new size of the memory, such as 2Gi",
  },
  waits: { isDefault: true, until: "the change is made, or waits for a later restart", timeoutMs: 1_800_000 },
  details: [
    "Edits spec.hardware of the ProtectedVM. --disk NAME=SIZE expands the claims of both replicas, and grows the disk while " +
      "the VM runs. Extend the partition and file system in the guest OS afterwards.",
    "A leading + adds to the VM's present CPUs, memory or disk size. Each change is printed with its old and new value, and a " +
      "decrease asks for confirmation.",
    "All other changes take effect when the VM is next stopped or restarted, or at the time of --restart, which asks for " +
      "confirmation. If the VM does not start with the new hardware, it starts with the previous one.",
  ],
  examples: [
    { line: "resize db --disk root=200Gi", summary: "grow a disk without a restart" },
    { line: "resize db --disk root=+20GiB --cpus +2", summary: "add to what the VM has" },
    { line: "resize db --cpus 4 --memory 16Gi --restart 8h", summary: "restart the VM in eight hours with a new size" },
    { line: "resize db --add-disk logs=50Gi --restart now", summary: "add a disk at once" },
    { line: "resize db --cd tools=tools-iso --restart now", summary: "add the claim of an imported ISO as a CD" },
  ],
} as const;
