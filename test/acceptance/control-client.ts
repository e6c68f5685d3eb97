/**
 * Single-file client of the guest's control service: sends one line, and prints the reply.
 *
 * usage: control-client.ts HOST PORT LINE
 */
import { connect } from "node:net";

const [host = "", port = "", line = ""] = process.argv.slice(-3);
const socket = connect({ host, port: Number(port), timeout: 5_000 }, () => socket.write(`${line}\n`));
socket.on("timeout", () => socket.destroy());
socket.on("error", () => undefined); // The caller sees that there is no reply.
socket.pipe(process.stdout);
