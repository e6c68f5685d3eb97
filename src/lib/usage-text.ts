/** Usage text, derived from a program's flag table. */
import { type FlagSpec, listCommandsWithFlag, type ProgramSpec } from "./flag-table.ts";

const WIDTH = 100;
/** A longer term gets a line of its own, so that it does not squeeze all descriptions. */
const TERM_WIDTH_MAX = 36;

export function formatProgramUsage(program: ProgramSpec): string {
  const commands = Object.entries(program.commands ?? {}).map(
    ([name, { help }]) => [formatSynopsis(program, name), help] as const,
  );
  const flags = Object.entries(program.flags).map(([name, flag]) => {
    const note = flag.default === undefined ? "" : ` (default: ${flag.default})`;
    return [formatFlagTerm(name, flag), formatFlagHelp(program, name, flag) + note] as const;
  });
  return [
    `usage: ${commands.length === 0 ? formatSynopsis(program) : `${program.name} COMMAND`} [FLAG...]\n`,
    ...wrapWords(program.summary),
    ...(commands.length === 0 ? [] : ["\ncommands:", ...formatDefinitions(commands)]),
    "\nflags:",
    ...formatDefinitions(flags),
  ].join("\n");
}

/** A command with its arguments and required flags. */
export function formatSynopsis({ name, flags, commands }: ProgramSpec, command = ""): string {
  const { args = [], required = [] } = commands?.[command] ?? {};
  const words = Object.entries(flags).map(([flag, spec]) =>
    spec.required === true || required.includes(flag) ? formatFlagTerm(flag, spec).trim() : "",
  );
  return [name, command, ...args, ...words].filter((word) => word !== "").join(" ");
}

export function formatFlagHelp(program: ProgramSpec, name: string, { help, multiple }: FlagSpec): string {
  const commands = listCommandsWithFlag(program, name).join(", ");
  return `${commands === "" ? "" : `for ${commands}: `}${help}${multiple === true ? "; repeatable" : ""}`;
}

export function formatFlagTerm(name: string, { short, value = "" }: FlagSpec): string {
  const placeholder = typeof value === "string" ? value : value.placeholder;
  return `${short === undefined ? "    " : `-${short}, `}--${name} ${placeholder}`.trimEnd();
}

/** Two columns: terms and their wrapped descriptions. */
export function formatDefinitions(entries: readonly (readonly [term: string, text: string])[]): readonly string[] {
  const width = Math.max(0, ...entries.map(([term]) => term.length).filter((length) => length <= TERM_WIDTH_MAX));
  return entries.flatMap(([term, text]) =>
    [...(term.length > width ? [""] : []), ...wrapWords(text, WIDTH - width - 5)].map((line, index) =>
      `  ${(index === 0 ? term : "").padEnd(width)}   ${line}`.trimEnd(),
    ),
  );
}

/** Lines of at most `width` characters, broken at spaces; a longer word gets a line of its own. */
export function wrapWords(text: string, width = WIDTH): readonly string[] {
  return text.split(" ").reduce<string[]>((lines, word) => {
    const last = lines.at(-1);
    const fits = last !== undefined && last.length + 1 + word.length <= width;
    return fits ? [...lines.slice(0, -1), `${last} ${word}`] : [...lines, word];
  }, []);
}
