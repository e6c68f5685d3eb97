/** Probe `redis`: TLS if configured, AUTH once for a connection if there is a Secret, then PING. */
import type { ProbeSpec } from "../../api/monitoring.ts";
import type { ProbeProtocol } from "./probe-protocol.ts";
import type { GuestConnection } from "./guest-connection.ts";
import { protocolMismatch, ProbeFailure } from "./probe-failure.ts";

const LINE_BYTES_MAX = 4_096;
/** The guest controls the first word of an error, so only these codes are passed on. */
const ERROR_CODES = [
  "BUSY",
  "CLUSTERDOWN",
  "DENIED",
  "LOADING",
  "MASTERDOWN",
  "MISCONF",
  "NOAUTH",
  "NOPERM",
  "WRONGPASS",
];

const encodeCommand = (words: readonly string[]): Buffer =>
  Buffer.from(`*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`);
const PING = encodeCommand(["PING"]);

export function createRedisProbe({
  credentialsSecretRef,
  tls,
  serverName,
}: NonNullable<ProbeSpec["redis"]>): ProbeProtocol {
  return {
    secretName: credentialsSecretRef?.name,
    async setUp(connection, login) {
      if (tls === true) {
        await connection.startTls(serverName);
      }
      if (login === undefined) {
        return;
      }
      const { username, password } = login;
      connection.startRoundTrip(
        "login",
        encodeCommand(["AUTH", ...(username === undefined ? [] : [username]), password]),
      );
      const code = await readErrorCode(connection, "+OK");
      if (code !== undefined) {
        throw new ProbeFailure("LoginFailed", `Redis refuses the login (${code}): correct the probe's Secret`);
      }
    },
    async request(connection) {
      connection.startRoundTrip("processing", PING);
      const code = await readErrorCode(connection, "+PONG");
      if (code === "NOAUTH") {
        throw new ProbeFailure(
          "NoCredentials",
          "Redis requires a login (NOAUTH): name a Secret in credentialsSecretRef",
        );
      }
      const failure =
        code === undefined ? undefined : new ProbeFailure("WrongAnswer", `PING fails (${code}): see the log of Redis`);
      return { isReusable: true, failure };
    },
  };
}

/** Undefined if the response is `expected`. */
async function readErrorCode(connection: GuestConnection, expected: string): Promise<string | undefined> {
  const line = await connection.readUntil("\r\n", LINE_BYTES_MAX).catch((error: unknown) => {
    const mayNeedTls =
      error instanceof ProbeFailure && error.detail.code === "Closed" && connection.certificate === undefined;
    throw mayNeedTls
      ? new ProbeFailure("Closed", `${error.message}, or set redis.tls if the port requires TLS`)
      : error;
  });
  if (line === expected) {
    return undefined;
  }
  if (line?.startsWith("-") !== true) {
    throw protocolMismatch("the Redis protocol");
  }
  return ERROR_CODES.find((code) => line.startsWith(`-${code} `)) ?? "ERR";
}
