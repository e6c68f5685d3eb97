/** The vault's S3 client against a real server, behind a proxy or behind a gateway that imitates the quirks of other stores. */
import { DeleteObjectCommand, GetObjectRetentionCommand, PutObjectRetentionCommand } from "@aws-sdk/client-s3";
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, request as forward, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";
import { generateCa, generateCertificate } from "../../../src/platform/net/pki.ts";
import { Throttle } from "../../../src/platform/telemetry/throttle.ts";
import { type CopiesConfig, parseCopiesReaderConfig } from "../../../src/recovery/api/vault-config.ts";
import { ObjectStore, type StoredObject } from "../../../src/recovery/vault/s3/object-store.ts";
import { S3Server } from "../../fixtures/recovery/s3-server.ts";

/** Returns a response of its own, or undefined to pass the request on. */
type Quirk = (request: IncomingMessage, query: URLSearchParams) => Reply | undefined | Promise<Reply | undefined>;
type Reply = readonly [status: number, xml: string];

jest.setTimeout(120_000);
const layer = randomBytes(17 * 2 ** 20);
const lockedUntilMs = Date.now() + 3_600_000;
const directory = mkdtempSync(join(tmpdir(), "twinrun-s3-"));
const cleanups: (() => void)[] = [];
let server: S3Server;

beforeAll(async () => {
  server = await S3Server.start(directory);
  await server.createBucket("copies", true);
  writeFileSync(join(directory, "layer"), layer);
});

afterEach(() => {
  cleanups.splice(0).forEach((cleanup) => cleanup());
  jest.restoreAllMocks();
});

afterAll(async () => {
  await server.stop();
  rmSync(directory, { recursive: true });
});

const errorOf = (status: number, code: string): Reply => [status, `<Error><Code>${code}</Code></Error>`];
const locate = ({ key, versionId }: StoredObject) => ({ Bucket: "copies", Key: key, VersionId: versionId });

function relay(request: IncomingMessage, response: ServerResponse): void {
  const { method, url: path, headers } = request;
  const upstream = forward(server.endpoint, { method, path, headers, agent: false }, (reply) => {
    reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
  });
  request.pipe(upstream).on("error", () => response.destroy());
}

async function listen(listener: Server): Promise<number> {
  await once(listener.listen(0, "127.0.0.1"), "listening");
  cleanups.push(() => listener.close().closeAllConnections());
  return (listener.address() as AddressInfo).port;
}

async function open(changes: Partial<CopiesConfig>): Promise<ObjectStore> {
  const objects = await ObjectStore.open(server.configOf({ mode: "Governance", ...changes }), new Throttle());
  cleanups.push(() => objects.close());
  return objects;
}

async function openWith(quirk: Quirk): Promise<ObjectStore> {
  const gateway = createServer((request, response) => {
    void Promise.resolve(quirk(request, new URLSearchParams(request.url?.split("?")[1]))).then((reply) => {
      if (reply === undefined) {
        relay(request, response);
      } else {
        request.resume().on("end", () => response.writeHead(reply[0]).end(reply[1]));
      }
    });
  });
  return open({ endpoint: `http://127.0.0.1:${await listen(gateway)}` });
}

async function upload(
  objects: ObjectStore,
  key: string,
  uploadId: string | null = null,
  { signal } = new AbortController(),
): Promise<StoredObject> {
  const file = { key, path: join(directory, "layer"), bytes: layer.length };
  return {
    key,
    versionId: await objects.upload({ ...file, lockedUntilMs, uploadId, onStarted: async () => {} }, signal),
  };
}

async function expectLocked(object: StoredObject): Promise<void> {
  const { Retention } = await server.admin.send(new GetObjectRetentionCommand(locate(object)));
  expect(Retention?.RetainUntilDate?.getTime()).toBeGreaterThan(lockedUntilMs - 1_000);
  await expect(server.admin.send(new DeleteObjectCommand(locate(object)))).rejects.toThrow();
}

async function expectRoundTrip(objects: ObjectStore, prefix: string): Promise<void> {
  await objects.check();
  const stored = await upload(objects, `${prefix}/layer`);
  await objects.put(`${prefix}/manifest`, Buffer.from("{}"), lockedUntilMs);
  await objects.ensureLock(stored, lockedUntilMs + 60_000);
  expect(objects.hasUnverifiedLocks).toBe(false);
  expect(await objects.list(`${prefix}/`)).toHaveLength(2);
  expect((await buffer(await objects.read(stored))).equals(layer)).toBe(true);
  await expectLocked(stored);
}

test.each([
  [501, "NotImplemented"],
  [400, "InvalidArgument"],
])("[s3-md5-only] a store that answers checksum headers with %i %s gets MD5 alone", async (status, code) => {
  const objects = await openWith(({ method, headers }) => {
    const isMd5Missing = method === "PUT" && headers["content-md5"] === undefined;
    const isRefused = Object.keys(headers).some((name) => /^x-amz-(sdk-)?checksum-/.test(name));
    return isMd5Missing || isRefused ? errorOf(status, code) : undefined;
  });
  await expectRoundTrip(objects, code);
});

test("a region may have capitals", async () => {
  const { endpoint, bucket, accessKeyIdPath, secretAccessKeyPath } = server.configOf();
  const copies = { endpoint, bucket, accessKeyIdPath, secretAccessKeyPath, region: "RegionOne" };
  await expectRoundTrip(await open(parseCopiesReaderConfig({ copies }, "vault.yaml").copies), "region");
});

test.each([true, false])(
  "[s3-lock-ignored] a lock that an upload did not get is set; readable: %s",
  async (isReadable) => {
    const key = `ignored/${String(isReadable)}`;
    let isRemoved = false;
    const objects = await openWith(async ({ method }, query) => {
      if (query.has("retention") && !isRemoved) {
        isRemoved = true;
        const object = locate({ key, versionId: query.get("versionId") ?? "" });
        await server.admin.send(
          new PutObjectRetentionCommand({ ...object, Retention: {}, BypassGovernanceRetention: true }),
        );
      }
      return query.has("retention") && method === "GET" && !isReadable ? errorOf(403, "AccessDenied") : undefined;
    });
    await expectLocked(await upload(objects, key));
    expect([isRemoved, objects.hasUnverifiedLocks]).toEqual([true, !isReadable]);
  },
);

test("a store that never applies a lock is reported, and so is a deleted layer", async () => {
  const objects = await openWith(({ method }, query) =>
    query.has("retention") && method === "GET" ? errorOf(404, "NoSuchObjectLockConfiguration") : undefined,
  );
  const notLocked = { name: "Bucket", subcode: "NotLocked" };
  const stored = await upload(objects, "never/layer");
  await expect(objects.ensureLock(stored, lockedUntilMs)).rejects.toMatchObject(notLocked);
  await expect(objects.put("never/manifest", Buffer.from("{}"), lockedUntilMs)).rejects.toMatchObject(notLocked);
  await server.admin.send(new DeleteObjectCommand({ ...locate(stored), BypassGovernanceRetention: true }));
  await expect((await open({})).ensureLock(stored, lockedUntilMs)).rejects.toMatchObject({ name: "NotFound" });
});

test("a list is read to its last page, although that has a marker too", async () => {
  const objects = await openWith((_, query) => {
    const next = Number(query.get("key-marker")) + 1;
    const page = `<IsTruncated>${String(next < 3)}</IsTruncated><NextKeyMarker>${next}</NextKeyMarker>`;
    return [200, `<Result>${page}<Version><Key>${next}</Key></Version></Result>`];
  });
  expect((await objects.list("")).map(({ key }) => key)).toEqual(["1", "2", "3"]);
});

test("a list that repeats its page fails", async () => {
  const objects = await openWith(() => [200, "<Result><IsTruncated>true</IsTruncated></Result>"]);
  await expect(objects.list("")).rejects.toMatchObject({ name: "Rejected" });
  await expect(upload(objects, "repeated", "id")).rejects.toMatchObject({ name: "Rejected" });
});

test("a list of parts that is never answered ends with the vault", async () => {
  const stop = new AbortController();
  const objects = await openWith(() => new Promise<undefined>(() => stop.abort()));
  await expect(upload(objects, "hanging", "id", stop)).rejects.toMatchObject({ cause: { name: "AbortError" } });
});

test("[s3-proxy] copies go through HTTPS_PROXY with its password, and the store's certificate is still verified", async () => {
  const ca = await generateCa("S3", 3_600);
  // A loopback name that, unlike localhost itself, is not exempt from the proxy.
  const host = "s3.localhost";
  const leaf = await generateCertificate(ca, {
    identity: { service: "vault", name: "s3" },
    hosts: [host],
    seconds: 3_600,
  });
  const store = createTlsServer({ cert: leaf.certPem, key: leaf.keyPem }, relay);
  let connectionsCount = 0;
  store.on("connection", () => connectionsCount++);
  const port = await listen(store);
  const tunnels: string[] = [];
  const proxy = createServer().on("connect", ({ url = "", headers }, socket) => {
    tunnels.push(`${url} ${headers["proxy-authorization"] ?? ""}`);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    pipeline(socket, connect(port, "127.0.0.1"), socket, () => {});
  });
  const HTTPS_PROXY = `http://vault:secret@127.0.0.1:${await listen(proxy)}`;
  jest.replaceProperty(process, "env", { ...process.env, HTTPS_PROXY, NO_PROXY: "", no_proxy: "" });
  const [endpoint, caPath] = [`https://${host}:${port}`, join(directory, "ca.crt")];
  writeFileSync(caPath, ca.certPem);
  await expectRoundTrip(await open({ endpoint, caPath }), "proxied");
  expect(tunnels).toEqual(Array<string>(connectionsCount).fill(`${host}:${port} Basic ${btoa("vault:secret")}`));
  await expect((await open({ endpoint })).check()).rejects.toThrow(/certificate/);
});
