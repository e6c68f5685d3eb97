/**
 * A simulated guest's execution history: a linked list with one entry per action. A reply carries its entry, so a check
 * can verify that any later guest has the same history.
 *
 * Memory and disk also hold entries: entry N writes page 0 (the latest entry) and one other page in rotation, and
 * request entries write the disk likewise. A page that a copy missed is therefore detected immediately.
 */
export type History = {
  readonly index: number;
  readonly before: History | undefined;
  readonly kind: "boot" | "request" | "tick";
  /** Number of the newest request in this history. */
  readonly request: number;
  /** The newest entry of kind request; the entry itself if it is one. */
  readonly lastRequest: History | undefined;
};

export type Cell = History | undefined;

export const RAM_PAGES = 7;
export const DISK_BLOCKS = 5;

export function addHistory(before: History | undefined, kind: History["kind"]): History {
  const entry: { -readonly [Key in keyof History]: History[Key] } = {
    index: (before?.index ?? 0) + 1,
    before,
    kind,
    request: (before?.request ?? 0) + (kind === "request" ? 1 : 0),
    lastRequest: before?.lastRequest,
  };
  if (kind === "request") {
    entry.lastRequest = entry;
  }
  return entry;
}

/** Returns true if `entry` is `head` or one of its ancestors. */
export function hasInHistory(head: History | undefined, entry: History): boolean {
  let at = head;
  while (at !== undefined && at.index > entry.index) {
    at = at.before;
  }
  return at === entry;
}

export function findRequest(head: History | undefined, request: number): History | undefined {
  let at = head?.lastRequest;
  while (at !== undefined && at.request > request) {
    at = at.before?.lastRequest;
  }
  return at?.request === request ? at : undefined;
}

export function pageOf(entry: History): number {
  return 1 + (entry.index % (RAM_PAGES - 1));
}

export function blockOf(entry: History): number {
  return 1 + (entry.request % (DISK_BLOCKS - 1));
}

/** Returns true if the disk matches its latest request, with no lost or torn writes. */
export function isDiskConsistent(disk: readonly Cell[]): boolean {
  let at = disk[0];
  for (let count = 1; count < DISK_BLOCKS && at !== undefined; count += 1) {
    if (disk[blockOf(at)] !== at) {
      return false;
    }
    at = at.before?.lastRequest;
  }
  return true;
}

export function isRamConsistent(ram: readonly Cell[]): boolean {
  let at = ram[0];
  for (let count = 1; count < RAM_PAGES && at !== undefined && at.kind !== "boot"; count += 1) {
    if (ram[pageOf(at)] !== at) {
      return false;
    }
    at = at.before;
  }
  return true;
}

export function isSame(one: readonly Cell[], other: readonly Cell[]): boolean {
  return one.length === other.length && one.every((cell, index) => cell === other[index]);
}
