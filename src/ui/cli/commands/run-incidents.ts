/** `incidents`, `incidents ack` and `notify test`: the watchdog's incidents and notifications. */
import { findStaleness, formatIncidents } from "../../../monitoring/watchdog/core/incident-report.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import type { Session } from "../shell/session.ts";
import { execWatchdogCommand, readIncidents } from "../../doctor/watchdog-pod.ts";
import { usageError } from "../../../lib/cli-failure.ts";

const DEFAULT_ACK_MS = 2 * 3_600_000;

export async function runIncidents(session: Session): Promise<number> {
  const [subcommand, incident, ...more] = session.invocation.names;
  if (subcommand === undefined) {
    return showIncidents(session);
  }
  if (subcommand !== "ack" || incident === undefined || more.length > 0) {
    throw usageError("incidents takes no arguments, or ack and one INCIDENT such as node/node-a");
  }
  const seconds = Math.round((session.invocation.numbers.get("for") ?? DEFAULT_ACK_MS) / 1_000);
  return printResponse(session, ["ack", incident, `--for=${seconds}s`, "--by=kubectl-twinrun"]);
}

export async function runNotify(session: Session): Promise<number> {
  if (session.invocation.names[0] !== "test") {
    throw usageError("notify needs the subcommand test, which sends a test notification");
  }
  return printResponse(session, ["notify", "test"]);
}

async function printResponse(session: Session, args: readonly string[]): Promise<number> {
  session.terminal.print((await execWatchdogCommand(session, args)).trimEnd().split("\n"));
  return 0;
}

async function showIncidents(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const report = await readIncidents(session);
  const output = invocation.texts.get("output");
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(report, output)]);
    return 0;
  }
  const stale = findStaleness(report, Date.now());
  if (stale !== undefined) {
    terminal.log(stale);
  }
  terminal.print(formatIncidents(report, terminal.paint, Date.now()));
  return 0;
}
