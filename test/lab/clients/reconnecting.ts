/**
 * Opens a new connection for each request, to each of its addresses in turn, and prints every attempt as a line of JSON.
 * It runs on a node, where kube-proxy serves the addresses of Services, and ends with its standard input.
 *
 * usage: node reconnecting.ts PORT ADDRESS...
 */
import { connect } from "node:net";

export type ConnectionAttempt = {
  readonly host: string;
  readonly startedAtMs: number;
  readonly isAnswered: boolean;
};

const INTERVAL_MS = 250;
/** Long, so that a slow VM does not count as a wrong endpoint: retransmissions go to the same endpoint. */
const TIMEOUT_MS = 20_000;

const [port, ...hosts] = process.argv.slice(2);
let count = 0;

setInterval(() => {
  count += 1;
  const host = hosts[count % hosts.length] ?? "";
  const startedAtMs = Date.now();
  const socket = connect({ host, port: Number(port), timeout: TIMEOUT_MS }, () => socket.write("ping\n"));
  socket.on("data", () => socket.destroy());
  socket.on("timeout", () => socket.destroy());
  socket.on("error", () => undefined);
  socket.on("close", () => {
    const attempt: ConnectionAttempt = { host, startedAtMs, isAnswered: socket.bytesRead > 0 };
    process.stdout.write(`${JSON.stringify(attempt)}\n`);
  });
}, INTERVAL_MS);

process.stdin.resume().on("end", () => process.exit(0));
