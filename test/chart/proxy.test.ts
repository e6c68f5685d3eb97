/** The proxy variables of extraEnv have an effect: each client reaches a server whose name only the proxy resolves. */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ensureCaDirectory, issueCertificate } from "../../src/platform/net/pki.ts";
import { sendWebRequest } from "../../src/platform/net/web-request.ts";
import { parseCopiesReaderConfig } from "../../src/recovery/api/vault-config.ts";
import { ObjectStore } from "../../src/recovery/vault/s3/object-store.ts";
import { createProviderFetch } from "../../src/ui/console/provider-fetch.ts";

const host = "behind-proxy.invalid";
const directory = mkdtempSync(join(tmpdir(), "twinrun-proxy-"));
const sockets: Socket[] = [];
const lock = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>";
const response: RequestListener = (request, response) => {
  const body = request.url?.includes("retention") === true ? lock : request.headers.host;
  request.resume().on("end", () => response.setHeader("x-amz-version-id", "7").end(body));
};
const proxy = createServer(response).on("connection", (socket) => sockets.push(socket));
let caPath: string;

beforeAll(async () => {
  await ensureCaDirectory(directory);
  const files = await issueCertificate(directory, { identity: { service: "vault", name: "a" }, hosts: [host] });
  caPath = files.caPath;
  const server = createTlsServer({ cert: readFileSync(files.certPath), key: readFileSync(files.keyPath) }, response);
  proxy.on("connect", (_request, socket) => {
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    server.emit("connection", socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  jest.replaceProperty(process, "env", { HTTP_PROXY: url, HTTPS_PROXY: url });
});

afterAll(() => {
  jest.restoreAllMocks();
  sockets.forEach((socket) => socket.destroy());
  proxy.close();
  rmSync(directory, { recursive: true });
});

test.each(["http", "https"])("a notification over %s", async (scheme) => {
  expect(await sendWebRequest({ url: `${scheme}://${host}`, caPath }, "/alerts", [])).toBe(host);
});

test("the server's certificate is still verified", async () => {
  await expect(sendWebRequest({ url: `https://${host}` }, "")).rejects.toMatchObject({
    cause: { code: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" },
  });
});

test.each(["http", "https"])("an S3 copy over %s", async (scheme) => {
  const key = join(directory, "access-key");
  writeFileSync(key, "key");
  const endpoint = `${scheme}://${host}`;
  const copies = {
    endpoint,
    bucket: "copies",
    region: "RegionOne",
    caPath,
    accessKeyIdPath: key,
    secretAccessKeyPath: key,
  };
  const store = await ObjectStore.open(parseCopiesReaderConfig({ copies }, "copies").copies);
  expect(await store.put("a", Buffer.from("a"), 0)).toBe("7");
});

test("a request to the OpenID provider", async () => {
  const options = { method: "GET", headers: {}, body: undefined, redirect: "manual" } as const;
  const response = await createProviderFetch(readFileSync(caPath))(`https://${host}`, options);
  expect(await response.text()).toBe(host);
});
