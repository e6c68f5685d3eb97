/** What counts as a response of a kernel. */
import { expect, jest, test } from "@jest/globals";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { probeConnection } from "./connection-probe.ts";

const HOST = "127.0.0.1";

test("an accepted and a refused connection are responses, but not a local error or a cancelled probe", async () => {
  const server = createServer((socket) => socket.on("error", () => undefined).resume()).listen(0, HOST);
  await once(server, "listening");
  const target = { host: HOST, port: (server.address() as AddressInfo).port };
  const probe = (): Promise<void> => new Promise((resolve) => probeConnection(target, HOST, resolve));
  const onResponse = jest.fn();
  probeConnection(target, HOST, onResponse)();
  probeConnection(target, "192.0.2.1", onResponse);
  await probe();
  // It closes only when no connection is left.
  await once(server.close(), "close");
  await probe();
  await sleep(20);
  expect(onResponse).not.toHaveBeenCalled();
});
