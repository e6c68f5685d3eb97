/**
 * Table of all commands and flags. Parsing, help and completion derive from it, so they stay consistent.
 *
 * A command can word the help of a shared flag itself (`flagHelp`), and has its own defaults of --wait and --timeout (`waits`).
 */
import { type FlagSpec, type FlagType, integerValue } from "../../../lib/flag-table.ts";
import { RESIZE_COMMAND, RESIZE_FLAGS } from "./resize-command.ts";
import { UNPROTECT_COMMAND, UNPROTECT_FLAGS } from "./unprotect-command.ts";
import { DURATION_VALUE } from "./duration-flag.ts";
import { RETIRED_COMMAND } from "./retired-command.ts";
import { INSTALL_COMMAND, INSTALL_FLAGS } from "./install-command.ts";
import { JOIN_COMMANDS } from "./join-commands.ts";
import { POWER_COMMANDS } from "./power-commands.ts";
import { SERVER_COMMANDS } from "./server-commands.ts";
import { CHART_VAULT_COMMAND, CHART_VAULT_FLAGS } from "./vault-commands.ts";

export type Choice = readonly [string, ...string[]];

export type Flag = Omit<FlagSpec, "value"> & {
  readonly value?: string | FlagType<number>;
  /** Completion source for the flag's value: a kind of cluster object, or files. */
  readonly completes?: CompletionSource;
};
export type CompletionSource =
  "protectedVm" | "fault" | "retired" | "virtualMachine" | "namespace" | "node" | "context" | "file";

const COUNT_VALUE = integerValue(0, 999_999_999);

const flagTable = {
  namespace: {
    value: "NAME",
    short: "n",
    help: "the namespace (default: the context's namespace)",
    completes: "namespace",
  },
  "all-namespaces": { short: "A", help: "all namespaces" },
  context: { value: "NAME", help: "the kubeconfig context to use", completes: "context" },
  kubeconfig: { value: "FILE", help: "the kubeconfig (default: KUBECONFIG, else ~/.kube/config)", completes: "file" },
  "request-timeout": { value: DURATION_VALUE, help: "timeout of a single request (default 30s; 0: no limit)" },
  "system-namespace": {
    value: "NAME",
    completes: "namespace",
    help: "where Twinrun is installed (default: TWINRUN_NAMESPACE, else twinrun)",
  },
  output: { value: "FORMAT", short: "o", help: "output format" },
  "no-headers": { help: "print a table without its header line" },
  watch: { short: "w", help: "keep running and show every change" },
  yes: { short: "y", help: "do not ask for confirmation" },
  wait: { help: "wait until the work is done" },
  list: { help: "list the VM's snapshots" },
  delete: { help: "delete the snapshot" },
  all: { help: "recover all VMs that `recovery list` shows" },
  "call-off": { help: "cancel the failback, so that the VM stays here" },
  timeout: { value: DURATION_VALUE, help: "how long to wait" },
  nodes: { value: "A,B", help: "the two nodes; the VM starts on the first", completes: "node" },
  "preferred-node": { value: "NODE", help: "the node that the VM returns to whenever it can", completes: "node" },
  selector: { value: "KEY=VALUE,...", short: "l", help: "label selector for eligible nodes" },
  name: { value: "NAME", help: "the name of the ProtectedVM (default: that of the VM)" },
  "max-added-latency": { value: DURATION_VALUE, help: "the maximum latency that protection may add (default 50ms)" },
  "detection-timeout": {
    value: DURATION_VALUE,
    help:
      "how long a replica may be unresponsive before it is considered lost; " +
      "turns off host probes (default 500ms; 2s in HighAvailability)",
  },
  mode: { value: "LEVEL", help: "FaultTolerant (default) or HighAvailability" },
  "allow-restart": { help: "restart a running VM once, instead of protecting it while it runs" },
  "allow-masquerade": { help: "change a bridge binding on the pod network to masquerade while the VM is protected" },
  "max-pause": { value: DURATION_VALUE, help: "the maximum pause of a running VM while it migrates (default 300ms)" },
  "keep-stopped": { help: "leave a stopped VM stopped, instead of starting it" },
  "switch-back": { help: "return a running VM to its original node once it is protected, with a second pause" },
  force: { help: "continue even if a check fails" },
  "smoke-test": { help: "also protect a temporary VM, fail it over, verify it and delete it" },
  "dry-run": { help: "only run the checks, and print what would be created" },
  to: { value: "NODE", help: "the target node (default: the standby's)", completes: "node" },
  file: {
    value: "FILE",
    short: "f",
    help: "the file to write",
    completes: "file",
  },
  since: { value: DURATION_VALUE, help: "only include the last DURATION (default: all)" },
  tail: { value: COUNT_VALUE, help: "the maximum number of log lines per container (default 10000)" },
  "force-owner": {
    value: "NODE",
    help: "make this node the VM's owner, overriding the quorum",
    completes: "node",
  },
  retired: { value: "CLAIM", help: "use this retired volume instead of the VM's current ones" },
  reason: { value: "TEXT", help: "the reason to record" },
  "i-know-the-other-side-is-down": {
    help: "confirm that the other replica is not running the VM and will not start it, whatever the cluster reports",
  },
  client: { help: "show only the client version" },
  format: { value: "FORMAT", help: "the file format (default: detected from the content)" },
  memory: { value: "SIZE", help: "the VM's memory, such as 2Gi (default: that of the OVA)" },
  cpus: { value: COUNT_VALUE, help: "the number of CPUs (default: that of the OVA, else 1)" },
  network: { value: "NAME,...", help: "the network of each NIC: a NetworkAttachmentDefinition, or pod" },
  firmware: { value: "KIND", help: "bios or efi (default: that of the OVA, else what the first disk needs)" },
  configuration: { value: "NAME", help: "the OVF deployment option to use (default: the OVF's default)" },
  "disk-bus": {
    value: "BUS",
    help: "virtio, sata or scsi (default: that of the OVA, else sata for Windows, else virtio); sata needs no virtio drivers",
  },
  "nic-model": {
    value: "MODEL",
    help: "virtio (default) or e1000e (default for Windows), which needs no virtio drivers",
  },
  "storage-class": { value: "NAME", help: "the storage class of the volumes (default: the cluster's default)" },
  size: { value: "SIZE", help: "the minimum size of each volume" },
  "max-size": { value: "SIZE", help: "the maximum disk size (default 2Ti)" },
  template: { value: "FILE", help: "the manifest of a ProtectedVM to add the disks to", completes: "file" },
  image: { value: "IMAGE", help: "the Twinrun image for the pod that opens the volume (default: the operator's)" },
  "pull-secret": {
    value: "SECRET",
    help: "the image pull Secret for that pod, in the VM's namespace",
  },
  "keep-identity": { help: "keep the MAC addresses and the firmware UUID that the OVF has" },
  overwrite: { help: "overwrite volumes that an earlier import has populated" },
  "work-dir": {
    value: "DIR",
    help: "where disks are converted to raw, with space for one disk (default: a directory in TMPDIR)",
    completes: "file",
  },
  disk: { value: "DISK", multiple: true, help: "the disk's name, if there are several" },
  "to-claim": { value: "CLAIM", help: "restore one disk into this new claim, and leave the VM as it is" },
  ...RESIZE_FLAGS,
  ...UNPROTECT_FLAGS,
  live: { help: "export while the VM runs; it is paused for the last part of the copy" },
  at: {
    value: "POINT",
    help: "the recovery point: Latest (default), a time such as 2026-01-31T08:30:00Z, or the number of a point",
  },
  uid: { value: "UID", help: "which VM to recover, if the vault has several of that name" },
  site: { value: "NAME", help: "the name of the other site" },
  ...CHART_VAULT_FLAGS,
  ...INSTALL_FLAGS,
  "take-over": { help: "disconnect the user who has the console open" },
  "proxy-only": { help: "do not start a viewer; print the local port for your own viewer" },
  port: { value: COUNT_VALUE, help: "the local port (default: any free port)" },
  viewer: {
    value: "PROGRAM",
    help: "the VNC viewer to start (default: remote-viewer, else vncviewer)",
    completes: "file",
  },
  browser: { help: "open the browser (default); --no-browser only prints the address" },
  for: { value: DURATION_VALUE, help: "how long to silence notifications (default 2h, at most 30d)" },
  help: { short: "h", help: "show the command's help" },
} as const satisfies Readonly<Record<string, Flag>>;

export type FlagName = keyof typeof flagTable;
export const FLAGS: Readonly<Record<FlagName, Flag>> = flagTable;
export const FLAG_NAMES = Object.keys(flagTable) as readonly FlagName[];

export const isDurationFlag = (name: FlagName): boolean => FLAGS[name].value === DURATION_VALUE;

/** Every command takes these. */
export const COMMON_FLAGS = [
  ...(["namespace", "context", "kubeconfig", "request-timeout", "system-namespace", "help"] as const),
] as const satisfies readonly FlagName[];

/** Defaults of a command that supports --wait. */
export type WaitDefaults = {
  readonly isDefault: boolean;
  /** The awaited condition, worded to follow "wait until". */
  readonly until: string;
  readonly timeoutMs: number;
};

export type Command = {
  /** A former name, which still works. */
  readonly alias?: string;
  readonly summary: string;
  /** The arguments after the name, as the help shows them. */
  readonly usage: string;
  readonly arguments: {
    readonly min: number;
    readonly max: number;
    readonly completes?: CompletionSource;
    /** The values that the first argument may have. */
    readonly first?: Choice;
    /** The values that the last argument may have. */
    readonly last?: Choice;
  };
  readonly flags: readonly FlagName[];
  /** Numeric flags that may begin with `+`. The command gets them as text. */
  readonly incrementalFlags?: readonly FlagName[];
  /** Flags that have another type for other commands. */
  readonly redefinedFlags?: Readonly<Partial<Record<FlagName, Flag>>>;
  /** The help of flags that mean something more specific in this command. */
  readonly flagHelp?: Readonly<Partial<Record<FlagName, string>>>;
  /** Valid values of -o. */
  readonly outputs?: Choice;
  readonly waits?: WaitDefaults;
  /** Paragraphs below the first line of its help. */
  readonly details: readonly string[];
  readonly examples: readonly { readonly line: string; readonly summary: string }[];
};

const someProtectedVms = { min: 0, max: 100, completes: "protectedVm" } as const;
const oneProtectedVm = { min: 1, max: 1, completes: "protectedVm" } as const;
const anyProtectedVm = { min: 0, max: 1, completes: "protectedVm" } as const;
const none = { min: 0, max: 0 };

const MINUTE_MS = 60_000;

export const MAINTENANCE_SUBCOMMANDS = ["begin", "end", "status"] as const;

/** Subcommands of `recovery`, dispatched in ui/cli/commands/run-recovery.ts. */
export const RECOVERY_SUBCOMMANDS = [
  "points",
  "report",
  "list",
  "test",
  "start",
  "move",
  "failback",
  "credentials",
] as const;
export type RecoverySubcommand = (typeof RECOVERY_SUBCOMMANDS)[number];

const commandTable = {
  status: {
    summary: "show protected VMs and whether they would survive a node failure",
    usage: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "no-headers", "watch"],
    outputs: ["table", "wide", "json", "yaml", "name"],
    details: ["READY is True when the VM is running and would survive the loss of either replica right now."],
    examples: [
      { line: "status -A", summary: "all protected VMs of the cluster" },
      { line: "status web -o wide --watch", summary: "watch one protected VM and its metrics" },
    ],
  },
  describe: {
    summary: "show the details and events of a protected VM",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: [],
    details: ["Includes both agents' reports if you have permission to read GuestPairs in the system namespace."],
    examples: [{ line: "describe web -n shop", summary: "replicas, conditions, metrics, disks, events" }],
  },
  protect: {
    summary: "protect an existing VirtualMachine",
    usage: "VM",
    arguments: { min: 1, max: 1, completes: "virtualMachine" },
    flags: [
      ...(["nodes", "selector", "name", "mode", "max-added-latency", "detection-timeout", "allow-restart"] as const),
      ...([
        "allow-masquerade",
        "preferred-node",
        "max-pause",
        "switch-back",
        "keep-stopped",
        "force",
        "dry-run",
        "wait",
        "timeout",
      ] as const),
    ],
    waits: { isDefault: false, until: "the VM is protected", timeoutMs: 30 * MINUTE_MS },
    details: [
      "Creates a ProtectedVM for the VM. It first runs doctor's checks for the VM and prints every " +
        "problem with its fix. If a check fails, nothing is created unless you pass --force.",
      "If exactly two nodes are eligible, they are used. Otherwise pass --nodes or --selector.",
      "A stopped VM is started, unless you pass --keep-stopped. That flag has no effect on a running VM.",
      "A running VM is protected without a restart. Its disks and memory are copied to the second node while it runs; " +
        "then it pauses briefly and resumes there, and its original node gets the standby. --wait shows the progress " +
        "and the length of the pause. From then on, KubeVirt shows the standby under the VM's name, until " +
        "a switchover brings the VM back. That follows automatically, unless you pass --no-switch-back. With the chart " +
        "value `guests.switchBack=false` it needs --switch-back, and --wait offers it in a terminal.",
      "A VM that cannot migrate keeps running, and the command reports why. Repeat it with --max-pause if the VM dirties " +
        "its memory too fast, or with --allow-restart. Both also update a ProtectedVM that was refused or is still copying; " +
        "--nodes is optional then. Without either flag, a failed migration is retried.",
    ],
    examples: [
      {
        line: "protect web --nodes node-a,node-b --wait",
        summary: "protect a VM on two nodes, and wait until it is protected",
      },
      { line: "protect web", summary: "in a cluster with two eligible nodes" },
      { line: "protect web --max-pause 2s --wait", summary: "try again with a longer pause, after a refusal" },
      {
        line: "protect web --selector rack=1 --dry-run > web.yaml",
        summary: "only check, and keep the manifest for Git",
      },
    ],
  },
  unprotect: UNPROTECT_COMMAND,
  ...POWER_COMMANDS,
  switchover: {
    summary: "move the VM to its standby, with a brief pause for clients",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["to", "wait", "timeout"],
    waits: { isDefault: true, until: "the switchover is complete", timeoutMs: 5 * MINUTE_MS },
    details: [
      "A planned swap of primary and standby, for example before maintenance. It is refused while the standby is not in sync, " +
        "while clients could not reach the VM on the other node, and while the quorum is unreachable.",
    ],
    examples: [{ line: "switchover web --to node-b", summary: "move the VM before node-a is taken down" }],
  },
  failover: {
    summary: "fail a VM over as after a fault, or start it after its server is lost",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["yes", "force-owner", "retired", "reason", "i-know-the-other-side-is-down", "wait", "timeout"],
    waits: { isDefault: true, until: "the failover is complete", timeoutMs: 5 * MINUTE_MS },
    details: [
      "Use it for drills, or for a primary that is degraded but still running. The primary's QEMU is killed, and the standby " +
        "resumes from the last acknowledged checkpoint. Use switchover if the primary still works.",
      "Use --force-owner as a last resort, when a server, a site or the quorum is permanently lost and the VM cannot start. " +
        "See docs/troubleshooting/server-failed.md. " +
        "The node becomes the VM's owner: it resumes from the state that it has, or boots the VM from its " +
        "disks. If the other replica also runs the VM, the result is split brain. The command is therefore refused while " +
        "the other replica's node or agent is up, unless both agents report a conflict, or you add " +
        "--i-know-the-other-side-is-down. The user, time " +
        "and reason are stored in the quorum's record, in the annotation twinrun.dev/last-override, in an event and in the " +
        "agent's log.",
      "A replica whose content is Empty or Inconsistent is refused. With --retired, the VM boots from the former replica " +
        "that this retired volume belongs to. Volumes that may have newer writes are retired, not overwritten.",
      "--force-owner also resumes a VM that is stuck in the Switch phase of live protection. Name the " +
        "source node to resume it there unprotected, or the target node to resume it there.",
    ],
    examples: [
      { line: "failover web", summary: "asks you to type the name first" },
      {
        line: 'failover web --force-owner node-b --reason "node-a is destroyed"',
        summary: "node-a is permanently lost; asks you to type the name first",
      },
    ],
  },
  resync: {
    summary: "force a full resync of the standby",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["yes"],
    details: [
      "A normal resync copies the changes that both replicas have tracked, and compares the rest by hash. This " +
        "command copies every block and page instead. The VM keeps running, but is unprotected until the resync ends; " +
        "spec.checkpoint.resyncMiBPerSecond limits the rate. If the replicas' disks differ, it keeps the primary's data.",
    ],
    examples: [{ line: "resync web", summary: "explain the consequences and ask for confirmation" }],
  },
  resize: RESIZE_COMMAND,
  verify: {
    summary: "compare the standby with the primary while the VM runs",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["wait", "timeout"],
    waits: { isDefault: true, until: "the result is available", timeoutMs: 24 * 60 * MINUTE_MS },
    details: [
      "Compares hashes of both replicas' memory and disks, taken at the same checkpoints. In " +
        "HighAvailability the standby has no copy of the memory, so only the disks are compared. It uses a fifth of " +
        "a CPU at most, and the VM stays protected.",
      "Differences give exit status 1. Memory is recopied, compared again, and recorded as a fault of the standby's node. " +
        "Disks that differ stay as they are, because either may be damaged, and DisksHealthy tells you " +
        "how to choose. The comparison also runs every 7 days; see spec.checkpoint.verifyEvery.",
    ],
    examples: [
      { line: "verify web", summary: "compare, and wait for the result" },
      { line: "verify web --no-wait", summary: "return at once; `describe web` shows the result later" },
    ],
  },
  maintenance: {
    summary: "evacuate a node so that it can be powered off, and return it to service",
    usage: "NODE begin|end|status",
    arguments: { min: 2, max: 2, completes: "node", last: MAINTENANCE_SUBCOMMANDS },
    flags: ["reason", "yes", "wait", "timeout", "output"],
    outputs: ["table", "json", "yaml"],
    waits: { isDefault: true, until: "the node can be powered off, or is back in service", timeoutMs: 30 * MINUTE_MS },
    details: [
      "begin annotates and cordons the node. The operator switches the VMs that run there over to their standbys, " +
        "one at a time, and moves standbys to other nodes where placement allows. The command returns when " +
        "the node can be powered off without data loss. It is refused while another node is in " +
        "maintenance, while the only complete copy of a VM is on this node, while clients could not reach a VM on " +
        "its other node, while the quorum is unreachable, and while the quorum or a degraded control plane needs the node.",
      "end removes the annotation and uncordons the node, unless it was cordoned before. The command returns when every " +
        "VM with a replica on the node is protected again. begin and end need permission to patch nodes.",
    ],
    examples: [
      { line: 'maintenance node-a begin --reason "kernel update"', summary: "wait until the node can be powered off" },
      { line: "maintenance node-a status", summary: "which VMs are on the node, and what each waits for" },
      { line: "maintenance node-a end", summary: "when the node is back" },
    ],
  },
  ...SERVER_COMMANDS,
  snapshot: {
    summary: "take, list or delete named recovery points of a VM",
    usage: "NAME [SNAPSHOT]",
    arguments: { min: 1, max: 2, completes: "protectedVm" },
    flags: ["list", "delete", "output", "no-headers", "yes", "wait", "timeout"],
    outputs: ["table", "json", "yaml"],
    waits: { isDefault: true, until: "the vault has confirmed it", timeoutMs: 30 * MINUTE_MS },
    details: [
      "A snapshot is a recovery point of the VM's disks that the vault retains until you delete it. The VM keeps " +
        "running and stays protected. The default name contains the current time.",
      "A VM without a DRPolicy needs the chart value snapshots.enabled. Its first snapshot copies all disks, and sets " +
        "spec.disasterRecovery.",
    ],
    examples: [
      { line: "snapshot web before-patch", summary: "returns when the vault has stored it" },
      { line: "snapshot web --list", summary: "also shows the progress of a restore" },
      { line: "snapshot web before-patch --delete", summary: "when you no longer need it" },
    ],
  },
  restore: {
    summary: "roll a VM's disks back to a snapshot or recovery point, or copy one into a new claim",
    usage: "NAME SNAPSHOT|POINT|TIME",
    arguments: { min: 2, max: 2, completes: "protectedVm" },
    flags: ["to-claim", "disk", "yes", "wait", "timeout"],
    flagHelp: { disk: "with --to-claim: the disk to restore (default: the first)" },
    waits: { isDefault: true, until: "the VM or the claim is restored", timeoutMs: 120 * MINUTE_MS },
    details: [
      "The VM is shut down, and its present disks are saved as a snapshot. Then the blocks that differ are copied from " +
        "the vault, and the VM boots. A stopped VM stays stopped. A vault at another site must allow restores.",
      "With --to-claim the VM runs on unchanged, and one disk is copied from this cluster's vault: --disk, or the first.",
    ],
    examples: [
      { line: "restore web before-patch", summary: "asks you to type the VM's name first" },
      {
        line: "restore web 14:05",
        summary: "the last point before this local time; also 2h (ago), or 2027-01-31T08:30Z",
      },
      { line: "restore web before-patch --to-claim web-old", summary: "to get single files back" },
      { line: "restore web 812", summary: "a point that `recovery points web` lists" },
    ],
  },
  retired: RETIRED_COMMAND,
  recovery: {
    summary: "show recovery points, test them, and start VMs from them after the loss of a site",
    usage:
      "points NAME | report [NAME...] | list | test GUEST | start GUEST | move GUEST | failback NAME | credentials",
    arguments: { min: 1, max: 100, first: RECOVERY_SUBCOMMANDS, completes: "protectedVm" },
    flags: [
      ...(["all-namespaces", "since", "output", "no-headers"] as const),
      ...(["at", "uid", "reason", "nodes", "selector", "name", "mode", "site", "call-off", "dry-run", "yes"] as const),
      ...(["all", "wait", "timeout"] as const),
    ],
    outputs: ["table", "csv", "json", "yaml"],
    flagHelp: { name: "the name of the new ProtectedVM, or with credentials that of the Secret" },
    waits: {
      isDefault: true,
      until: "the VM is running, or the failback or test is complete",
      timeoutMs: 120 * MINUTE_MS,
    },
    details: [
      "At the site that sends recovery points:",
      "points lists the latest recovery points of a protected VM, as reported by the vault in the last few minutes. The " +
        "vault may have more.",
      "report shows the share of time in which the DRPolicy's RPO was met, the number and duration of " +
        "violations, and the worst age. It covers what this cluster observed: NOT KNOWN is the time without " +
        "observations or in which the VM was not running. The latest 32 violations per VM are retained. LAST TEST is the latest test " +
        "of a listed point.",
      "In the cluster at the vault's site (on a host without Kubernetes use `twinrun vault`, which has the " +
        "same subcommands; `GUEST` is the VM's NAME or NAMESPACE/NAME at its source site):",
      "list shows the VMs in the vault in their start order, and start --all recovers them together. Both work only in a " +
        "cluster, on one namespace or with -A on all. If the vault serves several sites, select one with --site.",
      "test boots the VM from a recovery point in an isolated network, reports whether it came up, and removes " +
        "it. The exit status is 0 only if its readiness probe or guest agent responded. With --no-wait the " +
        "VM stays until you delete its ProtectedVM.",
      "start runs and protects the VM at this site. Data written after the recovery point is lost. " +
        "The source site is superseded, and the vault records your name and the reason.",
      "move does the same without data loss, for a VM that still runs at its source site: its disks are copied while it " +
        "runs, then it is stopped and the remaining changes are copied.",
      "failback (alias: return) sends a VM that was started or moved here back to its source site, with all its data. Only the " +
        "changes cross the WAN link, mostly while the VM runs. The local copy stays stopped, and nothing is deleted. The " +
        "failback continues in the background; repeat the command to follow it. --call-off cancels it, unless the " +
        "source site already has all data.",
      "credentials prints the manifest of a Secret with which the site named by --site authenticates to this vault.",
    ],
    examples: [
      { line: "recovery points web", summary: "list the recovery points of web" },
      { line: "recovery report -A --since 90d -o csv", summary: "the last three months, for a spreadsheet" },
      { line: "recovery test web -n shop", summary: "would the newest recovery point boot?" },
      { line: 'recovery start shop/web --reason "hamburg burnt down"', summary: "asks you to type the name first" },
      { line: 'recovery start --all -A --reason "flood"', summary: "all VMs of the lost site" },
      { line: 'recovery move shop/web --reason "new switches"', summary: "before planned work at the other site" },
      { line: "recovery failback web -n shop", summary: "when that site is back" },
      { line: "recovery credentials --site hamburg > hamburg.yaml", summary: "for kubectl apply at hamburg" },
    ],
  },
  import: {
    summary: "create a protected VM from disk images (qcow2, VMDK, VHD, VHDX, raw), an OVA or an OVF",
    usage: "FILE...",
    arguments: { min: 1, max: 8, completes: "file" },
    flags: [
      ...(["name", "nodes", "memory", "cpus", "network", "firmware", "disk-bus", "nic-model", "template"] as const),
      ...(["storage-class", "size", "max-size", "format", "image", "pull-secret", "work-dir", "overwrite"] as const),
      ...(["dry-run", "wait", "timeout"] as const),
      ...(["configuration", "keep-identity"] as const),
    ],
    flagHelp: { name: "the name of the ProtectedVM (default: that of the OVA or template)" },
    waits: { isDefault: false, until: "the VM is protected", timeoutMs: 30 * MINUTE_MS },
    details: [
      "An ISO is uploaded into the volume --name, for use as a CD; no VM is created.",
      "Each file becomes a volume, in the order given; the VM boots from the first. Image metadata " +
        "is not trusted: a file is rejected if it refers to other files, is truncated, is too large or has an excessive " +
        "compression ratio. Formats other than raw need space for one disk in --work-dir, and a local qemu-img, " +
        "which runs with resource limits. The checksums of an OVA are verified. An OVF's files must be in its directory.",
      "The command first checks that the cluster would accept the VM, then reads the files, and then copies them.",
      "You can interrupt an import at any time: repeat the command to resume it. The volumes " +
        "are plain PVCs. The data goes through the API server to a pod on the first node, which " +
        "runs Twinrun's image and writes it.",
      "The volumes stay when the ProtectedVM is deleted. If an earlier import of the same image has populated a " +
        "volume, it is used as it is, with everything that its VM wrote; --overwrite writes the image over it.",
    ],
    examples: [
      { line: "import web.ova --nodes node-a,node-b --network lan", summary: "a VM as its OVF describes it" },
      {
        line: "import disk.qcow2 --name web --nodes node-a,node-b --memory 2Gi --dry-run",
        summary: "only inspect the image, and print what would be created",
      },
    ],
  },
  export: {
    summary: "write a protected VM's disk to a file (raw, qcow2, vmdk) or all of them to an OVA",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["file", "format", "disk", "retired", "live", "image", "pull-secret", "yes"],
    flagHelp: { format: "the file format (default: that of the file's extension)" },
    details: [
      "The VM must be shut down, so that the disk is consistent. With --live the VM may keep running: the " +
        "disk is copied, then the VM is paused, the changes are copied, and the VM resumes. " +
        "The file is crash-consistent. The pause lasts as long as it takes to read the disk from end " +
        "to end.",
      "--retired exports a volume that `retired` lists, or as an OVA all volumes of its former replica. The VM is not paused.",
      "You can interrupt an export at any time: repeat the command to resume it.",
    ],
    examples: [
      { line: "export web -f web.qcow2", summary: "the only disk of a VM that was shut down" },
      { line: "export web --disk data --live -f data.raw", summary: "one of several disks, while the VM runs" },
    ],
  },
  vault: CHART_VAULT_COMMAND,
  ...JOIN_COMMANDS,
  events: {
    summary: "show the events of protected VMs",
    usage: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "no-headers", "watch"],
    outputs: ["table", "json", "yaml"],
    details: ["Events of the ProtectedVMs, of their VirtualMachineInstances and of their GuestPairs, oldest first."],
    examples: [{ line: "events web -w", summary: "past events, then each new one" }],
  },
  faults: {
    summary: "show the faults of protected VMs, and clear isolated components",
    usage: "[NAME...] | clear NAME [COMPONENT] | clear -A NODE",
    arguments: { min: 0, max: 100, completes: "fault" },
    flags: ["all-namespaces", "output", "no-headers", "yes", "wait", "timeout"],
    outputs: ["table", "wide", "json", "yaml"],
    waits: { isDefault: true, until: "the operator has cleared the fault", timeoutMs: 5 * MINUTE_MS },
    details: [
      "Shows what failed, where, how often and since when, what was done about it, and what you should do. A " +
        "component that is OutOfService is still faulty; one that is InService has recovered. An Isolated component " +
        "has failed so often within an hour (spec.failover.isolateAfterFaults) that no new replica is created " +
        "there until you clear it, even if it works again.",
      "clear returns a component to service. COMPONENT is a component from the table, such as " +
        "disk/system, or a NODE, or NODE/COMPONENT. Without it, all of the VM's faults are cleared. " +
        "With -A, it clears a NODE or NODE/COMPONENT for all VMs.",
    ],
    examples: [
      { line: "faults -A", summary: "all protected VMs; -o wide shows the remedy beside each fault" },
      { line: "faults clear web node-a/host", summary: "after node-a got its new power supply" },
      { line: "faults clear -A node-a", summary: "everything on node-a, for all of its VMs" },
    ],
  },
  slow: {
    summary: "show the response times of VMs' services, and why they are slow",
    usage: "[NAME]",
    arguments: anyProtectedVm,
    flags: ["all-namespaces", "output", "no-headers"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Without NAME it lists the VMs that have probes in spec.monitoring, worst first, and draws their dependencies.",
      "With NAME it shows each probe, how many of the extra milliseconds each layer explains, what changed when the slowdown " +
        "began, and what helps. For a VM without probes it shows the lines to add.",
    ],
    examples: [
      { line: "slow -A", summary: "is anything slow?" },
      { line: "slow orders -n shop", summary: "the latency breakdown of orders, and what to do" },
    ],
  },
  advise: {
    summary: "recommend changes to a VM's CPUs, node or mode",
    usage: "[NAME]",
    arguments: anyProtectedVm,
    flags: ["all-namespaces", "output"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Changes nothing. It needs at least 14 days of usage data from a VM with probes, and recommends one step at a time, with " +
        "the evidence and the impact on protection. Fewer CPUs are recommended only after two quiet month-ends.",
    ],
    examples: [{ line: "advise orders -n shop", summary: "the next step for orders" }],
  },
  incidents: {
    summary: "show the watchdog's incidents, and acknowledge them",
    usage: "[ack INCIDENT]",
    arguments: { min: 0, max: 2 },
    flags: ["output", "for"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Shows open incidents, with what was done and what you should do, and those resolved in the last day. " +
        "Needs the chart's watchdog, and permission to run a command in its pod (create on pods/exec).",
      "ack creates a silence in Alertmanager, which suppresses notifications and reminders for the incident. " +
        "You can also use it before planned work.",
    ],
    examples: [
      { line: "incidents", summary: "what is open now" },
      { line: "incidents ack node/node-a --for 2h", summary: "silence it while you work on it" },
    ],
  },
  notify: {
    summary: "send an end-to-end test notification",
    usage: "test",
    arguments: { min: 1, max: 1, first: ["test"] },
    flags: [],
    details: ["The test alert is critical, so it takes the route of real critical alerts."],
    examples: [{ line: "notify test", summary: "check that notifications arrive" }],
  },
  install: INSTALL_COMMAND,
  doctor: {
    summary: "check the cluster, the nodes and each protected VM, and suggest fixes",
    usage: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "smoke-test", "nodes", "selector", "network", "timeout"],
    flagHelp: {
      nodes: "with --smoke-test: the two nodes of its VM",
      selector: "with --smoke-test: label selector for the nodes of its VM",
      network: "with --smoke-test: the network of its VM, which is a NetworkAttachmentDefinition or pod",
    },
    outputs: ["table", "wide", "json", "yaml"],
    waits: { isDefault: true, until: "a step of the smoke test is done", timeoutMs: 2 * MINUTE_MS },
    details: [
      "Changes nothing, except with --smoke-test. Without -n and NAME it checks the protected VMs of all namespaces. In a group where " +
        "something is wrong, the table omits passed checks; -o wide shows every check.",
      "The notes RollbackBlocked list what to do before a rollback to the previous release.",
      "--smoke-test creates a VM of 64 MiB in the namespace, and deletes it also after a failure or Ctrl-C. --nodes, " +
        "--selector and --network apply to this VM (default: any two nodes, the pod network), and --timeout to each step.",
    ],
    examples: [
      { line: "doctor", summary: "check everything; the exit status is 1 if a check fails" },
      { line: "doctor --smoke-test --nodes node-a,node-b", summary: "also test a real failover between these nodes" },
      {
        line: "doctor -o json | jq '.findings[] | select(.level == \"failure\")'",
        summary: "failures only, for a script",
      },
    ],
  },
  vnc: {
    alias: "screen",
    summary: "open a VM's VNC console in a viewer",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["take-over", "proxy-only", "port", "viewer"],
    details: [
      "Connects to the primary. After a failover or switchover, the viewer restarts automatically. You " +
        "need only permission to get `protectedvms/screen` in the API group subresources.twinrun.dev.",
      "If another user has the VNC console open, the command names that user and exits; --take-over disconnects them.",
    ],
    examples: [
      { line: "vnc web", summary: "opens remote-viewer or vncviewer" },
      {
        line: "vnc web --proxy-only --port 5901",
        summary: "for a viewer of your own, which connects to 127.0.0.1::5901",
      },
    ],
  },
  serial: {
    summary: "connect this terminal to a VM's serial console",
    usage: "NAME",
    arguments: oneProtectedVm,
    flags: ["take-over"],
    details: [
      "Press Ctrl+] to exit. The connection survives a failover or switchover. You need only permission to get " +
        "protectedvms/serial in the API group subresources.twinrun.dev.",
    ],
    examples: [{ line: "serial web", summary: "press Enter if the VM shows nothing" }],
  },
  console: {
    summary: "open the web console locally",
    usage: "",
    arguments: none,
    flags: ["port", "browser"],
    details: [
      "Shows every VM, node and fault of the clusters in your kubeconfig, with the same permissions as kubectl. " +
        "Your credentials stay in this process. Only this host can connect. It runs until you press Ctrl+C.",
    ],
    examples: [
      { line: "console", summary: "open it in the browser" },
      {
        line: "console --no-browser --port 8123",
        summary: "on a host that you reach with ssh -L 8123:127.0.0.1:8123",
      },
    ],
  },
  "support-bundle": {
    alias: "logs",
    summary: "write a support bundle: objects, events, logs and node facts",
    usage: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "file", "since", "tail"],
    flagHelp: { file: 'the file to write; "-" is standard output' },
    details: [
      "Writes a tar archive for troubleshooting. Secrets are never read. Passwords, tokens, keys, " +
        "cloud-init data and the environment of containers are removed from everything else. Review the archive " +
        "before you share it.",
    ],
    examples: [
      {
        line: "support-bundle --since 2h -f twinrun.tar",
        summary: "a support bundle with the logs of the last two hours",
      },
    ],
  },
  completion: {
    summary: "print the completion script of a shell",
    usage: "bash|zsh|fish",
    arguments: { min: 1, max: 1 },
    flags: [],
    details: [
      "When you type `kubectl twinrun`, kubectl calls the program kubectl_complete-twinrun, which is installed " +
        "beside this program; kubectl's own completion must be on. The script that this command prints is for calling " +
        "kubectl-twinrun directly.",
    ],
    examples: [
      {
        line: "completion bash > /etc/bash_completion.d/kubectl-twinrun",
        summary: "install completion for every user",
      },
    ],
  },
  version: {
    summary: "show the versions of this program, Twinrun, KubeVirt and Kubernetes",
    usage: "",
    arguments: none,
    flags: ["client", "output"],
    outputs: ["table", "json", "yaml"],
    details: [],
    examples: [{ line: "version --client", summary: "without contacting a cluster" }],
  },
  help: {
    summary: "show this text, or the help of a command",
    usage: "[COMMAND]",
    arguments: { min: 0, max: 1 },
    flags: [],
    details: [],
    examples: [],
  },
} as const satisfies Readonly<Record<string, Command>>;

export type CommandName = keyof typeof commandTable;
export const COMMANDS: Readonly<Record<CommandName, Command>> = commandTable;
export const COMMAND_NAMES = Object.keys(commandTable) as readonly CommandName[];

export const resolveFlags = (command: CommandName | undefined): typeof FLAGS => ({
  ...FLAGS,
  ...(command === undefined ? {} : COMMANDS[command].redefinedFlags),
});

export const resolveCommandName = (word = ""): CommandName | undefined =>
  COMMAND_NAMES.find((name) => name === word || COMMANDS[name].alias === word);

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];

/** All flags of a command; its own come first. */
export const listFlags = (command: CommandName): readonly FlagName[] => [...COMMANDS[command].flags, ...COMMON_FLAGS];
