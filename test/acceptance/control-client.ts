/**
 * Single-file client of the guest's control service: sends one line, and prints the reply.
 *
 * usage: control-client.ts HOST PORT LINE
 */
import { connect } from "node:net";

const [host = "", port = "", line = ""] = process.argv.slice(-3);

function send(retriesCount: number): void {
  const socket = connect({ host, port: Number(port), timeout: 5_000 }, () => socket.write(`${line}\n`));
  socket.on("timeout", () => socket.destroy()).on("data", (part) => process.stdout.write(part));
  // A simple service stops listening between two connections. After any other error, the caller sees that there is no reply.
  socket.on("error", ({ code }: NodeJS.ErrnoException) => {
    if (code === "ECONNREFUSED" && retriesCount > 0) {
      setTimeout(send, 250, retriesCount - 1);
    }
  });
}

send(20);
