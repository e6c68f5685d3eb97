import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "@jest/globals";
import { findFreePort } from "../../test/fixtures/free-port.ts";
import { until } from "../../test/fixtures/replication/agent-host.ts";
import { buildAssignment } from "../../test/fixtures/replication/guest-assignment.ts";
import { ensureCaDirectory, issueCertificate } from "../platform/net/pki.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { silentLog as log } from "../platform/telemetry/log.ts";
import { NodeHeartbeats } from "./node-heartbeat.ts";

const [host, relayHost] = ["127.0.0.1", "127.0.0.2"];
const GUESTS = ["web", "db"];
const cleanups: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) {
    await cleanup();
  }
});

/** Returns a function that stalls the existing connections, as TCP's retransmission backoff does after an outage. */
async function startRelay(port: number): Promise<() => void> {
  const sockets: Socket[] = [];
  const server = createServer((client) => {
    const upstream = connect(port, host);
    sockets.push(client, upstream);
    client.on("error", () => upstream.destroy()).pipe(upstream);
    upstream.on("error", () => client.destroy()).pipe(client);
  });
  await once(server.listen(port, relayHost), "listening");
  cleanups.push(() => {
    sockets.forEach((socket) => socket.destroy());
    server.close();
  });
  return () => sockets.forEach((socket) => socket.unpipe());
}

async function startNode(directory: string, port: number, node: string, peerNode: string): Promise<NodeHeartbeats> {
  const files = await issueCertificate(directory, { identity: { service: "node", name: node } });
  const credentials = await TlsCredentials.open(files);
  const heartbeats = new NodeHeartbeats({ node, port, credentials, log });
  cleanups.push(
    () => credentials.close(),
    () => heartbeats.close(),
  );
  const links = [{ name: "direct", localHost: host, peerHost: relayHost }];
  heartbeats.setPeers(GUESTS.map((guest, index) => buildAssignment({ guest, port: 7100 + index, peerNode, links })));
  return heartbeats;
}

async function createCa(): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-heartbeats-"));
  cleanups.push(() => rmSync(directory, { recursive: true }));
  await ensureCaDirectory(directory);
  return directory;
}

const waitForUplinks = (node: NodeHeartbeats, peer: string, expected: string): Promise<boolean> =>
  until(expected, () => GUESTS.map((guest) => node.readPeerUplinks(peer, guest)).join() === expected || undefined);

test("a peer learns which VM has lost its uplink", async () => {
  const [directory, port] = [await createCa(), await findFreePort()];
  await startRelay(port);
  const [b, a] = [await startNode(directory, port, "b", "a"), await startNode(directory, port, "a", "b")];
  a.setGuestsWithoutUplink(["web"]);
  b.setGuestsWithoutUplink(["db"]);
  await Promise.all([waitForUplinks(b, "a", "false,true"), waitForUplinks(a, "b", "true,false")]);
  a.setGuestsWithoutUplink([]);
  expect(await waitForUplinks(b, "a", "true,true")).toBe(true);
}, 60_000);

test("a link is up again when the network works, even if its old connection stays silent", async () => {
  const directory = await createCa();
  const port = await findFreePort();
  const stall = await startRelay(port);
  const nodes = [await startNode(directory, port, "b", "a"), await startNode(directory, port, "a", "b")];
  const waitForLinks = (isAlive: boolean) =>
    until(`alive is ${isAlive}`, () => {
      const links = nodes.flatMap((node) => node.listPeers()).flatMap((peer) => peer.links);
      return links.every(({ alive }) => alive === isAlive) ? links : undefined;
    });

  await waitForLinks(true);
  stall();
  expect(await waitForLinks(false)).toMatchObject([{ wasClosed: false }, { wasClosed: false }]);
  await waitForLinks(true);
  expect(nodes.flatMap((node) => node.listLinks())).toMatchObject([{ problem: null }, { problem: null }]);
}, 120_000);
