/** Writes and reads the token of the smoke test's guest through its serial console. */
import type { WebSocket } from "ws";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { type GuestTokens, parseTokens, TOKEN_QUERY } from "../../doctor/core/smoke-test-guest.ts";
import { waitUntil } from "../shell/follow.ts";
import { connectGuest, type GuestConsoleTarget, CONSOLE_CONNECT_TIMEOUTS_MS } from "../shell/guest-connection.ts";
import type { Session } from "../shell/session.ts";

const OUTPUT_LENGTH_MAX = 256;

export const openSerial = (session: Session, target: GuestConsoleTarget): Promise<WebSocket> =>
  connectGuest(session, target, { timeoutMs: CONSOLE_CONNECT_TIMEOUTS_MS.first, signal: session.signal });

/** Resolves when the guest has the token in memory and on disk. Closes the socket. */
export async function writeToken(session: Session, socket: WebSocket, token: string): Promise<void> {
  try {
    // The firmware may discard input, so the token is sent only once the guest answers.
    await queryUntil(session, socket, () => true);
    socket.send(Buffer.from(token));
    await queryUntil(session, socket, ({ memory, disk }) => memory === token && disk === token);
  } finally {
    socket.terminate();
  }
}

/** Throws unless the guest still has the token in memory and on disk. Closes the socket. */
export async function assertToken(session: Session, socket: WebSocket, token: string): Promise<void> {
  try {
    await queryUntil(session, socket, (found) => {
      if (found.memory !== token || found.disk !== token) {
        throw new CliFailure(
          "Failed",
          `the VM lost data in the failover: expected ${token}, found ${JSON.stringify(found)}`,
        );
      }
      return true;
    });
  } finally {
    socket.terminate();
  }
}

async function queryUntil(session: Session, socket: WebSocket, isDone: (found: GuestTokens) => boolean): Promise<void> {
  let output = "";
  socket.on("message", (data, isBinary) => {
    output = isBinary ? (output + (data as Buffer).toString("latin1")).slice(-OUTPUT_LENGTH_MAX) : output;
  });
  socket.resume();
  await waitUntil(session, {
    timeoutHint: "the guest does not run, or cannot write to its disk",
    poll: () => {
      const found = parseTokens(output);
      if (found !== undefined && isDone(found)) {
        return Promise.resolve({ tag: "done", message: "" });
      }
      if (socket.readyState !== socket.OPEN) {
        return Promise.resolve({ tag: "refused", message: "the connection to the serial console was closed" });
      }
      socket.send(Buffer.from(TOKEN_QUERY));
      return Promise.resolve({ tag: "waiting", message: "waiting for the guest's reply on the serial console" });
    },
  });
}
