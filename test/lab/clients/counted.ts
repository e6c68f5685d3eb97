/**
 * Counted client: numbered requests that each cause a synced write (guest ports 7000+). The guest replies "N COUNT
 * LAST". COUNT and LAST exist only in its memory, so a reply reveals rolled-back memory or a request that ran twice.
 * Finally every acknowledged number must be on the disk, as read through the guest.
 */
import { guestPorts } from "../guests.ts";
import {
  ClientSession,
  defaultSessionOptions,
  type ClientSessionOptions,
  type ReplyVerdict,
} from "./client-session.ts";
import { runClientProcess } from "./client-contract.ts";
import { connectToGuest, ReplyConnection, parseLine } from "./reply-connection.ts";
import { findMissingNumber, syncedRange } from "./synced-disk.ts";

export type CountedOptions = Partial<ClientSessionOptions> & {
  readonly host: string;
  /** Uses the in-memory echo service instead of synced writes. */
  readonly memoryOnly?: boolean;
  readonly disksCount?: number;
  readonly connectTimeoutMs?: number;
  /** Connections are numbered from here; two clients of one guest must not share a number. */
  readonly firstConnection?: number;
  /** Sends multiples of this odd number, which spreads the writes over the connection's sectors. */
  readonly stride?: number;
  /** Writes of earlier clients on each connection. This one continues their numbers, so that old data cannot hide a lost write. */
  readonly earlierCounts?: readonly number[];
};

export function createCountedSession(options: CountedOptions): ClientSession<string> {
  const { host, memoryOnly = false, disksCount = 1, connectTimeoutMs, firstConnection = 0 } = options;
  const { stride = 1, earlierCounts = [] } = options;
  const countOf = (connection: number, number: number): number => (earlierCounts[connection] ?? 0) + number;
  const encodeOn = (connection: number) => (number: number) => countOf(connection, number) * stride;
  const open = async (connection: number): Promise<ReplyConnection<string>> => {
    const port = (memoryOnly ? guestPorts.echo : guestPorts.synced) + firstConnection + connection;
    return new ReplyConnection(await connectToGuest(host, port, connectTimeoutMs), parseLine);
  };
  const verify = async (connection: number, acknowledged: number): Promise<ReplyVerdict | undefined> => {
    const range = syncedRange(firstConnection + connection, encodeOn(connection)(acknowledged), disksCount);
    const sectors = await readGuestSectors(host, range.disk, range.firstSector, range.sectorsCount);
    return findMissingNumber(sectors, firstConnection + connection, countOf(connection, acknowledged), stride);
  };
  return new ClientSession(
    {
      open,
      encodeRequest: (connection, number) => `${encodeOn(connection)(number)}\n`,
      checkResult: (connection, number, reply) => checkCountedReply(number, reply, memoryOnly, encodeOn(connection)),
      ...(memoryOnly ? {} : { verify }),
    },
    { ...defaultSessionOptions, ...options },
  );
}

/** Exported for its test. `encode` returns the number that was sent for a request. */
export function checkCountedReply(
  number: number,
  reply: string,
  memoryOnly: boolean,
  encode: (number: number) => number = (same) => same,
): ReplyVerdict | undefined {
  const sent = encode(number);
  const expected = memoryOnly ? String(sent) : `${sent} ${number} ${number === 1 ? "-" : encode(number - 1)}`;
  if (reply === expected) {
    return undefined;
  }
  const detail = `expected "${expected}", got "${reply}"`;
  const [replyNumber, count] = reply.split(" ").map(Number);
  if (replyNumber === undefined || Number.isNaN(replyNumber)) {
    return { kind: "wrong", detail };
  }
  if (replyNumber !== sent) {
    return { kind: replyNumber < sent ? "duplicated" : "reordered", detail };
  }
  return { kind: (count ?? number) > number ? "duplicated" : "lost", detail };
}

/** Reads disk sectors through the guest, bypassing its page cache. */
async function readGuestSectors(host: string, disk: string, first: number, count: number): Promise<Buffer> {
  if (count === 0) {
    return Buffer.alloc(0);
  }
  const socket = await connectToGuest(host, guestPorts.sectors);
  const parts: Buffer[] = [];
  socket.write(`${disk} ${first} ${count}\n`);
  for await (const part of socket) {
    parts.push(part as Buffer);
  }
  return Buffer.concat(parts);
}

if (import.meta.main) {
  await runClientProcess((options) => createCountedSession(options as CountedOptions));
}
