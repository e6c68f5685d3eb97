/** Command-line parser. Its errors name the invalid argument and the fix. */
import {
  COMMAND_NAMES,
  COMMANDS,
  type CommandName,
  listFlags,
  resolveCommandName,
  ALL_FLAGS,
} from "./command-table.ts";
import { usageError } from "../../lib/cli-failure.ts";
import { parseFlagValue } from "../../lib/flag-table.ts";
import { tokenizeFlags } from "../../platform/linux/flag-parser.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import type { ParsedCommandLine, Flags } from "./shell/command.ts";

type CommandLine = ParsedCommandLine & { readonly command: CommandName };

/** A number without a unit could also mean milliseconds, as in the ProtectedVM, or a time of day. */
const AMBIGUOUS_FLAGS: readonly string[] = ["max-added-latency", "detection-timeout", "max-pause", "restart"];

type Values = Readonly<Record<string, unknown>>;

/** Throws a CliFailure UsageWrong. As in kubectl, flags may precede the command. */
export function parseCommandLine(args: readonly string[]): CommandLine {
  try {
    return parseInvocation(args);
  } catch (error) {
    throw error instanceof FlagFailure ? usageError(suggestFlag(error.message)) : error;
  }
}

function parseInvocation(args: readonly string[]): CommandLine {
  const { values, positionals } = parseValues(args, findRedefiningCommand(args));
  const [word, ...rest] = positionals;
  const wantsHelp = values["help"] === true;
  const command = parseCommand(word ?? "help");
  if (wantsHelp || command === "help") {
    return build("help", wantsHelp && word !== undefined ? [command] : rest, {});
  }
  assertFlagsAllowed(command, values);
  assertCount(command, rest);
  return build(command, rest, values);
}

/** The command must be known to tell whether a flag that it redefines takes a value. */
function findRedefiningCommand(args: readonly string[]): CommandName | undefined {
  return COMMAND_NAMES.find((command) => {
    const flags = Object.entries(COMMANDS[command].flags)
      .filter(([name, { value }]) => (value === undefined) !== (ALL_FLAGS[name]?.value === undefined))
      .map(([name]) => `--${name}`);
    const others = args.filter((word) => !flags.includes(word));
    return flags.length > 0 && args.includes(command) && parseValues(others, undefined).positionals[0] === command;
  });
}

function parseValues(
  args: readonly string[],
  command: CommandName | undefined,
): { readonly values: Values; readonly positionals: readonly string[] } {
  const syntax = { allowPositionals: true, allowNegative: true } as const;
  const flags = command === undefined ? ALL_FLAGS : { ...ALL_FLAGS, ...COMMANDS[command].flags };
  const words = args.flatMap(splitShort).flatMap((word) => expandSwitch(word, flags));
  const { values, positionals } = tokenizeFlags(flags, words, syntax);
  // Node parses --no-headers as the negation of --headers, even though it is declared under its full name.
  const { headers, ...others } = values;
  return { values: headers === false ? { ...others, "no-headers": true } : others, positionals };
}

/** kubectl takes `-o=json` as well as `-o json`. */
function splitShort(word: string): readonly string[] {
  const [, flag, value] = /^(-[a-zA-Z])=(.*)$/.exec(word) ?? [];
  return flag === undefined || value === undefined ? [word] : [flag, value];
}

/** kubectl takes `--wait=false` for `--no-wait`. */
function expandSwitch(word: string, flags: Flags): readonly string[] {
  const [, name = "", value = ""] = /^--([-a-z]+)=(true|false)$/i.exec(word) ?? [];
  if (!Object.hasOwn(flags, name) || flags[name]?.value !== undefined) {
    return [word];
  }
  if (value.toLowerCase() === "true") {
    return [`--${name}`];
  }
  return name.startsWith("no-") ? [] : [`--no-${name}`];
}

function suggestFlag(message: string): string {
  const [, unknown] = /^Unknown option '(-[^']*)'/.exec(message) ?? [];
  if (unknown === undefined) {
    return message;
  }
  const suggestion = findNearest(unknown.replace(/^-+/, ""), Object.keys(ALL_FLAGS));
  return `there is no flag ${unknown}${suggestion === undefined ? "" : `; did you mean --${suggestion}?`}`;
}

function parseCommand(word: string): CommandName {
  const command = resolveCommandName(word);
  if (command !== undefined) {
    return command;
  }
  const suggestion = findNearest(word, COMMAND_NAMES);
  const advice = suggestion === undefined ? `commands are ${COMMAND_NAMES.join(", ")}` : `did you mean ${suggestion}?`;
  throw usageError(`there is no command ${word}; ${advice}`);
}

function assertFlagsAllowed(command: CommandName, values: Values): void {
  const allowed = Object.keys(listFlags(command));
  const unsupported = Object.keys(values).find((name) => !allowed.includes(name));
  if (unsupported !== undefined) {
    const owners = COMMAND_NAMES.filter((name) => unsupported in COMMANDS[name].flags);
    throw usageError(`${command} takes no --${unsupported}; it belongs to ${owners.join(", ")}`);
  }
}

function assertCount(command: CommandName, names: readonly string[]): void {
  const { usage, arguments: arity } = COMMANDS[command];
  if (names.length < arity.min) {
    throw usageError(
      `${command} needs ${usage}, as in: kubectl twinrun ${COMMANDS[command].examples[0]?.line ?? command}`,
    );
  }
  if (names.length > arity.max) {
    const surplus = names.slice(arity.max).join(" ");
    throw usageError(`${command} takes ${arity.max === 0 ? "no argument" : usage}; unexpected: ${surplus}`);
  }
}

function build(command: CommandName, names: readonly string[], values: Values): CommandLine {
  const given = Object.entries(values).map(([name, value]) => ({
    name,
    value: Array.isArray(value) ? value.join(",") : value,
  }));
  const flags = listFlags(command);
  const texts = given.flatMap(({ name, value }) =>
    typeof value === "string" ? [{ name, value, type: flags[name]?.value }] : [],
  );
  const output = texts.find(({ name }) => name === "output")?.value;
  assertOutput(command, output);
  return {
    command,
    spec: COMMANDS[command],
    names,
    switches: new Set(given.filter(({ value }) => value === true).map(({ name }) => name)),
    negated: new Set(given.filter(({ value }) => value === false).map(({ name }) => name)),
    texts: new Map(
      texts.filter(({ type }) => typeof type === "string").map(({ name, value }) => [name, notEmpty(name, value)]),
    ),
    numbers: new Map(
      texts.flatMap(({ name, value, type }) =>
        typeof type === "object" ? [[name, parseFlagValue(name, type, value)] as const] : [],
      ),
    ),
    warnings: texts
      .filter(({ name, value }) => AMBIGUOUS_FLAGS.includes(name) && /^[+]?[1-9]\d*$/.test(value))
      .map(({ name, value }) => `--${name} ${value} is taken as seconds: add a unit, as in ${value}s`),
  };
}

function assertOutput(command: CommandName, output: string | undefined): void {
  const { outputs } = COMMANDS[command];
  if (output !== undefined && outputs !== undefined && !outputs.includes(output)) {
    throw usageError(`--output of ${command} must be ${outputs.join(" or ")}, not ${output}`);
  }
}

function notEmpty(name: string, value: string): string {
  if (value === "") {
    throw usageError(`--${name} must not be empty`);
  }
  return value;
}

/** Finds the closest name, if its edit distance is at most 40% of its length. */
function findNearest<Name extends string>(word: string, names: readonly Name[]): Name | undefined {
  const ranked = names.map((name) => ({ name, distance: editDistance(word, name) }));
  const [best] = ranked.toSorted((one, other) => one.distance - other.distance);
  return best !== undefined && best.distance * 5 <= best.name.length * 2 ? best.name : undefined;
}

/** Levenshtein distance. */
function editDistance(one: string, other: string): number {
  const first = Array.from({ length: other.length + 1 }, (_, index) => index);
  const last = Array.from(one).reduce((before, letter, row) => {
    const line = [row + 1];
    for (const [column, otherLetter] of Array.from(other).entries()) {
      const changed = (before[column] ?? 0) + (letter === otherLetter ? 0 : 1);
      line.push(Math.min(changed, (before[column + 1] ?? 0) + 1, (line[column] ?? 0) + 1));
    }
    return line;
  }, first);
  return last.at(-1) ?? 0;
}
