/** Help texts, generated from the command table. */
import { EXIT_STATUSES } from "./cli-failure.ts";
import {
  COMMAND_NAMES,
  COMMANDS,
  COMMON_FLAGS,
  type CommandName,
  type FlagName,
  FLAGS,
  resolveFlags,
} from "./command-table.ts";
import { formatAge } from "../../../lib/age.ts";
import { formatDefinitions, formatFlagTerm, wrapWords } from "../../../lib/usage-text.ts";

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
    ...formatDefinitions(COMMON_FLAGS.map((name) => [formatFlagTerm(name, FLAGS[name]), FLAGS[name].help])),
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
  const { alias, summary, usage, details, flags, examples } = COMMANDS[name];
  const section = (title: string, lines: readonly string[]): readonly string[] =>
    lines.length === 0 ? [] : ["", title, ...lines];
  return [
    ...wrapWords(`${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`),
    ...details.flatMap((paragraph) => ["", ...wrapWords(paragraph)]),
    "",
    `usage: kubectl twinrun ${[name, usage, "[FLAG...]"].filter((part) => part !== "").join(" ")}`,
    ...(alias === undefined ? [] : [`alias: ${alias}`]),
    ...section(
      "flags:",
      formatDefinitions(
        flags.map((flag) => [formatFlagTerm(flag, resolveFlags(name)[flag]), describeFlag(name, flag)]),
      ),
    ),
    ...section(
      "global flags:",
      formatDefinitions(COMMON_FLAGS.map((flag) => [formatFlagTerm(flag, FLAGS[flag]), FLAGS[flag].help])),
    ),
    "",
    DURATION_FORM,
    ...section("examples:", formatExamples(examples)),
  ];
}

/** Returns a flag's help with this command's formats and defaults. */
export function describeFlag(name: CommandName, flag: FlagName): string {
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
  return findFlagHelp(name, flag);
}

const findFlagHelp = (name: CommandName, flag: FlagName): string =>
  COMMANDS[name].flagHelp?.[flag] ?? resolveFlags(name)[flag].help;

function formatExamples(examples: readonly { readonly line: string; readonly summary: string }[]): readonly string[] {
  return examples.flatMap(({ line, summary }) => [`  # ${summary}`, `  kubectl twinrun ${line}`]);
}
