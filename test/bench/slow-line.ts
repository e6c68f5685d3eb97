/**
 * A TCP relay with the rate and delay of a WAN link, for kernels without netem. Takes {@link SlowLinkOptions} as JSON
 * in its first argument. Replies to each IPC message with the bytes transferred in both directions.
 */
import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { Endpoint } from "../../src/lib/endpoint.ts";

export type SlowLinkOptions = {
  readonly listen: Endpoint;
  readonly target: Endpoint;
  /** For each direction, like `delayMs`. */
  readonly bytesPerSecond: number;
  readonly delayMs: number;
};

const { listen, target, bytesPerSecond, delayMs } = JSON.parse(process.argv[2] ?? "{}") as SlowLinkOptions;
let transferredBytes = 0;

async function forward(from: Socket, to: Socket): Promise<void> {
  for await (const chunk of from as AsyncIterable<Buffer>) {
    await sleep((1000 * chunk.length) / bytesPerSecond);
    transferredBytes += chunk.length;
    setTimeout(() => to.write(chunk), delayMs);
  }
}

function joinSockets(from: Socket, to: Socket): void {
  from.setNoDelay(true).on("error", () => undefined);
  const end = (): void => void setTimeout(() => to.end(), delayMs);
  forward(from, to).then(end, end);
}

createServer((client) => {
  const upstream = connect(target);
  joinSockets(client, upstream);
  joinSockets(upstream, client);
}).listen(listen);
process.on("message", () => process.send?.(transferredBytes));
process.on("disconnect", () => process.exit(0));
