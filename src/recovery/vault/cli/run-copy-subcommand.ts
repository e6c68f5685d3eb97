/** Subcommands that read copied points from the S3 store. They work on any host. */
import { mkdir } from "node:fs/promises";
import { resolve } from "node:path";
import type { CopiesReaderConfig } from "../../api/vault-config.ts";
import { listUpTo, formatLocalTime } from "../../../lib/past-time.ts";
import { oneLine } from "../../../lib/table.ts";
import { CopyFailure } from "../s3/copy-failure.ts";
import { findGuests, type FoundCopy, type GuestCopies, restoreDisk } from "../s3/copy-reader.ts";
import { ObjectStore } from "../s3/object-store.ts";
import { printVaultResult, type VaultTerminal } from "./run-vault-subcommand.ts";
import type { VaultClientCommand, CopySubcommand } from "./vault-command.ts";
import { formatCopiedGuests, formatCopiedPoints } from "./vault-views.ts";

type Context = {
  readonly command: VaultClientCommand<CopySubcommand>;
  readonly config: CopiesReaderConfig;
  readonly terminal: VaultTerminal;
};

/** Throws a {@link CopyFailure} with the remedy. */
export async function runCopySubcommand(context: Context): Promise<void> {
  const objects = await ObjectStore.open(context.config.copies);
  try {
    await (context.command.tag === "copies" ? listCopies(context, objects) : restore(context, objects));
  } finally {
    objects.close();
  }
}

async function listCopies(context: Context, objects: ObjectStore): Promise<void> {
  const guests = await findGuests(objects);
  const { guest } = context.command;
  if (guest === "") {
    const rows = guests.map(({ newest, pointsCount }) => ({ ...newest.manifest, pointsCount }));
    printVaultResult(context, rows, () => formatCopiedGuests(rows, Date.now()));
    return;
  }
  const points = (await find(guests, guest).listPoints()).map(({ manifest }) => manifest);
  printVaultResult(context, points, () => formatCopiedPoints(points, Date.now()));
}

async function restore({ command, config, terminal }: Context, objects: ObjectStore): Promise<void> {
  const copy = choose(command, await find(await findGuests(objects), command.guest).listPoints());
  const { disks, at, number, guest } = copy.manifest;
  const chosen = disks.filter(({ id }) => command.disk === null || id === command.disk);
  if (chosen.length === 0) {
    const ids = disks.map(({ id }) => id).join(", ");
    throw new CopyFailure("NotFound", `point ${number} has no disk ${command.disk ?? ""}; its disks are ${ids}`);
  }
  const directory = resolve(command.to);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const onProgress = (message: string): void => {
    terminal.printStatus(oneLine(message));
  };
  for (const disk of chosen) {
    const image = await restoreDisk(objects, { copy, disk, directory, keyFile: config.encryptionKeyPath, onProgress });
    terminal.printStatus(oneLine(`${image} is disk ${disk.id} of ${guest.name} as it was at ${formatLocalTime(at)}`));
  }
}

/** Finds a guest by its name, by `SITE:NAME` if several sites have one of that name, or by its uid. */
function find(guests: readonly GuestCopies[], requested: string): GuestCopies {
  const found = guests.filter(({ newest: { manifest } }) =>
    [manifest.guest.name, `${manifest.site}:${manifest.guest.name}`, manifest.guest.uid].includes(requested),
  );
  const [guest] = found;
  if (guest === undefined) {
    throw new CopyFailure("NotFound", `the store has no VM ${requested}; \`twinrun vault copies\` lists all`);
  }
  if (found.length > 1) {
    const names = found.map(
      ({ newest: { manifest } }) => `${manifest.site}:${manifest.guest.name} (${manifest.guest.uid})`,
    );
    throw new CopyFailure("NotFound", `several VMs are named ${requested}: use one of ${names.join(", ")}`);
  }
  return guest;
}

function choose({ guest, point }: VaultClientCommand<CopySubcommand>, copies: readonly FoundCopy[]): FoundCopy {
  const [latest] = listUpTo(
    copies.map(({ manifest }) => manifest),
    point.atMs ?? Infinity,
  );
  const copy = copies.find(({ manifest }) =>
    point.number === undefined ? manifest === latest : manifest.number === point.number,
  );
  if (copy === undefined) {
    throw new CopyFailure(
      "NotFound",
      `the store has no such point of ${guest}; \`twinrun vault copies ${guest}\` lists all`,
    );
  }
  return copy;
}
