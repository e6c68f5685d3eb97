/** `incidents`, `incidents ack` and `notify test`: the watchdog's incidents and notifications. */
import { findStaleness, formatIncidents } from "../../../monitoring/watchdog/core/incident-report.ts";
import type { Session, Command } from "../shell/session.ts";
import { execWatchdogCommand, readIncidents } from "../../doctor/watchdog-pod.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { pickFlags } from "../shell/command.ts";
import { printStructured } from "../shell/output.ts";

export const INCIDENTS_COMMAND: Command = {
  summary: "show the watchdog's incidents, and acknowledge them",
  usage: "[ack INCIDENT]",
  arguments: { min: 0, max: 2 },
  flags: pickFlags("output", "for"),
  outputs: ["table", "json", "yaml"],
  details: [
    "Shows open incidents, with what was done and what you should do, and those resolved in the last day. " +
      "Needs the chart's watchdog, and permission to run a command in its pod (create on pods/exec).",
    "ack creates a silence in Alertmanager, which suppresses notifications and reminders for the incident. " +
      "You can also use it before planned work.",
  ],
  examples: [
    { line: "incidents", summary: "what is open now" },
    { line: "incidents ack node/node-a --for 2h", summary: "silence it while you work on it" },
  ],
  run: runIncidents,
};

export const NOTIFY_COMMAND: Command = {
  summary: "send an end-to-end test notification",
  usage: "test",
  arguments: { min: 1, max: 1, first: ["test"] },
  flags: {},
  details: ["The test alert is critical, so it takes the route of real critical alerts."],
  examples: [{ line: "notify test", summary: "check that notifications arrive" }],
  run: runNotify,
};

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
  const { terminal } = session;
  const report = await readIncidents(session);
  if (printStructured(session, report)) {
    return 0;
  }
  const stale = findStaleness(report, Date.now());
  if (stale !== undefined) {
    terminal.log(stale);
  }
  terminal.print(formatIncidents(report, terminal.paint, Date.now()));
  return 0;
}
