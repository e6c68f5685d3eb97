/** Subcommands that send a request to the running vault and print the response. */
import { open, rename, rm, writeFile } from "node:fs/promises";
import { userInfo } from "node:os";
import { createInterface } from "node:readline/promises";
import { formatAge } from "../../../lib/age.ts";
import { Failure, messageOf } from "../../../lib/failure.ts";
import type { Palette } from "../../../lib/colors.ts";
import { formatLocalTime } from "../../../lib/past-time.ts";
import { oneLine } from "../../../lib/table.ts";
import { VaultDecoder } from "../../core/wire/vault-decoder.ts";
import { sendVaultControlRequest, type VaultControlResponse } from "./control-client.ts";
import type { ControlRequest, ControlResults } from "./control-messages.ts";
import { copyDiskFrames } from "./disk-image.ts";
import type { VaultClientCommand, VaultVerb } from "./vault-command.ts";
import { formatSize } from "../../../lib/size.ts";
import {
  formatVaultPoints,
  formatVaultReportCsv,
  formatVaultReportTable,
  formatRunTable,
  formatStartPlan,
  formatVaultStatus,
  formatBootTest,
  formatVerifiedPoints,
} from "./vault-views.ts";

export class NotConfirmed extends Failure<{ readonly code: "NotConfirmed" }> {}

export type VerbTerminal = {
  readonly paint: Palette;
  readonly isInteractive: boolean;
  readonly print: (text: string) => void;
  readonly printStatus: (line: string) => void;
  readonly prompt: (promptText: string) => Promise<string>;
};

type Command = VaultClientCommand<VaultVerb>;
type Verb = { readonly command: Command; readonly runDirectory: string; readonly terminal: VerbTerminal };

const SHUTDOWN_TIMEOUT_MS = 180_000;

export function openVerbTerminal(paint: Palette): VerbTerminal {
  const { stdin, stdout, stderr } = process;
  return {
    paint,
    isInteractive: stdin.isTTY,
    print: (text) => void stdout.write(text),
    printStatus: (line) => void stderr.write(`${oneLine(line)}\n`),
    prompt: async (promptText) => {
      const lines = createInterface({ input: stdin, output: stderr });
      try {
        return await lines.question(`${promptText} `);
      } finally {
        lines.close();
      }
    },
  };
}

/** Resolves with the exit status. Throws a ControlFailure if the vault refuses. */
export async function runVaultVerb(verb: Verb): Promise<number> {
  return HANDLERS[verb.command.tag](verb);
}

const HANDLERS: Readonly<Record<VaultVerb, (verb: Verb) => Promise<number>>> = {
  status: async (verb) => {
    const result = await query(verb, { tag: "status" });
    show(verb, result, () => formatVaultStatus(result, Date.now(), verb.terminal.paint));
    return result.isFailing === true || result.guests.some(({ freshness }) => freshness === "Late") ? 1 : 0;
  },
  points: async (verb) => {
    const { guest, point, switches } = verb.command;
    if (switches.has("group")) {
      const result = await query(verb, { tag: "group", name: guest, point });
      show(verb, result, () => [oneLine(`${result.at}  ${result.guests.map(({ name }) => name).join(", ")}`)]);
      return 0;
    }
    const result = await query(verb, { tag: "points", guest: guest === "" ? null : guest });
    show(verb, result, () => formatVaultPoints(result, Date.now(), verb.terminal.paint));
    return 0;
  },
  test: async (verb) =>
    forEachGuest(verb, await listChosen(verb), async ({ guest, point }) => {
      const result = await query(verb, { tag: "test", guest, point });
      show(verb, result, () => formatBootTest(result));
      return result.result === "Passed" ? 0 : 1;
    }),
  start: runStart,
  stop: runStop,
  move: runMove,
  failback: runFailback,
  runs: async (verb) => {
    const { guest } = verb.command;
    const result = await query(verb, { tag: "runs", guest: guest === "" ? null : guest });
    show(verb, result, () => formatRunTable(result));
    return 0;
  },
  "remove-run": async (verb) => {
    const { guest, run = "" } = verb.command;
    await confirm(verb, [`The data that ${guest} wrote in run ${run} will be deleted. This may be the only copy.`]);
    const result = await query(verb, { tag: "removeRun", guest, run, by: getCallerName() });
    show(verb, result, () => [`${result.directory} was deleted`]);
    return 0;
  },
  verify: async (verb) => {
    const { guest } = verb.command;
    const result = await query(verb, { tag: "verify", guest: guest === "" ? null : guest });
    show(verb, result, () => result.map(formatVerifiedPoints));
    return result.some(({ badPoints }) => badPoints.length > 0) ? 1 : 0;
  },
  export: runExport,
  report: async (verb) => {
    const { sinceMs, output } = verb.command;
    const result = await query(verb, { tag: "report", sinceMs });
    if (output === "csv") {
      verb.terminal.print(formatVaultReportCsv(result));
    } else {
      show(verb, result, () => formatVaultReportTable(result, verb.terminal.paint));
    }
    return 0;
  },
};

type Chosen = Pick<Command, "guest" | "point" | "run"> & { readonly continuesAt?: string };

/** The named guest or, with --group, all guests of the group. */
async function listChosen(verb: Verb): Promise<readonly Chosen[]> {
  const { tag, guest, point, run, switches } = verb.command;
  if (!switches.has("group")) {
    return [{ guest, point, run }];
  }
  const { at, guests, skippedCount } = await query(verb, {
    tag: "group",
    name: guest,
    point,
    isStart: tag === "start",
  });
  if (skippedCount > 0) {
    verb.terminal.printStatus(`warning: newer points of ${guest} are damaged, and are skipped`);
  }
  verb.terminal.printStatus(
    `all VMs of ${guest} have a point from ${at}: ${guests.map(({ name }) => name).join(", ")}`,
  );
  return guests.map(({ site, name, uid }) => ({
    guest: `${site}:${name}@${uid}`,
    point: { ...point, atMs: Date.parse(at) },
    // Repeating the command, with or without --at, must not roll the group back.
    continuesAt: point.atMs === undefined ? "any" : at,
  }));
}

/** Returns the worst status. In a group, an error of one guest does not stop the others. */
async function forEachGuest(
  verb: Verb,
  all: readonly Chosen[],
  run: (chosen: Chosen) => Promise<number>,
): Promise<number> {
  const statuses: number[] = [];
  for (const chosen of all) {
    const status = await run(chosen).catch((error: unknown) => {
      if (!verb.command.switches.has("group")) {
        throw error;
      }
      verb.terminal.printStatus(`${chosen.guest}: ${messageOf(error)}`);
      return 1;
    });
    statuses.push(status);
  }
  return Math.max(...statuses);
}

async function runStart(verb: Verb): Promise<number> {
  const { guest: name, reason, switches } = verb.command;
  const planned: Chosen[] = [];
  for (const chosen of await listChosen(verb)) {
    const plan = await query(verb, { tag: "startPlan", ...chosen });
    formatStartPlan(plan).forEach(verb.terminal.printStatus);
    planned.push({
      guest: chosen.guest,
      point: { number: plan.point, allowsDamage: chosen.point.allowsDamage },
      run: plan.run,
    });
  }
  await confirm(verb, [
    `${switches.has("group") ? `All VMs of ${name}` : name} will run on this host, and all new data stays here.`,
    "The source site pauses its VM as soon as it is notified. If it is unreachable, make sure that the VM is not running there (split brain).",
  ]);
  const isForced = switches.has("force-owner");
  return forEachGuest(verb, planned, async (chosen) => {
    const started = await query(verb, { tag: "start", ...chosen, by: getCallerName(), reason, isForced });
    const since = chosen.run === undefined ? "" : ", with the data that it has since written here";
    show(verb, started, () => [
      `${oneLine(started.guest)} runs here, from the point of ${formatLocalTime(started.pointAt)}${since}`,
      ...(started.memory === undefined ? [] : [formatMemoryResult(started.memory)]),
      `its disks and console log are in ${started.directory}`,
      `its serial console is at ${started.sockets}/console.sock, its VNC console at ${started.sockets}/vnc.sock`,
    ]);
    return 0;
  });
}

const formatMemoryResult = (bootReason: string | null): string =>
  bootReason === null
    ? "it resumes from saved memory"
    : `it boots instead of resuming from saved memory: ${oneLine(bootReason)}`;

async function runStop(verb: Verb): Promise<number> {
  const { guest, switches } = verb.command;
  const [isForced, givesBack] = [switches.has("force"), switches.has("give-back")];
  await confirm(verb, [
    `${guest} will be ${isForced ? "powered off" : "shut down"} on this host.`,
    ...(givesBack ? ["Its source site may run it again with its old data: changes made here are not sent back."] : []),
  ]);
  const request = {
    tag: "stop",
    guest,
    by: getCallerName(),
    isForced,
    givesBack,
    patienceMs: SHUTDOWN_TIMEOUT_MS,
  } as const;
  const { guest: name, directory } = await query(verb, request);
  const next = givesBack ? "`twinrun vault remove-run` deletes them" : "it continues from them at the next start";
  const diskLines = directory === null ? [] : [`its disks stay in ${directory}, and ${next}`];
  show(verb, { guest: name, directory }, () => [`${oneLine(name)} is not running here`, ...diskLines]);
  return 0;
}

async function runMove(verb: Verb): Promise<number> {
  const { guest, reason } = verb.command;
  await confirm(verb, [`${guest} will be paused at its source site, and start on this host without data loss.`]);
  const moved = await query(verb, { tag: "move", guest, by: getCallerName(), reason });
  show(verb, moved, () => [
    `${oneLine(moved.guest)} runs here ${formatAge(moved.durationSeconds * 1_000)} after it was paused at its source site, with no data lost`,
    `its disks and console log are in ${moved.directory}`,
    `its serial console is at ${moved.sockets}/console.sock, its VNC console at ${moved.sockets}/vnc.sock`,
  ]);
  return 0;
}

async function runFailback(verb: Verb): Promise<number> {
  const { guest, switches } = verb.command;
  const isForced = switches.has("force");
  await confirm(verb, [
    `${guest} will be ${isForced ? "powered off" : "shut down"} on this host, and start at its source site without data loss.`,
  ]);
  const request = { tag: "return", guest, by: getCallerName(), isForced, patienceMs: SHUTDOWN_TIMEOUT_MS } as const;
  const returned = await query(verb, { ...request, allowsDamage: switches.has("allow-damaged") });
  show(verb, returned, () => [
    `${oneLine(returned.guest)} is back at ${returned.site} ${formatAge(returned.durationSeconds * 1_000)} after it stopped here`,
    `${formatSize(returned.readBytes)} transferred for disks of ${formatSize(returned.diskBytes)}`,
  ]);
  return 0;
}

/** The target stays empty until the temporary file is complete, so that a killed export cannot be mistaken for a disk. */
async function runExport(verb: Verb): Promise<number> {
  const { guest, point, run, disk: requested, to } = verb.command;
  const response = await call(verb, { tag: "export", guest, point, run, disk: requested });
  const { disk, pointAt } = response.result;
  const part = `${to}.${process.pid}.part`;
  await writeFile(to, "", { flag: "wx", mode: 0o600 }).catch((error: unknown) => {
    response.close();
    throw error;
  });
  try {
    const file = await open(part, "wx", 0o600);
    try {
      await file.truncate(disk.bytes);
      await copyDiskFrames(response.rest, new VaultDecoder("vault"), file);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(part, to);
  } catch (error) {
    await Promise.all([to, part].map((path) => rm(path, { force: true })));
    throw error;
  } finally {
    response.close();
  }
  verb.terminal.printStatus(
    `${to} is disk ${disk.id} of ${guest} as it was at ${formatLocalTime(pointAt)}, ${formatSize(disk.bytes)}`,
  );
  return 0;
}

async function query<Request extends ControlRequest>(
  verb: Verb,
  request: Request,
): Promise<ControlResults[Request["tag"]]> {
  const { result, close } = await call(verb, request);
  close();
  return result;
}

function call<Request extends ControlRequest>(
  { runDirectory, terminal }: Verb,
  request: Request,
): Promise<VaultControlResponse<Request["tag"]>> {
  return sendVaultControlRequest(runDirectory, request, (message) => {
    terminal.printStatus(oneLine(message));
  });
}

/** Prints a result in the requested output format. */
export function show(
  { command, terminal }: { readonly command: { readonly output: string }; readonly terminal: VerbTerminal },
  result: unknown,
  format: () => readonly string[],
): void {
  const lines = command.output === "json" ? [formatJson(result)] : format();
  terminal.print(`${lines.join("\n")}\n`);
}

/** JSON.stringify leaves the C1 control characters as they are, and terminals interpret them. */
const formatJson = (value: unknown): string =>
  JSON.stringify(value, undefined, 4).replaceAll(
    /[\u007f-\u009f]/g,
    (character) => `\\u00${character.charCodeAt(0).toString(16)}`,
  );

async function confirm({ command, terminal }: Verb, warnings: readonly string[]): Promise<void> {
  warnings.forEach(terminal.printStatus);
  if (command.switches.has("yes")) {
    return;
  }
  if (!terminal.isInteractive) {
    const message = "nothing was done: confirmation is required, and standard input is not a terminal; pass --yes";
    throw new NotConfirmed({ code: "NotConfirmed" }, message);
  }
  if (!/^y(es)?$/i.test((await terminal.prompt("Continue? [y/N]")).trim())) {
    throw new NotConfirmed({ code: "NotConfirmed" }, "nothing was done");
  }
}

/** The user's name; under sudo that of the original user. */
function getCallerName(): string {
  const { username } = userInfo();
  const sudoUser = process.env["SUDO_USER"] ?? "";
  return sudoUser === "" ? username : `${sudoUser} (as ${username})`;
}
