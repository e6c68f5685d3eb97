/** The start of a connection to PostgreSQL: TLS if the server offers it, then trust, a plain password, MD5 or SCRAM-SHA-256. */
import { createHash } from "node:crypto";
import type { GuestConnection } from "./guest-connection.ts";
import {
  decodeInt32,
  encodeInt32,
  encodePostgresMessage,
  parseSqlState,
  type PostgresMessage,
  readPostgresMessage,
} from "./postgres-messages.ts";
import { OptionalTlsFailure, protocolMismatch, ProbeFailure } from "./probe-failure.ts";
import type { ScramClient } from "./scram.ts";

type Account = {
  readonly username: string;
  readonly password: string;
  readonly database: string;
  readonly prefersTls: boolean;
};

const TLS_REQUEST = encodePostgresMessage("", encodeInt32(80_877_103));
const PROTOCOL_3 = encodeInt32(3 << 16);
const AUTH_CODES = { nothing: 0, password: 3, md5: 5, sasl: 10, saslContinue: 11, saslFinal: 12 };

/** Resolves with the key by which statements of this connection are cancelled. Rejects with a ProbeFailure. */
export async function logInToPostgres(
  connection: GuestConnection,
  account: Account,
  scram: ScramClient,
): Promise<string | undefined> {
  if (account.prefersTls) {
    await negotiateTls(connection);
  }
  const settings = `user\0${account.username}\0database\0${account.database}\0application_name\0twinrun-prober\0\0`;
  connection.startRoundTrip("login", encodePostgresMessage("", PROTOCOL_3, settings));
  const authRequest = await readLoginStep(connection);
  if (decodeInt32(authRequest, 0) !== AUTH_CODES.nothing) {
    await authenticate(connection, authRequest, account, scram);
    await readAuthRequest(connection, AUTH_CODES.nothing);
  }
  let cancelKey: string | undefined;
  for (;;) {
    const { type, body } = await readUnlessError(connection);
    if (type === "Z") {
      return cancelKey;
    }
    cancelKey = type === "K" ? body : cancelKey;
  }
}

async function negotiateTls(connection: GuestConnection): Promise<void> {
  connection.startRoundTrip("login", TLS_REQUEST);
  const offer = await connection.read(1);
  if (offer === "S") {
    await connection.startOptionalTls();
  } else if (offer !== "N") {
    throw protocolMismatch("the PostgreSQL protocol");
  }
}

async function authenticate(
  connection: GuestConnection,
  authRequest: string,
  { username, password }: Account,
  scram: ScramClient,
): Promise<void> {
  const [method, data] = [decodeInt32(authRequest, 0), authRequest.slice(4)];
  if (method === AUTH_CODES.password) {
    connection.startRoundTrip("login", encodePostgresMessage("p", `${password}\0`));
  } else if (method === AUTH_CODES.md5) {
    const stored = createHash("md5").update(`${password}${username}`).digest("hex");
    const salted = createHash("md5").update(`${stored}${data}`, "latin1").digest("hex");
    connection.startRoundTrip("login", encodePostgresMessage("p", `md5${salted}\0`));
  } else if (method === AUTH_CODES.sasl && data.split("\0").includes("SCRAM-SHA-256")) {
    const first = scram.encodeFirst();
    connection.startRoundTrip("login", encodePostgresMessage("p", "SCRAM-SHA-256\0", encodeInt32(first.length), first));
    const challenge = await readAuthRequest(connection, AUTH_CODES.saslContinue);
    const { final, proof } = await connection.runUntimed(() => scram.encodeFinal(challenge, password));
    connection.startRoundTrip("login", encodePostgresMessage("p", final));
    if ((await readAuthRequest(connection, AUTH_CODES.saslFinal)) !== proof) {
      throw new ProbeFailure("LoginFailed", "the server does not know the password: check what listens on the port");
    }
  } else {
    const remedy = "allow scram-sha-256 for the probe's user in pg_hba.conf";
    throw new ProbeFailure(
      "LoginFailed",
      `PostgreSQL requires an authentication method that the prober does not support: ${remedy}`,
    );
  }
}

async function readAuthRequest(connection: GuestConnection, expected: number): Promise<string> {
  const body = await readLoginStep(connection);
  if (decodeInt32(body, 0) !== expected) {
    throw protocolMismatch("the PostgreSQL protocol");
  }
  return body.slice(4);
}

async function readLoginStep(connection: GuestConnection): Promise<string> {
  let message = await readUnlessError(connection);
  while (message.type === "N") {
    message = await readUnlessError(connection);
  }
  if (message.type !== "R" || message.body.length < 4) {
    throw protocolMismatch("the PostgreSQL protocol");
  }
  return message.body;
}

async function readUnlessError(connection: GuestConnection): Promise<PostgresMessage> {
  const message = await readPostgresMessage(connection);
  if (message.type !== "E") {
    return message;
  }
  const state = parseSqlState(message.body);
  // PgBouncer reports a wrong password as 08P01. A server that starts up or is full has not checked the password.
  if (state.startsWith("28") || state === "08P01") {
    // pg_hba.conf may admit the user only without TLS. A wrong password is not tried twice.
    const Refusal = state === "28000" && connection.certificate !== undefined ? OptionalTlsFailure : ProbeFailure;
    throw new Refusal("LoginFailed", `PostgreSQL refuses the login (${state}): correct the Secret or pg_hba.conf`);
  }
  const remedy = state === "3D000" ? "create the database, or correct database" : "see its log";
  throw new ProbeFailure("WrongAnswer", `PostgreSQL refuses the connection (${state}): ${remedy}`);
}
