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
import { type ControlTransport, sendVaultControlRequest, type VaultControlResponse } from "./control-client.ts";
import type { ControlRequest, ControlResults } from "./control-messages.ts";
import { copyDiskFrames } from "./disk-image.ts";
import type { VaultClientCommand, VaultSubcommand } from "./vault-command.ts";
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

export type VaultTerminal = {
  readonly palette: Palette;
  readonly isInteractive: boolean;
  readonly print: (text: string) => void;
  readonly printStatus: (line: string) => void;
  readonly prompt: (promptText: string) => Promise<string>;
};

type Command = VaultClientCommand<VaultSubcommand>;
type Context = { readonly command: Command; readonly vault: ControlTransport; readonly terminal: VaultTerminal };

const SHUTDOWN_TIMEOUT_MS = 180_000;

export function openVaultTerminal(palette: Palette): VaultTerminal {
  const { stdin, stdout, stderr } = process;
  return {
    palette,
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
export async function runVaultSubcommand(context: Context): Promise<number> {
  return HANDLERS[context.command.tag](context);
}

const HANDLERS: Readonly<Record<VaultSubcommand, (context: Context) => Promise<number>>> = {
  status: async (context) => {
    const result = await query(context, { tag: "status" });
    printVaultResult(context, result, () => formatVaultStatus(result, Date.now(), context.terminal.palette));
    return result.isFailing === true || result.guests.some(({ freshness }) => freshness === "Late") ? 1 : 0;
  },
  points: async (context) => {
    const { guest, point, switches } = context.command;
    if (switches.has("group")) {
      const result = await query(context, { tag: "group", name: guest, point });
      printVaultResult(context, result, () => [
        oneLine(`${result.at}  ${result.guests.map(({ name }) => name).join(", ")}`),
      ]);
      return 0;
    }
    const result = await query(context, { tag: "points", guest: guest === "" ? null : guest });
    printVaultResult(context, result, () => formatVaultPoints(result, Date.now(), context.terminal.palette));
    return 0;
  },
  test: async (context) =>
    forEachGuest(context, await listChosen(context), async ({ guest, point }) => {
      const result = await query(context, { tag: "test", guest, point });
      printVaultResult(context, result, () => formatBootTest(result));
      return result.result === "Passed" ? 0 : 1;
    }),
  start: runStart,
  stop: runStop,
  move: runMove,
  failback: runFailback,
  runs: async (context) => {
    const { guest } = context.command;
    const result = await query(context, { tag: "runs", guest: guest === "" ? null : guest });
    printVaultResult(context, result, () => formatRunTable(result));
    return 0;
  },
  "remove-run": async (context) => {
    const { guest, run = "" } = context.command;
    await confirm(context, [`The data that ${guest} wrote in run ${run} will be deleted. This may be the only copy.`]);
    const result = await query(context, { tag: "removeRun", guest, run, by: getCallerName() });
    printVaultResult(context, result, () => [`${result.directory} was deleted`]);
    return 0;
  },
  remove: runRemove,
  confirm: async (context) => {
    const { guest } = context.command;
    await confirm(context, [
      `${guest} will be paused at its source site, and boots here if it ran here. If it has failed back, use stop --give-back instead.`,
    ]);
    const result = await query(context, { tag: "confirm", guest, by: getCallerName() });
    printVaultResult(context, result, () => [`the failover of ${oneLine(result.guest)} is in effect`]);
    return 0;
  },
  verify: async (context) => {
    const { guest } = context.command;
    const result = await query(context, { tag: "verify", guest: guest === "" ? null : guest });
    printVaultResult(context, result, () => result.map(formatVerifiedPoints));
    return result.some(({ badPoints }) => badPoints.length > 0) ? 1 : 0;
  },
  export: runExport,
  report: async (context) => {
    const { sinceMs, output } = context.command;
    const result = await query(context, { tag: "report", sinceMs });
    if (output === "csv") {
      context.terminal.print(formatVaultReportCsv(result));
    } else {
      printVaultResult(context, result, () => formatVaultReportTable(result, context.terminal.palette));
    }
    return 0;
  },
};

type Chosen = Pick<Command, "guest" | "point" | "run"> & { readonly continuesAt?: string };

/** The named guest or, with --group, all guests of the group. */
async function listChosen(context: Context): Promise<readonly Chosen[]> {
  const { tag, guest, point, run, switches } = context.command;
  if (!switches.has("group")) {
    return [{ guest, point, run }];
  }
  const { at, guests, skippedCount } = await query(context, {
    tag: "group",
    name: guest,
    point,
    isStart: tag === "start",
  });
  if (skippedCount > 0) {
    context.terminal.printStatus(`warning: newer points of ${guest} are damaged, and are skipped`);
  }
  context.terminal.printStatus(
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
  context: Context,
  all: readonly Chosen[],
  run: (chosen: Chosen) => Promise<number>,
): Promise<number> {
  const statuses: number[] = [];
  for (const chosen of all) {
    const status = await run(chosen).catch((error: unknown) => {
      if (!context.command.switches.has("group")) {
        throw error;
      }
      context.terminal.printStatus(`${chosen.guest}: ${messageOf(error)}`);
      return 1;
    });
    statuses.push(status);
  }
  return Math.max(...statuses);
}

async function runStart(context: Context): Promise<number> {
  const { guest: name, reason, switches } = context.command;
  const planned: Chosen[] = [];
  for (const chosen of await listChosen(context)) {
    const plan = await query(context, { tag: "startPlan", ...chosen });
    formatStartPlan(plan).forEach(context.terminal.printStatus);
    planned.push({
      guest: chosen.guest,
      point: { number: plan.point, allowsDamage: chosen.point.allowsDamage },
      run: plan.run,
    });
  }
  await confirm(context, [
    `${switches.has("group") ? `All VMs of ${name}` : name} will run on this host, and all new data stays here.`,
    "The source site pauses its VM as soon as it is notified. If it is unreachable, make sure that the VM is not running there (split brain).",
  ]);
  const isForced = switches.has("force-owner");
  return forEachGuest(context, planned, async (chosen) => {
    const started = await query(context, { tag: "start", ...chosen, by: getCallerName(), reason, isForced });
    const since = chosen.run === undefined ? "" : ", with the data that it has since written here";
    printVaultResult(context, started, () => [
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

async function runStop(context: Context): Promise<number> {
  const { guest, switches } = context.command;
  const [isForced, givesBack] = [switches.has("force"), switches.has("give-back")];
  await confirm(context, [
    `${guest} will be ${isForced ? "powered off" : "shut down"} on this host.`,
    ...(givesBack ? ["Its source site may run it again with its old data: changes made here are not sent back."] : []),
  ]);
  const request = {
    tag: "stop",
    guest,
    by: getCallerName(),
    isForced,
    givesBack,
    forcesOwner: switches.has("force-owner"),
    patienceMs: SHUTDOWN_TIMEOUT_MS,
  } as const;
  const { guest: name, directory } = await query(context, request);
  const next = givesBack ? "`twinrun vault remove-run` deletes them" : "it continues from them at the next start";
  const diskLines = directory === null ? [] : [`its disks stay in ${directory}, and ${next}`];
  printVaultResult(context, { guest: name, directory }, () => [`${oneLine(name)} is not running here`, ...diskLines]);
  return 0;
}

async function runRemove(context: Context): Promise<number> {
  const { guest: name, switches } = context.command;
  const request = { tag: "remove", by: getCallerName(), isForced: switches.has("force") } as const;
  const { guest, pointsCount, usedBytes, holds } = await query(context, { ...request, guest: name, isDryRun: true });
  await confirm(context, [
    `${guest} will be deleted with all its recovery points (${pointsCount}, ${formatSize(usedBytes)}). This cannot be undone.`,
    ...holds.map((hold) => `warning: ${hold}`),
  ]);
  const result = await query(context, { ...request, guest, isDryRun: false });
  printVaultResult(context, result, () => [`${oneLine(guest)} was removed`]);
  return 0;
}

async function runMove(context: Context): Promise<number> {
  const { guest, reason } = context.command;
  await confirm(context, [`${guest} will be paused at its source site, and start on this host without data loss.`]);
  const moved = await query(context, { tag: "move", guest, by: getCallerName(), reason });
  printVaultResult(context, moved, () => [
    `${oneLine(moved.guest)} runs here ${formatAge(moved.durationSeconds * 1_000)} after it was paused at its source site, with no data lost`,
    `its disks and console log are in ${moved.directory}`,
    `its serial console is at ${moved.sockets}/console.sock, its VNC console at ${moved.sockets}/vnc.sock`,
  ]);
  return 0;
}

async function runFailback(context: Context): Promise<number> {
  const { guest, switches } = context.command;
  const isForced = switches.has("force");
  await confirm(context, [
    `${guest} will be ${isForced ? "powered off" : "shut down"} on this host, and start at its source site without data loss.`,
  ]);
  const request = { tag: "return", guest, by: getCallerName(), isForced, patienceMs: SHUTDOWN_TIMEOUT_MS } as const;
  const result = await query(context, { ...request, allowsDamage: switches.has("allow-damaged") });
  printVaultResult(context, result, () => [
    `${oneLine(result.guest)} is back at ${result.site} ${formatAge(result.durationSeconds * 1_000)} after it stopped here`,
    `${formatSize(result.readBytes)} transferred for disks of ${formatSize(result.diskBytes)}`,
  ]);
  return 0;
}

/** The target stays empty until the temporary file is complete, so that a killed export cannot be mistaken for a disk. */
async function runExport(context: Context): Promise<number> {
  const { guest, point, run, disk: requested, to } = context.command;
  const response = await call(context, { tag: "export", guest, point, run, disk: requested });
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
  context.terminal.printStatus(
    `${to} is disk ${disk.id} of ${guest} as it was at ${formatLocalTime(pointAt)}, ${formatSize(disk.bytes)}`,
  );
  return 0;
}

async function query<Request extends ControlRequest>(
  context: Context,
  request: Request,
): Promise<ControlResults[Request["tag"]]> {
  const { result, close } = await call(context, request);
  close();
  return result;
}

function call<Request extends ControlRequest>(
  { vault, terminal }: Context,
  request: Request,
): Promise<VaultControlResponse<Request["tag"]>> {
  return sendVaultControlRequest(vault, request, (message) => {
    terminal.printStatus(oneLine(message));
  });
}

/** Prints a result in the requested output format. */
export function printVaultResult(
  { command, terminal }: { readonly command: { readonly output: string }; readonly terminal: VaultTerminal },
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

async function confirm({ command, terminal }: Context, warnings: readonly string[]): Promise<void> {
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
