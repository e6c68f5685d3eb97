/** Commands and flags of the vault. */
import { parseDuration } from "../../../lib/duration.ts";
import { FlagFailure } from "../../../lib/flag-failure.ts";
import { parsePastTime } from "../../../lib/past-time.ts";
import type { PointSelector } from "../guests/point-selection.ts";
import { type FlagValues, integerValue, type ProgramSpec } from "../../../lib/flag-table.ts";
import { parseSubcommand } from "../../../platform/linux/flag-parser.ts";

export const VAULT_PROGRAM = {
  name: "twinrun vault",
  summary:
    "Stores the recovery points that other sites send, and starts VMs from them. Run the commands on the vault's host; " +
    "only copies and restore work without a running vault. VM is a name such as shop/web.",
  commands: {
    "": { required: ["config"], help: "run the vault" },
    status: { flags: ["output"], help: "show the age of each VM's latest point, and which VMs run here" },
    points: { args: ["[VM]"], flags: ["output", "at", "group"], help: "list recovery points" },
    test: {
      args: ["VM"],
      flags: ["at", "point", "group", "allow-damaged"],
      help: "boot a VM in an isolated network and record the result",
    },
    start: {
      args: ["VM"],
      flags: ["at", "point", "reason", "yes", "force-owner", "group", "run", "allow-damaged"],
      required: ["reason"],
      help: "fail a VM over to this host, superseding its source site",
    },
    stop: { args: ["VM"], flags: ["yes", "force", "give-back", "force-owner"], help: "shut down a VM that runs here" },
    move: { args: ["VM"], flags: ["reason", "yes"], required: ["reason"], help: "move a VM here without data loss" },
    failback: {
      args: ["VM"],
      flags: ["yes", "force", "allow-damaged"],
      help: "send a VM back to its source site, transferring only the changes",
    },
    runs: { args: ["[VM]"], flags: ["output"], help: "list runs: the data that VMs wrote after each start here" },
    "remove-run": { args: ["VM"], flags: ["run", "yes"], required: ["run"], help: "delete an earlier run" },
    remove: { args: ["VM"], flags: ["yes", "force"], help: "delete a VM that no longer sends, with all its points" },
    confirm: { args: ["VM"], flags: ["yes"], help: "put a failover back into effect after the vault was restored" },
    verify: { args: ["[VM]"], help: "read all points and report the damaged ones" },
    export: {
      args: ["VM"],
      flags: ["at", "point", "disk", "to", "run", "allow-damaged"],
      required: ["to"],
      help: "write a disk of a point to a raw image file",
    },
    report: { flags: ["since", "output"], help: "report the point ages, tests and starts of each VM" },
    copies: { args: ["[VM]"], flags: ["output"], help: "list the points that were copied to S3" },
    restore: {
      args: ["VM"],
      flags: ["at", "point", "disk", "to"],
      required: ["to"],
      help: "write the disks of an S3 copy to a directory, as raw images",
    },
  },
  flags: {
    config: { value: "FILE", default: "/etc/twinrun/vault.yaml", help: "the configuration file" },
    at: { value: "TIME", help: 'the latest point up to 14:05, "2026-01-31 14:05" or 10m (ago) (default: now)' },
    point: { value: integerValue(), help: "the number of the point to use" },
    run: { value: "RUN", help: "a run, as listed by `twinrun vault runs`" },
    "allow-damaged": { help: "use a point even if it is damaged" },
    group: { help: "treat VM as the name of a consistency group, whose points are from the same instant" },
    disk: { value: "ID", help: "the disk, if the VM has several" },
    to: { value: "PATH", help: "the file to export to, or the directory to restore to" },
    reason: { value: "TEXT", help: "the reason to record for the report" },
    yes: { help: "do not ask for confirmation" },
    "force-owner": { help: "start the VM, or give it back, even if another site may still run it" },
    force: { help: "power the VM off instead of shutting it down; remove: also delete locked points and snapshots" },
    "give-back": { help: "allow the source site to run the VM again" },
    since: { value: "DURATION", default: "90d", help: "the period to report on" },
    output: { value: "FORMAT", short: "o", default: "table", help: "table or json; report also supports csv" },
  },
} as const satisfies ProgramSpec;

type Values = FlagValues<typeof VAULT_PROGRAM.flags>;
type Subcommand = Exclude<keyof typeof VAULT_PROGRAM.commands, "">;
/** The subcommands that query the S3 store rather than a vault. */
export type CopySubcommand = "copies" | "restore";
export type VaultSubcommand = Exclude<Subcommand, CopySubcommand>;

export type VaultCommand =
  | { readonly tag: "serve"; readonly configPath: string }
  | VaultClientCommand<VaultSubcommand>
  | VaultClientCommand<CopySubcommand>;

export type VaultClientCommand<Tag extends Subcommand> = {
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

const isCopySubcommand = (subcommand: string): subcommand is CopySubcommand =>
  subcommand === "copies" || subcommand === "restore";

export const isCopyCommand = (command: VaultCommand): command is VaultClientCommand<CopySubcommand> =>
  isCopySubcommand(command.tag);

const REASON_LENGTH_MAX = 1_000;

/** Throws a {@link FlagFailure}. */
export function parseVaultCommand(args: readonly string[], nowMs: number): VaultCommand {
  const { command: subcommand, args: names, flags: values } = parseSubcommand(VAULT_PROGRAM, args);
  const { config, disk = null, reason = "", to = "", since } = values;
  if (subcommand === "") {
    return { tag: "serve", configPath: config };
  }
  if (reason.length > REASON_LENGTH_MAX) {
    throw new FlagFailure(`--reason must be at most ${REASON_LENGTH_MAX} characters long`);
  }
  const fields = {
    configPath: config,
    guest: names.join(""),
    run: values.run,
    disk,
    reason,
    to,
    point: parsePoint(subcommand, values, nowMs),
    sinceMs: nowMs - parseSince(since),
    output: parseOutput(subcommand, values.output),
    switches: new Set(Object.keys(values).filter((flag) => values[flag as keyof Values] === true)),
  };
  return isCopySubcommand(subcommand) ? { tag: subcommand, ...fields } : { tag: subcommand, ...fields };
}

function parsePoint(subcommand: Subcommand, values: Values, nowMs: number): PointSelector {
  assertPointFlags(subcommand, values);
  const { at, point } = values;
  if (values.run !== undefined && [at, point, values.group].some((value) => value !== undefined)) {
    throw new FlagFailure("--run selects the disks of one VM: omit --at, --point and --group");
  }
  const atMs = at === undefined ? undefined : parsePastTime(at, nowMs);
  if (at !== undefined && atMs === undefined) {
    throw new FlagFailure(
      `--at must be a time in the past such as 14:05, "2026-01-31 14:05" or 10m, not ${at}; ` +
        "the day must exist, and a time that daylight saving time repeats needs its UTC offset, such as +01:00",
    );
  }
  return { atMs, number: point, allowsDamage: values["allow-damaged"] };
}

function assertPointFlags(subcommand: Subcommand, { at, point, group }: Values): void {
  if (at !== undefined && point !== undefined) {
    throw new FlagFailure("--at and --point both select a point: omit one of them");
  }
  if (group === true && point !== undefined) {
    throw new FlagFailure("--point selects a point of one VM: with --group, use --at");
  }
  if (group !== true && subcommand === "points" && at !== undefined) {
    throw new FlagFailure("points lists all points of a VM: it accepts --at only with --group");
  }
}

function parseSince(text: string): number {
  const durationMs = parseDuration(text);
  if (durationMs === undefined || durationMs === 0) {
    throw new FlagFailure(`--since must be a duration such as 90d, not ${text}`);
  }
  return durationMs;
}

function parseOutput(subcommand: Subcommand, output: string): "table" | "json" | "csv" {
  if (output === "table" || output === "json" || (output === "csv" && subcommand === "report")) {
    return output;
  }
  throw new FlagFailure(
    `-o of ${subcommand} must be ${subcommand === "report" ? "csv or json" : "json"}, not ${output}`,
  );
}
