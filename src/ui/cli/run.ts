/** Runs one command, from the command line to the exit status. */
import { constants } from "node:os";
import { InputFailure } from "../../api/checked-input.ts";
import { Failure } from "../../lib/failure.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { EXIT_STATUSES } from "./shell/cli-failure.ts";
import { type Invocation, parseCommandLine } from "./shell/command-line.ts";
import { COMMAND_NAMES, type CommandName, resolveCommandName, SHELLS } from "./shell/command-table.ts";
import { COMPLETE_COMMAND, formatCompletionScript } from "./shell/completion.ts";
import { openCluster } from "./shell/connection.ts";
import { formatCommandHelp, formatCliHelp } from "./shell/help.ts";
import { runFailover, runSwitchover } from "./commands/run-changes.ts";
import { runUnprotect } from "./commands/run-unprotect.ts";
import { runConsole } from "./commands/run-console.ts";
import { runComplete } from "./commands/run-complete.ts";
import { runDoctor } from "./commands/run-doctor.ts";
import { runExport } from "./commands/run-export.ts";
import { runImport } from "./commands/run-import.ts";
import { runInstall } from "./commands/run-install.ts";
import { runIncidents, runNotify } from "./commands/run-incidents.ts";
import { runFaults } from "./commands/run-faults.ts";
import { runSupportBundle } from "./commands/run-support-bundle.ts";
import { runMaintenance } from "./commands/run-maintenance.ts";
import { runAcceptContent, runPair } from "./commands/run-on-node.ts";
import { runReplaceServer } from "./commands/run-replace-server.ts";
import { runProtect } from "./commands/run-protect.ts";
import { runRecovery } from "./commands/run-recovery.ts";
import { runInvite, runJoin } from "./commands/run-join.ts";
import { runResync } from "./commands/run-resync.ts";
import { runRetired } from "./commands/run-retired.ts";
import { runVnc } from "./commands/run-vnc.ts";
import { runSerial } from "./commands/run-serial.ts";
import { runAdvise, runSlow } from "./commands/run-slow.ts";
import { runDescribe, runEvents, runStatus } from "./commands/run-status.ts";
import { runResize } from "./commands/run-resize.ts";
import { runVault } from "./commands/run-vault.ts";
import { runVerify } from "./commands/run-verify.ts";
import { runVersion } from "./commands/run-version.ts";
import type { Session } from "./shell/session.ts";
import type { Terminal } from "./shell/terminal.ts";
import { CliFailure, type CliFailureCode, usageError } from "../../lib/cli-failure.ts";
import { runRestore, runSnapshot } from "./commands/run-snapshot.ts";
import { runPower, runStartOrStop } from "./commands/run-power.ts";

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
    return await runCommand(parseCommandLine(args), context);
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

type NeedsCluster = Exclude<CommandName, "help" | "completion" | "console">;

const COMMANDS_BY_NAME: Readonly<Record<NeedsCluster, (session: Session) => Promise<number>>> = {
  status: runStatus,
  describe: runDescribe,
  protect: runProtect,
  unprotect: runUnprotect,
  start: (session) => runStartOrStop(session, "start"),
  stop: (session) => runStartOrStop(session, "stop"),
  restart: (session) => runPower(session, "restart"),
  reset: (session) => runPower(session, "reset"),
  pause: (session) => runPower(session, "pause"),
  resume: (session) => runPower(session, "resume"),
  switchover: runSwitchover,
  failover: runFailover,
  resync: runResync,
  verify: runVerify,
  resize: runResize,
  maintenance: runMaintenance,
  "replace-server": runReplaceServer,
  pair: runPair,
  "accept-content": runAcceptContent,
  import: runImport,
  export: runExport,
  snapshot: runSnapshot,
  restore: runRestore,
  retired: runRetired,
  recovery: runRecovery,
  vault: runVault,
  invite: runInvite,
  join: runJoin,
  events: runEvents,
  faults: runFaults,
  slow: runSlow,
  advise: runAdvise,
  incidents: runIncidents,
  notify: runNotify,
  install: runInstall,
  doctor: runDoctor,
  vnc: runVnc,
  serial: runSerial,
  "support-bundle": runSupportBundle,
  version: runVersion,
};

async function runCommand(invocation: Invocation, context: CliContext): Promise<number> {
  const { terminal } = context;
  const { command, names, warnings } = invocation;
  for (const warning of warnings) {
    terminal.log(`${terminal.stderrPaint.doubtful("warning:")} ${warning}`);
  }
  if (command === "help") {
    terminal.print(chooseHelp(names[0]));
    return 0;
  }
  if (command === "completion") {
    terminal.print([chooseScript(names[0] ?? "")]);
    return 0;
  }
  if (command === "console") {
    return runConsole({ ...context, invocation, systemNamespace: findSystemNamespace(invocation, context) });
  }
  return runWithCluster(COMMANDS_BY_NAME[command], invocation, context);
}

function chooseHelp(word: string | undefined): readonly string[] {
  const name = resolveCommandName(word);
  if (word !== undefined && name === undefined) {
    throw usageError(`there is no command ${word}; commands are ${COMMAND_NAMES.join(", ")}`);
  }
  return name === undefined || name === "help" ? formatCliHelp() : formatCommandHelp(name);
}

function chooseScript(word: string): string {
  const shell = SHELLS.find((each) => each === word);
  if (shell === undefined) {
    throw usageError(`completion is for ${SHELLS.join(", ")}, not for ${word}`);
  }
  return formatCompletionScript(shell).trimEnd();
}

const findSystemNamespace = ({ texts }: Invocation, { environment }: Pick<CliContext, "environment">): string =>
  texts.get("system-namespace") ?? environment["TWINRUN_NAMESPACE"] ?? "twinrun";

const DEFAULT_TIMEOUT_MS = 30_000;
/** The longest time that a timer can be set to. */
const FOREVER_MS = 2 ** 31 - 1;

async function runWithCluster(
  command: (session: Session) => Promise<number>,
  invocation: Invocation,
  { terminal, environment, ownVersion, signal }: CliContext,
): Promise<number> {
  const { texts, numbers } = invocation;
  const timeoutMs = numbers.get("request-timeout") ?? DEFAULT_TIMEOUT_MS;
  const cluster = openCluster({ kubeconfig: texts.get("kubeconfig"), context: texts.get("context") }, environment);
  try {
    return await command({
      invocation,
      cluster,
      terminal,
      ownVersion,
      signal,
      call: { signal, timeoutMs: timeoutMs === 0 ? FOREVER_MS : timeoutMs },
      systemNamespace: findSystemNamespace(invocation, { environment }),
    });
  } finally {
    cluster.close();
  }
}
