/** Client launcher: runs a client from this directory on the client host and collects its result. */
import type { ChildProcess } from "node:child_process";
import type { SpawnOptions } from "../hosts.ts";
import type { BurnOptions } from "./burn.ts";
import type { ClientMessage } from "./client-contract.ts";
import type { ClientProgress, ClientResult } from "./client-session.ts";
import type { CountedOptions } from "./counted.ts";
import type { CustomerOptions } from "./customer.ts";
import type { LedgerOptions } from "./ledger.ts";
import type { RedisOptions } from "./redis.ts";

export type ClientOptions = {
  readonly burn: BurnOptions;
  readonly counted: CountedOptions;
  readonly customer: CustomerOptions;
  readonly ledger: LedgerOptions;
  readonly redis: RedisOptions;
};

/** A lab with a client host: the namespace lab or the Kubernetes lab. */
export type ClientLab = {
  spawn(host: "c", command: readonly string[], options?: SpawnOptions): ChildProcess;
};

export class Client {
  readonly kind: keyof ClientOptions;
  readonly #child: ChildProcess;
  readonly #result: Promise<ClientResult>;
  #progress: ClientProgress = { repliesCount: 0, faultsCount: 0, acknowledged: [] };
  #stderr = "";

  constructor(kind: keyof ClientOptions, child: ChildProcess) {
    this.kind = kind;
    this.#child = child;
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (this.#stderr += text));
    this.#result = new Promise((resolve, reject) => {
      child.on("message", (message) => {
        this.#onMessage(message as ClientMessage, resolve, reject);
      });
      child.on("exit", (status, signal) => {
        reject(new Error(`the ${kind} client exited with ${signal ?? String(status)} and no result\n${this.#stderr}`));
      });
    });
    // Avoid an unhandled rejection if an aborted run never awaits the result.
    this.#result.catch(() => undefined);
  }

  get progress(): ClientProgress {
    return this.#progress;
  }

  /** Resolves when the client ends by itself (`requestsMax`), or was stopped. */
  get result(): Promise<ClientResult> {
    return this.#result;
  }

  stop(how: "stop" | "abandon" = "stop"): Promise<ClientResult> {
    if (this.#child.connected) {
      // If the client is dying, the exit handler reports it.
      this.#child.send(how, () => undefined);
    }
    return this.#result;
  }

  #onMessage(message: ClientMessage, resolve: (result: ClientResult) => void, reject: (cause: Error) => void): void {
    switch (message.tag) {
      case "progress":
        this.#progress = message.progress;
        return;
      case "result":
        resolve(message.result);
        return;
      case "failed":
        reject(new Error(`the ${this.kind} client: ${message.message}`));
    }
  }
}

export function startClient<Kind extends keyof ClientOptions>(
  lab: ClientLab,
  kind: Kind,
  options: ClientOptions[Kind],
): Client {
  const script = new URL(`${kind}.ts`, import.meta.url).pathname;
  const child = lab.spawn("c", [process.execPath, script, JSON.stringify(options)], {
    stdio: ["ignore", "ignore", "pipe", "ipc"],
  });
  return new Client(kind, child);
}

/** Runs a client for `durationMs` and returns its result. */
export async function runClient<Kind extends keyof ClientOptions>(
  lab: ClientLab,
  kind: Kind,
  options: ClientOptions[Kind],
  durationMs: number,
): Promise<ClientResult> {
  const client = startClient(lab, kind, options);
  const timer = setTimeout(() => {
    void client.stop().catch(() => undefined);
  }, durationMs);
  try {
    return await client.result;
  } finally {
    clearTimeout(timer);
  }
}
