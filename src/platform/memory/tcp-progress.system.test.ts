/** What host probes assume of Linux: it acknowledges for a process that does not read, until the window is closed. */
import { expect, test } from "@jest/globals";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../lib/assert.ts";
import { findDescriptor } from "../net/socket-descriptor.ts";
import { readTcpProgress } from "./libc.ts";

type Progress = NonNullable<ReturnType<typeof readTcpProgress>>;

test("a peer that does not read acknowledges, and falls silent once its buffer is full", async () => {
  const server = createServer({ pauseOnConnect: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => undefined);
  const [[accepted]] = (await Promise.all([once(server, "connection"), once(client, "connect")])) as [
    [Socket],
    unknown,
  ];
  const read = (): Progress => present(readTcpProgress(findDescriptor(client) ?? -1), "the state of the connection");
  const waitFor = async (holds: (progress: Progress) => boolean): Promise<Progress> => {
    for (let progress = read(); ; progress = read()) {
      if (holds(progress)) {
        return progress;
      }
      await sleep(10);
    }
  };
  const isSettled = ({ sentBytes, acknowledgedBytes, silentMs }: Progress): boolean =>
    sentBytes === acknowledgedBytes && silentMs >= 100;
  try {
    const before = read().acknowledgedBytes;
    client.write(Buffer.alloc(1_000));
    expect((await waitFor(isSettled)).acknowledgedBytes - before).toBe(1_000);
    client.write(Buffer.alloc(64 * 2 ** 20));
    const full = await waitFor(
      ({ acknowledgedBytes, silentMs }) => acknowledgedBytes > before + 1_000 && silentMs >= 100,
    );
    expect(full.sentBytes).toBeGreaterThan(full.acknowledgedBytes);
    expect(readTcpProgress(-1)).toBeUndefined();
  } finally {
    [client, accepted].forEach((socket) => socket.destroy());
    server.close();
  }
});
