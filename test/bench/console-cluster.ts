/**
 * An API server with many ProtectedVMs for the console's benchmark: HTTP/2 and HTTP/1.1, lists in pages, and watches. A real one
 * cannot write an hour of changes in minutes. Every token is known, and every other kind has no objects.
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import {
  createSecureServer,
  type Http2SecureServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
} from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { present } from "../../src/lib/assert.ts";
import { buildSampleCluster } from "../console/sample-clusters.ts";
import type { Certificate } from "../lab/kubernetes/certificates.ts";

type Sample = { readonly metadata: { readonly name: string }; readonly status: { readonly checkpoint?: object } };

const samples = buildSampleCluster({ nowMs: Date.now() }) as unknown as readonly Sample[];
const findSample = (name: string): Sample =>
  present(
    samples.find(({ metadata }) => metadata.name === name),
    name,
  );
const [healthy, stalled] = [findSample("web"), findSample("ledger")];

export class BenchApiServer {
  readonly #server: Http2SecureServer;
  readonly #sockets = new Set<Socket>();
  readonly #watchers = new Set<Http2ServerResponse>();
  /** ProtectedVMs as JSON. The first needs attention, so it sorts to the top of the list. */
  #machines: string[] = [];
  /** The latest change of each VM, oldest first, replayed to watches that start late. */
  readonly #changes = new Map<number, { readonly version: number; readonly line: Buffer }>();
  #version = 1;
  #next = 0;

  private constructor({ certPath, keyPath }: Certificate) {
    const tls = { cert: readFileSync(certPath), key: readFileSync(keyPath) };
    this.#server = createSecureServer({ ...tls, allowHTTP1: true, maxSessionMemory: 1_000 }, (request, response) => {
      this.#respond(request.resume(), response);
    });
    this.#server.on("connection", (socket: Socket) => {
      this.#sockets.add(socket.once("close", () => this.#sockets.delete(socket)));
    });
  }

  static async open(certificate: Certificate): Promise<BenchApiServer> {
    const opened = new BenchApiServer(certificate);
    await once(opened.#server.listen(0, "127.0.0.1"), "listening");
    return opened;
  }

  get url(): string {
    return `https://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get watchersCount(): number {
    return this.#watchers.size;
  }

  /** Sets the number of VMs in subsequent lists. */
  fill(count: number): void {
    this.#changes.clear();
    this.#machines = Array.from({ length: count }, (_none, index) =>
      this.#serialize(index, index === 0 ? stalled : healthy),
    );
  }

  /** Updates the stats of `count` VMs, round-robin. */
  change(count: number): void {
    for (let left = count; left > 0; left -= 1) {
      this.#next = (this.#next % (this.#machines.length - 1)) + 1;
      const checkpoint = {
        ...healthy.status.checkpoint,
        epoch: this.#version,
        addedLatency: { p50Ms: 12, p99Ms: 20 + (this.#version % 19) },
      };
      this.#put(this.#next, { ...healthy, status: { ...healthy.status, checkpoint } });
    }
  }

  /** The first machine moves to a node with a new name, which is returned. */
  moveFirst(): string {
    const node = `node-${this.#version}-new`;
    this.#put(0, { ...stalled, status: { ...stalled.status, primary: { node } } } as Sample);
    return node;
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#sockets.forEach((socket) => socket.destroy());
    await closed;
  }

  #serialize(index: number, sample: Sample): string {
    this.#version += 1;
    const own = { name: `vm-${index}`, namespace: "load", uid: `uid-${index}`, resourceVersion: String(this.#version) };
    return JSON.stringify({ ...sample, metadata: { ...sample.metadata, ...own } });
  }

  #put(index: number, sample: Sample): void {
    const text = this.#serialize(index, sample);
    this.#machines[index] = text;
    const line = Buffer.from(`{"type":"MODIFIED","object":${text}}\n`);
    this.#changes.delete(index);
    this.#changes.set(index, { version: this.#version, line });
    this.#watchers.forEach((watcher) => watcher.write(line));
  }

  #respond({ method, url }: Http2ServerRequest, response: Http2ServerResponse): void {
    const { pathname, searchParams: query } = new URL(url, this.url);
    const isOfMachines = pathname.endsWith("/protectedvms");
    response.writeHead(200, { "content-type": "application/json" });
    if (method === "POST") {
      response.end(JSON.stringify({ status: { allowed: true } }));
    } else if (query.get("watch") !== "true") {
      const all = isOfMachines ? this.#machines : [];
      const first = Number(query.get("continue"));
      const end = first + (Number(query.get("limit")) || all.length);
      const metadata = { resourceVersion: String(this.#version), continue: end < all.length ? String(end) : "" };
      response.end(`{"metadata":${JSON.stringify(metadata)},"items":[${all.slice(first, end).join(",")}]}`);
    } else {
      response.write("");
      if (isOfMachines) {
        const from = Number(query.get("resourceVersion"));
        const missed = [...this.#changes.values()].filter(({ version }) => version > from);
        response.write(Buffer.concat(missed.map(({ line }) => line)));
        this.#watchers.add(response.once("close", () => this.#watchers.delete(response)));
      }
    }
  }
}
