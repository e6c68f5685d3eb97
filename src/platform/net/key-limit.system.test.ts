/** The server is plain Node, as in every earlier release, and its OpenSSL reports each new key. */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, createServer, type Server, type TLSSocket } from "node:tls";
import { createKeyUpdater } from "../memory/tls-key-update.ts";
import { type KeyLimits, type KeyUpdater, openWithKeyLimit, setKeyUpdater } from "./key-limit.ts";
import { ensureCaDirectory, filesOf, issueCertificate } from "./pki.ts";
import { connectSecurely } from "./secure-connect.ts";
import { TlsCredentials } from "./tls.ts";

const LIMITS: KeyLimits = { updateBytes: 2 ** 18, closeBytes: 2 ** 40, checkEveryMs: 1 };
const identity = { service: "node", name: "a" } as const;
const updater = createKeyUpdater();
let directory: string;
let credentials: TlsCredentials;
let server: Server;
let client: TLSSocket;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "twinrun-keys-"));
  await ensureCaDirectory(directory);
  await issueCertificate(directory, { identity });
  credentials = await TlsCredentials.open(filesOf(directory, identity));
});
afterEach(() => {
  client.destroy();
  server.close();
});
afterAll(async () => {
  credentials.close();
  await rm(directory, { recursive: true });
});

/** Starts an echo server. Returns its address, and how often the key of each direction has changed. */
async function startServer(keyUpdater: KeyUpdater) {
  setKeyUpdater(keyUpdater);
  const updates = { CLIENT: 0, SERVER: 0 };
  server = createServer(credentials.material(), (socket) => socket.on("error", () => undefined).pipe(socket));
  server.on("keylog", (line: Buffer) => {
    const sender = /^(CLIENT|SERVER)_TRAFFIC_SECRET_N /.exec(line.toString())?.[1];
    if (sender === "CLIENT" || sender === "SERVER") {
      updates[sender] += 1;
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { target: { host: "127.0.0.1", port: (server.address() as AddressInfo).port }, updates };
}

const open = (target: { readonly port: number }, limits: KeyLimits): TLSSocket =>
  openWithKeyLimit(
    () => connect({ ...target, ...credentials.options(), checkServerIdentity: () => undefined }),
    limits,
  );

test("both keys change again and again under load, and every byte arrives", async () => {
  const { target, updates } = await startServer(updater);
  client = open(target, LIMITS);
  const [sent, echoed] = [createHash("sha256"), createHash("sha256")];
  client.on("data", (chunk: Buffer) => echoed.update(chunk));
  while (Math.min(updates.CLIENT, updates.SERVER) < 100 && client.bytesWritten < 2 ** 31) {
    const chunk = randomBytes(2 ** 18);
    sent.update(chunk);
    client.write(chunk);
    await once(client, "drain");
  }
  await once(client.end(), "close");
  expect(Math.min(updates.CLIENT, updates.SERVER)).toBeGreaterThanOrEqual(100);
  expect([client.bytesRead, echoed.digest("hex")]).toEqual([client.bytesWritten, sent.digest("hex")]);
}, 120_000);

test("a process that cannot update keys closes the connection at the limit", async () => {
  const { target } = await startServer((create) => ({ socket: create(), updateKeys: () => false }));
  client = open(target, { ...LIMITS, closeBytes: 2 ** 20 }).resume();
  client.write(Buffer.alloc(2 ** 19));
  expect(String(await once(client, "error"))).toMatch(/limit of data under one TLS key/);
});

test("an update of Twinrun's own connection is refused during the handshake and after the close, without harm", async () => {
  const opened: ReturnType<KeyUpdater>[] = [];
  const { target, updates } = await startServer((create) => {
    const connection = updater(create);
    opened.push(connection);
    return connection;
  });
  const connecting = connectSecurely({ target, credentials, expected: identity, timeoutMs: 60_000 });
  const update = (): unknown => opened.map(({ updateKeys }) => updateKeys());
  expect(update()).toEqual([false]);
  client = (await connecting).socket;
  client.write("hello");
  await once(client, "data");
  expect(update()).toEqual([true]);
  client.write("ping");
  expect([String(await once(client, "data")), updates]).toEqual(["ping", { CLIENT: 1, SERVER: 1 }]);
  await once(client.destroy(), "close");
  expect(update()).toEqual([false]);
});
