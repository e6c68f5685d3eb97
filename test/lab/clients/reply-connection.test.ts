import { expect, test } from "@jest/globals";
import { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { parseLine, ReplyConnection } from "./reply-connection.ts";

test("the late reply to an abandoned request is no duplicate, but a second one is", async () => {
  const socket = Object.assign(new EventEmitter(), { setNoDelay: () => undefined, write: () => true });
  const connection = new ReplyConnection(socket as unknown as Socket, parseLine);
  const exchange = connection.exchange("1\n", 60_000);
  connection.abandon();
  socket.emit("data", Buffer.from("first\nsecond\n"));
  expect([(await exchange).tag, connection.unsolicited]).toEqual(["broken", ["second"]]);
});
