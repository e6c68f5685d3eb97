/**
 * Redis client: minimal RESP, with one request in flight per connection.
 *
 * - `increment` verifies: each INCR of a per-connection key must return the previous value plus one, which reveals
 *   rolled-back or repeated increments.
 * - `set` measures: each SET of a short value must return OK, and a final GET must return the last value.
 */
import { guestPorts } from "../guests.ts";
import {
  ClientSession,
  defaultSessionOptions,
  type ClientSessionOptions,
  type ReplyVerdict,
} from "./client-session.ts";
import { runClientProcess } from "./client-contract.ts";
import { connectToGuest, ReplyConnection, type ReplyParser } from "./reply-connection.ts";

export type RedisOptions = Partial<ClientSessionOptions> & {
  readonly host: string;
  readonly mode: "increment" | "set";
  /** Names this client's keys; they must be new to the server. */
  readonly session: string;
  readonly connectTimeoutMs?: number;
};

export function createRedisSession(options: RedisOptions): ClientSession<string> {
  const { host, mode, session, connectTimeoutMs } = options;
  const key = (connection: number): string => `twinrun:${session}:${connection}`;
  const open = async (): Promise<ReplyConnection<string>> =>
    new ReplyConnection(await connectToGuest(host, guestPorts.redis, connectTimeoutMs), parseResp);
  return new ClientSession(
    {
      open,
      encodeRequest: (connection, number) =>
        encodeCommand(mode === "increment" ? ["INCR", key(connection)] : ["SET", key(connection), String(number)]),
      checkResult: (_, number, reply) => (mode === "increment" ? checkIncrement(number, reply) : checkSet(reply)),
      verify: async (connection, acknowledged): Promise<ReplyVerdict | undefined> => {
        const opened = await open();
        const result = await opened.exchange(encodeCommand(["GET", key(connection)]), 60_000);
        opened.close();
        return checkFinalValue(acknowledged, result.tag === "reply" ? result.reply : result.tag);
      },
    },
    { ...defaultSessionOptions, ...options },
  );
}

function checkIncrement(number: number, reply: string): ReplyVerdict | undefined {
  if (reply === `:${number}`) {
    return undefined;
  }
  const detail = `INCR number ${number} answered ${JSON.stringify(reply)}`;
  const value = Number(reply.slice(1));
  if (!reply.startsWith(":") || Number.isNaN(value)) {
    return { kind: "wrong", detail };
  }
  return { kind: value < number ? "lost" : "duplicated", detail };
}

const checkSet = (reply: string): ReplyVerdict | undefined =>
  reply === "+OK" ? undefined : { kind: "wrong", detail: `SET answered ${JSON.stringify(reply)}` };

/** Stopping completes the request in flight, so the value is exactly the last acknowledged number. */
function checkFinalValue(acknowledged: number, reply: string): ReplyVerdict | undefined {
  const expected = acknowledged === 0 ? "$-1" : `$${acknowledged}`;
  return reply === expected
    ? undefined
    : { kind: "lost", detail: `in the end ${JSON.stringify(reply)} instead of ${JSON.stringify(expected)}` };
}

/** Exported for its test. */
export function encodeCommand(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`).join("")}`;
}

/** Parses one reply: its first line, or "$" and a bulk string's value. Arrays are not needed. */
export const parseResp: ReplyParser<string> = (received) => {
  const end = received.indexOf("\r\n");
  if (end === -1) {
    return undefined;
  }
  const line = received.toString("latin1", 0, end);
  if (!line.startsWith("$") || line === "$-1") {
    return { reply: line, lengthBytes: end + 2 };
  }
  const valueEnd = end + 2 + Number(line.slice(1));
  return received.length < valueEnd + 2
    ? undefined
    : { reply: `$${received.toString("latin1", end + 2, valueEnd)}`, lengthBytes: valueEnd + 2 };
};

if (import.meta.main) {
  await runClientProcess((options) => createRedisSession(options as RedisOptions));
}
