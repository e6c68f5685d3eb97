/**
 * Shell completion.
 *
 * Uses Cobra's protocol, as kubectl does with plugins (it runs kubectl_complete-twinrun with the words after `kubectl
 * twinrun`): one candidate per line, followed by a tab and a description, and a last line `:N` with the shell
 * directive.
 */
import {
  COMMAND_NAMES,
  COMMANDS,
  type CommandName,
  listFlags,
  resolveCommandName,
  ALL_FLAGS,
} from "./command-table.ts";
import { SHELLS } from "./commands/completion.ts";
import type { CompletionSource } from "./shell/command.ts";
import { describeFlag } from "./help.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kinds } from "./shell/session.ts";
import { listContexts, openCluster } from "./shell/connection.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { CLEAR_SUBCOMMAND } from "./commands/faults.ts";
import { RELEASE_SUBCOMMAND } from "./commands/retired.ts";
import { listRetired } from "../../cluster/core/objects/retired-views.ts";

type Suggestion = { readonly word: string; readonly description?: string };

/** Static candidates, or the lookup that yields them. */
export type CompletionPlan =
  | { readonly tag: "words"; readonly candidates: readonly Suggestion[] }
  | {
      readonly tag: "lookup";
      readonly source: Exclude<CompletionSource, "file">;
      readonly prefix: string;
      readonly flags: GivenFlags;
      /** The preceding arguments, if the current one depends on them. */
      readonly given?: readonly string[];
    }
  | { readonly tag: "files" };

/** The cluster and namespace selected on the command line. */
type GivenFlags = Readonly<Partial<Record<"namespace" | "context" | "kubeconfig", string>>>;

/** The last word is the one that is being typed; it may be empty. */
export function planCompletion(words: readonly string[]): CompletionPlan {
  // Bash splits `--flag=value` at the equals sign.
  const typed = words.filter((word) => word !== "=");
  const current = typed.at(-1) ?? "";
  const before = typed.slice(0, -1);
  const flags = findGivenFlags(before);
  const [, joinedName, joinedValue] = /^--([a-z-]+)=(.*)$/.exec(current) ?? [];
  if (joinedName !== undefined && joinedValue !== undefined) {
    return planValue(joinedName, joinedValue, { flags, before });
  }
  const name = findFlag(before.at(-1));
  if (takesValue(name)) {
    return planValue(name, current, { flags, before });
  }
  return current.startsWith("-") ? planFlag(before, current) : planArgument(before, current, flags);
}

type CompletionContext = { readonly flags: GivenFlags; readonly before: readonly string[] };

const takesValue = (name: string): boolean => ALL_FLAGS[name]?.value !== undefined;
/** Returns the flag's name, or "" if the word is not a flag. */
const findFlag = (word = ""): string => /^--([a-z-]+)$/.exec(word)?.[1] ?? findShort(word) ?? "";
const findShort = (word: string): string | undefined =>
  Object.keys(ALL_FLAGS).find((name) => word === `-${ALL_FLAGS[name]?.short ?? ""}`);

function planValue(name: string, current: string, { flags, before }: CompletionContext): CompletionPlan {
  const command = findCommand(before);
  if (name === "output" && command !== undefined) {
    return choose(COMMANDS[command].outputs ?? [], current);
  }
  return planLookup(ALL_FLAGS[name]?.completes, current, flags);
}

function planLookup(source: CompletionSource | undefined, current: string, flags: GivenFlags): CompletionPlan {
  if (source === undefined) {
    return { tag: "words", candidates: [] };
  }
  return source === "file" ? { tag: "files" } : { tag: "lookup", source, prefix: current, flags };
}

function planFlag(before: readonly string[], current: string): CompletionPlan {
  const command = findCommand(before) ?? "help";
  const flags = Object.keys(listFlags(command)).map((name) => ({
    word: `--${name}`,
    description: describeFlag(command, name),
  }));
  const canSkipWait = COMMANDS[command].waits?.isDefault === true && "wait" in COMMANDS[command].flags;
  const noWait = canSkipWait ? [{ word: "--no-wait", description: "return at once" }] : [];
  return { tag: "words", candidates: [...flags, ...noWait].filter(({ word }) => word.startsWith(current)) };
}

function planArgument(before: readonly string[], current: string, flags: GivenFlags): CompletionPlan {
  const command = findCommand(before);
  if (command === undefined || command === "help") {
    const candidates = COMMAND_NAMES.map((name) => ({ word: name, description: COMMANDS[name].summary }));
    return { tag: "words", candidates: candidates.filter(({ word }) => word.startsWith(current)) };
  }
  if (command === "completion") {
    return choose(SHELLS, current);
  }
  const { max, completes } = COMMANDS[command].arguments;
  const given = listPositionals(before).slice(1);
  const words = findChoices(command, given.length);
  if (words !== undefined) {
    return choose(words, current);
  }
  const plan = given.length < max ? planLookup(completes, current, flags) : { tag: "words" as const, candidates: [] };
  return plan.tag === "lookup" && (plan.source === "fault" || plan.source === "retired") ? { ...plan, given } : plan;
}

/** Returns the fixed choices for the argument at this position, if it has any. */
function findChoices(command: CommandName, givenCount: number): readonly string[] | undefined {
  const { max, first, last } = COMMANDS[command].arguments;
  return (givenCount === 0 ? first : undefined) ?? (givenCount === max - 1 ? last : undefined);
}

const choose = (words: readonly string[], current: string): CompletionPlan => ({
  tag: "words",
  candidates: words.filter((word) => word.startsWith(current)).map((word) => ({ word })),
});

const findCommand = (words: readonly string[]): CommandName | undefined =>
  resolveCommandName(listPositionals(words)[0]);

/** Words that are neither flags nor their values. */
function listPositionals(words: readonly string[]): readonly string[] {
  return words.filter((word, index) => {
    return !word.startsWith("-") && !takesValue(findFlag(words[index - 1]));
  });
}

function findGivenFlags(words: readonly string[]): GivenFlags {
  const names = ["namespace", "context", "kubeconfig"] as const;
  return Object.fromEntries(
    names.flatMap((name) => {
      const joined = words.find((word) => word.startsWith(`--${name}=`))?.slice(name.length + 3);
      const short = ALL_FLAGS[name]?.short;
      const at = words.findIndex((word) => word === `--${name}` || (short !== undefined && word === `-${short}`));
      const value = joined ?? (at < 0 ? undefined : words[at + 1]);
      return value === undefined ? [] : [[name, value] as const];
    }),
  );
}

/** A list such as `node-a,no` is completed after its last comma. */
export function completeNames(names: readonly string[], prefix: string): readonly Suggestion[] {
  const comma = prefix.lastIndexOf(",") + 1;
  const [done, current] = [prefix.slice(0, comma), prefix.slice(comma)];
  const taken = done.split(",");
  return names
    .filter((name) => name.startsWith(current) && !taken.includes(name))
    .map((name) => ({ word: `${done}${name}` }));
}

/** The last line is a directive for the shell: `:4` offers only these candidates, `:0` offers file names. */
export function formatCandidates(candidates: readonly Suggestion[] | "files"): readonly string[] {
  if (candidates === "files") {
    return [":0"];
  }
  return [
    ...candidates.map(({ word, description }) => (description === undefined ? word : `${word}\t${description}`)),
    ":4",
  ];
}

/** Short, because the user is waiting at the prompt. */
const TIMEOUT_MS = 2_000;

/** Errors only shorten the list of candidates, because a shell cannot show them. */
export async function runComplete(
  words: readonly string[],
  environment: NodeJS.ProcessEnv,
): Promise<readonly string[]> {
  const plan = planCompletion(words);
  if (plan.tag === "files") {
    return formatCandidates("files");
  }
  return formatCandidates(
    plan.tag === "words" ? plan.candidates : await lookUpNames(plan, environment).catch(() => []),
  );
}

type Lookup = Extract<CompletionPlan, { tag: "lookup" }>;

async function lookUpNames(lookup: Lookup, environment: NodeJS.ProcessEnv): Promise<readonly Suggestion[]> {
  const { source, prefix, flags } = lookup;
  if (source === "context") {
    return completeNames(await listContexts(flags, environment), prefix);
  }
  const cluster = openCluster(flags, environment);
  try {
    const names =
      source === "fault" || source === "retired"
        ? await listSubcommandArguments(cluster, source, lookup)
        : await listNames(cluster, source, flags.namespace);
    return completeNames(names, prefix);
  } finally {
    cluster.close();
  }
}

async function listNames(
  cluster: Cluster,
  source: Exclude<Lookup["source"], "context" | "fault" | "retired">,
  given: string | undefined,
): Promise<readonly string[]> {
  const namespaced = { protectedVm: kinds.protectedVm, virtualMachine: kinds.virtualMachine } as const;
  const kind = { ...namespaced, namespace: kinds.namespace, node: kinds.node }[source];
  const namespace = kind.namespaced ? (given ?? (await cluster.readOwnNamespace()) ?? "default") : undefined;
  const { items } = await cluster.list(kind, { namespace }, { timeoutMs: TIMEOUT_MS });
  return items.map(({ metadata }) => metadata.name);
}

/** Commands of the form `[NAME...] | SUBCOMMAND NAME ITEM...`. */
const SUBCOMMANDS = {
  fault: {
    word: CLEAR_SUBCOMMAND,
    itemsMax: 1,
    list: ({ status }: ProtectedVmView) => (status?.faults ?? []).map(({ node, component }) => `${node}/${component}`),
  },
  retired: {
    word: RELEASE_SUBCOMMAND,
    itemsMax: Infinity,
    list: (vm: ProtectedVmView) => listRetired(vm).map(({ claim }) => claim),
  },
} as const;

/** The first word is a protected VM or the subcommand; after the subcommand comes a VM, and then its items. */
async function listSubcommandArguments(
  cluster: Cluster,
  source: keyof typeof SUBCOMMANDS,
  { flags, given = [] }: Lookup,
): Promise<readonly string[]> {
  const { word, itemsMax, list } = SUBCOMMANDS[source];
  const [first, name, ...items] = given;
  if (first !== word || name === undefined) {
    const vms = await listNames(cluster, "protectedVm", flags.namespace);
    return first === undefined ? [word, ...vms] : vms;
  }
  const vm = items.length < itemsMax ? await findVm(cluster, name, flags.namespace) : undefined;
  return vm === undefined ? [] : [...new Set(list(vm))].filter((item) => !items.includes(item));
}

async function findVm(cluster: Cluster, name: string, given: string | undefined): Promise<ProtectedVmView | undefined> {
  const namespace = given ?? (await cluster.readOwnNamespace()) ?? "default";
  return cluster.read<ProtectedVmView>({ kind: kinds.protectedVm, namespace, name }, { timeoutMs: TIMEOUT_MS });
}
