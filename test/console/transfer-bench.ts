/** Test harness for transfers: Chromium, a console whose cluster has volumes, and a directory for the user's files. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type BrowserContext, chromium, type Page } from "playwright-core";
import { ConsoleServer } from "../../src/ui/console/console-server.ts";
import { LocalAuthenticator } from "../../src/ui/console/local-authenticator.ts";
import { readPageFiles } from "../../src/ui/console/page-files.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { CHROMIUM_FLAGS } from "../fixtures/ui/chromium-flags.ts";
import { FakeVolumes } from "../fixtures/ui/fake-volumes.ts";

const CLUSTER = "plant-berlin";
/** Generous, because the host may be busy. */
const TIMEOUT_MS = 120_000;
/** Chromium logs this while the console server is down. */
const DISCONNECT_LOG = /^WebSocket connection to .* failed/;

type Parts = { readonly directory: string; readonly cluster: FakeVolumes; readonly context: BrowserContext };

export class TransferBench {
  readonly cluster: FakeVolumes;
  /** Errors on the consoles of all tabs, including CSP violations. */
  readonly errors: string[] = [];
  readonly #directory: string;
  readonly #context: BrowserContext;
  readonly #authenticator: LocalAuthenticator;
  readonly #files = readPageFiles();
  #server: ConsoleServer | undefined;
  #port = 0;

  private constructor({ directory, cluster, context }: Parts) {
    this.#directory = directory;
    this.cluster = cluster;
    this.#context = context;
    const accesses = new Map([[CLUSTER, cluster.accessOf("user")]]);
    this.#authenticator = new LocalAuthenticator({ accesses, current: CLUSTER, systemNamespace: "twinrun" });
  }

  /** The browser has a profile on disk, as that of a user has: a private window keeps the blocks of an export in memory. */
  static async open(executablePath: string): Promise<TransferBench> {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-transfer-"));
    const context = await chromium.launchPersistentContext(join(directory, "profile"), {
      executablePath,
      args: [...CHROMIUM_FLAGS],
      viewport: { width: 1_200, height: 860 },
      reducedMotion: "reduce",
      locale: "en-GB",
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    const bench = new TransferBench({ directory, context, cluster: await FakeVolumes.open(directory) });
    await bench.startServer();
    return bench;
  }

  file(name: string): string {
    return join(this.#directory, name);
  }

  /** Runs a command in the files' directory, and returns its output. */
  run(command: string, ...args: readonly string[]): string {
    return execFileSync(command, args, { encoding: "utf8", cwd: this.#directory });
  }

  /** The new server shares no state with the previous one, like another replica. */
  async startServer(): Promise<void> {
    const transfers = { systemNamespace: "twinrun", ownImage: "docker.io/twinrun/twinrun" };
    this.#server = await ConsoleServer.open({
      host: "127.0.0.1",
      port: this.#port,
      authenticator: this.#authenticator,
      files: this.#files,
      transfers,
      log: silentLog,
    });
    this.#port = this.#server.port;
  }

  async stopServer(): Promise<void> {
    await this.#server?.close();
    this.#server = undefined;
  }

  /** `path` is below the cluster, such as `import`. */
  async openTab(path: string): Promise<Page> {
    const page = await this.#context.newPage();
    page.on("console", (message) => {
      if (message.type() === "error" && !DISCONNECT_LOG.test(message.text())) {
        this.errors.push(message.text().slice(0, 300));
      }
    });
    page.on("pageerror", (error) => this.errors.push(error.message));
    await page.goto(
      `http://127.0.0.1:${this.#port}/${CLUSTER}/${path}#ticket=${this.#authenticator.createTicket(false)}`,
    );
    return page;
  }

  async close(): Promise<void> {
    await this.#context.close();
    await this.stopServer();
    await this.cluster.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
