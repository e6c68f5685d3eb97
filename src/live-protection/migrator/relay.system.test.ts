import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect, test } from "@jest/globals";
import { IncomingMemory, MemoryRelay } from "./relay.ts";

/** The first bytes of a stream as the target gets them, and as the source sends them. */
const head = Buffer.from("5145564d000000030800010000", "hex");
const configuredHead = Buffer.concat([head.subarray(0, 8), Buffer.from("07000000027063", "hex"), head.subarray(8)]);
const sockets: Socket[] = [];

afterEach(() => {
  sockets.splice(0).forEach((socket) => socket.destroy());
});

/** The second socket reads nothing until it is told to. */
async function openPair(): Promise<[Socket, Socket]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-relay-"));
  const server = createServer({ pauseOnConnect: true }).listen(join(directory, "sock"));
  const one = connect(join(directory, "sock"));
  const [other] = (await once(server, "connection")) as [Socket];
  server.close();
  rmSync(directory, { recursive: true });
  sockets.push(...[one, other].map((socket) => socket.on("error", () => undefined)));
  return [one, other];
}

/** `source` and `target` are the sockets of the two QEMUs. */
async function openRelay() {
  const [[source, sourceNear], [sourceFar, targetFar], [targetNear, target]] = await Promise.all([
    openPair(),
    openPair(),
    openPair(),
  ]);
  const relay = new MemoryRelay(sourceNear.resume(), sourceFar);
  return { source, target, relay, incoming: new IncomingMemory(targetNear, targetFar) };
}

test("a relay that is paused repeatedly while its link is full loses no byte", async () => {
  const { source, target, relay, incoming } = await openRelay();
  const memory = randomBytes(8 * 2 ** 20);
  const stream = Buffer.concat([head, memory]);
  source.write(Buffer.concat([configuredHead, memory]));
  await sleep(20);
  const chunks: Buffer[] = [];
  target.on("data", (chunk: Buffer) => chunks.push(chunk)).resume();
  for (let sentBytes = 0; sentBytes < stream.length;) {
    await sleep(1);
    sentBytes = await relay.pauseDuring(async (bytes) => {
      await incoming.drain(bytes);
      expect(target.bytesRead).toBe(bytes);
      return bytes;
    });
  }
  expect(Buffer.concat(chunks).equals(stream)).toBe(true);
});

test("memory that waits in the socket of the target's QEMU is not drained", async () => {
  const { source, target, incoming } = await openRelay();
  source.write(configuredHead);
  const drained = incoming.drain(head.length).then(() => target.bytesRead);
  await sleep(50);
  target.resume();
  expect(await drained).toBe(head.length);
});

test("the source's QEMU is allowed the switch by a message of the return path", async () => {
  const { source, relay } = await openRelay();
  relay.allowSwitch();
  expect(await once(source, "data")).toEqual([Buffer.from("00070000", "hex")]);
});
