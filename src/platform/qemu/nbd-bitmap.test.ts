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
/** All that a server says: its greeting, its answers to three options, and three extents of which the second is dirty. */
const answers = Buffer.concat([
  Buffer.from("NBDMAGICIHAVEOPT"),
  fromHex("0003"),
  fromHex("0003e889045565a9 00000008 00000001 00000000"),
  fromHex("0003e889045565a9 0000000a 00000004 0000001d 00000002"),
  Buffer.from(exported.context),
  fromHex("0003e889045565a9 0000000a 00000001 00000000"),
  fromHex("0003e889045565a9 00000007 00000003 0000000c 0000 0000000000030000 0003"),
  fromHex("0003e889045565a9 00000007 00000001 00000000"),
  fromHex("668e33ef 0001 0005 0000000000000000 0000001c 00000002"),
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

/** Returns the path of a server that says `bytes` in pieces of `pieceBytes`, and then ends the connection. */
async function serve(bytes: Buffer, pieceBytes: number): Promise<string> {
  const path = join(directory, "nbd.sock");
  server = createServer((socket) => {
    socket.on("error", () => undefined).resume();
    void (async () => {
      for (let at = 0; at < bytes.length; at += pieceBytes) {
        socket.write(bytes.subarray(at, at + pieceBytes));
        await sleep(1);
      }
      socket.end();
    })();
  }).listen(path);
  await once(server, "listening");
  return path;
}

// QEMU writes the head of a reply and its parts one by one, so on a busy host the client finds half of a reply.
test.each([answers.length, 19, 1])(
  "answers that come in pieces of %i bytes give the same extents",
  async (pieceBytes) => {
    const extents = await readBitmap(await serve(answers, pieceBytes), exported);
    expect(extents).toEqual([{ offset: 0x1_0000, bytes: 0x1_0000, isDirty: true }]);
  },
);

test("a connection that ends within an answer is a failure that says so", async () => {
  await expect(readBitmap(await serve(answers.subarray(0, -3), 19), exported)).rejects.toMatchObject({
    detail: { code: "BitmapNotRead", reason: textWith() },
  });
});

test("a server that is not there is a failure that says so", async () => {
  await expect(readBitmap(join(directory, "nbd.sock"), exported)).rejects.toMatchObject({
    detail: { code: "BitmapNotRead", reason: expect.stringContaining("ENOENT") },
  });
});
