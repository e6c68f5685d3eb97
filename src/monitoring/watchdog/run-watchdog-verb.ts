/**
 * The verbs for people at the watchdog's computer, and for `kubectl twinrun`, which runs them in the watchdog's pod. They need no
 * watchdog that runs: its file says what is open, and its configuration whom to ask.
 */
import { type WatchdogConfig } from "../api/watchdog-config.ts";
import { buildIncidentReport, findStaleness, writeIncidents } from "./core/incident-report.ts";
import { Failure } from "../../lib/failure.ts";
import { type Paint } from "../../lib/colors.ts";
import { type DeliveryOutcome, deliverTest, silence } from "./delivery.ts";
import { readWatchFile } from "./watch-file.ts";
import { type WatchdogCommand } from "./watchdog-command.ts";

export class NoWatchdogFailure extends Failure<{ readonly code: "NotRunning" }> {}

export type VerbOutput = {
  readonly paint: Paint;
  readonly print: (line: string) => void;
  readonly say: (line: string) => void;
};

type Verb = Exclude<WatchdogCommand, { readonly tag: "serve" }>;

/** The exit status: 1 where nobody took a message, or not everybody who should have. */
export async function runWatchdogVerb(verb: Verb, config: WatchdogConfig, output: VerbOutput): Promise<number> {
  switch (verb.tag) {
    case "incidents":
      return showIncidents(config, verb.isForPrograms, output);
    case "ack": {
      const { incident, forMs, by } = verb;
      const outcome = await silence(config, incident, { by, forMs });
      const until = new Date(Date.now() + forMs).toISOString().slice(0, 16).replace("T", " ");
      return tell(outcome, `no notices of ${incident} until ${until} UTC`, output);
    }
    case "notifyTest":
      return tell(await deliverTest(config, Date.now()), "a test message is on its way to people", output);
  }
}

function showIncidents(config: WatchdogConfig, isForPrograms: boolean, { paint, print, say }: VerbOutput): number {
  const found = readWatchFile(config.stateDirectory);
  if (found === undefined) {
    const says = `there is nothing in ${config.stateDirectory}: start the watchdog, or name its own configuration`;
    throw new NoWatchdogFailure({ code: "NotRunning" }, says);
  }
  const report = buildIncidentReport(found.record.state, found.writtenAtMs);
  if (isForPrograms) {
    print(JSON.stringify(report));
    return 0;
  }
  const stale = findStaleness(report, Date.now());
  if (stale !== undefined) {
    say(stale);
  }
  writeIncidents(report, paint, Date.now()).forEach(print);
  return 0;
}

function tell({ takenBy, problems }: DeliveryOutcome, says: string, { print, say }: VerbOutput): number {
  problems.forEach(say);
  if (takenBy.length > 0) {
    print(`${takenBy.join(" and ")} took it: ${says}`);
  }
  return problems.length === 0 ? 0 : 1;
}
