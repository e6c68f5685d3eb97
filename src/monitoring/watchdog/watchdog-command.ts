/** Commands and flags of the watchdog. */
import { parseDuration } from "../../lib/duration.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { enumValue, type ProgramSpec } from "../../lib/flag-table.ts";
import { parseSubcommand } from "../../platform/linux/flag-parser.ts";

export const WATCHDOG_PROGRAM = {
  name: "twinrun watchdog",
  summary: "Monitors nodes and VMs, and sends notifications. Run the commands on the watchdog's host.",
  commands: {
    "": { required: ["config"], help: "run the watchdog" },
    incidents: { flags: ["output"], ignoresExtraArgs: true, help: "list open and recently resolved incidents" },
    ack: { args: ["INCIDENT"], flags: ["for", "by"], help: "silence the notifications of an incident" },
    notify: { args: ["test"], help: "send a test notification along the route of critical alerts" },
  },
  flags: {
    config: { value: "FILE", default: "/etc/twinrun/watchdog.yaml", help: "the configuration file" },
    for: { value: "DURATION", default: "2h", help: "the duration of the silence, at most 30d" },
    by: { value: "NAME", help: "the author of the silence (default: the current user)" },
    output: { value: enumValue(["json"]), short: "o", help: "the output format (default: a table)" },
  },
} as const satisfies ProgramSpec;

export type WatchdogCommand = { readonly configPath: string } & (
  | { readonly tag: "serve" }
  | { readonly tag: "notifyTest" }
  | { readonly tag: "incidents"; readonly isJson: boolean }
  | { readonly tag: "ack"; readonly incident: string; readonly forMs: number; readonly by: string }
);

const DAY_MS = 24 * 3_600_000;
const ACK_MS_MAX = 30 * DAY_MS;
const INCIDENT = /^[a-z]+(\/[^\s"\\]{1,500})?$/;

/** Throws a {@link FlagFailure}. `user` is the default of --by. */
export function parseWatchdogCommand(args: readonly string[], user = "twinrun"): WatchdogCommand {
  const { command, args: names, flags } = parseSubcommand(WATCHDOG_PROGRAM, args);
  const [name = ""] = names;
  const configPath = flags.config;
  switch (command) {
    case "":
      return { tag: "serve", configPath };
    case "incidents":
      return { tag: "incidents", configPath, isJson: flags.output === "json" };
    case "ack":
      return { tag: "ack", configPath, by: flags.by ?? user, ...parseAck(name, flags.for) };
    case "notify":
      if (name !== "test") {
        throw new FlagFailure(`unknown command "notify ${name}": expected notify test`);
      }
      return { tag: "notifyTest", configPath };
  }
}

function parseAck(incident: string, duration: string): { readonly incident: string; readonly forMs: number } {
  if (!INCIDENT.test(incident)) {
    throw new FlagFailure("ack needs one INCIDENT, such as node/node-a; `incidents` lists them");
  }
  const forMs = parseDuration(duration) ?? 0;
  if (forMs < 1_000 || forMs > ACK_MS_MAX) {
    throw new FlagFailure(`--for ${duration} is not a duration such as 30m, 2h or 3d, of up to 30d`);
  }
  return { incident, forMs };
}
