/**
 * One raw TCP stream, as a throughput baseline for the same network.
 *
 *   node tcp-stream.ts receive HOST PORT      listens for one stream, and prints its MiB/s
 *   node tcp-stream.ts send HOST PORT MIB     sends MIB mebibytes
 */
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const MIB = 2 ** 20;
const chunk = Buffer.alloc(MIB / 4, 7);
const [role = "", host = "", port = "", mib = "0"] = process.argv.slice(2);

function receive(): void {
  const server = createServer((socket) => {
    const startedMs = performance.now();
    let bytes = 0;
    socket.on("data", (data) => {
      bytes += data.length;
    });
    socket.on("end", () => {
      process.stdout.write(`${((bytes / MIB) * 1000) / (performance.now() - startedMs)}\n`);
      socket.end();
      server.close();
    });
  });
  server.listen(Number(port), host);
}

/** The other side may not listen yet. */
function send(triesLeft: number): void {
  const socket = connect(Number(port), host);
  let left = Number(mib) * MIB;
  const write = (): void => {
    while (left > 0) {
      left -= chunk.length;
      if (!socket.write(chunk) && left > 0) {
        return;
      }
    }
    socket.end();
  };
  socket.on("connect", write);
  socket.on("drain", write);
  socket.on("error", (error) => {
    if (triesLeft === 0) {
      throw error;
    }
    void sleep(100).then(() => {
      send(triesLeft - 1);
    });
  });
}

if (role === "receive") {
  receive();
} else {
  send(100);
}
