import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { textWith } from "../../../test/fixtures/messages.ts";
import { readBitmap } from "./nbd-bitmap.ts";

const exported = { name: "disk", context: "qemu:dirty-bitmap:written", bytes: 0x3_0000 };
const fromHex = (digits: string): Buffer => Buffer.from(digits.replaceAll(" ", ""), "hex");
const REQUEST_MAGIC = fromHex("25609513");
/** The server's greeting and its replies to three options. */
const handshake = Buffer.concat([
  Buffer.from("NBDMAGICIHAVEOPT"),
  fromHex("0003"),
  fromHex("0003e889045565a9 00000008 00000001 00000000"),
  fromHex("0003e889045565a9 0000000a 00000004 0000001d 00000002"),
  Buffer.from(exported.context),
  fromHex("0003e889045565a9 0000000a 00000001 00000000"),
  fromHex("0003e889045565a9 00000007 00000003 0000000c 0000 0000000000030000 0003"),
  fromHex("0003e889045565a9 00000007 00000001 00000000"),
]);
/** The reply to the first request: three extents, of which the second is dirty. */
const status = Buffer.concat([
  fromHex("668e33ef 0001 0005 0000000000000001 0000001c 00000002"),
  fromHex("00010000 00000000 00010000 00000001 00010000 00000000"),
]);

let directory: string;
let server: Server | undefined;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-bitmap-"));
});

afterEach(() => {
  server?.close();
  rmSync(directory, { recursive: true });
});

/** Returns the path of a server that writes `chunkBytes` at a time, and closes the connection after its `reply` to a request. */
async function serve(reply: Buffer, chunkBytes: number): Promise<string> {
  const path = join(directory, "nbd.sock");
  server = createServer((socket) => {
    socket.on("error", () => undefined);
    const send = async (bytes: Buffer): Promise<void> => {
      for (let at = 0; at < bytes.length; at += chunkBytes) {
        socket.write(bytes.subarray(at, at + chunkBytes));
        await sleep(1);
      }
    };
    void send(handshake);
    socket.on("data", (chunk: Buffer) => {
      if (chunk.includes(REQUEST_MAGIC)) {
        void send(reply).then(() => socket.end());
      }
    });
  }).listen(path);
  await once(server, "listening");
  return path;
}

// QEMU writes the head of a reply and its parts one by one, so on a busy host the client finds half of a reply.
test.each([handshake.length, 19, 1])("replies in chunks of %i bytes give the same extents", async (chunkBytes) => {
  const extents = await readBitmap(await serve(status, chunkBytes), exported);
  expect(extents).toEqual([{ offset: 0x1_0000, bytes: 0x1_0000, flags: 1 }]);
});

test("a disconnect within a reply is reported", async () => {
  await expect(readBitmap(await serve(status.subarray(0, -3), 19), exported)).rejects.toMatchObject({
    detail: { code: "BitmapNotRead", reason: textWith() },
  });
});

test.each([
  ["an error", "668e33ef 0001 8001 0000000000000001 00000006 00000016 0000"],
  ["a truncated error", "668e33ef 0001 8001 0000000000000001 00000001 00"],
  ["no extents", "668e33ef 0001 0000 0000000000000001 00000000"],
])("a reply with %s is a failure, not a clean bitmap", async (_what, reply) => {
  await expect(readBitmap(await serve(fromHex(reply), handshake.length), exported)).rejects.toMatchObject({
    detail: { code: "BitmapNotRead" },
  });
});

test("a missing server is reported", async () => {
  await expect(readBitmap(join(directory, "nbd.sock"), exported)).rejects.toMatchObject({
    detail: { code: "BitmapNotRead", reason: expect.stringContaining("ENOENT") },
  });
});
