/**
 * Vault entry point. `twinrun vault --config FILE` stores the recovery points that sites send; `twinrun vault COMMAND ...`
 * queries the local vault, or the S3 store with its copies. See vault-command.ts for the flags and vault-config.ts for
 * the file.
 *
 * Exits cleanly on SIGTERM and SIGINT; guests that were started here keep running. The configuration is reloaded when
 * it changes. Exit status 2: invalid flags or configuration; 3: refused or not confirmed; 5: vault unreachable; 1: any
 * other error, a failed test, damaged, late or refused points, or failing copies.
 */
import { InputFailure } from "../api/checked-input.ts";
import { messageOf } from "../lib/failure.ts";
import { FlagFailure } from "../lib/flag-failure.ts";
import { oneLine } from "../lib/table.ts";
import { choosePalette } from "../lib/colors.ts";
import { ConfigFile, readCopiesConfig } from "../recovery/vault/config-file.ts";
import { connectToLocalVault, ControlFailure } from "../recovery/vault/cli/control-client.ts";
import { NotConfirmed, openVaultTerminal, runVaultSubcommand } from "../recovery/vault/cli/run-vault-subcommand.ts";
import {
  isCopyCommand,
  parseVaultCommand,
  VAULT_PROGRAM,
  type VaultCommand,
} from "../recovery/vault/cli/vault-command.ts";
import { formatProgramUsage } from "../lib/usage-text.ts";

function readCommand(): VaultCommand {
  const args = process.argv.slice(2);
  if (["help", "--help", "-h"].some((word) => args.includes(word))) {
    process.stdout.write(`${formatProgramUsage(VAULT_PROGRAM)}\n`);
    return process.exit(0);
  }
  return parseVaultCommand(args, Date.now());
}

function statusOf(error: unknown): number {
  if (error instanceof FlagFailure || error instanceof InputFailure) {
    return 2;
  }
  const code = error instanceof ControlFailure ? error.detail.code : "";
  if (error instanceof NotConfirmed || code === "NotAllowed") {
    return 3;
  }
  return code === "NotRunning" ? 5 : 1;
}

try {
  const command = readCommand();
  // The server and the S3 client are loaded on demand: they would nearly double the time of a command like `start`.
  if (command.tag === "serve") {
    await (await import("./vault-service.ts")).serveVault(command.configPath);
  } else if (isCopyCommand(command)) {
    const terminal = openVaultTerminal(choosePalette(process.stdout.isTTY, process.env));
    const runCopyVerb = (await import("../recovery/vault/cli/run-copy-subcommand.ts")).runCopySubcommand;
    await runCopyVerb({ command, config: readCopiesConfig(command.configPath), terminal });
  } else {
    const { runDirectory } = ConfigFile.open(command.configPath).config;
    const terminal = openVaultTerminal(choosePalette(process.stdout.isTTY, process.env));
    process.exitCode = await runVaultSubcommand({ command, vault: connectToLocalVault(runDirectory), terminal });
  }
} catch (error) {
  const usage = error instanceof FlagFailure ? "\n`twinrun vault help` lists all commands and flags" : "";
  process.stderr.write(`${error instanceof InputFailure ? error.message : oneLine(messageOf(error))}${usage}\n`);
  process.exitCode = statusOf(error);
}
