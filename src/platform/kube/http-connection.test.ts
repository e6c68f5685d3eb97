import { afterEach, describe, expect, test } from "@jest/globals";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer, type Socket } from "node:net";
import { Worker } from "node:worker_threads";
import type { AccessSource } from "./access.ts";
import { HttpConnection } from "./http-connection.ts";
import { KubeFailure } from "./kube-failure.ts";

type Responder = (request: IncomingMessage, response: ServerResponse, count: number) => void;

const opened: { close(): void }[] = [];

afterEach(() => {
  opened.splice(0).forEach((each) => each.close());
});

/** A scripted server, and a connection to it whose token counts its invalidations. */
async function serve(respond: Responder, path = ""): Promise<{ connection: HttpConnection; sockets: Set<Socket> }> {
  let count = 0;
  const sockets = new Set<Socket>();
  const server: Server = createServer((request, response) => {
    count += 1;
    respond(request, response, count);
  });
  server.keepAliveTimeout = 90_000;
  server.on("connection", (socket) => sockets.add(socket));
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  let token = 0;
  const url = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`);
  const source: AccessSource = {
    read: async () => ({ server: url, tls: {}, headers: { authorization: `Bearer ${token}` } }),
    invalidate: () => {
      token += 1;
    },
  };
  const connection = new HttpConnection(source);
  opened.push(connection, { close: () => server.closeAllConnections() }, server);
  return { connection, sockets };
}

const get = { method: "GET", path: "/a", timeoutMs: 5_000 } as const;
const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "none",
    (error: unknown) => (error instanceof KubeFailure ? error.detail.code : String(error)),
  );

describe("a request", () => {
  test("goes below the path of the server and carries its query", async () => {
    const { connection } = await serve((request, response) => response.end(request.url), "/k8s/clusters/c-1/");
    const text = await connection.send({ ...get, query: { limit: 5, labelSelector: "a=b,c", continue: undefined } });
    expect(text).toBe("/k8s/clusters/c-1/a?limit=5&labelSelector=a%3Db%2Cc");
  });

  test("waits as long as the server asks, and no longer than it may", async () => {
    const { connection } = await serve((_request, response, count) => {
      response.writeHead(count === 1 ? 429 : 200, { "retry-after": count === 1 ? "1" : "9" }).end("yes");
    });
    const fromMs = performance.now();
    expect(await connection.send({ ...get, method: "POST", body: "{}" })).toBe("yes");
    expect(performance.now() - fromMs).toBeGreaterThan(900);
    const { connection: busy } = await serve((_request, response) =>
      response.writeHead(429, { "retry-after": "9" }).end(),
    );
    expect(await codeOf(busy.send(get))).toBe("TooManyRequests");
  });

  test("is retried once with a reloaded token", async () => {
    const { connection } = await serve((request, response) => {
      response.writeHead(request.headers.authorization === "Bearer 1" ? 200 : 401).end("in");
    });
    expect(await connection.send(get)).toBe("in");
    const { connection: refused } = await serve((_request, response) => response.writeHead(401).end());
    expect(await codeOf(refused.send(get))).toBe("Unauthorized");
  });

  test.each([
    ["PATCH", "none"],
    ["POST", "Unreachable"],
  ] as const)("%s on a keep-alive connection that the server closes meanwhile: %s", async (method, expected) => {
    const { connection } = await serve((request, response, count) => {
      if (count === 2) {
        request.socket.destroy();
      } else {
        response.end("{}");
      }
    });
    await connection.send(get);
    expect(await codeOf(connection.send({ ...get, method, body: "{}" }))).toBe(expected);
  });

  test("can time out or be aborted", async () => {
    const { connection } = await serve(() => undefined);
    expect(await codeOf(connection.send({ ...get, timeoutMs: 30 }))).toBe("TimedOut");
    const stop = new AbortController();
    const code = codeOf(connection.send({ ...get, signal: stop.signal }));
    setTimeout(() => stop.abort(), 20);
    expect(await code).toBe("Aborted");
    expect(await codeOf(connection.send({ ...get, signal: stop.signal }))).toBe("Aborted");
  });

  test("is Unreachable if the response is missing or truncated", async () => {
    const { connection } = await serve((_request, response) => {
      response.writeHead(200, { "content-length": 100 }).write("half");
      setTimeout(() => response.destroy(), 10);
    });
    expect(await codeOf(connection.send({ ...get, method: "POST" }))).toBe("Unreachable");
    const nowhere = new HttpConnection({
      read: async () => ({ server: new URL("http://127.0.0.1:1"), tls: {}, headers: {} }),
      invalidate: () => undefined,
    });
    expect(await codeOf(nowhere.send(get))).toBe("Unreachable");
  });

  test("uses one connection after the other is done", async () => {
    const { connection, sockets } = await serve((_request, response) => response.end("{}"));
    for (let count = 0; count < 5; count += 1) {
      await connection.send(get);
    }
    expect(sockets.size).toBe(1);
  });
});

describe("behind a Service that still includes a server without power", () => {
  /** Its queue of connections is full and is never read, so the kernel ignores further attempts. */
  async function listenSilently(): Promise<URL> {
    const script = `const server = require("net").createServer().listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
      require("worker_threads").parentPort.postMessage(server.address().port);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`;
    const worker = new Worker(script, { eval: true });
    const [port] = (await once(worker, "message")) as [number];
    const queued = [1, 2].map(() => connect(port, "127.0.0.1").on("error", () => undefined));
    await Promise.all(queued.map((socket) => once(socket, "connect")));
    opened.push({ close: () => void worker.terminate() }, ...queued.map((each) => ({ close: () => each.destroy() })));
    return new URL(`http://127.0.0.1:${port}`);
  }

  /** The first `silentCount` connections go to the dead server. */
  async function balance(silentCount: number): Promise<{ connection: HttpConnection; sockets: Set<Socket> }> {
    const live = await serve((request, response) => response.end(`${request.method}\n`));
    const [dead, access] = [await listenSilently(), await live.connection.readAccess()];
    let count = 0;
    const read = async () => ({ ...access, isBalanced: true, ...(count++ < silentCount && { server: dead }) });
    const connection = new HttpConnection({ read, invalidate: () => undefined });
    opened.push(connection);
    return { connection, sockets: live.sockets };
  }

  test("even a POST is tried again, because nothing was sent", async () => {
    const { connection } = await balance(2);
    expect(await connection.send({ ...get, method: "POST", body: "{}" })).toBe("POST\n");
  });

  test("a watch is tried again", async () => {
    const { connection } = await balance(1);
    const lines: string[] = [];
    await connection.stream({ ...get, idleTimeoutMs: 5_000 }, (line) => lines.push(line));
    expect(lines).toEqual(["GET"]);
  });

  test("a request keeps its deadline", async () => {
    const { connection } = await balance(Infinity);
    expect(await codeOf(connection.send({ ...get, timeoutMs: 1_500 }))).toBe("TimedOut");
  });

  test("an idle connection is closed before its server can die unnoticed", async () => {
    const { connection, sockets } = await balance(0);
    await connection.send(get);
    await Promise.all([...sockets].map((socket) => once(socket, "end")));
    expect(sockets.size).toBe(1);
  }, 30_000);
});

describe("with a proxy in the environment", () => {
  const names = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"] as const;
  const before = names.map((name) => [name, process.env[name]] as const);
  afterEach(() => {
    for (const [name, value] of before) {
      if (value === undefined) {
        Reflect.deleteProperty(process.env, name);
      } else {
        process.env[name] = value;
      }
    }
  });

  test("a server of this machine is reached directly, as by kubectl", async () => {
    const { connection } = await serve((_request, response) => response.end("direct"));
    const { connection: proxied } = await serve((_request, response) => response.writeHead(503).end("proxy"));
    const { server } = await proxied.readAccess();
    process.env["HTTP_PROXY"] = server.href;
    expect(await connection.send(get)).toBe("direct");
  });

  // The second is 127.0.0.1 as an IPv6 address, which needs no IPv6 on this host's loopback interface.
  test.each(["127.0.0.1", "[::ffff:7f00:1]"])(
    "[socks-proxy] a SOCKS proxy at %s is used, and looks up the server's name",
    async (host) => {
      const requested: string[] = [];
      const socks = createTcpServer((socket) => {
        let step = 0;
        socket.on("error", () => undefined);
        socket.on("data", (data: Buffer) => {
          step += 1;
          if (step === 1) {
            socket.write(Buffer.of(5, 0));
          } else if (step === 2) {
            requested.push(data.subarray(5, 5 + (data[4] ?? 0)).toString());
            socket.write(Buffer.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0));
          } else {
            socket.end("HTTP/1.1 200 OK\r\ncontent-length: 5\r\nconnection: close\r\n\r\nsocks");
          }
        });
      });
      await new Promise<void>((resolve) => {
        socks.listen(0, "127.0.0.1", resolve);
      });
      opened.push(socks);
      process.env["HTTP_PROXY"] = `socks5://${host}:${(socks.address() as AddressInfo).port}`;
      const connection = new HttpConnection({
        read: async () => ({ server: new URL("http://only-behind-the-proxy.example"), tls: {}, headers: {} }),
        invalidate: () => undefined,
      });
      opened.push(connection);
      expect(await connection.send(get)).toBe("socks");
      expect(requested).toEqual(["only-behind-the-proxy.example"]);
    },
  );
});

describe("a stream", () => {
  test("gives whole lines, however they are cut", async () => {
    const text = `{"a":"ü"}\n{"b":${"1".repeat(200_000)}}\nlast\n`;
    const bytes = Buffer.from(text);
    const { connection } = await serve((_request, response) => {
      response.write(bytes.subarray(0, 7)); // In the middle of a character.
      setTimeout(() => response.end(bytes.subarray(7)), 10);
    });
    const lines: string[] = [];
    await connection.stream({ ...get, idleTimeoutMs: 5_000 }, (line) => lines.push(line));
    expect(lines).toEqual(text.split("\n").slice(0, 3));
  });

  test("stays open while data arrives, and fails with TimedOut when idle", async () => {
    const { connection } = await serve((_request, response) => {
      let left = 8;
      const timer = setInterval(() => {
        response.write("x\n");
        left -= 1;
        if (left === 0) {
          clearInterval(timer);
        }
      }, 50);
    });
    let count = 0;
    const fromMs = performance.now();
    const code = await codeOf(connection.stream({ ...get, idleTimeoutMs: 250 }, () => (count += 1)));
    expect([code, count]).toEqual(["TimedOut", 8]);
    expect(performance.now() - fromMs).toBeGreaterThan(500);
  });

  test("survives a process stall beyond the idle timeout if a line arrived meanwhile", async () => {
    const responses: ServerResponse[] = [];
    const { connection } = await serve((_request, response) => {
      responses.push(response);
      response.write("first\n");
    });
    const lines: string[] = [];
    const holdUp = (): void => {
      responses[0]?.end("second\n");
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
    };
    await connection.stream({ ...get, idleTimeoutMs: 100 }, (line) => lines.push(line) === 1 && setImmediate(holdUp));
    expect(lines).toEqual(["first", "second"]);
  });

  test("has a shorter timeout for its headers than for its data", async () => {
    const { connection } = await serve(() => undefined);
    expect(await codeOf(connection.stream({ ...get, timeoutMs: 50, idleTimeoutMs: 60_000 }, () => undefined))).toBe(
      "TimedOut",
    );
  });

  test("reports a refusal, a truncation or a parse error", async () => {
    const { connection } = await serve((_request, response, count) => {
      if (count === 1) {
        response.writeHead(410).end("{}");
      } else {
        response.write("x\n");
        setTimeout(() => response.destroy(), 10);
      }
    });
    const stream = { ...get, idleTimeoutMs: 5_000 };
    expect(await codeOf(connection.stream(stream, () => undefined))).toBe("Expired");
    expect(await codeOf(connection.stream(stream, () => undefined))).toBe("Unreachable");
    const fault = new Error("a fault of the receiver");
    const failing = connection.stream(stream, () => {
      throw fault;
    });
    await expect(failing).rejects.toBe(fault);
  });
});
