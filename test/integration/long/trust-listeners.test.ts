/** One table of all network listeners: idle connections shut out no peer, and a revoked certificate loses its connections. */
import { once } from "node:events";
import { appendFileSync, copyFileSync, globSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { LocalEndpoint, type NodeControl } from "../../../src/agent/local-endpoint.ts";
import { NodeHeartbeats } from "../../../src/agent/node-heartbeat.ts";
import { listenForSource } from "../../../src/live-protection/migrator/target-listener.ts";
import { openProberServer } from "../../../src/monitoring/prober/prober-server.ts";
import { openWatchdogServer } from "../../../src/monitoring/watchdog/watchdog-server.ts";
import { OperatorEndpoint } from "../../../src/operator/operator-endpoint.ts";
import { StreamServer } from "../../../src/operator/streams/stream-server.ts";
import { AUTHENTICATION_TIMEOUT_MS } from "../../../src/platform/net/connection-limit.ts";
import { openMetricsEndpoint } from "../../../src/platform/net/metrics-endpoint.ts";
import type { PeerService } from "../../../src/platform/net/peer-identity.ts";
import { ensureCaDirectory, filesOf, issueCertificate } from "../../../src/platform/net/pki.ts";
import { connectSecurely } from "../../../src/platform/net/secure-connect.ts";
import { TlsCredentials } from "../../../src/platform/net/tls.ts";
import { silentLog as log } from "../../../src/platform/telemetry/log.ts";
import { VaultServer } from "../../../src/recovery/vault/server/vault-server.ts";
import { PeerListener } from "../../../src/replication/engine/session/peer-links.ts";
import { QuorumServer } from "../../../src/replication/quorum/quorum-server.ts";
import { ConsoleServer } from "../../../src/ui/console/console-server.ts";
import { findFreePort } from "../../fixtures/free-port.ts";
import { until } from "../../fixtures/replication/agent-host.ts";
import { buildAssignment } from "../../fixtures/replication/guest-assignment.ts";

const name = "twin";
const host = "127.0.0.1";
const listen = { host, port: 0 };
const links = [{ name: "direct", localHost: host, peerHost: host }];
const unused = {} as never;
const facts = { isReady: true, formatMetrics: () => "0" };
const directory = mkdtempSync(join(tmpdir(), "twinrun-listeners-"));
/** Has certificates of the same names that were issued an hour earlier. */
const earlier = mkdtempSync(join(directory, "earlier-"));
const caPath = join(directory, "server-ca.pem");
const cleanups: (() => unknown)[] = [];
let credentials: TlsCredentials;

beforeAll(async () => {
  const issue = (into: string, ...services: PeerService[]) =>
    Promise.all(services.map((service) => issueCertificate(into, { identity: { service, name } })));
  await ensureCaDirectory(directory);
  await issue(directory, "node", "site", "operator", "prober");
  for (const file of ["ca.crt", "ca.key"]) {
    copyFileSync(join(directory, file), join(earlier, file));
  }
  const hourAgoMs = Date.now() - 3_600_000;
  const clock = jest.spyOn(Date, "now").mockReturnValue(hourAgoMs);
  await issue(earlier, "node", "site");
  clock.mockRestore();
});
beforeEach(async () => {
  copyFileSync(join(directory, "ca.crt"), caPath);
  credentials = closeLater(await TlsCredentials.open({ ...filesOf(directory, { service: "node", name }), caPath }));
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) {
    await cleanup();
  }
});
afterAll(() => rmSync(directory, { recursive: true }));

function closeLater<T extends { close(): unknown }>(opened: T): T {
  cleanups.push(() => opened.close());
  return opened;
}

const portOf = async (opening: Promise<{ port: number; close(): unknown }>): Promise<number> =>
  closeLater(await opening).port;

type Listener = {
  readonly file: string;
  /** The most connections that may wait without authentication. */
  readonly limit: number;
  /** The certificate of a real peer, or none for plain HTTP. */
  readonly peer: PeerService | "none";
  /** The path of a GET request, and the status of its response. */
  readonly http?: readonly [string, number];
  /** Serves several connections of one node or site at once. */
  readonly isRevocable?: true;
  readonly open: () => Promise<number>;
};

const onRenewal = (): void => undefined;
const openWatchdog = (): Promise<number> => portOf(openWatchdogServer({ listen, credentials, watchdog: unused, log }));
const openQuorum = (): Promise<number> =>
  portOf(QuorumServer.open({ hosts: [host], port: 0, credentials, onRenewal, store: unused, log }));

const listeners: readonly Listener[] = [
  { file: "replication/quorum/quorum-server.ts", limit: 64, peer: "node", isRevocable: true, open: openQuorum },
  {
    file: "recovery/vault/server/vault-server.ts",
    limit: 64,
    peer: "site",
    isRevocable: true,
    open: () => portOf(VaultServer.open({ listen, credentials, onRenewal, host: unused, log })),
  },
  {
    file: "replication/engine/session/peer-links.ts",
    limit: 64,
    peer: "node",
    isRevocable: true,
    open: () =>
      portOf(
        PeerListener.open({
          links,
          port: 0,
          credentials,
          peerNode: name,
          createDecoder: () => ({ push: () => [] }),
          onConnected: () => undefined,
          onProblem: () => undefined,
        }),
      ),
  },
  {
    file: "live-protection/migrator/target-listener.ts",
    limit: 64,
    peer: "node",
    isRevocable: true,
    open: () =>
      portOf(
        listenForSource({ config: { links, port: 0, peerNode: name, disks: [] }, credentials, log }, () => undefined),
      ),
  },
  {
    file: "agent/node-heartbeat.ts",
    limit: 64,
    peer: "node",
    open: async () => {
      const port = await findFreePort();
      closeLater(new NodeHeartbeats({ node: "zenith", port, credentials, log })).setPeers([
        buildAssignment({ peerNode: name, links }),
      ]);
      (await until("it listens", () => connectAs("none", port).catch(() => undefined))).destroy();
      return port;
    },
  },
  {
    file: "agent/local-endpoint.ts",
    limit: 64,
    peer: "node",
    http: ["/metrics", 200],
    isRevocable: true,
    open: () => closeLater(new LocalEndpoint(facts as unknown as NodeControl, log)).listenSecurely(listen, credentials),
  },
  {
    file: "platform/net/metrics-endpoint.ts",
    limit: 64,
    peer: "node",
    http: ["/metrics", 200],
    isRevocable: true,
    open: () => portOf(openMetricsEndpoint(listen, credentials, facts.formatMetrics)),
  },
  {
    file: "operator/operator-endpoint.ts",
    limit: 64,
    peer: "none",
    http: ["/healthz", 200],
    open: () => closeLater(new OperatorEndpoint(facts, log)).listenForProbes(listen),
  },
  {
    file: "operator/operator-endpoint.ts",
    limit: 64,
    peer: "operator",
    http: ["/metrics", 200],
    open: () =>
      closeLater(new OperatorEndpoint(facts, log)).listenForMetrics(listen, credentials.material(), {
        isReader: () => true,
        onRenewed: () => undefined,
      }),
  },
  {
    file: "operator/streams/stream-server.ts",
    limit: 512,
    peer: "operator",
    http: ["/apis/subresources.twinrun.dev/v1alpha1", 200],
    open: () => {
      const { cert, key, ca } = credentials.material();
      const proxy = {
        caPem: ca.toString(),
        allowedNames: [],
        userHeaders: ["user"],
        uidHeaders: [],
        groupHeaders: [],
        extraPrefixes: [],
      };
      return closeLater(new StreamServer({ close: async () => undefined } as never, { cert, key }, proxy, log)).listen(
        listen,
      );
    },
  },
  {
    file: "monitoring/watchdog/watchdog-server.ts",
    limit: 512,
    peer: "node",
    http: ["/", 404],
    isRevocable: true,
    open: openWatchdog,
  },
  {
    file: "monitoring/prober/prober-server.ts",
    limit: 64,
    peer: "operator",
    http: ["/", 404],
    open: () => portOf(openProberServer({ listen, credentials, prober: unused, log })),
  },
  {
    file: "ui/console/console-server.ts",
    limit: 1_000,
    peer: "none",
    http: ["/healthz", 200],
    open: () => portOf(ConsoleServer.open({ ...listen, authenticator: unused, files: unused, log })),
  },
];

const whenClosed = (socket: Socket): Promise<unknown> =>
  new Promise((resolve) => (socket.destroyed ? resolve(true) : socket.once("close", resolve)));

async function connectPlainly(port: number, localAddress = host): Promise<Socket> {
  const socket = connect({ host, port, localAddress }).on("error", () => undefined);
  cleanups.push(() => socket.destroy());
  await once(socket.resume(), "connect");
  return socket;
}

/** Resolves when the server has finished its half of the handshake too, which its session ticket shows, or has closed. */
async function connectAs(service: Listener["peer"], port: number, from = directory): Promise<Socket> {
  if (service === "none") {
    return connectPlainly(port);
  }
  const own = closeLater(await TlsCredentials.open(filesOf(from, { service, name })));
  const { socket } = await connectSecurely({
    target: { host, port },
    credentials: own,
    expected: { service: "node" },
    timeoutMs: 20_000,
  });
  cleanups.push(() => socket.destroy());
  await new Promise((resolve) => socket.resume().once("session", resolve).once("close", resolve));
  await nextTurn(); // A write from inside the ticket's callback is not sent.
  return socket;
}

/** In batches that fit into the kernel's backlog. */
async function openIdle(port: number, count: number, localAddress = host): Promise<readonly Socket[]> {
  const sockets: Socket[] = [];
  while (sockets.length < count) {
    sockets.push(...(await Promise.all(Array.from({ length: 8 }, () => connectPlainly(port, localAddress)))));
  }
  return sockets;
}

/** On a slow host, idle connections would time out before the limit is reached, and so make room without it. */
function suspendAuthenticationTimeout(): void {
  const { setTimeout: startTimer } = globalThis;
  const spy = jest
    .spyOn(globalThis, "setTimeout")
    .mockImplementation((run, afterMs, ...rest) =>
      afterMs === AUTHENTICATION_TIMEOUT_MS
        ? startTimer(() => undefined, 0)
        : startTimer(run, afterMs, ...(rest as [])),
    );
  cleanups.push(() => spy.mockRestore());
}

async function expectServed(socket: Socket, http: Listener["http"]): Promise<void> {
  expect(socket.destroyed).toBe(false);
  if (http !== undefined) {
    socket.write(`GET ${http[0]} HTTP/1.1\r\nhost: ${host}\r\n\r\n`);
    const response = await Promise.race([once(socket, "data"), whenClosed(socket)]);
    expect(String(response)).toContain(`HTTP/1.1 ${http[1]}`);
  }
}

test.each(listeners)(
  "$file serves a peer (certificate: $peer) beside idle connections",
  async ({ open, limit, peer, http }) => {
    suspendAuthenticationTimeout();
    const port = await open();
    const established = peer === "none" ? undefined : await connectAs(peer, port);
    const idle = await openIdle(port, limit + 8);
    expect(established?.destroyed).not.toBe(true);
    await expectServed(await connectAs(peer, port), http);
    // Eight were beyond the limit, and the peer has displaced one more.
    await until("the limit is enforced", () =>
      idle.filter(({ destroyed }) => destroyed).length > 8 ? true : undefined,
    );
  },
);

test("idle connections from one address do not displace a slow client at another", async () => {
  const port = await closeLater(new OperatorEndpoint(facts, log)).listenForProbes(listen);
  const slow = await connectPlainly(port);
  await openIdle(port, 80, "127.0.0.2");
  await expectServed(slow, ["/healthz", 200]);
  await expectServed(await connectPlainly(port), ["/healthz", 200]);
});

test("a prober's certificate, which tenants can read, holds no connection slot at the watchdog", async () => {
  suspendAuthenticationTimeout();
  const port = await openWatchdog();
  const prober = await connectAs("prober", port);
  await openIdle(port, 520);
  await expectServed(await connectAs("node", port), ["/", 404]);
  expect(prober.destroyed).toBe(true);
});

test.each(listeners.filter(({ isRevocable }) => isRevocable === true))(
  "$file disconnects a revoked $peer, and serves its new certificate",
  async ({ open, peer, http }) => {
    const port = await open();
    // This one is older, so an idle timeout would close it first.
    const renewed = await connectAs(peer, port);
    const revoked = await connectAs(peer, port, earlier);
    expect(revoked.destroyed).toBe(false);
    appendFileSync(caPath, `# revoked ${peer}/${name} ${new Date(Date.now() - 1_800_000).toISOString()}\n`);
    await credentials.reload();
    await whenClosed(revoked);
    await whenClosed(await connectAs(peer, port, earlier));
    await expectServed(renewed, http);
  },
);

test("a client disconnects from a revoked node, and does not connect again", async () => {
  const own = closeLater(await TlsCredentials.open(filesOf(earlier, { service: "node", name })));
  const port = await portOf(openMetricsEndpoint(listen, own, facts.formatMetrics));
  const options = { target: { host, port }, credentials, expected: { service: "node" }, timeoutMs: 20_000 } as const;
  const { socket } = await connectSecurely(options);
  cleanups.push(() => socket.destroy());
  appendFileSync(caPath, `# revoked node/${name} all\n`);
  await credentials.reload();
  expect(socket.destroyed).toBe(true);
  await expect(connectSecurely(options)).rejects.toMatchObject({ detail: { reason: "CERT_REVOKED" } });
});

test("the table has every listener", () => {
  const cwd = join(import.meta.dirname, "../../../src");
  const isListener = (path: string): boolean =>
    /create(Secure)?Server\b|SecureListener[.]open/.test(readFileSync(join(cwd, path), "utf8"));
  const unixSocketsAndLoopback = [
    "agent/agent-lock.ts",
    "cluster/hook/grpc-server.ts",
    "live-protection/migrator/relay.ts",
    "recovery/vault/control-server.ts",
    "recovery/vault/machine/test-network.ts",
    "replication/engine/disks/mirror-target.ts",
    "replication/engine/journal/source-listener.ts",
    "replication/quorum/pair/pair-control.ts",
    "ui/cli/commands/vnc.ts",
  ];
  const known = [
    ...listeners.map(({ file }) => file),
    ...unixSocketsAndLoopback,
    "platform/net/secure-listener.ts",
    "platform/net/tenant-listener.ts", // A SecureListener; its tenants are tested in platform/net/renewal.
    "platform/net/tls.ts",
  ];
  const others = globSync("**/*.ts", { cwd }).filter((path) => !path.endsWith(".test.ts") && !known.includes(path));
  expect(others.filter(isListener)).toEqual([]);
});
