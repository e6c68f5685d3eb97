/**
 * Probe `postgres`: one statement by the simple query protocol.
 *
 * Why not pg: it buffers a message of any length that the server announces, and it exposes neither the phases of a login
 * nor its round trips.
 */
import type { ProbeSpec } from "../../api/monitoring.ts";
import type { ProbeProtocol, Reply } from "./probe-protocol.ts";
import type { GuestConnection } from "./guest-connection.ts";
import { logInToPostgres } from "./postgres-login.ts";
import { encodeInt32, encodePostgresMessage, parseSqlState, readPostgresMessage } from "./postgres-messages.ts";
import { IdleFailure, ProbeFailure } from "./probe-failure.ts";
import { ScramClient } from "./scram.ts";

const TERMINATE = encodePostgresMessage("X");
const CANCEL_REQUEST = encodeInt32(80_877_102);
const IDLE_SESSION_TIMEOUT = "57P05";

export function createPostgresProbe(postgres: NonNullable<ProbeSpec["postgres"]>): ProbeProtocol {
  const { credentialsSecretRef, database, query } = postgres;
  const request = encodePostgresMessage("Q", `${query}\0`);
  const scram = new ScramClient();
  let cancelKey: string | undefined;
  return {
    secretName: credentialsSecretRef.name,
    needsUsername: true,
    async setUp(connection, login, prefersTls) {
      cancelKey = undefined;
      const { username = "", password = "" } = login ?? {};
      cancelKey = await logInToPostgres(connection, { username, password, database, prefersTls }, scram);
      connection.closeMessage = TERMINATE;
    },
    request(connection) {
      connection.startRoundTrip("processing", request);
      return readResult(connection);
    },
    // A backend that waits for a lock does not notice that its client has left, and would use up one of max_connections.
    encodeCancel: () =>
      cancelKey === undefined ? undefined : encodePostgresMessage("", CANCEL_REQUEST, Buffer.from(cancelKey, "latin1")),
  };
}

async function readResult(connection: GuestConnection): Promise<Reply> {
  let failure: ProbeFailure | undefined;
  for (;;) {
    const { type, body } = await readPostgresMessage(connection);
    if (type === "Z") {
      // A transaction that the statement has left open would hold its locks for as long as the connection is open.
      return { isReusable: body === "I", failure };
    }
    if (type === "E") {
      const state = parseSqlState(body);
      const message = `the statement fails (${state}): see PostgreSQL's log, or correct query`;
      failure = new ProbeFailure("WrongAnswer", message);
      if (body.includes("\0VFATAL\0")) {
        throw state === IDLE_SESSION_TIMEOUT ? new IdleFailure("Closed", message) : failure;
      }
    }
  }
}
