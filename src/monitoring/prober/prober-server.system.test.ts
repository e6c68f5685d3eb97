/** The operator's client against the prober's server, and against servers that a tenant could run with a prober's certificate. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { RequestListener } from "node:http";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "node:tls";
import { afterEach, describe, expect, jest, test } from "@jest/globals";
import { failureWith, textWith } from "../../../test/fixtures/messages.ts";
import { issueShared, until } from "../../../test/fixtures/replication/agent-host.ts";
import { createScriptedServer } from "../../../test/fixtures/monitoring/fake-services.ts";
import { openProber, buildProbeAssignment, serveAsGuest } from "../../../test/fixtures/monitoring/probing.ts";
import { parseProbeResults } from "../api/prober-protocol.ts";
import { PEER_SERVICES } from "../../platform/net/peer-identity.ts";
import { ensureCaDirectory, issueCertificate } from "../../platform/net/pki.ts";
import { KeepAliveClient, type KeepAliveClientOptions } from "../operator/prober-client.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import type { TlsFiles } from "../../lib/endpoint.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { parseProberFlags } from "./prober-flags.ts";
import { openProberServer } from "./prober-server.ts";

const NOTHING = { targets: [], paths: [] };
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  await Promise.all(cleanups.splice(0).map((end) => end()));
});

async function openCredentials(files: TlsFiles | Promise<TlsFiles>): Promise<TlsCredentials> {
  const credentials = await TlsCredentials.open(await files);
  cleanups.push(credentials.close.bind(credentials));
  return credentials;
}

function createDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-prober-"));
  cleanups.push(() => {
    rmSync(directory, { recursive: true });
  });
  return directory;
}

async function openClient(port: number, options: Partial<KeepAliveClientOptions> = {}): Promise<KeepAliveClient> {
  const credentials = await openCredentials(issueShared("main", "operator"));
  const [endpoint, expected] = [{ host: "127.0.0.1", port }, { service: "prober", name: "shop" } as const];
  const client = new KeepAliveClient({ endpoint, credentials, expected, timeoutMs: 50_000, ...options });
  cleanups.push(client.close.bind(client));
  return client;
}

async function openServer(files: TlsFiles | Promise<TlsFiles> = issueShared("shop", "prober")) {
  const [credentials, prober] = [await openCredentials(files), openProber()];
  const server = await openProberServer({
    listen: { host: "127.0.0.1", port: 0 },
    credentials,
    prober,
    log: silentLog,
  });
  cleanups.push(server.close);
  return { port: server.port, credentials, round: jest.spyOn(prober, "round") };
}

async function startFakePeer(listener: RequestListener, files = issueShared("shop", "prober")) {
  return serveAsGuest(createServer({ ...(await openCredentials(files)).material(), keepAliveTimeout: 0 }, listener));
}

describe("the prober's server", () => {
  test("accepts the operator's assignment and responds with samples", async () => {
    const guest = await serveAsGuest(createScriptedServer((socket) => socket.write("+PONG\r\n")));
    const client = await openClient((await openServer()).port);
    const query = async () =>
      parseProbeResults(await client.post("/round", buildProbeAssignment(guest.port, { redis: {} })), "it");
    const sample = await until("there is a sample", async () => (await query()).targets[0]?.samples[0]);
    expect([sample.failure, sample.roundTripsCount]).toEqual([undefined, 2]);
  });

  test("rejects an invalid assignment, and continues", async () => {
    const { port, round } = await openServer();
    const client = await openClient(port);
    await expect(client.post("/round", { targets: [{ address: "shop.example" }] })).rejects.toThrow("status 400");
    await expect(client.get("/round")).rejects.toThrow("status 404");
    await expect(client.post("/round", { ...NOTHING, more: "x".repeat(5_000_000) })).rejects.toThrow(/status 413|lost/);
    expect(round).not.toHaveBeenCalled();
    expect(await client.post("/round", NOTHING)).toMatchObject(NOTHING);
  });

  /** Sends the assignment with the last message of the handshake. Resolves with the response. */
  async function assignAs(port: number, certificate: object): Promise<string> {
    const body = JSON.stringify(NOTHING);
    const socket = connect({ host: "127.0.0.1", port, ...certificate, rejectUnauthorized: false });
    let received = "";
    socket.on("data", (part: Buffer) => (received += part.toString())).on("error", () => undefined);
    socket.write(
      `POST /round HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    await new Promise((resolve) => socket.once("close", resolve));
    return received.slice(0, 12);
  }
  const readPair = ({ certPath, keyPath }: TlsFiles) => ({ cert: readFileSync(certPath), key: readFileSync(keyPath) });

  test.each(PEER_SERVICES)("accepts an assignment from a %s only if that is the operator", async (service) => {
    const { port, round } = await openServer();
    const response = await assignAs(port, readPair(await issueShared("shop", service)));
    expect([response, round.mock.calls.length]).toEqual(service === "operator" ? ["HTTP/1.1 200", 1] : ["", 0]);
  });

  test("accepts no assignment without a certificate, or with an operator certificate from another CA", async () => {
    const [{ port, round }, directory] = [await openServer(), createDirectory()];
    await ensureCaDirectory(directory);
    const foreign = await issueCertificate(directory, { identity: { service: "operator", name: "main" } });
    expect([await assignAs(port, {}), await assignAs(port, readPair(foreign)), round.mock.calls]).toEqual(["", "", []]);
  });

  test("presents a new certificate without a restart", async () => {
    const [directory, next] = [createDirectory(), await issueShared("shop", "prober")];
    const files = { certPath: join(directory, "cert"), keyPath: join(directory, "key"), caPath: next.caPath };
    const install = ({ certPath, keyPath }: TlsFiles): void => {
      copyFileSync(certPath, files.certPath);
      copyFileSync(keyPath, files.keyPath);
    };
    install(await issueShared("bank", "prober"));
    const { port, credentials } = await openServer(files);
    const client = await openClient(port);
    await expect(client.post("/round", NOTHING)).rejects.toThrow(
      failureWith("WrongCertificate", "twinrun://prober/bank"),
    );
    install(next);
    await credentials.reload();
    expect(await client.post("/round", NOTHING)).toMatchObject(NOTHING);
  });
});

describe("the operator's client", () => {
  test("keeps one connection to an agent, and replaces it if it closes as a request is sent", async () => {
    const agent = await startFakePeer(({ url, socket }, response) => {
      const isCut = url === "/cut" && agent.sockets.length === 1;
      return isCut ? socket.destroy() : response.end(JSON.stringify(url));
    }, issueShared("node-a"));
    const client = await openClient(agent.port, { expected: { service: "node", name: "node-a" } });
    expect([await client.get("/figures?guests=a"), await client.get("/b"), agent.sockets.length]).toEqual([
      "/figures?guests=a",
      "/b",
      1,
    ]);
    expect([await client.get("/cut"), agent.sockets.length]).toEqual(["/cut", 2]);
    client.close();
    await expect(client.get("/b")).rejects.toThrow("lost");
  });

  test.each([
    ["another namespace's prober", { service: "prober", name: "bank" }],
    ["the agent of a node with the namespace's name", { service: "node", name: "shop" }],
  ] as const)("sends nothing to a prober when it expects %s", async (_name, expected) => {
    const listener = jest.fn<RequestListener>();
    const client = await openClient((await startFakePeer(listener)).port, { expected });
    await expect(client.post("/round", NOTHING)).rejects.toMatchObject({ detail: { code: "WrongCertificate" } });
    expect(listener).not.toHaveBeenCalled();
  });

  test.each<[string, RequestListener, Partial<KeepAliveClientOptions>]>([
    ["AnswerTooLong", (_request, response) => response.write("PRIVATE".repeat(999)), { responseBytesMax: 4_096 }],
    ["AnswerNotJson", (_request, response) => response.end("PRIVATE"), {}],
    ["AnswerRefused", (_request, response) => response.writeHead(500, "PRIVATE").end("PRIVATE"), {}],
    ["AnswerLate|ConnectTimedOut", (_request, response) => response.write("PRIVATE"), { timeoutMs: 300 }],
    ["ConnectionLost", ({ socket }) => socket.end("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nPRIVATE"), {}],
  ])("fails with %s, and quotes nothing", async (code, listener, options) => {
    const client = await openClient((await startFakePeer(listener)).port, options);
    await expect(client.get("/")).rejects.toMatchObject({
      detail: { code: expect.stringMatching(code) },
      message: expect.not.stringContaining("PRIVATE"),
    });
  });
});

describe("twinrun prober", () => {
  const script = join(import.meta.dirname, "../../main/twinrun.sh");
  const tls = ["--cert", "c", "--key", "k", "--ca", "a"];

  test.each([
    [tls, "--listen"],
    [
      ["--listen", "7800", ...tls],
      ["--listen 7800", "HOST:PORT"],
    ],
    [["--listen", "[::]:7800", ...tls.slice(2)], "--cert"],
    [["--listen", "[::]:7800", ...tls, "--log-level", "loud"], "--log-level"],
  ])("refuses %j", (args, message) => {
    expect(() => parseProberFlags(args)).toThrow(failureWith("BadFlag", message));
  });

  test("ends with status 2 and its usage for an unknown flag", () => {
    const { status, stderr } = spawnSync("sh", [script, "prober", "--loopback"], { encoding: "utf8" });
    expect([status, stderr]).toEqual([2, textWith("--loopback")]);
  });

  test("responds, does not probe its own pod, and exits cleanly on SIGTERM", async () => {
    const { certPath, keyPath, caPath } = await issueShared("shop", "prober");
    const child = spawn("sh", [
      script,
      "prober",
      "--listen",
      "127.0.0.1:0",
      "--cert",
      certPath,
      "--key",
      keyPath,
      "--ca",
      caPath,
    ]);
    cleanups.push(() => child.kill("SIGKILL"));
    const [started] = (await once(child.stdout, "data")) as [Buffer];
    const client = await openClient((JSON.parse(started.toString()) as { port: number }).port);
    const guest = await serveAsGuest(createScriptedServer(() => undefined));
    const query = async () =>
      parseProbeResults(await client.post("/round", buildProbeAssignment(guest.port, {})), "it");
    const sample = await until("there is a sample", async () => (await query()).targets[0]?.samples[0]);
    expect([sample.failure?.message, guest.sockets]).toEqual([textWith("loopback"), []]);
    child.kill("SIGTERM");
    expect(await once(child, "exit")).toEqual([0, null]);
  });
});
