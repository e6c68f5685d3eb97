/** The command `vault` of the command table, and the flags that only it has. */
export const CHART_VAULT_SUBCOMMANDS = [
  "status",
  "points",
  "report",
  "verify",
  "test",
  "export",
  "remove",
  "confirm",
  "stop",
] as const;

export const CHART_VAULT_FLAGS = {
  group: { help: "treat VM as the name of a consistency group" },
  "allow-damaged": { help: "use a point even if it is damaged" },
  "give-back": { help: "allow the source site to run the VM again" },
} as const;

export const CHART_VAULT_COMMAND = {
  summary: "inspect and maintain this cluster's vault",
  usage: `${CHART_VAULT_SUBCOMMANDS.join("|")} [VM]`,
  arguments: { min: 1, max: 2, first: CHART_VAULT_SUBCOMMANDS },
  flags: ["output", "at", "group", "since", "disk", "file", "allow-damaged", "give-back", "force", "yes"],
  outputs: ["table", "json", "csv"],
  flagHelp: {
    since: "the period of the report (default 90d)",
    force:
      "remove even locked points, snapshots and the record of a failover, or give back a VM that this cluster has started",
  },
  details: [
    "VM is NAMESPACE/NAME at its source site. The Role twinrun-vault-viewer in Twinrun's namespace allows status, points and " +
      "report, and twinrun-vault-admin allows all subcommands. For a standalone vault, run `twinrun vault` on its host.",
    "status shows the age of each VM's newest point, and exits with status 1 if points are late, damaged or refused. points " +
      "lists all points. report covers the last 90 days, or --since. verify reads all points and lists the damaged ones. test " +
      "boots a point in the vault's pod. export writes a disk of a point to a local raw image.",
    "remove deletes a VM's points. It is refused while the VM is replicated or its points are being read. Locked points, " +
      "snapshots and the record of a failover are deleted only with --force.",
    "After the vault was restored from a backup, confirm puts its record of a failover back into effect. stop --give-back ends " +
      "a failover, so that the source site runs the VM with its old data; add --force once the VM is off in this cluster.",
  ],
  examples: [
    { line: "vault status", summary: "are all VMs within their RPO?" },
    { line: "vault export shop/web --at 812 -f web.raw", summary: "the only disk of point 812" },
    { line: "vault remove shop/old", summary: "after the VM was deleted at its site" },
  ],
} as const;
