/** Help texts, generated from the command table. */
import { EXIT_STATUSES } from "./shell/cli-failure.ts";
import { COMMAND_NAMES, COMMANDS, type CommandName, listFlags } from "./command-table.ts";
import { COMMON_FLAGS, type Flags } from "./shell/command.ts";
import { present } from "../../lib/assert.ts";
import { formatAge } from "../../lib/age.ts";
import { formatDefinitions, formatFlagTerm, wrapWords } from "../../lib/usage-text.ts";

const DURATION_FORM = "DURATION: 500ms, 30s, 1m30s, 2h or 7d, for example; a number without a unit is seconds";

/** Formats the top-level help. */
export function formatCliHelp(): readonly string[] {
  const examples = (["status", "doctor", "protect", "switchover", "support-bundle"] as const).flatMap((name) => {
    const [example] = COMMANDS[name].examples;
    return example === undefined ? [] : [example];
  });
  return [
    "Keeps KubeVirt VMs running when their server fails.",
    "",
    "usage: kubectl twinrun COMMAND [ARGUMENT...] [FLAG...]",
    "",
    "commands:",
    ...formatDefinitions(COMMAND_NAMES.map((name) => [name, COMMANDS[name].summary])),
    "",
    "global flags:",
    ...formatFlags("help", COMMON_FLAGS),
    "",
    DURATION_FORM,
    "",
    "examples:",
    ...formatExamples(examples),
    "",
    "exit status:",
    ...formatDefinitions([
      ["0", "success"],
      ...Object.values(EXIT_STATUSES).map(({ status, means }) => [`${status}`, means] as const),
    ]),
    "",
    "Use `kubectl twinrun COMMAND --help` for more information.",
  ];
}

export function formatCommandHelp(name: CommandName): readonly string[] {
  const { summary, usage, details, flags, examples } = COMMANDS[name];
  const section = (title: string, lines: readonly string[]): readonly string[] =>
    lines.length === 0 ? [] : ["", title, ...lines];
  return [
    ...wrapWords(`${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`),
    ...details.flatMap((paragraph) => ["", ...wrapWords(paragraph)]),
    "",
    `usage: kubectl twinrun ${[name, usage, "[FLAG...]"].filter((part) => part !== "").join(" ")}`,
    ...section("flags:", formatFlags(name, flags)),
    ...section("global flags:", formatFlags(name, COMMON_FLAGS)),
    "",
    DURATION_FORM,
    ...section("examples:", formatExamples(examples)),
  ];
}

/** Returns a flag's help with this command's formats and defaults. */
export function describeFlag(name: CommandName, flag: string): string {
  const { outputs, waits } = COMMANDS[name];
  if (flag === "output" && outputs !== undefined) {
    return `output format: ${outputs.join(", ")}`;
  }
  if (flag === "wait" && waits !== undefined) {
    return `wait until ${waits.until} (default${waits.isDefault ? "; --no-wait" : ""}: return at once)`;
  }
  if (flag === "timeout" && waits !== undefined) {
    return `how long to wait${waits.isDefault ? "" : " with --wait"} (default ${formatAge(waits.timeoutMs)})`;
  }
  return present(listFlags(name)[flag], `${name} takes --${flag}`).help;
}

const formatFlags = (command: CommandName, flags: Flags): readonly string[] =>
  formatDefinitions(
    Object.entries(flags).map(([name, flag]) => [formatFlagTerm(name, flag), describeFlag(command, name)]),
  );

function formatExamples(examples: readonly { readonly line: string; readonly summary: string }[]): readonly string[] {
  return examples.flatMap(({ line, summary }) => [`  # ${summary}`, `  kubectl twinrun ${line}`]);
}
