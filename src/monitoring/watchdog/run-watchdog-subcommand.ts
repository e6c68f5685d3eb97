/**
 * Watchdog subcommands, run on the watchdog's host or by `kubectl twinrun` in its pod. They need no running watchdog:
 * the state file has the open incidents, and the configuration has the receivers.
 */
import type { WatchdogConfig } from "../api/watchdog-config.ts";
import { buildIncidentReport, findStaleness, formatIncidents } from "./core/incident-report.ts";
import { Failure } from "../../lib/failure.ts";
import type { Palette } from "../../lib/colors.ts";
import { type DeliveryOutcome, deliverTest, createSilence } from "./delivery.ts";
import { readWatchFile, type StoredWatch } from "./watch-file.ts";
import type { WatchdogCommand } from "./watchdog-command.ts";
import { startWatch } from "./core/watch-state.ts";
import { listKnownSubjects } from "./core/known-subjects.ts";

export class NoWatchdogFailure extends Failure<{ readonly code: "NotRunning" }> {}

class WatchdogSubcommandFailure extends Failure<{ readonly code: "NoSuchIncident" | "StateUnreadable" }> {}

export type WatchdogOutput = {
  readonly paint: Palette;
  readonly print: (line: string) => void;
  readonly warn: (line: string) => void;
};

type Subcommand = Exclude<WatchdogCommand, { readonly tag: "serve" }>;

/** Returns the exit status: 1 if any receiver did not accept the message. */
export async function runWatchdogSubcommand(
  subcommand: Subcommand,
  config: WatchdogConfig,
  output: WatchdogOutput,
): Promise<number> {
  switch (subcommand.tag) {
    case "incidents":
      return showIncidents(config, subcommand.isJson, output);
    case "ack": {
      const { incident, forMs, by } = subcommand;
      if (config.webhook === undefined) {
        assertKnown(config, incident, output);
      }
      const outcome = await createSilence(config, incident, { by, forMs });
      const until = new Date(Date.now() + forMs).toISOString().slice(0, 16).replace("T", " ");
      return printOutcome(outcome, `no notifications for ${incident} until ${until} UTC`, output);
    }
    case "notifyTest": {
      const status = printOutcome(await deliverTest(config, Date.now()), "a test notification is on its way", output);
      if (status !== 0 && config.webhook !== undefined) {
        output.warn("note: for a chat, webhook.format must be slack, teams, mattermost, discord or googlechat");
      }
      return status;
    }
  }
}

function readState({ stateDirectory }: WatchdogConfig): StoredWatch["found"] {
  const { found, unreadable } = readWatchFile(stateDirectory);
  const [first] = unreadable;
  if (found === undefined && first !== undefined) {
    const message = `${first.path} cannot be read (${first.why}): run this command as the watchdog's user and with its version`;
    throw new WatchdogSubcommandFailure({ code: "StateUnreadable" }, message);
  }
  return found;
}

/** An Alertmanager accepts a silence for any name, so a typing error would look like a success. */
function assertKnown(config: WatchdogConfig, incident: string, { warn }: WatchdogOutput): void {
  const state = readState(config)?.record.state ?? startWatch(0);
  const open = state.incidents.filter(({ openedAtMs }) => openedAtMs !== undefined).map(({ subject }) => subject);
  if (!listKnownSubjects(state, config.sites).includes(incident)) {
    const listed = open.length === 0 ? "none" : open.join(", ");
    const message = `no incident ${incident} is open, and nothing of that name is watched; open incidents: ${listed}`;
    throw new WatchdogSubcommandFailure({ code: "NoSuchIncident" }, message);
  }
  if (!open.includes(incident)) {
    warn(`no incident ${incident} is open; it is silenced in advance`);
  }
}

function showIncidents(config: WatchdogConfig, isJson: boolean, { paint, print, warn }: WatchdogOutput): number {
  const found = readState(config);
  if (found === undefined) {
    const message = `there is nothing in ${config.stateDirectory}: start the watchdog, or name its own configuration`;
    throw new NoWatchdogFailure({ code: "NotRunning" }, message);
  }
  const report = buildIncidentReport(found.record.state, found.writtenAtMs);
  if (isJson) {
    print(JSON.stringify(report));
    return 0;
  }
  const stale = findStaleness(report, Date.now());
  if (stale !== undefined) {
    warn(stale);
  }
  formatIncidents(report, paint, Date.now()).forEach(print);
  return 0;
}

function printOutcome(
  { acceptedBy, problems }: DeliveryOutcome,
  message: string,
  { print, warn }: WatchdogOutput,
): number {
  problems.forEach(warn);
  if (acceptedBy.length > 0) {
    print(`${acceptedBy.join(" and ")} accepted it: ${message}`);
  }
  return problems.length === 0 ? 0 : 1;
}
