/**
 * Probes `http` and `https`: one GET of HTTP/1.1. Only the status and the end of the response are parsed (RFC 9112, section 6.3).
 *
 * Why not node:http: 50 requests a second with it alone take over 1 % of a core, which is the budget of all monitoring.
 */
import { isIPv6 } from "node:net";
import { type ProbeSpec } from "../../api/monitoring.ts";
import { type Dialogue } from "./probe-protocol.ts";
import { type GuestConnection } from "./guest-connection.ts";
import { IdleFailure, notSpoken, ProbeFailure } from "./probe-failure.ts";

type Page = NonNullable<ProbeSpec["http"]>;
type Head = { readonly status: number; readonly isKept: boolean; readonly fields: string };

const HEAD_BYTES_MAX = 32 * 1024;
const CHUNK_LINE_BYTES_MAX = 4_096;

export function createHttpProbe(address: string, probe: ProbeSpec, page: Page): Dialogue {
  const isSecure = probe.https !== undefined;
  const literal = isIPv6(address) ? `[${address}]` : address;
  const host = page.serverName ?? (probe.port === (isSecure ? 443 : 80) ? literal : `${literal}:${probe.port}`);
  const fields = `Host: ${host}\r\nUser-Agent: twinrun-prober\r\nAccept: */*\r\n`;
  const question = Buffer.from(`GET ${page.path} HTTP/1.1\r\n${fields}\r\n`);
  return {
    begin: (connection) => (isSecure ? connection.startTls(page.serverName) : Promise.resolve()),
    async ask(connection) {
      connection.ask("processing", question);
      let head = await readHead(connection);
      while (head.status < 200 && head.status !== 101) {
        head = await readHead(connection);
      }
      const failure = judgeStatus(head.status, page.expectStatus);
      if (failure !== undefined && head.status === 408) {
        throw new IdleFailure("WrongAnswer", failure.message);
      }
      await skipBody(connection, head);
      return { isReusable: head.isKept && head.status !== 101, failure };
    },
  };
}

async function readHead(connection: GuestConnection): Promise<Head> {
  // Another protocol is detected by its first bytes, without waiting for an empty line that never comes.
  if ((await connection.read(5)) !== "HTTP/") {
    throw notSpoken("HTTP");
  }
  const fields = await connection.readUntil("\r\n\r\n", HEAD_BYTES_MAX);
  if (fields === undefined) {
    throw new ProbeFailure("WrongAnswer", "the response headers are longer than 32 KiB: request another path");
  }
  const [, minor, status] = /^1\.([01]) ([1-5]\d\d)(?: |\r|$)/.exec(fields) ?? [];
  if (status === undefined) {
    throw notSpoken("HTTP");
  }
  const wish = /\nconnection:(.*)/i.exec(fields)?.[1] ?? "";
  return { status: Number(status), isKept: minor === "1" ? !/close/i.test(wish) : /keep-alive/i.test(wish), fields };
}

function skipBody(connection: GuestConnection, { status, fields }: Head): Promise<void> {
  if (status === 101 || status === 204 || status === 304) {
    return Promise.resolve();
  }
  const coding = /\ntransfer-encoding:(.*)/i.exec(fields)?.[1];
  if (coding !== undefined) {
    return /chunked\s*$/i.test(coding) ? skipChunks(connection) : connection.skipToEnd();
  }
  return skipByLength(connection, /\ncontent-length:(.*)/i.exec(fields)?.[1]);
}

function skipByLength(connection: GuestConnection, length: string | undefined): Promise<void> {
  if (length === undefined) {
    return connection.skipToEnd();
  }
  return /^\d{1,15}$/.test(length.trim()) ? connection.skip(Number(length)) : Promise.reject(notSpoken("HTTP"));
}

async function skipChunks(connection: GuestConnection): Promise<void> {
  const readLine = async (): Promise<string> =>
    (await connection.readUntil("\r\n", CHUNK_LINE_BYTES_MAX)) ?? Promise.reject(notSpoken("HTTP"));
  for (;;) {
    const size = Number.parseInt(/^[0-9a-f]{1,12}(?=$|[; \t])/i.exec(await readLine())?.[0] ?? "", 16);
    if (Number.isNaN(size)) {
      throw notSpoken("HTTP");
    }
    if (size === 0) {
      break;
    }
    await connection.skip(size + "\r\n".length);
  }
  while ((await readLine()) !== "") {
    // Trailers mean nothing to a probe.
  }
}

function judgeStatus(status: number, expected: number | undefined): ProbeFailure | undefined {
  if (expected === undefined ? status >= 200 && status < 400 : status === expected) {
    return undefined;
  }
  const says = `the status is ${status} instead of ${expected ?? "200 to 399"}`;
  return new ProbeFailure("WrongAnswer", `${says}: see the service's log, or correct path or expectStatus`);
}
