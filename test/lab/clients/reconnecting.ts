/**
 * Opens a new connection for each request, to each of its addresses in turn, and prints every attempt as a line of JSON.
 * It runs on a node, where kube-proxy serves the addresses of Services, and ends with its standard input.
 *
 * A dead node sends no reset, so with `overlapping` only an established connection delays the next attempt.
 *
 * usage: node reconnecting.ts overlapping|sequential PORT ADDRESS...
 */
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

export type ConnectionAttempt = {
  readonly host: string;
  readonly startedAtMs: number;
  readonly isAnswered: boolean;
  readonly error: string | undefined;
};

const INTERVAL_MS = 200;
/** Long, so that a slow VM does not count as a wrong endpoint: retransmissions go to the same endpoint. */
const TIMEOUT_MS = 60_000;

const [pace, port, ...hosts] = process.argv.slice(2);
let established: Promise<unknown> = Promise.resolve();

async function request(host: string): Promise<void> {
  const startedAtMs = Date.now();
  const socket = connect({ host, port: Number(port), timeout: TIMEOUT_MS }, () => {
    established = closed;
    socket.write("ping\n");
  });
  socket.on("data", () => socket.destroy());
  socket.on("timeout", () => socket.destroy());
  socket.on("error", () => undefined);
  const closed: Promise<unknown> = new Promise((resolve) => socket.on("close", resolve));
  await closed;
  const attempt: ConnectionAttempt = {
    host,
    startedAtMs,
    isAnswered: socket.bytesRead > 0,
    error: socket.errored?.message,
  };
  process.stdout.write(`${JSON.stringify(attempt)}\n`);
}

process.stdin.resume().on("end", () => process.exit(0));
for (;;) {
  for (const host of hosts) {
    const ended = request(host);
    await sleep(INTERVAL_MS);
    await (pace === "sequential" ? ended : established);
  }
}
