/**
 * Asynchronous sysfs reads, because a driver may take seconds to respond. The available files depend on driver and
 * kernel, and many are unreadable in some states, so whatever cannot be read is undefined or empty.
 */
import { readdir, readFile, realpath } from "node:fs/promises";
import { join } from "node:path";

export const readSysText = (...path: readonly string[]): Promise<string | undefined> =>
  readFile(join(...path), "latin1").then(
    (text) => text.trim(),
    () => undefined,
  );

export async function readSysNumber(...path: readonly string[]): Promise<number | undefined> {
  const text = await readSysText(...path);
  return text !== undefined && /^-?\d+$/.test(text) ? Number(text) : undefined;
}

export const listSys = (directory: string, pattern = /./): Promise<readonly string[]> =>
  readdir(directory).then(
    (names) => names.filter((name) => pattern.test(name)).sort(),
    () => [],
  );

export const resolveSys = (...path: readonly string[]): Promise<string | undefined> =>
  realpath(join(...path)).catch(() => undefined);

/** Reads sequentially, so that a hung driver occupies only one thread of Node's pool. */
export async function readEach<Item, Read>(
  items: readonly Item[],
  read: (item: Item) => Promise<readonly Read[]>,
): Promise<readonly Read[]> {
  const all: Read[] = [];
  for (const item of items) {
    all.push(...(await read(item)));
  }
  return all;
}

/** Querying a suspended device would wake it. */
export const isSuspended = async (device: string): Promise<boolean> =>
  (await readSysText(device, "power/runtime_status")) === "suspended";

/** The bay of an enclosure; else, `withPci`, the PCI slot that the firmware names, or the PCI address. */
export async function findSlot(root: string, device: string, withPci: boolean): Promise<string | undefined> {
  const [bay] = await listSys(device, /^enclosure_device:/);
  if (bay !== undefined || !withPci) {
    // Some enclosures put the serial number of the disk after a comma, which must not appear in a notification.
    return bay?.slice("enclosure_device:".length).split(",")[0];
  }
  const address = (await resolveSys(device))?.match(/[\da-f]{4,}:[\da-f]{2}:[\da-f]{2}[.]\d/g)?.at(-1);
  if (address === undefined) {
    return undefined;
  }
  const slots = join(root, "bus/pci/slots");
  const [slot] = await readEach(await listSys(slots), async (name) =>
    (await readSysText(slots, name, "address")) === address.slice(0, -2) ? [name] : [],
  );
  return `PCI-${slot ?? address}`;
}
