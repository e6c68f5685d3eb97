/**
 * The connection phase of MySQL and MariaDB: TLS if the server offers it, then mysql_native_password,
 * caching_sha2_password or sha256_password. A server blocks an address after 100 abandoned handshakes, so a login runs
 * until the server accepts or refuses it.
 */
import { createHash, publicEncrypt } from "node:crypto";
import type { GuestConnection } from "./guest-connection.ts";
import { decodeMysqlUint16, MYSQL_MARKERS, MysqlExchange, mysqlMismatch, parseMysqlError } from "./mysql-packets.ts";
import { ProbeFailure } from "./probe-failure.ts";

type Account = {
  readonly username: string;
  readonly password: string;
  readonly database: string | undefined;
  readonly prefersTls: boolean;
};
type Challenge = { readonly plugin: string; readonly nonce: Buffer };
type Session = { readonly exchange: MysqlExchange; readonly password: string; readonly usesTls: boolean };

const [NATIVE, CACHING_SHA2, SHA256] = ["mysql_native_password", "caching_sha2_password", "sha256_password"];
/** LONG_PASSWORD, PROTOCOL_41, TRANSACTIONS, SECURE_CONNECTION, MULTI_RESULTS and PLUGIN_AUTH. */
const CAPABILITIES = 0x1 | 0x200 | 0x2000 | 0x8000 | 0x2_0000 | 0x8_0000;
const [WITH_DATABASE, WITH_TLS] = [0x8, 0x800];
const PROTOCOL_VERSION = 10;
const UTF8MB4 = 45;
const NONCE_BYTES = 20;
const FAST_AUTH_SUCCESS = 3;
const ED25519_SIGNATURE_BYTES = 64;

/** Access denied; TLS or another plugin required; password expired; account locked. */
const LOGIN_ERRORS = [1044, 1045, 1698, 1251, 3159, 1820, 1862, 3118, 3955, 4150, 4151];
const REMEDIES: Readonly<Record<number, string>> = {
  1040: "it has too many connections; see max_connections",
  1049: "create the database, or correct database",
  1129: "it has blocked the prober's address; remove tcp probes of this port, and run mysqladmin flush-hosts",
  1130: "allow the probe's user to connect from the prober's address",
};

/** Rejects with a ProbeFailure. */
export async function logInToMysql(connection: GuestConnection, account: Account): Promise<void> {
  const { username, password, database, prefersTls } = account;
  const exchange = new MysqlExchange(connection);
  connection.startRoundTrip("login");
  const greeting = parseGreeting(await readUnlessError(exchange));
  const session = { exchange, password, usesTls: prefersTls && greeting.offersTls };
  const options = encodeOptions((session.usesTls ? WITH_TLS : 0) | (database === undefined ? 0 : WITH_DATABASE));
  if (session.usesTls) {
    await connection.startOptionalTls(exchange.encode(options));
  }
  const proof = scramble(password, greeting);
  const names = `${database === undefined ? "" : `${database}\0`}${greeting.plugin}\0`;
  const first = await send(session, options, `${username}\0`, Buffer.of(proof.length), proof, names);
  const last = await (first[0] === MYSQL_MARKERS.end
    ? switchPlugin(session, first)
    : finishLogin(session, greeting, first));
  if (last[0] !== MYSQL_MARKERS.ok) {
    throw unsupportedPlugin();
  }
}

function parseGreeting(body: Buffer): Challenge & { readonly offersTls: boolean } {
  if (body[0] !== PROTOCOL_VERSION) {
    throw mysqlMismatch();
  }
  // After the server's version: connection ID (4), nonce (8), filler (1), capabilities (2), other fields (16), nonce (12).
  const fields = body.subarray(body.indexOf(0) + 1);
  return {
    offersTls: (decodeMysqlUint16(fields, 13) & WITH_TLS) !== 0,
    nonce: Buffer.concat([fields.subarray(4, 12), fields.subarray(31, 43)]),
    plugin: fields.includes(CACHING_SHA2, 43) ? CACHING_SHA2 : NATIVE,
  };
}

/** Capabilities, the maximum packet size and the character set. Alone, they are the request for TLS. */
function encodeOptions(capabilities: number): Buffer {
  const options = Buffer.alloc(32);
  options.writeUInt32LE(CAPABILITIES | capabilities);
  options.writeUInt32LE(2 ** 24, 4);
  options[8] = UTF8MB4;
  return options;
}

const xor = (bytes: Buffer, mask: Buffer): Buffer =>
  Buffer.from(bytes.map((byte, index) => byte ^ (mask[index % mask.length] ?? 0)));

function scramble(password: string, { plugin, nonce }: Challenge): Buffer {
  const hash = (...parts: readonly Buffer[]): Buffer =>
    createHash(plugin === NATIVE ? "sha1" : "sha256")
      .update(Buffer.concat(parts))
      .digest();
  const hashed = hash(Buffer.from(password));
  const mask = plugin === NATIVE ? hash(nonce, hash(hashed)) : hash(hash(hashed), nonce);
  return password === "" ? Buffer.alloc(0) : xor(hashed, mask);
}

async function switchPlugin(session: Session, request: Buffer): Promise<Buffer> {
  const end = request.indexOf(0);
  const challenge = {
    plugin: request.toString("latin1", 1, end),
    nonce: request.subarray(end + 1, end + 1 + NONCE_BYTES),
  };
  if (challenge.plugin === SHA256) {
    return await sendPassword(session, challenge);
  }
  if ([NATIVE, CACHING_SHA2].includes(challenge.plugin)) {
    return await finishLogin(session, challenge, await send(session, scramble(session.password, challenge)));
  }
  // Zeros are a wrong signature for ed25519 and an empty password for PAM, so the server ends the handshake itself.
  await send(session, Buffer.alloc(ED25519_SIGNATURE_BYTES)).catch(() => undefined);
  throw unsupportedPlugin();
}

/** caching_sha2_password needs the password itself at an account's first login since the server started. */
function finishLogin(session: Session, challenge: Challenge, response: Buffer): Promise<Buffer> {
  if (challenge.plugin !== CACHING_SHA2 || response[0] !== MYSQL_MARKERS.moreData) {
    return Promise.resolve(response);
  }
  return response[1] === FAST_AUTH_SUCCESS ? readUnlessError(session.exchange) : sendPassword(session, challenge);
}

/** Without TLS, the password is encrypted with an RSA key that the server sends on request. */
async function sendPassword(session: Session, { plugin, nonce }: Challenge): Promise<Buffer> {
  const password = Buffer.from(`${session.password}\0`);
  if (session.usesTls || session.password === "") {
    return await send(session, password);
  }
  const key = (await send(session, Buffer.of(plugin === SHA256 ? 1 : 2))).subarray(1);
  return await send(session, encrypt(key, xor(password, nonce)));
}

function encrypt(key: Buffer, password: Buffer): Buffer {
  try {
    return publicEncrypt(key, password);
  } catch {
    throw new ProbeFailure("LoginFailed", "MySQL's RSA key cannot encrypt the password: enable TLS in the server");
  }
}

const unsupportedPlugin = (): ProbeFailure =>
  new ProbeFailure(
    "LoginFailed",
    `MySQL requires an authentication plugin that the prober does not support: use ${CACHING_SHA2} or ${NATIVE} for the probe's user`,
  );

function send({ exchange }: Session, ...parts: readonly (Buffer | string)[]): Promise<Buffer> {
  exchange.connection.startRoundTrip("login", exchange.encode(...parts));
  return readUnlessError(exchange);
}

async function readUnlessError(exchange: MysqlExchange): Promise<Buffer> {
  const body = await exchange.read();
  const error = parseMysqlError(body);
  if (error === undefined) {
    return body;
  }
  throw LOGIN_ERRORS.includes(error)
    ? new ProbeFailure(
        "LoginFailed",
        `MySQL refuses the login (${error}): correct the Secret, the account or its grants`,
      )
    : new ProbeFailure("WrongAnswer", `MySQL refuses the connection (${error}): ${REMEDIES[error] ?? "see its log"}`);
}
