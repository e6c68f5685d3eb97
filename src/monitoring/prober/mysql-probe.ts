/**
 * Probe `mysql`: one statement by the text protocol of MySQL and MariaDB.
 *
 * Why not mysql2: a probe must limit what an untrusted server sends, and time each phase and round trip of a login.
 */
import type { ProbeSpec } from "../../api/monitoring.ts";
import { logInToMysql } from "./mysql-login.ts";
import { decodeMysqlUint16, MYSQL_MARKERS, MysqlExchange, mysqlMismatch, parseMysqlError } from "./mysql-packets.ts";
import { IdleFailure, ProbeFailure } from "./probe-failure.ts";
import type { ProbeProtocol } from "./probe-protocol.ts";

const [COM_QUIT, COM_QUERY] = [Buffer.of(1), Buffer.of(3)];
const [IN_TRANSACTION, MORE_RESULTS] = [0x1, 0x8];
const IDLE_TIMEOUT_ERROR = 4031;
/** A row can begin with the same byte as an EOF packet, but is then longer. */
const EOF_BYTES_MAX = 8;
/** Sizes of a length-encoded integer by its first byte. Any other byte is the integer itself. */
const INTEGER_BYTES: Readonly<Record<number, number>> = { 0xfc: 3, 0xfd: 4, 0xfe: 9 };

export function createMysqlProbe({
  credentialsSecretRef,
  database,
  query,
}: NonNullable<ProbeSpec["mysql"]>): ProbeProtocol {
  return {
    secretName: credentialsSecretRef.name,
    needsUsername: true,
    async setUp(connection, login, prefersTls) {
      const { username = "", password = "" } = login ?? {};
      await logInToMysql(connection, { username, password, database, prefersTls });
      connection.closeMessage = new MysqlExchange(connection).encode(COM_QUIT);
    },
    async request(connection) {
      const exchange = new MysqlExchange(connection);
      connection.startRoundTrip("processing", exchange.encode(COM_QUERY, query));
      let status = MORE_RESULTS;
      while ((status & MORE_RESULTS) !== 0) {
        status = await skipResult(exchange);
      }
      // A transaction that the statement has left open would hold its locks for as long as the connection is open.
      return { isReusable: (status & IN_TRANSACTION) === 0 };
    },
  };
}

/** Returns the server's status flags after the result. */
async function skipResult(exchange: MysqlExchange): Promise<number> {
  const first = await readUnlessError(exchange);
  if (first[0] === MYSQL_MARKERS.ok) {
    // The flags follow the number of affected rows and the last insert ID.
    const skipInteger = (at: number): number => at + (INTEGER_BYTES[first[at] ?? 0] ?? 1);
    return decodeMysqlUint16(first, skipInteger(skipInteger(1)));
  }
  if (first[0] === MYSQL_MARKERS.localFile) {
    throw mysqlMismatch();
  }
  // The columns end with an EOF packet, and so do the rows.
  await skipToEof(exchange);
  return await skipToEof(exchange);
}

async function skipToEof(exchange: MysqlExchange): Promise<number> {
  for (;;) {
    const body = await readUnlessError(exchange);
    if (body[0] === MYSQL_MARKERS.end && body.length <= EOF_BYTES_MAX) {
      return decodeMysqlUint16(body, 3);
    }
  }
}

/** An error does not show whether a transaction is still open, so it ends the connection. */
async function readUnlessError(exchange: MysqlExchange): Promise<Buffer> {
  const body = await exchange.read();
  const error = parseMysqlError(body);
  if (error === undefined) {
    return body;
  }
  const message = `the statement fails (${error}): see MySQL's log, or correct query`;
  throw error === IDLE_TIMEOUT_ERROR ? new IdleFailure("Closed", message) : new ProbeFailure("WrongAnswer", message);
}
