/**
 * Single-file client that needs only Node, for use where test/lab/clients is unavailable. It opens one TCP connection
 * and sends sequential numbers, one at a time. The guest replies "N COUNT LAST". COUNT and LAST exist only in its
 * memory, so a reply reveals rolled-back memory or a request that ran twice.
 *
 * usage: counting-client.ts HOST PORT
 *
 * Prints a JSON line (CountingReport in guest.ts) five times a second, and exits when stdin closes.
 */
import { connect } from "node:net";

const thinkMs = 50;
const [host = "", port = ""] = process.argv.slice(-2);
let repliesCount = 0;
let fault: string | null = null;
let longestWaitMs = 0;
let sentAtMs = performance.now();
let text = "";

const socket = connect({ host, port: Number(port), noDelay: true });
const sendRequest = (): void => {
  sentAtMs = performance.now();
  socket.write(`${repliesCount + 1}\n`);
};
const verifyReply = (reply: string): void => {
  longestWaitMs = Math.max(longestWaitMs, performance.now() - sentAtMs);
  const number = repliesCount + 1;
  const expected = `${number} ${number} ${number === 1 ? "-" : number - 1}`;
  if (reply !== expected) {
    fault = `expected "${expected}", got "${reply}"`;
    return;
  }
  repliesCount = number;
  setTimeout(sendRequest, thinkMs);
};
socket.on("connect", sendRequest).on("data", (part) => {
  text += part.toString();
  const end = text.indexOf("\n");
  if (end >= 0) {
    const reply = text.slice(0, end);
    text = text.slice(end + 1);
    verifyReply(reply);
  }
});
socket.on("error", (error) => (fault ??= error.message)).on("close", () => (fault ??= "the connection is closed"));
setInterval(() => {
  const waitsMs = Math.round(performance.now() - sentAtMs);
  process.stdout.write(
    `${JSON.stringify({ repliesCount, fault, longestWaitMs: Math.round(longestWaitMs), waitsMs })}\n`,
  );
}, 200);
process.stdin.on("end", () => process.exit(0)).resume();
