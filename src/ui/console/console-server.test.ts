import { afterAll, beforeAll, beforeEach, describe, expect, test } from "@jest/globals";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, request } from "node:http";
import type { AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";
import { WebSocket } from "ws";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FakeApiServer } from "../../../test/fixtures/cluster/fake-api-server.ts";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { type FeedMessage, WATCH_PROTOCOL } from "../api/console-protocol.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf } from "../../platform/kube/kube-object.ts";
import { ConsoleServer } from "./console-server.ts";
import { ListLimiter } from "./list-limiter.ts";
import { LocalAuthenticator } from "./local-authenticator.ts";
import { feedObjects } from "./object-feed.ts";
import { TokenAuthenticator } from "./token-authenticator.ts";

const sessionKey = { current: Buffer.alloc(32, 1) };
const page = { type: "text/html; charset=utf-8", gzipped: gzipSync("<html>") };
const files = new Map([["/index.html", page]]);
const vm = buildVmView();

let api: FakeApiServer;
let server: ConsoleServer;
beforeAll(async () => {
  api = await FakeApiServer.open({ "annas-token": "anna" });
  api.put(vm);
  const clusters = [
    { name: "berlin", server: api.url, ca: undefined },
    { name: "hamburg", server: api.url, ca: undefined },
  ];
  const authenticator = new TokenAuthenticator({
    clusters,
    systemNamespace: "twinrun",
    readKey: () => sessionKey.current,
  });
  server = await ConsoleServer.open({ host: "127.0.0.1", port: 0, authenticator, files, log: silentLog });
});
afterAll(async () => {
  await server.close();
  await api.close();
});
beforeEach(() => {
  api.requests.length = 0;
});

type Headers = Readonly<Record<string, string>>;
type HttpResponse = { readonly status: number; readonly headers: IncomingHttpHeaders; readonly body: string };

const ownHeaders = { "x-twinrun": "1" };

function sendRequest(path: string, headers: Headers, body?: object, port = server.port): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const method = body === undefined ? "GET" : "POST";
    const sent = request({ host: "127.0.0.1", port, path, method, headers }, (reply) => {
      let text = "";
      reply.setEncoding("utf8").on("data", (part: string) => (text += part));
      reply.on("end", () => {
        resolve({ status: reply.statusCode ?? 0, headers: reply.headers, body: text });
      });
    });
    sent.on("error", reject).end(body === undefined ? "" : JSON.stringify(body));
  });
}

async function signIn(cluster = "berlin"): Promise<string> {
  const { status, headers } = await sendRequest("/api/sign-in", ownHeaders, { cluster, token: "annas-token" });
  expect(status).toBe(200);
  const [cookie = ""] = headers["set-cookie"] ?? [];
  expect(cookie).toMatch(/^__Host-twinrun-[a-z]+=[\w-]+; Max-Age=\d+; Path=\/; Secure; HttpOnly; SameSite=Strict$/);
  return cookie.split(";")[0] ?? "";
}

const change = (cluster = "berlin"): object => ({
  verb: "patch",
  cluster,
  kind: "ProtectedVM",
  namespace: "shop",
  name: "web",
  patch: { metadata: { annotations: { asked: "yes" } } },
});

describe("authentication", () => {
  test("a request reaches the API server with the user's token and none of the browser's headers", async () => {
    const cookie = await signIn();
    api.requests.length = 0;
    const foreign = { authorization: "Bearer other", "impersonate-user": "root", "x-remote-user": "root" };
    const { status, headers } = await sendRequest("/api/call", { ...ownHeaders, cookie, ...foreign }, change());
    expect(status).toBe(200);
    expect(headers["set-cookie"]).toBeUndefined();
    const [seen] = api.requests;
    expect(seen?.path).toMatch(/^\/apis\/twinrun[.]dev\/v1alpha1\/namespaces\/shop\/protectedvms\/web[?]/);
    expect(seen?.headers.authorization).toBe("Bearer annas-token");
    const names = Object.keys(seen?.headers ?? {}).toSorted();
    expect(names).toEqual([
      "accept",
      "authorization",
      "connection",
      "content-length",
      "content-type",
      "host",
      "user-agent",
    ]);
  });

  test("nothing is forwarded without a session, and an invalid token creates no session", async () => {
    expect((await sendRequest("/api/call", ownHeaders, change())).status).toBe(401);
    expect(api.requests).toEqual([]);
    const { status, headers, body } = await sendRequest("/api/sign-in", ownHeaders, {
      cluster: "berlin",
      token: "wrong",
    });
    expect({ status, cookie: headers["set-cookie"] }).toEqual({ status: 401, cookie: undefined });
    expect(JSON.parse(body)).toMatchObject({ says: textWith("berlin") });
  });

  test("a session is valid for one cluster, and only with the key that encrypted it", async () => {
    const cookie = await signIn();
    const moved = cookie.replace("berlin", "hamburg");
    expect((await sendRequest("/api/call", { ...ownHeaders, cookie: moved }, change("hamburg"))).status).toBe(401);
    const before = sessionKey.current;
    sessionKey.current = Buffer.alloc(32, 2);
    expect((await sendRequest("/api/call", { ...ownHeaders, cookie }, change())).status).toBe(401);
    sessionKey.current = before;
    expect((await sendRequest("/api/call", { ...ownHeaders, cookie }, change())).status).toBe(200);
  });

  test("a cross-origin request is refused, even with the cookie", async () => {
    const cookie = await signIn();
    expect((await sendRequest("/api/call", { cookie }, change())).status).toBe(403);
    expect(
      (await sendRequest("/api/call", { ...ownHeaders, cookie, origin: "http://another.test" }, change())).status,
    ).toBe(403);
    expect((await sendRequest("/api/call", { ...ownHeaders, cookie, host: "another.test" }, change())).status).toBe(
      421,
    );
  });

  test("signing out clears the cookie", async () => {
    const { headers } = await sendRequest("/api/sign-out", ownHeaders, { cluster: "berlin" });
    expect(headers["set-cookie"]?.[0]).toMatch(/^__Host-twinrun-berlin=; Max-Age=0;/);
  });
});

describe("request validation", () => {
  test("a request names a cluster and an object, and cannot lead elsewhere", async () => {
    const cookie = await signIn();
    api.requests.length = 0;
    let received = 0;
    const other = createServer((_request, response) => {
      received += 1;
      response.end();
    }).listen(0, "127.0.0.1");
    await once(other, "listening");
    const elsewhere = `127.0.0.1:${(other.address() as AddressInfo).port}`;
    const wrong = [
      { ...change(), cluster: elsewhere },
      { ...change(), cluster: "__proto__" },
      { ...change(), kind: "Secret" },
      { ...change(), verb: "read" },
      { ...change(), path: `//${elsewhere}/api` },
    ];
    for (const body of wrong) {
      expect((await sendRequest("/api/call", { ...ownHeaders, cookie }, body)).status).toBeGreaterThanOrEqual(400);
    }
    expect(api.requests).toEqual([]);
    // A name is a single path segment.
    for (const part of [`../../../..//${elsewhere}/x`, "..", ".", "a%2fb", "a\\b"]) {
      for (const field of ["name", "namespace"]) {
        const { status, body } = await sendRequest(
          "/api/call",
          { ...ownHeaders, cookie },
          { ...change(), [field]: part },
        );
        expect({ status, body }).toEqual({ status: 400, body: textWith(field) });
      }
    }
    expect(api.requests).toEqual([]);
    await sendRequest("/api/call", { ...ownHeaders, cookie }, { ...change(), name: "x?y#z" });
    expect(api.requests.map(({ path }) => path.split("?")[0])).toEqual([
      "/apis/twinrun.dev/v1alpha1/namespaces/shop/protectedvms/x%3Fy%23z",
    ]);
    other.close();
    expect(received).toBe(0);
  });

  test("a validation error names the field, and the request size is limited", async () => {
    const cookie = await signIn();
    const { status, body } = await sendRequest("/api/sign-out", { ...ownHeaders, cookie }, { cluster: 7 });
    expect({ status, body }).toMatchObject({ status: 400, body: expect.stringContaining("cluster") });
    const long = { ...change(), patch: { text: "x".repeat(300_000) } };
    expect((await sendRequest("/api/call", { ...ownHeaders, cookie }, long)).status).toBe(413);
  });

  test("pages load no external content, cannot be framed, and allow no path traversal", async () => {
    const { status, headers } = await sendRequest("/berlin/machines/shop/web", {});
    expect(status).toBe(200);
    expect(headers).toMatchObject({ "x-content-type-options": "nosniff", "referrer-policy": "no-referrer" });
    expect(headers["content-security-policy"]).toMatch(
      /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'$/,
    );
    expect((await sendRequest("/assets/..%2f..%2f..%2fpackage.json", {})).status).toBe(404);
  });
});

function openSocket(headers: Headers, protocols: readonly string[] = [WATCH_PROTOCOL], port = server.port): WebSocket {
  return new WebSocket(`ws://127.0.0.1:${port}/api/watch`, [...protocols], { headers });
}

/** Collects all messages of a socket, starting with the first. */
function collect(socket: WebSocket): FeedMessage[] {
  const messages: FeedMessage[] = [];
  socket.on("message", (data: Buffer) => {
    messages.push(JSON.parse(data.toString()) as FeedMessage);
  });
  return messages;
}

/** Polls until the test times out. */
async function waitUntilFound(find: () => unknown): Promise<void> {
  while (find() === undefined) {
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

describe("watches", () => {
  test("a WebSocket of another origin, or for another host, is refused", async () => {
    const cookie = await signIn();
    for (const headers of [
      { cookie },
      { cookie, origin: "http://another.test" },
      { cookie, origin: server.address, host: "another.test" },
    ]) {
      const [error] = (await once(openSocket(headers), "error")) as [Error];
      expect(error.message).toMatch(/403/);
    }
  });

  test("one socket reports all objects, each change, and forbidden watches", async () => {
    const cookie = await signIn();
    const socket = openSocket({ cookie, origin: server.address });
    const messages = collect(socket);
    await once(socket, "open");
    const watch = (id: number, cluster: string, kind: string): void => {
      socket.send(JSON.stringify({ tag: "watch", id, cluster, kind }));
    };
    watch(1, "berlin", "ProtectedVM");
    await waitUntilFound(() => messages.find((each) => each.tag === "listed" && each.isLast));
    expect(messages[0]).toMatchObject({ id: 1, objects: [{ kind: "ProtectedVM", metadata: { name: "web" } }] });
    await waitUntilFound(() => api.requests.find(({ path }) => path.includes("watch=true")));
    api.put({ ...vm, metadata: { ...vm.metadata, name: "mail" } });
    await waitUntilFound(() => messages.find(({ tag }) => tag === "changed"));
    expect(messages.at(-1)).toMatchObject({ id: 1, object: { metadata: { name: "mail" } } });
    api.forbidden.add("nodes");
    watch(2, "berlin", "Node");
    await waitUntilFound(() => messages.find((each) => each.tag === "refused" && each.id === 2));
    expect(messages.at(-1)).toMatchObject({
      code: "Forbidden",
      says: expect.stringContaining('"anna" cannot GET nodes'),
    });
    // A session for one cluster does not authenticate the user in the other.
    watch(3, "hamburg", "ProtectedVM");
    await waitUntilFound(() => messages.find((each) => each.tag === "refused" && each.id === 3));
    expect(messages.at(-1)).toMatchObject({ code: "Unauthorized", says: textWith("hamburg") });
    socket.close();
  });

  test("an API server outage is reported, and the watch resumes afterwards", async () => {
    const messages: FeedMessage[] = [];
    const stopping = new AbortController();
    const first = await FakeApiServer.open({ "annas-token": "anna" });
    const { url } = first;
    const access = { server: url, tls: {}, headers: { authorization: "Bearer annas-token" } };
    const cluster = new Cluster({ read: () => Promise.resolve(access), invalidate: () => undefined });
    const feeding = feedObjects({
      cluster,
      kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
      scope: {},
      id: 1,
      signal: stopping.signal,
      send: (message) => void messages.push(message),
      backlog: { isBehind: false, whenCaughtUp: () => Promise.resolve() },
      limiter: new ListLimiter(),
      backoffMinMs: 10,
    });
    await waitUntilFound(() => first.requests.find(({ path }) => path.includes("watch=true")));
    await first.close();
    await waitUntilFound(() => messages.find(({ tag }) => tag === "away"));
    const second = await FakeApiServer.open({ "annas-token": "anna" }, Number(url.port));
    await waitUntilFound(() => second.requests.find(({ path }) => path.includes("watch=true")));
    second.put(vm);
    await waitUntilFound(() => messages.find(({ tag }) => tag === "changed"));
    const tags = messages.map(({ tag }) => tag);
    expect(tags.filter((tag, index) => tag !== tags[index - 1])).toEqual(["listed", "away", "listed", "changed"]);
    stopping.abort();
    await feeding;
    cluster.close();
    await second.close();
  });

  test("a page that is behind gets nothing more until it has caught up, and then misses nothing", async () => {
    const names: string[] = [];
    const stopping = new AbortController();
    const access = { server: api.url, tls: {}, headers: { authorization: "Bearer annas-token" } };
    const cluster = new Cluster({ read: () => Promise.resolve(access), invalidate: () => undefined });
    const waiting: (() => void)[] = [];
    const backlog = {
      isBehind: false,
      whenCaughtUp: () =>
        backlog.isBehind ? new Promise<void>((resolve) => waiting.push(resolve)) : Promise.resolve(),
    };
    const send = (message: FeedMessage): void => {
      names.push(message.tag === "changed" ? message.object.metadata.name : message.tag);
    };
    const kind = kindOf("twinrun.dev/v1alpha1", "GuestPair");
    const feeding = feedObjects({
      cluster,
      kind,
      scope: {},
      id: 1,
      signal: stopping.signal,
      send,
      backlog,
      limiter: new ListLimiter(),
    });
    const put = (name: string): void => {
      api.put({ apiVersion: kind.apiVersion, kind: kind.kind, metadata: { name } });
    };
    await waitUntilFound(() => api.requests.find(({ path }) => /guestpairs.*watch=true/.test(path)));
    backlog.isBehind = true;
    put("first");
    await waitUntilFound(() => waiting[0]);
    put("second");
    expect(names).toEqual(["listed", "first"]);
    backlog.isBehind = false;
    waiting[0]?.();
    await waitUntilFound(() => names[2]);
    expect(names).toEqual(["listed", "first", "second"]);
    stopping.abort();
    await feeding;
    cluster.close();
  });
});

describe("a local console", () => {
  test("admits a user with the printed URL, does not expose the credentials, and sets no cookie", async () => {
    const access = { server: api.url, tls: {}, headers: { authorization: "Bearer annas-token" } };
    const source = { read: () => Promise.resolve(access), invalidate: () => undefined };
    const authenticator = new LocalAuthenticator({
      accesses: new Map([["lab", source]]),
      current: "lab",
      systemNamespace: "twinrun",
    });
    const local = await ConsoleServer.open({ host: "127.0.0.1", port: 0, authenticator, files, log: silentLog });
    const send = (path: string, headers: Headers, body: object): Promise<HttpResponse> =>
      sendRequest(path, headers, body, local.port);
    expect((await send("/api/call", ownHeaders, change("lab"))).status).toBe(401);
    expect((await send("/api/sign-in", ownHeaders, { ticket: "guessed" })).status).toBe(401);
    const ticket = authenticator.createTicket(false);
    const { body, headers } = await send("/api/sign-in", ownHeaders, { ticket });
    expect(headers["set-cookie"]).toBeUndefined();
    expect((await send("/api/sign-in", ownHeaders, { ticket })).status).toBe(401);
    const { key } = JSON.parse(body) as { readonly key: string };
    const known = { ...ownHeaders, "x-twinrun-key": key };
    const reply = await send("/api/call", known, change("lab"));
    expect(reply.status).toBe(200);
    const clusters = await send("/api/clusters", known, {});
    expect(JSON.parse(clusters.body)).toMatchObject({ clusters: [{ name: "lab", isSignedIn: true }], current: "lab" });
    expect(reply.body + clusters.body).not.toContain("annas-token");
    const socket = openSocket({ origin: local.address }, [WATCH_PROTOCOL, `key.twinrun.dev.${key}`], local.port);
    const messages = collect(socket);
    await once(socket, "open");
    socket.send(JSON.stringify({ tag: "watch", id: 1, cluster: "lab", kind: "ProtectedVM" }));
    await waitUntilFound(() => messages.find(({ tag }) => tag === "listed"));
    socket.close();
    await local.close();
  });
});
