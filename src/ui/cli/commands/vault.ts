/** `vault`: the subcommands of `twinrun vault`, run against the chart's vault. Prompts, times and exported files are local. */
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { FlagFailure } from "../../../lib/flag-failure.ts";
import { oneLine } from "../../../lib/table.ts";
import { ControlFailure } from "../../../recovery/vault/cli/control-client.ts";
import {
  NotConfirmed,
  runVaultSubcommand,
  type VaultTerminal,
} from "../../../recovery/vault/cli/run-vault-subcommand.ts";
import {
  parseVaultCommand,
  type VaultClientCommand,
  type VaultSubcommand,
} from "../../../recovery/vault/cli/vault-command.ts";
import { connectToChartVault } from "../../doctor/vault-pod.ts";
import { type Invocation, pickFlags, SHARED_FLAGS } from "../shell/command.ts";
import { type Session, readUsername, type Command } from "../shell/session.ts";

const CHART_VAULT_SUBCOMMANDS = [
  "status",
  "points",
  "report",
  "verify",
  "test",
  "export",
  "remove",
  "confirm",
  "stop",
] as const;

const FLAGS = {
  ...pickFlags("output", "at"),
  group: { help: "treat VM as the name of a consistency group" },
  since: { ...SHARED_FLAGS.since, help: "the period of the report (default 90d)" },
  ...pickFlags("disk", "file"),
  "allow-damaged": { help: "use a point even if it is damaged" },
  "give-back": { help: "allow the source site to run the VM again" },
  force: {
    help: "remove even locked points, snapshots and the record of a failover, or give back a VM that this cluster has started",
  },
  ...pickFlags("yes"),
} as const;

export const CHART_VAULT_COMMAND: Command = {
  summary: "inspect and maintain this cluster's vault",
  usage: `${CHART_VAULT_SUBCOMMANDS.join("|")} [VM]`,
  arguments: { min: 1, max: 2, first: CHART_VAULT_SUBCOMMANDS },
  flags: FLAGS,
  outputs: ["table", "json", "csv"],
  details: [
    "VM is NAMESPACE/NAME at its source site. The Role twinrun-vault-viewer in Twinrun's namespace allows status, points and " +
      "report, and twinrun-vault-admin allows all subcommands. For a standalone vault, run `twinrun vault` on its host.",
    "status shows the age of each VM's newest point, and exits with status 1 if points are late, damaged or refused. points " +
      "lists all points. report covers the last 90 days, or --since. verify reads all points and lists the damaged ones. test " +
      "boots a point in the vault's pod. export writes a disk of a point to a local raw image.",
    "remove deletes a VM's points. It is refused while the VM is replicated or its points are being read. Locked points, " +
      "snapshots and the record of a failover are deleted only with --force.",
    "After the vault was restored from a backup, confirm puts its record of a failover back into effect. stop --give-back ends " +
      "a failover, so that the source site runs the VM with its old data; add --force once the VM is off in this cluster.",
  ],
  examples: [
    { line: "vault status", summary: "are all VMs within their RPO?" },
    { line: "vault export shop/web --at 812 -f web.raw", summary: "the only disk of point 812" },
    { line: "vault remove shop/old", summary: "after the VM was deleted at its site" },
  ],
  run: runVault,
};

/** The flags of `twinrun vault` that have another name here, because the plugin already uses theirs or has an equivalent. */
const PLUGIN_FLAGS: Readonly<Record<string, string>> = { "--to": "--file", "--point": "--at" };
const STANDALONE_COMMAND = new RegExp(
  `(?<!kubectl )twinrun vault (?=(${CHART_VAULT_SUBCOMMANDS.join("|")})\\b(?!-))`,
  "g",
);

export async function runVault(session: Session<typeof FLAGS>): Promise<number> {
  try {
    const args = toVaultArguments(session.invocation);
    const command = parseVaultCommand(args, Date.now()) as VaultClientCommand<VaultSubcommand>;
    const vault = connectToChartVault(session, await readUsername(session));
    return await runVaultSubcommand({ command, vault, terminal: adaptTerminal(session) });
  } catch (error) {
    throw toCliFailure(error);
  }
}

function toVaultArguments({ names, texts, numbers, switches }: Invocation): readonly string[] {
  const [subcommand] = names;
  if (!CHART_VAULT_SUBCOMMANDS.some((each) => each === subcommand)) {
    throw usageError(`vault needs one of ${CHART_VAULT_SUBCOMMANDS.join(", ")}; to start or move a VM, use recovery`);
  }
  if (texts.has("namespace")) {
    throw usageError(
      "vault takes no --namespace: name a VM as NAMESPACE/NAME, and Twinrun's namespace with --system-namespace",
    );
  }
  const [at = "Latest", sinceMs] = [texts.get("at"), numbers.get("since")];
  const values = {
    [/^\d+$/.test(at) ? "point" : "at"]: at === "Latest" ? undefined : at,
    since: sinceMs === undefined ? undefined : `${sinceMs}ms`,
    output: texts.get("output"),
    disk: texts.get("disk"),
    to: texts.get("file"),
  };
  return [
    ...Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}=${value}`])),
    ...[...switches].map((name) => `--${name}`),
    ...(subcommand === "stop" && switches.has("force") ? ["--force-owner"] : []),
    "--",
    ...names,
  ];
}

/** The vault's messages name the commands of a standalone vault. */
const namePluginCommands = (text: string): string => text.replaceAll(STANDALONE_COMMAND, "kubectl twinrun vault ");

function adaptTerminal({ terminal, signal }: Session): VaultTerminal {
  return {
    palette: terminal.paint,
    isInteractive: terminal.isInteractive,
    print: (text) => terminal.print([namePluginCommands(text).replace(/\n$/, "")]),
    printStatus: (line) => terminal.log(namePluginCommands(oneLine(line))),
    prompt: async (text) => (await terminal.prompt(text, signal)) ?? "",
  };
}

function toCliFailure(error: unknown): unknown {
  const isFileError = (error as NodeJS.ErrnoException).syscall !== undefined;
  if (!(isFileError || [FlagFailure, ControlFailure, NotConfirmed].some((type) => error instanceof type))) {
    return error;
  }
  const { message: text, detail } = error as Partial<ControlFailure> & Error;
  const message = namePluginCommands(oneLine(text)).replaceAll(/--[-a-z]+/g, (flag) => PLUGIN_FLAGS[flag] ?? flag);
  if (error instanceof FlagFailure) {
    return usageError(message);
  }
  const isRefused = detail?.code === "NotAllowed" || error instanceof NotConfirmed;
  return new CliFailure(isRefused ? "Refused" : "Failed", message, { cause: error });
}
