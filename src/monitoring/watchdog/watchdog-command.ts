/** The command line of the watchdog, turned into what it means or into a sentence that says what is wrong with it. */
import { parseArgs } from "node:util";
import { parseDuration } from "../../lib/duration.ts";
import { messageOf } from "../../lib/failure.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";

export const WATCHDOG_USAGE = `usage: twinrun watchdog --config FILE           watch the nodes, and notify people

On the same computer:
  twinrun watchdog incidents                 what is open, and what was over lately
  twinrun watchdog ack INCIDENT --for 2h     send no notices of the incident for a while
  twinrun watchdog notify test               send a test message the whole way to people

  --config FILE      the watchdog's configuration, default /etc/twinrun/watchdog.yaml
  -o json            for incidents: for programs`;

export type WatchdogCommand = { readonly configPath: string } & (
  | { readonly tag: "serve" }
  | { readonly tag: "notifyTest" }
  | { readonly tag: "incidents"; readonly isForPrograms: boolean }
  | { readonly tag: "ack"; readonly incident: string; readonly forMs: number; readonly by: string }
);

const TEXT = { type: "string" } as const;
const OPTIONS = { config: TEXT, for: TEXT, by: TEXT, output: { type: "string", short: "o" } } as const;
const DEFAULT_CONFIG = "/etc/twinrun/watchdog.yaml";
const DAY_MS = 24 * 3_600_000;
const ACK_MS_MAX = 30 * DAY_MS;
const INCIDENT = /^[a-z]+(\/[^\s"\\]{1,500})?$/;

/** Throws a {@link FlagFailure}. `user` is who asks, where the command line does not say it. */
export function parseWatchdogCommand(args: readonly string[], user = "twinrun"): WatchdogCommand {
  const { values, positionals } = parseFlags(args);
  const [verb, ...names] = positionals;
  const configPath = values.config ?? DEFAULT_CONFIG;
  switch (verb === "notify" ? positionals.join(" ") : verb) {
    case undefined:
      assertFlags(values, ["config"]);
      return { tag: "serve", configPath: required(values.config) };
    case "incidents":
      assertFlags(values, ["config", "output"]);
      return { tag: "incidents", configPath, isForPrograms: parseOutput(values.output) };
    case "ack":
      assertFlags(values, ["config", "for", "by"]);
      return { tag: "ack", configPath, by: values.by ?? user, ...parseAck(names, values.for) };
    case "notify test":
      assertFlags(values, ["config"]);
      return { tag: "notifyTest", configPath };
    default:
      throw new FlagFailure(
        `there is no verb ${positionals.join(" ")}; there are incidents, ack INCIDENT and notify test`,
      );
  }
}

function required(config: string | undefined): string {
  if (config === undefined) {
    throw new FlagFailure("--config FILE is missing");
  }
  return config;
}

function parseOutput(output: string | undefined): boolean {
  if (output !== undefined && output !== "json") {
    throw new FlagFailure(`--output ${output} is not json, which is all there is beside the table`);
  }
  return output === "json";
}

type Values = Readonly<Partial<Record<keyof typeof OPTIONS, string>>>;

function parseFlags(args: readonly string[]): { readonly values: Values; readonly positionals: readonly string[] } {
  try {
    return parseArgs({ args: [...args], options: OPTIONS, strict: true, allowPositionals: true });
  } catch (error) {
    throw new FlagFailure(messageOf(error));
  }
}

function assertFlags(values: Values, taken: readonly string[]): void {
  const other = Object.keys(values).find((flag) => !taken.includes(flag));
  if (other !== undefined) {
    throw new FlagFailure(`--${other} does not go with this verb`);
  }
}

function parseAck(names: readonly string[], duration = "2h"): { readonly incident: string; readonly forMs: number } {
  const [incident = "", ...more] = names;
  if (!INCIDENT.test(incident) || more.length > 0) {
    throw new FlagFailure("ack needs one INCIDENT, such as node/node-a; `incidents` lists them");
  }
  const forMs = parseDuration(duration) ?? 0;
  if (forMs < 1_000 || forMs > ACK_MS_MAX) {
    throw new FlagFailure(`--for ${duration} is no time such as 30m, 2h or 3d, of up to 30d`);
  }
  return { incident, forMs };
}
