/**
 * Every command and flag there is, as data: parsing, help and completion are made of this, so they cannot differ.
 *
 * A flag means the same in every command that takes it. Only the defaults of --wait and --timeout differ (`waits`).
 */
import { type FlagSpec, type FlagType, integerValue } from "../../../lib/flag-table.ts";
import { parseDuration } from "../../../lib/duration.ts";

export type Choice = readonly [string, ...string[]];

export type Flag = Omit<FlagSpec, "value"> & {
  readonly value?: string | FlagType<number>;
  /** What completes the value of the flag: a kind of object to ask the cluster for, or files. */
  readonly completes?: Completes;
};
export type Completes = "protectedVm" | "fault" | "virtualMachine" | "namespace" | "node" | "context" | "file";

export const DURATION_VALUE = {
  placeholder: "DURATION",
  expected: "a duration such as 500ms, 30s or 5m",
  parse: parseDuration,
};
const COUNT_VALUE = integerValue(0, 999_999_999);

const flagTable = {
  namespace: {
    value: "NAME",
    short: "n",
    help: "the namespace (default: that of the context)",
    completes: "namespace",
  },
  "all-namespaces": { short: "A", help: "all namespaces" },
  context: { value: "NAME", help: "the context of the kubeconfig to use", completes: "context" },
  kubeconfig: { value: "FILE", help: "the kubeconfig (default: KUBECONFIG, else ~/.kube/config)", completes: "file" },
  "request-timeout": { value: DURATION_VALUE, help: "how long one request may take (default 30s; 0: no limit)" },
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
  "call-off": { help: "cancel the failback, so that the VM stays here" },
  timeout: { value: DURATION_VALUE, help: "how long to wait" },
  nodes: { value: "A,B", help: "the two nodes; the guest starts on the first", completes: "node" },
  selector: { value: "KEY=VALUE,...", short: "l", help: "labels of the nodes that may be chosen" },
  name: { value: "NAME", help: "the name of the ProtectedVM (default: that of the VM, OVA or template)" },
  "max-added-latency": { value: DURATION_VALUE, help: "the most that protection may add to an answer (default 50ms)" },
  "detection-timeout": {
    value: DURATION_VALUE,
    help: "the silence after which a side counts as lost (default 500ms; 2s in HighAvailability)",
  },
  mode: { value: "LEVEL", help: "FaultTolerant (default) or HighAvailability" },
  "allow-restart": { help: "restart a running VM once, instead of protecting it while it runs" },
  "max-pause": { value: DURATION_VALUE, help: "how long a running VM may stand still while it moves (default 300ms)" },
  force: { help: "continue although a check failed" },
  "smoke-test": { help: "also protect a temporary VM, fail it over, verify it and delete it" },
  "dry-run": { help: "only check, and print what would be made" },
  to: { value: "NODE", help: "the node that is to run the guest (default: the standby's)", completes: "node" },
  file: {
    value: "FILE",
    short: "f",
    help: 'the file to write (support-bundle: "-" is standard output)',
    completes: "file",
  },
  since: { value: DURATION_VALUE, help: "only what is of the last DURATION (default: all)" },
  tail: { value: COUNT_VALUE, help: "the most lines to take from each container (default 10000)" },
  "force-owner": {
    value: "NODE",
    help: "make this node the owner of the guest, although the quorum refuses it",
    completes: "node",
  },
  reason: { value: "TEXT", help: "why you do it; it is recorded" },
  "i-know-the-other-side-is-down": {
    help: "the other side does not run the guest and will not start it, whatever the cluster reports",
  },
  client: { help: "only the version of this program" },
  format: {
    value: "FORMAT",
    help: "the format of the file (default: import looks into the file, export goes by the end of its name)",
  },
  memory: { value: "SIZE", help: "the guest's memory, such as 2Gi (default: that of the OVA)" },
  cpus: { value: COUNT_VALUE, help: "the guest's processors (default: those of the OVA, else 1)" },
  network: { value: "NAME,...", help: "the network of each card: a NetworkAttachmentDefinition, or pod" },
  firmware: { value: "KIND", help: "bios or efi (default: that of the OVA, else bios)" },
  configuration: { value: "NAME", help: "the size to take of those that an OVF offers (default: the OVF's own)" },
  "disk-bus": {
    value: "BUS",
    help: "virtio, sata or scsi (default: that of the OVA, else virtio); sata needs no virtio drivers",
  },
  "nic-model": {
    value: "MODEL",
    help: "virtio (default) or e1000e (default for Windows in an OVA), which needs no virtio drivers",
  },
  "storage-class": { value: "NAME", help: "the class of the volumes (default: that of the cluster)" },
  size: { value: "SIZE", help: "the least size of each volume" },
  "max-size": { value: "SIZE", help: "the largest disk that is accepted (default 2Ti)" },
  template: { value: "FILE", help: "the manifest of a ProtectedVM to add the disks to", completes: "file" },
  image: { value: "IMAGE", help: "the Twinrun image for the pod that opens the volume (default: the operator's)" },
  "pull-secret": {
    value: "SECRET",
    help: "the Secret in the VM's namespace with which that pod pulls its image from a private registry",
  },
  overwrite: { help: "write the image again over volumes that an earlier import has filled" },
  "work-dir": {
    value: "DIR",
    help: "where disks are converted to raw, with room for one disk (default: a directory in TMPDIR)",
    completes: "file",
  },
  disk: { value: "NAME", help: "the disk, as the guest's spec names it; needed if there are several" },
  live: { help: "export while the guest runs; it is paused for the last part of the copy" },
  at: {
    value: "POINT",
    help: "the recovery point: Latest (default), a time such as 2026-01-31T08:30:00Z, or the number of a point",
  },
  uid: { value: "UID", help: "which VM to recover, if the vault has several of that name" },
  site: { value: "NAME", help: "the name of the other site" },
  "take-over": { help: "take it from the user who has it open" },
  "proxy-only": { help: "start no viewer, and print the port of this machine for a viewer of your own" },
  port: { value: COUNT_VALUE, help: "the port on this computer (default: any that is free)" },
  viewer: {
    value: "PROGRAM",
    help: "the VNC viewer to start (default: remote-viewer, else vncviewer)",
    completes: "file",
  },
  browser: { help: "open the browser (default); --no-browser only prints the address" },
  for: { value: DURATION_VALUE, help: "how long no notices are sent (default 2h, at most 30d)" },
  help: { short: "h", help: "show what the command does and takes" },
} as const satisfies Readonly<Record<string, Flag>>;

export type FlagName = keyof typeof flagTable;
export const FLAGS: Readonly<Record<FlagName, Flag>> = flagTable;
export const FLAG_NAMES = Object.keys(flagTable) as readonly FlagName[];

/** Every command takes these. */
export const COMMON_FLAGS = [
  ...(["namespace", "context", "kubeconfig", "request-timeout", "system-namespace", "help"] as const),
] as const satisfies readonly FlagName[];

/** What a command with --wait does where the command line does not say. */
export type Waiting = {
  readonly isDefault: boolean;
  /** What the command waits for, worded to follow "wait until". */
  readonly until: string;
  readonly timeoutMs: number;
};

export type Command = {
  /** A former name, which still works. */
  readonly alias?: string;
  readonly says: string;
  /** The arguments after the name, as the help shows them. */
  readonly takes: string;
  readonly arguments: {
    readonly min: number;
    readonly max: number;
    readonly completes?: Completes;
    /** The values that the first argument may have. */
    readonly first?: Choice;
    /** The values that the last argument may have. */
    readonly then?: Choice;
  };
  readonly flags: readonly FlagName[];
  /** What -o may be. */
  readonly outputs?: Choice;
  readonly waits?: Waiting;
  /** Paragraphs below the first line of its help. */
  readonly details: readonly string[];
  readonly examples: readonly { readonly line: string; readonly says: string }[];
};

const someProtectedVms = { min: 0, max: 100, completes: "protectedVm" } as const;
const oneProtectedVm = { min: 1, max: 1, completes: "protectedVm" } as const;
const anyProtectedVm = { min: 0, max: 1, completes: "protectedVm" } as const;
const none = { min: 0, max: 0 };

const MINUTE_MS = 60_000;

export const MAINTENANCE_STEPS = ["begin", "end", "status"] as const;

/** What can be done with recovery points; ui/cli/commands/run-recovery.ts has what each word does. */
export const RECOVERY_VERBS = ["points", "report", "test", "start", "move", "failback", "credentials"] as const;
export type RecoveryVerb = (typeof RECOVERY_VERBS)[number];

const commandTable = {
  status: {
    says: "show protected VMs and whether they would survive a loss",
    takes: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "no-headers", "watch"],
    outputs: ["table", "wide", "json", "yaml", "name"],
    details: ["READY is True when the guest runs and would survive the loss of either side right now."],
    examples: [
      { line: "status -A", says: "all protected VMs of the cluster" },
      { line: "status web -o wide --watch", says: "one protected VM with its figures, as they change" },
    ],
  },
  describe: {
    says: "show everything known about a protected VM, and its events",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: [],
    details: ["What both agents report is shown if you may read GuestPairs in the system namespace."],
    examples: [{ line: "describe web -n shop", says: "sides, conditions, figures, disks, events" }],
  },
  protect: {
    says: "protect a VirtualMachine that exists",
    takes: "VM",
    arguments: { min: 1, max: 1, completes: "virtualMachine" },
    flags: [
      ...(["nodes", "selector", "name", "mode", "max-added-latency", "detection-timeout", "allow-restart"] as const),
      ...(["max-pause", "force", "dry-run", "wait", "timeout"] as const),
    ],
    waits: { isDefault: false, until: "the VM is protected", timeoutMs: 30 * MINUTE_MS },
    details: [
      "Makes a ProtectedVM for the VM. Before that it runs the checks of doctor for the VM and prints every " +
        "obstacle with its remedy. With an obstacle nothing is made, unless --force is given.",
      "A VM that runs is protected without a restart. Its disks and memory are copied to the second node while it runs; " +
        "then it stands still for a moment and goes on there, and its first node gets the standby. --wait shows how far " +
        "the copy is, and how long the guest stood still. virtctl on the VM's name shows the standby from then on, until " +
        "a switchover brings the guest back.",
      "A VM that cannot move runs on as before, and the command says why. Repeat it with --max-pause if the guest changes " +
        "its memory too fast, or with --allow-restart. Both also change a ProtectedVM that was refused or still copies; " +
        "--nodes may be left out then. Without them a migration that has failed is tried again.",
    ],
    examples: [
      {
        line: "protect web --nodes node-a,node-b --wait",
        says: "protect a VM on two nodes, and wait until it is protected",
      },
      { line: "protect web --max-pause 2s --wait", says: "try again with a longer pause, after a refusal" },
      { line: "protect web --selector rack=1 --dry-run > web.yaml", says: "only check, and keep the manifest for Git" },
    ],
  },
  unprotect: {
    says: "end the protection of a VM",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["yes", "wait", "timeout"],
    waits: { isDefault: true, until: "protection has ended", timeoutMs: 10 * MINUTE_MS },
    details: [
      "A VM that existed before is given back as it was and runs on. A guest that was made from the ProtectedVM's " +
        "own template exists only under protection: it is shut off, and the volumes that were made for it are " +
        "deleted.",
    ],
    examples: [{ line: "unprotect web", says: "tells what will happen, asks, and waits" }],
  },
  switchover: {
    says: "let the standby run the guest, without a gap for clients",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["to", "wait", "timeout"],
    waits: { isDefault: true, until: "the guest has changed sides", timeoutMs: 5 * MINUTE_MS },
    details: [
      "A planned change of sides, for example before maintenance. It is refused while the standby is not in sync, " +
        "while clients could not reach the guest on the other node, and while the quorum does not answer.",
    ],
    examples: [{ line: "switchover web --to node-b", says: "move the guest before node-a is taken down" }],
  },
  failover: {
    says: "kill the primary and let the standby take over, as after a fault",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["yes", "force-owner", "reason", "i-know-the-other-side-is-down", "wait", "timeout"],
    waits: { isDefault: true, until: "the guest has changed sides", timeoutMs: 5 * MINUTE_MS },
    details: [
      "For drills, and for a primary that is sick but not dead. The primary's QEMU is killed, and the standby goes " +
        "on from the last acknowledged checkpoint. Use switchover if the primary still works.",
      "--force-owner is for a site or a quorum that is lost for good, when nothing else starts the guest any more. " +
        "The node owns the guest from then on: it goes on from the state that it has, or boots the guest from its " +
        "disks. If the other side runs the guest too, clients see both guests. The command is therefore refused while " +
        "the other side's node or agent is there, unless you add --i-know-the-other-side-is-down. Who did it, when " +
        "and why is kept in the quorum's record, in the annotation twinrun.dev/last-override, in an event and in the " +
        "agent's log.",
      "--force-owner also ends the wait of a guest that stands still in the switch of its first protection. Name the " +
        "node that it ran on, and it goes on there unprotected; name the node that it was moving to, and it goes on there.",
    ],
    examples: [
      { line: "failover web", says: "asks you to type the name first" },
      {
        line: 'failover web --force-owner node-b --reason "site A burnt down"',
        says: "site A is lost for good; asks you to type the name first",
      },
    ],
  },
  resync: {
    says: "copy the whole guest to the standby again",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["yes"],
    details: [
      "Normally Twinrun copies what has changed where both sides know it, and compares the rest by hashes. This " +
        "command copies every block and page, in case you trust neither. The guest runs on, unprotected meanwhile; " +
        "spec.checkpoint.resyncMiBPerSecond limits the pace.",
    ],
    examples: [{ line: "resync web", says: "tells what will happen, and asks" }],
  },
  verify: {
    says: "compare the standby with the guest while the guest runs",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["wait", "timeout"],
    waits: { isDefault: true, until: "the result is there", timeoutMs: 24 * 60 * MINUTE_MS },
    details: [
      "Hashes of all memory and disks are compared between both sides, taken at the same checkpoints. In " +
        "HighAvailability the standby has no copy of the memory, so only the disks are compared. It takes a fifth of " +
        "a processor at most, and the guest stays protected.",
      "What differs is copied again at once, compared once more, and recorded as a fault of the standby's node; the " +
        "exit status is then 1. spec.checkpoint.verifyEvery repeats the comparison on a schedule.",
    ],
    examples: [
      { line: "verify web", says: "compare, and wait for the result" },
      { line: "verify web --no-wait", says: "return at once; `describe web` shows the result later" },
    ],
  },
  maintenance: {
    says: "empty a node so that it can be switched off, and let it work again",
    takes: "NODE begin|end|status",
    arguments: { min: 2, max: 2, completes: "node", then: MAINTENANCE_STEPS },
    flags: ["reason", "yes", "wait", "timeout", "output"],
    outputs: ["table", "json", "yaml"],
    waits: { isDefault: true, until: "the node may be switched off, or works again", timeoutMs: 30 * MINUTE_MS },
    details: [
      "begin marks the node and cordons it. The operator hands the guests that run there over to their standbys, " +
        "one after the other, and gives standbys another node where placement allows one. The command returns when " +
        "the node may be switched off, because no guest would lose anything. It is refused while another node is in " +
        "maintenance, while the only whole copy of a guest is on this node, while clients could not reach a guest on " +
        "its other node, and while the quorum does not answer.",
      "end removes the mark and uncordons the node, unless it was cordoned before. The command returns when every " +
        "guest with a side on the node is protected again. begin and end need the right to change nodes.",
    ],
    examples: [
      { line: 'maintenance node-a begin --reason "kernel update"', says: "wait until the node may be switched off" },
      { line: "maintenance node-a status", says: "which guests are on the node, and what each waits for" },
      { line: "maintenance node-a end", says: "when the node is back" },
    ],
  },
  recovery: {
    says: "show recovery points, test them, and start guests from them after the loss of a site",
    takes: "points NAME | report [NAME...] | test GUEST | start GUEST | move GUEST | failback NAME | credentials",
    arguments: { min: 1, max: 100, first: RECOVERY_VERBS, completes: "protectedVm" },
    flags: [
      ...(["all-namespaces", "since", "output", "no-headers"] as const),
      ...(["at", "uid", "reason", "nodes", "selector", "name", "mode", "site", "call-off", "dry-run", "yes"] as const),
      ...(["wait", "timeout"] as const),
    ],
    outputs: ["table", "csv", "json", "yaml"],
    waits: { isDefault: true, until: "the guest runs, has returned, or its test is over", timeoutMs: 120 * MINUTE_MS },
    details: [
      "At the site that sends recovery points:",
      "points lists the newest recovery points of a protected VM, as the vault told them within the last minutes. The " +
        "vault may have more.",
      "report says for how much of the time the newest point was as new as the DRPolicy wants, how often and for how " +
        "long it was not, and how old it became. It has what this cluster saw: NOT KNOWN is the time in which nobody " +
        "looked or the guest did not run, and of each guest the latest 32 lapses are kept. LAST TEST is the latest test " +
        "of a listed point.",
      "In the cluster of the site that has the vault (on a computer without Kubernetes ask `twinrun vault`, which has the " +
        "same verbs; GUEST is NAME or NAMESPACE/NAME at the site that the guest comes from):",
      "test boots the guest from a recovery point in a network that leads nowhere, says whether it came up, and removes it " +
        "again. The exit status is 0 only if its readiness probe or the agent in the guest has answered. With --no-wait the " +
        "guest stays until you delete its ProtectedVM.",
      "start makes the guest run here from now on, and protects it. What it wrote after the recovery point is not in it. " +
        "Its former site is superseded, and the vault keeps your name and the reason.",
      "move does the same with a guest that still runs at its site, and nothing of it is lost: its disks are copied while it " +
        "runs there, then it is stopped, and what it has written meanwhile follows.",
      "failback (alias: return) sends a guest that was started or moved here back to its former site, with all that it has written. Only the " +
        "difference crosses the line, most of it while the guest runs; here it stays stopped, and nothing is deleted. The " +
        "failback continues without the command, which follows it when it is repeated. --call-off keeps the guest here, until its " +
        "former site has everything.",
      "credentials prints the manifest of a Secret, with which the site that --site names sends its recovery points here.",
    ],
    examples: [
      { line: "recovery points web", says: "from which moments web could be started again" },
      { line: "recovery report -A --since 90d -o csv", says: "the last three months, for a spreadsheet" },
      { line: "recovery test web -n shop", says: "would the newest recovery point boot?" },
      { line: 'recovery start shop/web --reason "hamburg burnt down"', says: "asks you to type the name first" },
      { line: 'recovery move shop/web --reason "new switches"', says: "before planned work at the other site" },
      { line: "recovery failback web -n shop", says: "when that site is back" },
      { line: "recovery credentials --site hamburg > hamburg.yaml", says: "for kubectl apply at hamburg" },
    ],
  },
  import: {
    says: "make a protected VM of disk images (qcow2, vmdk, raw), an OVA or an OVF",
    takes: "FILE...",
    arguments: { min: 1, max: 8, completes: "file" },
    flags: [
      ...(["name", "nodes", "memory", "cpus", "network", "firmware", "disk-bus", "nic-model", "template"] as const),
      ...(["storage-class", "size", "max-size", "format", "image", "pull-secret", "work-dir", "overwrite"] as const),
      ...(["dry-run", "wait", "timeout"] as const),
      "configuration",
    ],
    waits: { isDefault: false, until: "the VM is protected", timeoutMs: 30 * MINUTE_MS },
    details: [
      "Each file becomes a volume, in the order given; the guest boots from the first. What a file says about " +
        "itself is not trusted: a file is refused if it names other files, is cut off, is too large or is packed " +
        "beyond reason. Images other than raw need room for one disk in --work-dir, and qemu-img on this machine, " +
        "which runs under limits. The checksums of an OVA are verified. The files of an OVF lie beside it.",
      "The cluster is asked first whether it would take the guest, then the files are read, and then they are copied.",
      "You may interrupt an import at any time: the same command goes on with what has not arrived. The volumes " +
        "are plain claims. The data goes through the API server to a pod on the first node, which " +
        "runs Twinrun's image and writes it.",
      "The volumes stay when the ProtectedVM is deleted. If an earlier import of the same image has filled a " +
        "volume, it is used as it is, with everything that its guest wrote; --overwrite writes the image over it.",
    ],
    examples: [
      { line: "import web.ova --nodes node-a,node-b --network lan", says: "a machine as its OVF describes it" },
      {
        line: "import disk.qcow2 --name web --nodes node-a,node-b --memory 2Gi --dry-run",
        says: "only look at the image, and print what would be made",
      },
    ],
  },
  export: {
    says: "write a protected VM's disk to a file (raw, qcow2, vmdk) or all of them to an OVA",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["file", "format", "disk", "live", "image", "pull-secret", "yes"],
    details: [
      "The guest must be shut down, so that the disk is as the guest left it. With --live the guest may run: the " +
        "disk is copied meanwhile, then the guest is paused, what has changed is copied again, and the guest goes on. " +
        "The file is what a loss of power would leave. The pause lasts as long as it takes to read the disk from end " +
        "to end.",
      "You may interrupt an export at any time: the same command goes on with what has not arrived.",
    ],
    examples: [
      { line: "export web -f web.qcow2", says: "the only disk of a guest that was shut down" },
      { line: "export web --disk data --live -f data.raw", says: "one of several disks, while the guest runs" },
    ],
  },
  events: {
    says: "show what happened to protected VMs",
    takes: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "no-headers", "watch"],
    outputs: ["table", "json", "yaml"],
    details: ["Events of the ProtectedVMs, of their VirtualMachineInstances and of their GuestPairs, oldest first."],
    examples: [{ line: "events web -w", says: "past events, then each new one" }],
  },
  faults: {
    says: "show the faults of protected VMs, and clear isolated components",
    takes: "[NAME...] | clear NAME [COMPONENT]",
    arguments: { min: 0, max: 100, completes: "fault" },
    flags: ["all-namespaces", "output", "no-headers", "yes", "wait", "timeout"],
    outputs: ["table", "wide", "json", "yaml"],
    waits: { isDefault: true, until: "the operator has cleared the fault", timeoutMs: 5 * MINUTE_MS },
    details: [
      "Shows what failed, where, how often and since when, what was done about it, and what you should do. A " +
        "component that is OutOfService does not work now; one that is InService works again. An Isolated component " +
        "has failed so often within an hour (spec.failover.isolateAfterFaults) that no new copy of the guest is made " +
        "there until you clear it, even if it works again.",
      "clear says that a component can be relied on again. COMPONENT is a component of the table, such as " +
        "disk/system, or a NODE, or NODE/COMPONENT. Without it, everything that failed of the VM is cleared.",
    ],
    examples: [
      { line: "faults -A", says: "all protected VMs; -o wide shows the remedy beside each fault" },
      { line: "faults clear web node-a/host", says: "after node-a got its new power supply" },
    ],
  },
  slow: {
    says: "show how the services of guests answer, and why they are slow",
    takes: "[NAME]",
    arguments: anyProtectedVm,
    flags: ["all-namespaces", "output", "no-headers"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Without NAME it lists the guests that have probes in spec.monitoring, the worst first, and draws what depends on what.",
      "With NAME it shows each probe, how many of the extra milliseconds each layer explains, what changed when the slowdown " +
        "began, and what helps. For a guest without probes it shows the lines to add.",
    ],
    examples: [
      { line: "slow -A", says: "is anything slow?" },
      { line: "slow orders -n shop", says: "where the time of orders goes, and what to do" },
    ],
  },
  advise: {
    says: "say whether a guest needs other processors, another node or another mode",
    takes: "[NAME]",
    arguments: anyProtectedVm,
    flags: ["all-namespaces", "output"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Changes nothing. It goes by what a guest with probes has used on at least 14 days, and names one step at a time, with " +
        "its evidence and with what it costs protection. Fewer processors are advised only after two quiet month-ends.",
    ],
    examples: [{ line: "advise orders -n shop", says: "the next step for orders" }],
  },
  incidents: {
    says: "show the watchdog's incidents, and acknowledge them",
    takes: "[ack INCIDENT]",
    arguments: { min: 0, max: 2 },
    flags: ["output", "for"],
    outputs: ["table", "json", "yaml"],
    details: [
      "Shows the incidents that are open, what was done and what you should do, and those that were over within a day. " +
        "Needs the chart's watchdog, and the right to run a command in its pod (create on pods/exec).",
      "ack makes a silence in Alertmanager: nobody gets notices of the incident for a while, not even that it goes on. " +
        "It may be given before planned work, too.",
    ],
    examples: [
      { line: "incidents", says: "what is open now" },
      { line: "incidents ack node/node-a --for 2h", says: "you are seeing to it" },
    ],
  },
  notify: {
    says: "send a test message the whole way to people",
    takes: "test",
    arguments: { min: 1, max: 1, first: ["test"] },
    flags: [],
    details: ["The message is marked critical, so that it goes the way of the gravest notices."],
    examples: [{ line: "notify test", says: "does somebody get it?" }],
  },
  doctor: {
    says: "check the cluster, the nodes and each protected VM, and say how to mend what is wrong",
    takes: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "output", "smoke-test", "nodes", "selector", "network", "timeout"],
    outputs: ["table", "wide", "json", "yaml"],
    waits: { isDefault: true, until: "a step of the smoke test is done", timeoutMs: 2 * MINUTE_MS },
    details: [
      "Changes nothing, except with --smoke-test. Without -n and NAME it checks the protected VMs of all namespaces. In a group where " +
        "something is wrong, the table leaves out what is well; -o wide shows every check.",
      "--smoke-test creates a VM of 64 MiB in the namespace, and deletes it also after a failure or Ctrl-C. --nodes, " +
        "--selector and --network apply to this VM (default: any two nodes, the pod network), and --timeout to each step.",
    ],
    examples: [
      { line: "doctor", says: "check everything; the exit status is 1 when something must be mended" },
      { line: "doctor --smoke-test --nodes node-a,node-b", says: "also test a real failover between these nodes" },
      {
        line: "doctor -o json | jq '.findings[] | select(.level == \"failure\")'",
        says: "failures only, for a script",
      },
    ],
  },
  vnc: {
    alias: "screen",
    says: "open the screen of a guest in a VNC viewer",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["take-over", "proxy-only", "port", "viewer"],
    details: [
      "Shows the side that runs the guest. When the guest changes sides, the viewer is started again by itself. You " +
        "need only the right to get protectedvms/screen in the API group subresources.twinrun.dev.",
      "If somebody else has the screen open, the command says who, and ends; --take-over takes the screen from that user.",
    ],
    examples: [
      { line: "vnc web", says: "opens remote-viewer or vncviewer" },
      {
        line: "vnc web --proxy-only --port 5901",
        says: "for a viewer of your own, which connects to 127.0.0.1::5901",
      },
    ],
  },
  serial: {
    says: "connect this terminal to the serial line of a guest",
    takes: "NAME",
    arguments: oneProtectedVm,
    flags: ["take-over"],
    details: [
      "Press Ctrl+] to leave. The connection stays when the guest changes sides. You need only the right to get " +
        "protectedvms/serial in the API group subresources.twinrun.dev.",
    ],
    examples: [{ line: "serial web", says: "press Enter if the guest shows nothing" }],
  },
  console: {
    says: "open the web console on this computer",
    takes: "",
    arguments: none,
    flags: ["port", "browser"],
    details: [
      "Shows every machine, node and fault of the clusters in your kubeconfig, and does what you may do with kubectl. " +
        "Your credentials stay in this process. Only this computer can connect. It runs until you press Ctrl+C.",
    ],
    examples: [
      { line: "console", says: "open it in the browser" },
      {
        line: "console --no-browser --port 8123",
        says: "on a computer that you reach with ssh -L 8123:127.0.0.1:8123",
      },
    ],
  },
  "support-bundle": {
    alias: "logs",
    says: "write a support bundle: objects, events, logs and node facts",
    takes: "[NAME...]",
    arguments: someProtectedVms,
    flags: ["all-namespaces", "file", "since", "tail"],
    details: [
      "Writes a tar archive for the person who helps you. Secrets are never read. Passwords, tokens, keys, " +
        "cloud-init data and the environment of containers are removed from everything else. Look through the archive " +
        "all the same before you send it.",
    ],
    examples: [
      {
        line: "support-bundle --since 2h -f twinrun.tar",
        says: "a support bundle with the logs of the last two hours",
      },
    ],
  },
  completion: {
    says: "print the completion script of a shell",
    takes: "bash|zsh|fish",
    arguments: { min: 1, max: 1 },
    flags: [],
    details: [
      "When you type `kubectl twinrun`, kubectl asks the program kubectl_complete-twinrun, which is installed " +
        "beside this program; kubectl's own completion must be on. The script that this command prints is for calling " +
        "kubectl-twinrun directly.",
    ],
    examples: [
      { line: "completion bash > /etc/bash_completion.d/kubectl-twinrun", says: "install completion for every user" },
    ],
  },
  version: {
    says: "show the versions of this program, Twinrun, KubeVirt and Kubernetes",
    takes: "",
    arguments: none,
    flags: ["client", "output"],
    outputs: ["table", "json", "yaml"],
    details: [],
    examples: [{ line: "version --client", says: "without asking a cluster" }],
  },
  help: {
    says: "show this text, or the help of a command",
    takes: "[COMMAND]",
    arguments: { min: 0, max: 1 },
    flags: [],
    details: [],
    examples: [],
  },
} as const satisfies Readonly<Record<string, Command>>;

export type CommandName = keyof typeof commandTable;
export const COMMANDS: Readonly<Record<CommandName, Command>> = commandTable;
export const COMMAND_NAMES = Object.keys(commandTable) as readonly CommandName[];

export const resolveCommandName = (word = ""): CommandName | undefined =>
  COMMAND_NAMES.find((name) => name === word || COMMANDS[name].alias === word);

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];

/** All flags of a command; its own come first. */
export const listFlags = (command: CommandName): readonly FlagName[] => [...COMMANDS[command].flags, ...COMMON_FLAGS];
