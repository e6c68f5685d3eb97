/** The command line of the vault, turned into what it means or into a sentence that says what is wrong with it. */
import { parseArgs } from "node:util";
import { parseDuration } from "../../../lib/duration.ts";
import { FlagFailure } from "../../../lib/flag-failure.ts";
import { parsePastTime } from "../../../lib/past-time.ts";
import type { PointSelector } from "../guests/point-selection.ts";

export const VAULT_USAGE = `usage: twinrun vault --config FILE        keep the recovery points that sites send

Ask the vault that runs on this computer:
  twinrun vault status                     how old the newest point of each guest is, and which guests run here
  twinrun vault points [GUEST]             list recovery points
  twinrun vault test GUEST                 start the guest in a network that leads nowhere, and keep what was seen
  twinrun vault start GUEST --reason TEXT  run the guest here from now on; its source stands still
  twinrun vault stop GUEST                 shut down a guest that runs here
  twinrun vault move GUEST --reason TEXT   bring a guest here that runs at its site, without any loss
  twinrun vault failback GUEST             send a guest that ran here back to its site, by what has changed
  twinrun vault runs [GUEST]               list runs: what guests wrote after each start here
  twinrun vault remove-run GUEST --run RUN delete an earlier run, such as that of a drill
  twinrun vault verify [GUEST]             read all points and say which are damaged
  twinrun vault export GUEST --to FILE     write a disk of a point as a raw image
  twinrun vault report                     age of points, tests and starts of each guest

Ask the S3 store that a vault copies points into; no vault need be there:
  twinrun vault copies [GUEST]             list copied points
  twinrun vault restore GUEST --to DIRECTORY   write the disks of a copied point as raw images

  --config FILE      the vault's configuration, default /etc/twinrun/vault.yaml
  --at TIME          the newest point up to then: 14:05, "2026-01-31 14:05" or 10m (so long ago); default the newest one
  --point N          the point with this number
  --run RUN          for start and export: this run in place of the current one
  --allow-damaged    for test, start, export and return: use a point although it is damaged
  --group            for points, test and start: GUEST is the name of a group, and its guests' points are of one instant
  --disk ID          for export and restore: which disk, where a guest has several
  --yes              for start, stop, move, return and remove-run: do not ask
  --force-owner      for start: also where the source may still run the guest
  --force            for stop and return: take the guest's power away
  --give-back        for stop: the source may run the guest again
  --since DURATION   for report: default 90d
  -o FORMAT          for status, points, runs, copies and report: json; for report also csv`;

const TEXT = { type: "string" } as const;
const SWITCH = { type: "boolean" } as const;
const OPTIONS = {
  config: TEXT,
  at: TEXT,
  point: TEXT,
  disk: TEXT,
  run: TEXT,
  reason: TEXT,
  to: TEXT,
  since: TEXT,
  output: { type: "string", short: "o" },
  yes: SWITCH,
  force: SWITCH,
  "force-owner": SWITCH,
  group: SWITCH,
  "give-back": SWITCH,
  "allow-damaged": SWITCH,
} as const;
type Flag = keyof typeof OPTIONS;

type VerbRule = {
  readonly namesMin: 0 | 1;
  readonly namesMax: 0 | 1;
  readonly flags: readonly Flag[];
  /** A flag that the verb requires. */
  readonly needs?: { readonly flag: "reason" | "to" | "run"; readonly what: string };
};
const VERBS = {
  status: { namesMin: 0, namesMax: 0, flags: ["output"] },
  points: { namesMin: 0, namesMax: 1, flags: ["output", "at", "group"] },
  test: { namesMin: 1, namesMax: 1, flags: ["at", "point", "group", "allow-damaged"] },
  start: {
    namesMin: 1,
    namesMax: 1,
    flags: ["at", "point", "reason", "yes", "force-owner", "group", "run", "allow-damaged"],
    needs: { flag: "reason", what: "TEXT, which is kept for the report" },
  },
  stop: { namesMin: 1, namesMax: 1, flags: ["yes", "force", "give-back"] },
  move: {
    namesMin: 1,
    namesMax: 1,
    flags: ["reason", "yes"],
    needs: { flag: "reason", what: "TEXT, which is kept for the report" },
  },
  failback: { namesMin: 1, namesMax: 1, flags: ["yes", "force", "allow-damaged"] },
  runs: { namesMin: 0, namesMax: 1, flags: ["output"] },
  "remove-run": {
    namesMin: 1,
    namesMax: 1,
    flags: ["run", "yes"],
    needs: { flag: "run", what: "RUN, as `twinrun vault runs` lists it" },
  },
  verify: { namesMin: 0, namesMax: 1, flags: [] },
  export: {
    namesMin: 1,
    namesMax: 1,
    flags: ["at", "point", "disk", "to", "run", "allow-damaged"],
    needs: { flag: "to", what: "FILE" },
  },
  report: { namesMin: 0, namesMax: 0, flags: ["since", "output"] },
  copies: { namesMin: 0, namesMax: 1, flags: ["output"] },
  restore: {
    namesMin: 1,
    namesMax: 1,
    flags: ["at", "point", "disk", "to"],
    needs: { flag: "to", what: "DIRECTORY" },
  },
} as const satisfies Readonly<Record<string, VerbRule>>;
type Verb = keyof typeof VERBS;
/** The verbs that ask the S3 store rather than a vault. */
export type CopyVerb = "copies" | "restore";
export type VaultVerb = Exclude<Verb, CopyVerb>;

export type VaultCommand =
  { readonly tag: "serve"; readonly configPath: string } | AskingCommand<VaultVerb> | AskingCommand<CopyVerb>;

export type AskingCommand<Tag extends Verb> = {
  readonly tag: Tag;
  readonly configPath: string;
  /** The guest's name, or "" if none was given. */
  readonly guest: string;
  readonly point: PointSelector;
  readonly run?: string | undefined;
  readonly disk: string | null;
  readonly reason: string;
  readonly to: string;
  readonly sinceMs: number;
  readonly output: "table" | "json" | "csv";
  readonly switches: ReadonlySet<string>;
};

const isCopyVerb = (verb: string): verb is CopyVerb => verb === "copies" || verb === "restore";

export const asksStore = (command: VaultCommand): command is AskingCommand<CopyVerb> => isCopyVerb(command.tag);

const REASON_LENGTH_MAX = 1_000;
const DEFAULT_CONFIG = "/etc/twinrun/vault.yaml";

/** Throws a {@link FlagFailure}. */
export function parseVaultCommand(args: readonly string[], nowMs: number): VaultCommand {
  const { values, positionals } = parseFlags(args);
  const [word, ...names] = positionals;
  if (word === undefined) {
    return parseServe(values);
  }
  const verb = Object.keys(VERBS).find((name): name is Verb => name === (word === "return" ? "failback" : word));
  if (verb === undefined) {
    throw new FlagFailure(`there is no verb ${word}; verbs are ${Object.keys(VERBS).join(", ")}`);
  }
  assertFlags(verb, values);
  assertNames(verb, names);
  const { config = DEFAULT_CONFIG, disk = null, reason = "", to = "", since = "90d" } = values;
  const asked = {
    configPath: config,
    guest: names.join(""),
    run: values.run,
    disk,
    reason,
    to,
    point: parsePoint(verb, values, nowMs),
    sinceMs: nowMs - parseSince(since),
    output: parseOutput(verb, values.output),
    switches: new Set(Object.keys(values).filter((flag) => values[flag as Flag] === true)),
  };
  return isCopyVerb(verb) ? { tag: verb, ...asked } : { tag: verb, ...asked };
}

function parseServe(values: Values): VaultCommand {
  const other = Object.keys(values).find((flag) => flag !== "config");
  if (other !== undefined) {
    throw new FlagFailure(`--${other} goes with a verb: ${findVerbs(other)}`);
  }
  if (values.config === undefined) {
    throw new FlagFailure("name the vault's configuration with --config FILE, or say a verb such as status");
  }
  return { tag: "serve", configPath: values.config };
}

type Values = {
  readonly [Name in Flag]?: ((typeof OPTIONS)[Name]["type"] extends "string" ? string : boolean) | undefined;
};

function parseFlags(args: readonly string[]): { readonly values: Values; readonly positionals: readonly string[] } {
  try {
    return parseArgs({ args: [...args], options: OPTIONS, strict: true, allowPositionals: true });
  } catch (error) {
    const said = error instanceof Error ? error.message : String((error as { message?: unknown }).message);
    throw new FlagFailure((said.split(". ", 1)[0] ?? said).replace(/^Unknown option/, "there is no flag"));
  }
}

const findVerbs = (flag: string): string =>
  Object.entries(VERBS)
    .filter(([, { flags }]) => (flags as readonly string[]).includes(flag))
    .map(([verb]) => verb)
    .join(" or ");

function assertFlags(verb: Verb, values: Values): void {
  const { flags, needs }: VerbRule = VERBS[verb];
  const wrong = Object.keys(values).find((flag) => flag !== "config" && !(flags as readonly string[]).includes(flag));
  if (wrong !== undefined) {
    throw new FlagFailure(`${verb} takes no --${wrong}; it belongs to ${findVerbs(wrong)}`);
  }
  if ((values.reason ?? "").length > REASON_LENGTH_MAX) {
    throw new FlagFailure(`--reason must have ${REASON_LENGTH_MAX} characters at most`);
  }
  if (needs !== undefined && (values[needs.flag] ?? "").trim() === "") {
    throw new FlagFailure(`${verb} needs --${needs.flag} ${needs.what}`);
  }
}

function assertNames(verb: Verb, names: readonly string[]): void {
  const { namesMin, namesMax } = VERBS[verb];
  if (names.length < namesMin) {
    throw new FlagFailure(`${verb} needs the name of a guest, as in: twinrun vault ${verb} shop/web`);
  }
  if (names.length > namesMax) {
    const surplus = names.slice(namesMax).join(" ");
    throw new FlagFailure(`${verb} takes ${namesMax === 0 ? "no name" : "one guest"}, and not also: ${surplus}`);
  }
}

function parsePoint(verb: Verb, values: Values, nowMs: number): PointSelector {
  assertPointFlags(verb, values);
  const { at, point } = values;
  if (values.run !== undefined && [at, point, values.group].some((value) => value !== undefined)) {
    throw new FlagFailure("--run selects the disks of one guest: leave out --at, --point and --group");
  }
  const atMs = at === undefined ? undefined : parsePastTime(at, nowMs);
  if (at !== undefined && atMs === undefined) {
    throw new FlagFailure(
      `--at must be a moment of the past such as 14:05, "2026-01-31 14:05" or 10m, not ${at}; ` +
        "the day must exist, and a time that daylight saving time repeats needs its UTC offset, such as +01:00",
    );
  }
  if (point !== undefined && !/^[0-9]{1,15}$/.test(point)) {
    throw new FlagFailure(`--point must be the number of a point, not ${point}`);
  }
  return { atMs, number: point === undefined ? undefined : Number(point), allowsDamage: values["allow-damaged"] };
}

function assertPointFlags(verb: Verb, { at, point, group = false }: Values): void {
  if (at !== undefined && point !== undefined) {
    throw new FlagFailure("--at and --point both choose a point: leave out one of them");
  }
  if (group && point !== undefined) {
    throw new FlagFailure("--point is the number of one guest's point: with --group say the time of the points (--at)");
  }
  if (!group && verb === "points" && at !== undefined) {
    throw new FlagFailure("points lists all of a guest: --at goes with --group there");
  }
}

function parseSince(text: string): number {
  const durationMs = parseDuration(text);
  if (durationMs === undefined || durationMs === 0) {
    throw new FlagFailure(`--since must be a duration such as 90d, not ${text}`);
  }
  return durationMs;
}

function parseOutput(verb: Verb, output = "table"): "table" | "json" | "csv" {
  if (output === "table" || output === "json" || (output === "csv" && verb === "report")) {
    return output;
  }
  throw new FlagFailure(`-o of ${verb} must be ${verb === "report" ? "csv or json" : "json"}, not ${output}`);
}
