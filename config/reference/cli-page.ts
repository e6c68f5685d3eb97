/** Reference page of all commands and flags. */
import { AGENT_PROGRAM } from "../../src/agent/agent-flags.ts";
import { HOOK_PROGRAM } from "../../src/cluster/hook/hook-flags.ts";
import { PREFLIGHT_PROGRAM } from "../../src/cluster/preflight-flags.ts";
import type { FlagSpec, ProgramSpec } from "../../src/lib/flag-table.ts";
import { formatFlagHelp, formatSynopsis } from "../../src/lib/usage-text.ts";
import { PROBER_PROGRAM } from "../../src/monitoring/prober/prober-flags.ts";
import { WATCHDOG_PROGRAM } from "../../src/monitoring/watchdog/watchdog-command.ts";
import { OPERATOR_PROGRAM } from "../../src/operator/operator-flags.ts";
import { ACCEPT_CONTENT_PROGRAM } from "../../src/replication/engine/volumes/restored-marker.ts";
import { PAIR_PROGRAM } from "../../src/replication/quorum/pair/pair-flags.ts";
import { JOIN_PROGRAM } from "../../src/platform/net/renewal/join.ts";
import { PKI_PROGRAM } from "../../src/platform/net/pki-flags.ts";
import { VAULT_PROGRAM } from "../../src/recovery/vault/cli/vault-command.ts";
import { QUORUM_PROGRAM } from "../../src/replication/quorum/quorum-flags.ts";
import { VOLUME_PROGRAM } from "../../src/transfer/volume/volume-flags.ts";
import { EXIT_STATUSES } from "../../src/ui/cli/shell/cli-failure.ts";
import { COMMAND_NAMES, type CommandName, COMMANDS } from "../../src/ui/cli/command-table.ts";
import { COMMON_FLAGS } from "../../src/ui/cli/shell/command.ts";
import { describeFlag } from "../../src/ui/cli/help.ts";
import { CONSOLE_PROGRAM } from "../../src/ui/console/console-flags.ts";
import {
  code,
  formatEntries,
  formatPage,
  formatParagraph,
  formatTable,
  type ReferenceEntry,
  toSentence,
} from "./markdown.ts";

const INTRODUCTION =
  "Every program prints its usage with --help. A `DURATION` is a value such as 500ms, 1m30s, 2h, 7d or 8w; a number without a " +
  "unit means seconds, with a warning for a restart, latency, pause or detection timeout. " +
  "A `SIZE` is a value such as 512Mi, " +
  "20GiB or 1.5Ti; 20G is decimal, and the ambiguous 20GB is refused. A dash means that a flag is unset by default.";

const HOST_PROGRAMS = [
  AGENT_PROGRAM,
  QUORUM_PROGRAM,
  PAIR_PROGRAM,
  ACCEPT_CONTENT_PROGRAM,
  PKI_PROGRAM,
  JOIN_PROGRAM,
  VAULT_PROGRAM,
  WATCHDOG_PROGRAM,
];
const POD_PROGRAMS = [
  OPERATOR_PROGRAM,
  PROBER_PROGRAM,
  CONSOLE_PROGRAM,
  HOOK_PROGRAM,
  PREFLIGHT_PROGRAM,
  VOLUME_PROGRAM,
];

const formatBlock = (language: string, lines: readonly string[]): string =>
  lines.length === 0 ? "" : ["```" + language, ...lines, "```"].join("\n");

function toEntry(name: string, { value, short, default: given, required, help }: FlagSpec): ReferenceEntry {
  const placeholder = typeof value === "object" ? value.placeholder : value;
  const unset = required === true ? "required" : undefined;
  return {
    name: `${short === undefined ? "" : `-${short}, `}--${name}`,
    type: placeholder?.split("|").map(code).join(", ") ?? "switch",
    default: given === undefined ? unset : code(given),
    description: toSentence(help),
  };
}

function formatPluginCommand(name: CommandName): readonly string[] {
  const { summary, usage, details, flags, examples, outputs, waits } = COMMANDS[name];
  const defaults: Readonly<Record<string, string | undefined>> = {
    output: code(outputs?.[0] ?? ""),
    wait: waits?.isDefault === true ? "on" : "off",
    browser: "on",
  };
  const entries = Object.entries(flags).map(([flag, spec]) => ({
    ...toEntry(flag, { ...spec, help: describeFlag(name, flag) }),
    default: defaults[flag],
  }));
  return [
    `### ${name}`,
    formatParagraph(toSentence(summary)),
    formatBlock(
      "text",
      usage.split(" | ").map((form) => `kubectl twinrun ${name} ${form}`.trim()),
    ),
    ...details.map(formatParagraph),
    formatEntries("Flag", entries),
    formatBlock(
      "sh",
      examples.flatMap((example) => [`# ${example.summary}`, `kubectl twinrun ${example.line}`]),
    ),
  ];
}

function formatProgram(program: ProgramSpec): readonly string[] {
  const commands = Object.entries(program.commands ?? {}).map(([name, { help }]) => [
    code(formatSynopsis(program, name).slice(program.name.length + 1)),
    toSentence(help),
  ]);
  const entries = Object.entries(program.flags).map(([name, flag]) =>
    toEntry(name, { ...flag, help: formatFlagHelp(program, name, flag) }),
  );
  return [
    `### ${program.name.replace(/^node .*\/(\w+)[.]ts$/, "$1 process")}`,
    formatParagraph(program.summary),
    formatBlock("text", [commands.length === 0 ? formatSynopsis(program) : `${program.name} COMMAND`]),
    commands.length === 0 ? "" : formatTable(["Command", "Description"], commands),
    formatEntries("Flag", entries),
  ];
}

export function generateCliPage(): string {
  const commands = COMMAND_NAMES.map((name) => [`[${name}](#${name})`, toSentence(COMMANDS[name].summary)]);
  const commonFlags = Object.entries(COMMON_FLAGS).map(([name, flag]) => toEntry(name, flag));
  const statuses = Object.values(EXIT_STATUSES).map(({ status, means }) => [`${status}`, toSentence(means)]);
  return formatPage("Command reference", "the flag tables of the programs", INTRODUCTION, [
    "## kubectl twinrun",
    formatTable(["Command", "Description"], commands),
    "### Global flags",
    formatEntries("Flag", commonFlags),
    "### Exit status",
    formatTable(["Status", "Meaning"], [["0", "Success."], ...statuses, ["130", "Interrupted with Ctrl+C."]]),
    ...COMMAND_NAMES.flatMap(formatPluginCommand),
    "## Host programs",
    formatParagraph(
      "These programs also run outside Kubernetes. A usage error exits with status 2. See also docs/reference/config-files.md.",
    ),
    ...HOST_PROGRAMS.flatMap(formatProgram),
    "## Internal programs",
    "Twinrun starts these programs in pods and sets their flags. The agent's child processes take no flags.",
    ...POD_PROGRAMS.flatMap(formatProgram),
  ]);
}
