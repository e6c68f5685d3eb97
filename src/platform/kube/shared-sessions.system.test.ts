import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, createSecureServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import { createServer as createHttpsServer } from "node:https";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import { LabCa } from "../../../test/lab/kubernetes/certificates.ts";
import { HttpConnection } from "./http-connection.ts";
import { type SessionTiming, SharedSessions } from "./shared-sessions.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-sessions-"));
const timeoutMs = 20_000;
let own: { readonly cert: Buffer; readonly key: Buffer };
let ca: Buffer;
const servers: Server[] = [];
const sockets: Socket[] = [];

beforeAll(async () => {
  const labCa = await LabCa.create(directory, "ca");
  const { certPath, keyPath } = await labCa.issue({
    name: "loopback",
    subject: "/CN=loopback",
    hosts: ["127.0.0.1"],
  });
  own = { cert: readFileSync(certPath), key: readFileSync(keyPath) };
  ca = readFileSync(labCa.certPath);
}, timeoutMs);

afterEach(() => {
  servers.splice(0).forEach((server) => server.close());
  sockets.splice(0).forEach((socket) => socket.destroy());
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

/** Responds with the HTTP version, the token and the client's port. Only responses to / and refusals end. */
function respond({ httpVersion, headers, socket, url }: Http2ServerRequest, response: Http2ServerResponse): void {
  response.writeHead(url === "/refused" ? 403 : 200);
  response.write(`${httpVersion} ${headers.authorization} ${socket.remotePort}\n`);
  if (url === "/" || url === "/refused") {
    response.end();
  }
}

async function listen(server: Server): Promise<number> {
  servers.push(server.on("connection", (socket) => sockets.push(socket.on("error", () => undefined))));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

const serveBoth = (): Promise<number> =>
  listen(createSecureServer({ ...own, allowHTTP1: true, settings: { maxConcurrentStreams: 30 } }, respond));

function share(port: number, times?: SessionTiming): (token: string) => HttpConnection {
  const server = new URL(`https://127.0.0.1:${port}`);
  const sessions = new SharedSessions(server, createSecureContext({ ca }), times);
  return (authorization) => {
    const access = { server, tls: { ca }, sessions, headers: { authorization } };
    return new HttpConnection({ read: async () => access, invalidate: () => undefined });
  };
}

const get = (connection: HttpConnection, path = "/"): Promise<string> =>
  connection.send({ method: "GET", path, timeoutMs });

async function awaitSession(connection: HttpConnection): Promise<void> {
  while (!(await get(connection)).startsWith("2.0")) {
    await sleep(10);
  }
}

async function watch(
  connection: HttpConnection,
): Promise<{ readonly words: string[]; readonly ended: Promise<unknown> }> {
  const first = Promise.withResolvers<string>();
  const request = { method: "GET", path: "/watch", timeoutMs, idleTimeoutMs: 10 * timeoutMs } as const;
  const ended = connection.stream(request, first.resolve).catch((error: unknown) => error);
  return { words: (await first.promise).split(" "), ended };
}

test("users share a connection with separate tokens, and closing one client ends only its watch", async () => {
  const connectAs = share(await serveBoth());
  const [ann, bob] = [connectAs("ann"), connectAs("bob")];
  await awaitSession(ann);
  const [ofAnn, ofBob] = [await watch(ann), await watch(bob)];
  const port = ofAnn.words[2];
  expect([ofAnn.words, ofBob.words]).toEqual([
    ["2.0", "ann", port],
    ["2.0", "bob", port],
  ]);
  ann.close();
  expect(await ofAnn.ended).toMatchObject({ detail: { code: "Aborted" } });
  expect(await bob.send({ method: "POST", path: "/", body: "{}", timeoutMs })).toBe(`2.0 bob ${port}\n`);
  expect(await Promise.race([ofBob.ended, Promise.resolve("goes on")])).toBe("goes on");
  await expect(get(bob, "/refused")).rejects.toMatchObject({ detail: { code: "Forbidden" } });
});

test("watches beyond a session's stream limit all start", async () => {
  const ann = share(await serveBoth())("ann");
  await awaitSession(ann);
  const watches = await Promise.all(Array.from({ length: 70 }, () => watch(ann)));
  expect(watches.filter(({ words }) => words[0] === "2.0").length).toBeGreaterThanOrEqual(29);
});

test("falls back to HTTP/1.1", async () => {
  const ann = share(await listen(createHttpsServer(own, respond as never)))("ann");
  for (let left = 5; left > 0; left -= 1) {
    expect(await get(ann)).toMatch(/^1.1 ann/);
    await sleep(20);
  }
});

test("a truncated response is an error", async () => {
  const ann = share(await serveBoth())("ann");
  await awaitSession(ann);
  const { ended } = await watch(ann);
  sockets.forEach((socket) => socket.destroy());
  expect(await ended).toMatchObject({ detail: { code: "Unreachable" } });
  expect(await get(ann)).toMatch(/ ann /);
});

test(
  "a server that falls silent ends the watches of its session",
  async () => {
    const port = await serveBoth();
    const near: Socket[] = [];
    const line = createServer((socket) => {
      const far = connect(port, "127.0.0.1").on("error", () => undefined);
      near.push(socket);
      socket.pipe(far).pipe(socket);
    });
    const ann = share(await listen(line), { pingMs: 200, timeoutMs: 2_000 })("ann");
    let watching = await watch(ann);
    while (watching.words[0] !== "2.0") {
      watching = await watch(ann);
    }
    near.forEach((socket) => socket.unpipe());
    expect(await watching.ended).toMatchObject({ detail: { code: "Unreachable" } });
  },
  timeoutMs,
);

test("a DELETE keeps its body, and a POST that the server has refused is sent again", async () => {
  const seen: string[] = [];
  const server = createSecureServer({ ...own, allowHTTP1: true }, (request, response) => {
    if (request.method === "GET") {
      respond(request, response);
    } else if (seen.push(request.method) === 2) {
      request.stream.close(constants.NGHTTP2_REFUSED_STREAM);
    } else {
      request.pipe(response);
    }
  });
  const ann = share(await listen(server))("ann");
  await awaitSession(ann);
  expect(await ann.send({ method: "DELETE", path: "/", body: "the uid", timeoutMs })).toBe("the uid");
  expect(await ann.send({ method: "POST", path: "/", body: "the object", timeoutMs })).toBe("the object");
  expect(seen).toEqual(["DELETE", "POST", "POST"]);
});
