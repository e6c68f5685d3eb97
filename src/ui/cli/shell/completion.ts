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
  type CompletionSource,
  FLAG_NAMES,
  type FlagName,
  FLAGS,
  listFlags,
  resolveCommandName,
  type Shell,
  SHELLS,
} from "./command-table.ts";
import { describeFlag } from "./help.ts";

export type Suggestion = { readonly word: string; readonly description?: string };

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
export type GivenFlags = Readonly<Partial<Record<"namespace" | "context" | "kubeconfig", string>>>;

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

const isFlagName = (name: string): name is FlagName => (FLAG_NAMES as readonly string[]).includes(name);
const takesValue = (name: string): boolean => isFlagName(name) && FLAGS[name].value !== undefined;
/** Returns the flag's name, or "" if the word is not a flag. */
const findFlag = (word = ""): string => /^--([a-z-]+)$/.exec(word)?.[1] ?? findShort(word) ?? "";
const findShort = (word: string): FlagName | undefined =>
  FLAG_NAMES.find((name) => word === `-${FLAGS[name].short ?? ""}`);

function planValue(name: string, current: string, { flags, before }: CompletionContext): CompletionPlan {
  const command = findCommand(before);
  if (name === "output" && command !== undefined) {
    return choose(COMMANDS[command].outputs ?? [], current);
  }
  return isFlagName(name) ? planLookup(FLAGS[name].completes, current, flags) : { tag: "words", candidates: [] };
}

function planLookup(source: CompletionSource | undefined, current: string, flags: GivenFlags): CompletionPlan {
  if (source === undefined) {
    return { tag: "words", candidates: [] };
  }
  return source === "file" ? { tag: "files" } : { tag: "lookup", source, prefix: current, flags };
}

function planFlag(before: readonly string[], current: string): CompletionPlan {
  const command = findCommand(before) ?? "help";
  const flags = [...new Set(listFlags(command))].map((name) => ({
    word: `--${name}`,
    description: describeFlag(command, name),
  }));
  const canSkipWait = COMMANDS[command].waits?.isDefault === true && COMMANDS[command].flags.includes("wait");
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
      const short = FLAGS[name].short;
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

/** The hidden subcommand that prints candidates. */
export const COMPLETE_COMMAND = "__complete";

const SCRIPTS: Readonly<Record<Shell, string>> = {
  bash: `# bash completion of kubectl-twinrun
_kubectl_twinrun() {
  local line directive=4 word=\${COMP_WORDS[COMP_CWORD]} candidates=()
  while IFS= read -r line; do
    case $line in
      :*) directive=\${line#:} ;;
      *) candidates+=("\${line%%$'\\t'*}") ;;
    esac
  done < <(kubectl-twinrun ${COMPLETE_COMMAND} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
  if [ "$word" = "=" ]; then word=; fi
  mapfile -t COMPREPLY < <(compgen -W "\${candidates[*]}" -- "$word")
  if [ "$directive" = 0 ]; then compopt -o default; fi
}
complete -F _kubectl_twinrun kubectl-twinrun
`,
  zsh: `#compdef kubectl-twinrun
# zsh completion of kubectl-twinrun
_kubectl_twinrun() {
  local line directive=4
  local -a candidates
  while IFS= read -r line; do
    case $line in
      :*) directive=\${line#:} ;;
      *$'\\t'*) candidates+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
      *) candidates+=("\${line//:/\\\\:}") ;;
    esac
  done < <(kubectl-twinrun ${COMPLETE_COMMAND} "\${(@)words[2,CURRENT]}" 2>/dev/null)
  if [[ $directive == 0 ]]; then _files; else _describe 'kubectl-twinrun' candidates; fi
}
compdef _kubectl_twinrun kubectl-twinrun
`,
  fish: `# fish completion of kubectl-twinrun
function __kubectl_twinrun_complete
  set -l words (commandline -opc) (commandline -ct)
  kubectl-twinrun ${COMPLETE_COMMAND} $words[2..-1] 2>/dev/null | string match -v -r '^:[0-9]+$'
end
complete -c kubectl-twinrun -f -a '(__kubectl_twinrun_complete)'
`,
};

export const formatCompletionScript = (shell: Shell): string => SCRIPTS[shell];
