import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import { GuestAgentClient } from "./guest-agent-client.ts";

test("a guest agent that sends an endless line is disconnected instead of buffered", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-agent-"));
  const path = join(directory, "socket");
  const server = createServer((socket) => socket.on("error", () => undefined).write(Buffer.alloc(2 ** 20, "x")));
  await once(server.listen(path), "listening");
  const client = new GuestAgentClient(path);
  try {
    await expect(client.freeze()).rejects.toThrow("65536");
  } finally {
    client.close();
    server.close();
    rmSync(directory, { recursive: true });
  }
});
