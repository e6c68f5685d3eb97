/** Debian's docker-registry on loopback. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { present } from "../../src/lib/assert.ts";
import { waitUntil } from "../e2e/wait-until.ts";
import type { KubernetesLab } from "../lab/kubernetes/lab.ts";

/** Runs on a node. Arguments: a port of its loopback, and the Unix socket to forward it to. */
const forwarder = `
  const [port, path] = process.argv.slice(1);
  net
    .createServer((client) => stream.pipeline(client, net.connect(path), client, () => {}))
    .listen(Number(port), "127.0.0.1", () => console.log("listening"));`;

export class LoopbackRegistry {
  readonly #child: ChildProcess;
  readonly #relay: Server;
  readonly #socket: string;
  #port = 0;
  #log = "";

  private constructor(directory: string) {
    mkdirSync(directory);
    const config = join(directory, "config.yaml");
    const storage = { filesystem: { rootdirectory: directory } };
    writeFileSync(config, JSON.stringify({ version: "0.1", storage, http: { addr: "127.0.0.1:0" } }));
    // It reads every variable REGISTRY_* as configuration.
    const env = { PATH: process.env["PATH"] };
    this.#child = spawn("setpriv", ["--pdeathsig", "KILL", "docker-registry", "serve", config], { env });
    for (const output of [this.#child.stdout, this.#child.stderr]) {
      output?.setEncoding("utf8").on("data", (text: string) => (this.#log += text));
    }
    this.#socket = join(directory, "socket");
    this.#relay = createServer((client) => {
      pipeline(client, connect(this.#port, "127.0.0.1"), client, () => undefined);
    }).listen(this.#socket);
    this.#relay.unref();
  }

  static async start(directory: string): Promise<LoopbackRegistry> {
    const registry = new LoopbackRegistry(directory);
    const findPort = (): string | undefined => /listening on 127.0.0.1:(\d+)/.exec(registry.#log)?.[1];
    await waitUntil("the registry listens", () => findPort() !== undefined || registry.#child.exitCode !== null);
    registry.#port = Number(present(findPort(), `a running docker-registry (make for-images): ${registry.#log}`));
    return registry;
  }

  get host(): string {
    return `127.0.0.1:${this.#port}`;
  }

  /** Each node has its own loopback. Until it loses power, it reaches the registry there at the same address. */
  async exposeTo(lab: KubernetesLab): Promise<void> {
    for (const name of lab.nodeNames) {
      const child = lab.node(name).spawn(["/run/lab/nodejs", "--eval", forwarder, String(this.#port), this.#socket]);
      await once(present(child.stdout, "the forwarder's output"), "data");
    }
  }

  async readDigest(repository: string, tag: string): Promise<string> {
    const accept = "application/vnd.oci.image.manifest.v1+json";
    const url = `http://${this.host}/v2/${repository}/manifests/${tag}`;
    const { headers } = await fetch(url, { method: "HEAD", headers: { accept } });
    return present(headers.get("docker-content-digest") ?? undefined, `${repository}:${tag} in the registry`);
  }

  async stop(): Promise<void> {
    this.#relay.close();
    if (this.#child.kill("SIGKILL")) {
      await once(this.#child, "close");
    }
  }
}
