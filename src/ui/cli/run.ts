/** Runs one command, from the command line to the exit status. */
import { constants } from "node:os";
import { InputFailure } from "../../api/checked-input.ts";
import { Failure } from "../../lib/failure.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { EXIT_STATUSES } from "./shell/cli-failure.ts";
import { parseCommandLine } from "./command-line.ts";
import { COMMAND_NAMES, resolveCommandName, COMMANDS } from "./command-table.ts";
import { COMPLETE_COMMAND } from "./commands/completion.ts";
import { openCluster } from "./shell/connection.ts";
import { formatCommandHelp, formatCliHelp } from "./help.ts";
import { runComplete } from "./completion.ts";
import type { Terminal } from "./shell/terminal.ts";
import { CliFailure, type CliFailureCode, usageError } from "../../lib/cli-failure.ts";

export type CliContext = {
  readonly terminal: Terminal;
  readonly environment: NodeJS.ProcessEnv;
  readonly ownVersion: string;
  /** Aborted by ^C. */
  readonly signal: AbortSignal;
};

/** Returns the exit status. Prints expected errors in one sentence, and rethrows bugs. */
export async function run(args: readonly string[], context: CliContext): Promise<number> {
  const { terminal, environment, signal } = context;
  try {
    if (args[0] === COMPLETE_COMMAND) {
      terminal.print(await runComplete(args.slice(1), environment));
      return 0;
    }
    return await runCommand(args, context);
  } catch (error) {
    if (signal.aborted) {
      terminal.log("interrupted");
      return 128 + constants.signals.SIGINT;
    }
    return reportFailure(error, terminal);
  }
}

function reportFailure(error: unknown, terminal: Terminal): number {
  if (!(error instanceof Failure)) {
    throw error;
  }
  const code = codeOf(error as Failure<{ readonly code: string }>);
  terminal.log(`${terminal.stderrPaint.bad("error:")} ${error.message}`);
  if (code === "UsageWrong") {
    terminal.log("Run `kubectl twinrun help` for usage");
  }
  return EXIT_STATUSES[code].status;
}

function codeOf(error: Failure<{ readonly code: string }>): CliFailureCode {
  if (error instanceof CliFailure) {
    return error.detail.code;
  }
  if (error instanceof InputFailure) {
    return "UsageWrong";
  }
  const accessCodes = ["Unreachable", "TimedOut", "Untrusted", "Unauthorized", "Forbidden", "AccessUnusable"] as const;
  return hasKubeCode(error, ...accessCodes) ? "Unreachable" : "Failed";
}

function chooseHelp(word: string | undefined): readonly string[] {
  const name = resolveCommandName(word);
  if (word !== undefined && name === undefined) {
    throw usageError(`there is no command ${word}; commands are ${COMMAND_NAMES.join(", ")}`);
  }
  return name === undefined || name === "help" ? formatCliHelp() : formatCommandHelp(name);
}

const DEFAULT_TIMEOUT_MS = 30_000;
/** The longest time that a timer can be set to. */
const FOREVER_MS = 2 ** 31 - 1;

async function runCommand(args: readonly string[], context: CliContext): Promise<number> {
  const { terminal, environment, signal } = context;
  const invocation = parseCommandLine(args);
  const { command, names, texts, numbers, warnings } = invocation;
  for (const warning of warnings) {
    terminal.log(`${terminal.stderrPaint.doubtful("warning:")} ${warning}`);
  }
  if (command === "help") {
    terminal.print(chooseHelp(names[0]));
    return 0;
  }
  const timeoutMs = numbers.get("request-timeout") ?? DEFAULT_TIMEOUT_MS;
  const cluster = openCluster({ kubeconfig: texts.get("kubeconfig"), context: texts.get("context") }, environment);
  const call = { signal, timeoutMs: timeoutMs === 0 ? FOREVER_MS : timeoutMs };
  const systemNamespace = texts.get("system-namespace") ?? environment["TWINRUN_NAMESPACE"] ?? "twinrun";
  try {
    return await COMMANDS[command].run({ ...context, invocation, cluster, call, systemNamespace });
  } finally {
    cluster.close();
  }
}
