/**
 * What a command consists of, and what it gets from the command line. Each is defined in its file in ../commands, with the
 * flags that only it reads. Flags that several files read are defined here, so that they have one type.
 */
import { parseDuration } from "../../../lib/duration.ts";
import { type FlagSpec, type FlagType, integerValue } from "../../../lib/flag-table.ts";

export type CompletionSource =
  "protectedVm" | "fault" | "retired" | "virtualMachine" | "namespace" | "node" | "context" | "file";

export type Flag = Omit<FlagSpec, "value"> & {
  readonly value?: string | FlagType<number>;
  /** Completion source for the flag's value: a kind of cluster object, or files. */
  readonly completes?: CompletionSource;
};
export type Flags = Readonly<Record<string, Flag>>;

export const COUNT_VALUE = integerValue(0, 999_999_999);
export const DURATION_VALUE: FlagType<number> = {
  placeholder: "DURATION",
  expected: "a duration such as 500ms, 30s or 5m",
  parse: parseDuration,
};

export const SHARED_FLAGS = {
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
  all: { help: "recover all VMs that `recovery list` shows" },
  timeout: { value: DURATION_VALUE, help: "how long to wait" },
  nodes: { value: "A,B", help: "the two nodes; the VM starts on the first", completes: "node" },
  selector: { value: "KEY=VALUE,...", short: "l", help: "label selector for eligible nodes" },
  name: { value: "NAME", help: "the name of the ProtectedVM (default: that of the VM)" },
  mode: { value: "LEVEL", help: "FaultTolerant (default) or HighAvailability" },
  force: { help: "continue even if a check fails" },
  "smoke-test": { help: "also protect a temporary VM, fail it over, verify it and delete it" },
  "dry-run": { help: "only run the checks, and print what would be created" },
  to: { value: "NODE", help: "the target node (default: the standby's)", completes: "node" },
  file: { value: "FILE", short: "f", help: "the file to write", completes: "file" },
  since: { value: DURATION_VALUE, help: "only include the last DURATION (default: all)" },
  retired: { value: "CLAIM", help: "use this retired volume instead of the VM's current ones" },
  reason: { value: "TEXT", help: "the reason to record" },
  format: { value: "FORMAT", help: "the file format (default: detected from the content)" },
  memory: { value: "SIZE", help: "the VM's memory, such as 2Gi (default: that of the OVA)" },
  cpus: { value: COUNT_VALUE, help: "the number of CPUs (default: that of the OVA, else 1)" },
  network: { value: "NAME,...", help: "the network of each NIC: a NetworkAttachmentDefinition, or pod" },
  image: { value: "IMAGE", help: "the Twinrun image for the pod that opens the volume (default: the operator's)" },
  "pull-secret": { value: "SECRET", help: "the image pull Secret for that pod, in the VM's namespace" },
  disk: { value: "DISK", multiple: true, help: "the disk's name, if there are several" },
  at: {
    value: "POINT",
    help: "the recovery point: Latest (default), a time such as 2026-01-31T08:30:00Z, or the number of a point",
  },
  "take-over": { help: "disconnect the user who has the console open" },
  port: { value: COUNT_VALUE, help: "the local port (default: any free port)" },
  for: { value: DURATION_VALUE, help: "how long to silence notifications (default 2h, at most 30d)" },
  uid: { value: "UID", help: "which VM to recover, if the vault has several of that name" },
  site: { value: "NAME", help: "the name of the other site" },
  "call-off": { help: "cancel the failback, so that the VM stays here" },
  "switch-back": { help: "return a running VM to its original node once it is protected, with a second pause" },
  help: { short: "h", help: "show the command's help" },
} as const satisfies Flags;

export const pickFlags = (...names: readonly (keyof typeof SHARED_FLAGS)[]): Flags =>
  Object.fromEntries(names.map((name) => [name, SHARED_FLAGS[name]]));

/** Every command takes these. */
export const COMMON_FLAGS = pickFlags(
  "namespace",
  "context",
  "kubeconfig",
  "request-timeout",
  "system-namespace",
  "help",
);

export const ONE_VM = { min: 1, max: 1, completes: "protectedVm" } as const;
export const SOME_VMS = { ...ONE_VM, min: 0, max: 100 } as const;

type Choice = readonly [string, ...string[]];

/** Defaults of a command that supports --wait. */
type WaitDefaults = {
  readonly isDefault: boolean;
  /** The awaited condition, worded to follow "wait until". */
  readonly until: string;
  readonly timeoutMs: number;
};

export type CommandSpec = {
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
  /** In the order of its help. */
  readonly flags: Flags;
  /** Valid values of -o. */
  readonly outputs?: Choice;
  readonly waits?: WaitDefaults;
  /** Paragraphs below the first line of its help. */
  readonly details: readonly string[];
  readonly examples: readonly { readonly line: string; readonly summary: string }[];
};

/** The names of the flags in each `Table` whose value has this type. */
type NamesOf<Table, Value> = Table extends unknown
  ? {
      [Name in keyof Table]: (Table[Name] extends { readonly value: infer Type } ? Type : undefined) extends Value
        ? Name
        : never;
    }[keyof Table]
  : never;

type GivenSwitches<Name> = Iterable<string> & { readonly has: (name: Name) => boolean };
type GivenValues<Name, Value> = Iterable<readonly [string, Value]> & {
  readonly has: (name: Name) => boolean;
  readonly get: (name: Name) => Value | undefined;
};

/** What was not given is absent. */
type GivenFlags<SwitchName, TextName, NumberName> = {
  readonly switches: GivenSwitches<SwitchName>;
  /** A switch that was given as --no-NAME. */
  readonly negated: GivenSwitches<SwitchName>;
  readonly texts: GivenValues<TextName, string>;
  /** Durations in milliseconds, and counts. */
  readonly numbers: GivenValues<NumberName, number>;
};

type GivenCommand = {
  readonly command: string;
  readonly spec: CommandSpec;
  readonly names: readonly string[];
  /** About values that are valid, but may not be what the user means. */
  readonly warnings: readonly string[];
};

export type ParsedCommandLine = GivenCommand & GivenFlags<string, string, string>;

/** The command line as a command sees it: it can read only the shared flags and those in `Own`, each as its type. */
export type Invocation<Own = never, Tables = typeof SHARED_FLAGS | Own> = GivenCommand &
  GivenFlags<NamesOf<Tables, undefined>, NamesOf<Tables, string>, NamesOf<Tables, object>>;

export const isFlagGiven = ({ switches, texts, numbers }: Invocation, name: keyof typeof SHARED_FLAGS): boolean =>
  [...switches, ...[...texts, ...numbers].map(([given]) => given)].includes(name);
