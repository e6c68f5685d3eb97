/** Command-line parser for the flag tables of lib/flag-table.ts. Every usage error is a {@link FlagFailure}. */
import { parseArgs } from "node:util";
import { FlagFailure } from "../../lib/flag-failure.ts";
import {
  type FlagTable,
  type FlagValues,
  listCommandsWithFlag,
  parseFlagValue,
  type ProgramSpec,
} from "../../lib/flag-table.ts";
import { formatFlagTerm, formatProgramUsage, formatSynopsis } from "../../lib/usage-text.ts";
import { exitIfHelpRequested } from "./help-flag.ts";

type RawValues = Readonly<Record<string, string | boolean | (string | boolean)[] | undefined>>;
type RequiredFlags<Command> = Command extends { required: readonly (infer Name extends string)[] } ? Name : never;

export type ParsedSubcommand<Program extends Required<ProgramSpec>> = {
  [Name in keyof Program["commands"]]: {
    readonly command: Name;
    readonly args: readonly string[];
    readonly flags: FlagValues<Program["flags"]> & Record<RequiredFlags<Program["commands"][Name]>, string | number>;
  };
}[keyof Program["commands"]];

/** Splits arguments into flags and positionals, without validating any value. */
export function tokenizeFlags(
  table: FlagTable,
  args: readonly string[],
  syntax: { readonly allowPositionals?: true; readonly allowNegative?: true } = {},
): { readonly values: RawValues; readonly positionals: readonly string[] } {
  const options = Object.entries(table).map(([name, { value, short, multiple = false }]) => {
    const option = { type: value === undefined ? "boolean" : "string", multiple } as const;
    return [name, short === undefined ? option : { ...option, short }] as const;
  });
  try {
    return parseArgs({ ...syntax, args: [...args], options: Object.fromEntries(options) });
  } catch (error) {
    // Node's advice on positional arguments that begin with a dash applies to no program here.
    throw new FlagFailure((error as Error).message.replace(/[.] To specify a positional .*/, "").replaceAll("\n", " "));
  }
}

function convertValues(table: FlagTable, values: RawValues, required: readonly string[] = []): unknown {
  const entries = Object.entries(table).map(([name, flag]) => {
    if ((flag.required === true || required.includes(name)) && String(values[name] ?? "").trim() === "") {
      throw new FlagFailure(`${formatFlagTerm(name, flag).trim()} is required: ${flag.help}`);
    }
    const parsed = [values[name] ?? flag.default ?? []]
      .flat()
      .map((raw) => (typeof flag.value === "object" ? parseFlagValue(name, flag.value, String(raw)) : raw));
    return [name, flag.multiple === true ? parsed : parsed[0]];
  });
  return Object.fromEntries(entries);
}

/** Parses the arguments of a program without commands. */
export const parseFlags = <Table extends FlagTable>(table: Table, args: readonly string[]): FlagValues<Table> =>
  convertValues(table, tokenizeFlags(table, args).values) as FlagValues<Table>;

export function parseSubcommand<Program extends Required<ProgramSpec>>(
  program: Program,
  argv: readonly string[],
): ParsedSubcommand<Program> {
  const { values, positionals } = tokenizeFlags(program.flags, argv, { allowPositionals: true });
  const [commandName = "", ...args] = positionals;
  const found = Object.entries(program.commands).find(([name]) => name === commandName);
  // An empty argument, as from an unset shell variable, must not start the default command.
  if (found === undefined || positionals[0] === "") {
    const names = Object.keys(program.commands).filter((name) => name !== "");
    throw new FlagFailure(`unknown command "${commandName}": expected one of ${names.join(", ")}`);
  }
  const [command, { required }] = found;
  for (const flag of Object.keys(values)) {
    const owners = listCommandsWithFlag(program, flag);
    if (owners.length > 0 && !owners.includes(command)) {
      throw new FlagFailure(`--${flag} is only valid with ${owners.join(", ")}`);
    }
  }
  validateArgCount(program, command, args);
  return { command, args, flags: convertValues(program.flags, values, required) } as ParsedSubcommand<Program>;
}

function validateArgCount(program: Required<ProgramSpec>, command: string, given: readonly string[]): void {
  const { args = [], ignoresExtraArgs } = program.commands[command] ?? {};
  const [missing, extra] = [args[given.length], given[args.length]];
  if (missing !== undefined && !missing.startsWith("[")) {
    throw new FlagFailure(`missing argument ${missing}; usage: ${formatSynopsis(program, command)}`);
  }
  if (extra !== undefined && ignoresExtraArgs !== true) {
    throw new FlagFailure(`unexpected argument ${extra}; usage: ${formatSynopsis(program, command)}`);
  }
}

/** Parses the arguments of this process. Exits with status 0 for --help, and with status 2 for a usage error. */
export function parseFlagsOrExit<Flags>(program: ProgramSpec, parse: (args: readonly string[]) => Flags): Flags {
  const usage = formatProgramUsage(program);
  exitIfHelpRequested(usage);
  try {
    return parse(process.argv.slice(2));
  } catch (error) {
    if (!(error instanceof FlagFailure)) {
      throw error;
    }
    process.stderr.write(`${error.message}\n${usage}\n`);
    return process.exit(2);
  }
}
