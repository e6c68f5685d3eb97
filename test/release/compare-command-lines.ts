/** Compares the plugin's parser with that of the source tree in its argument. A program, so that Jest need not compile that tree. */
import { globSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { parseResizeFlags } from "../../src/ui/cli/commands/resize.ts";
import { parseCommandLine } from "../../src/ui/cli/command-line.ts";
import { type CommandSpec, COMMON_FLAGS } from "../../src/ui/cli/shell/command.ts";
import { resolveCommandName } from "../../src/ui/cli/command-table.ts";

export type CommandLineComparison = { readonly acceptedCount: number; readonly changed: readonly string[] };

type Parser = {
  readonly parseCommandLine: typeof parseCommandLine;
  readonly parseResizeFlags: typeof parseResizeFlags;
};
type Plugin = Parser & { readonly COMMANDS: Readonly<Record<string, CommandSpec>> };

const VALUES = ["0", "9", "10", "3600", "50ms", "1m30s", "2Gi", "a,b", "a=1Gi", "now", "2027-01-31T02:00Z"];
const NOW_MS = Date.parse("2027-01-01T00:00Z");

async function loadPlugin(tree: string): Promise<Plugin> {
  const paths = globSync(join(tree, "src/**/cli/**/{command-line,command-table,resize}.ts"));
  const modules = await Promise.all(paths.map((path): Promise<unknown> => import(path)));
  return Object.assign({}, ...modules) as Plugin;
}

function listLines([name, { flags, outputs, arguments: arity }]: readonly [string, CommandSpec]): readonly string[][] {
  const words = [name, ...new Array<string>(arity.min).fill("web")];
  const endings = ["", ...[...VALUES, ...(outputs ?? [])].map((value) => `=${value}`)];
  return [...Object.keys(flags), ...Object.keys(COMMON_FLAGS).filter((flag) => flag !== "help")]
    .flatMap((flag) => [`--no-${flag}`, ...endings.map((ending) => `--${flag}${ending}`)])
    .map((flag) => [...words, flag]);
}

/** Undefined for a line that is refused. Numbers are compared as text, because a command may get either. */
function interpret(parser: Parser, line: readonly string[]): unknown {
  try {
    const invocation = parser.parseCommandLine(line);
    const { command, names, texts, numbers } = invocation;
    // The field for negated switches has been renamed.
    const switches = Object.values(invocation).filter((field) => field instanceof Set);
    const restartAt = command === "resize" ? parser.parseResizeFlags(invocation, NOW_MS).restartAt : undefined;
    return [resolveCommandName(command), names, switches, [...texts, ...numbers].join(), restartAt];
  } catch {
    return undefined;
  }
}

const earlier = await loadPlugin(process.argv[2] ?? "");
const accepted = Object.entries(earlier.COMMANDS)
  .flatMap(listLines)
  .filter((line) => interpret(earlier, line) !== undefined);
const changed = accepted
  .filter(
    (line) => !isDeepStrictEqual(interpret(earlier, line), interpret({ parseCommandLine, parseResizeFlags }, line)),
  )
  .map((line) => line.join(" "));
process.stdout.write(JSON.stringify({ acceptedCount: accepted.length, changed } satisfies CommandLineComparison));
