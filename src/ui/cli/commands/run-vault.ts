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
import type { Invocation } from "../shell/command-line.ts";
import type { Session } from "../shell/session.ts";
import { CHART_VAULT_SUBCOMMANDS } from "../shell/vault-commands.ts";
import { readUsername } from "./run-changes.ts";

/** The flags of `twinrun vault` that have another name here, because the plugin already uses theirs or has an equivalent. */
const PLUGIN_FLAGS: Readonly<Record<string, string>> = { "--to": "--file", "--point": "--at" };
const STANDALONE_COMMAND = new RegExp(
  `(?<!kubectl )twinrun vault (?=(${CHART_VAULT_SUBCOMMANDS.join("|")})\\b(?!-))`,
  "g",
);

export async function runVault(session: Session): Promise<number> {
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
