/** The command `retired` of the command table. */
export const RETIRED_COMMAND = {
  summary: "show the retired volumes of protected VMs, and release them",
  usage: "[NAME...] | release NAME CLAIM...",
  arguments: { min: 0, max: 300, completes: "retired" },
  flags: ["all-namespaces", "output", "no-headers", "yes", "wait", "timeout"],
  outputs: ["table", "json", "yaml"],
  waits: { isDefault: true, until: "the volumes are released", timeoutMs: 300_000 },
  details: [
    "A retired volume has data of a VM, but no replica uses it: a detached disk, a replica that may have writes that " +
      "the primary lacks, or the previous standby while its successor is being copied. Only the last kind is deleted " +
      "automatically. To use the data, pass the claim to `export --retired` or `failover --force-owner --retired`.",
    "release deletes the claims with their data. A claim that you created is not deleted, but may be overwritten.",
  ],
  examples: [
    { line: "retired -A", summary: "all retired volumes of the cluster" },
    { line: "retired release web data-3f9a1c", summary: "shows what is lost, and asks you to type the VM's name" },
  ],
} as const;
