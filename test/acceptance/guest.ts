/**
 * The guest OS as a client sees it: one connection to its counting service, and its optional control service, which takes one line
 * per connection. config/samples/existing-cluster.yaml and test/lab/images/busybox/serve-acts.sh implement it:
 *
 *   boot          the kernel's boot ID
 *   store TOKEN   writes the token durably to the first disk; "done"
 *   load          that token
 *   size          the first disk's size in bytes, after a read of its last sector
 *   devices       the names of the disks and interfaces, and then the number of CPUs
 *   agent         "yes" if a guest agent runs, or "no"
 *   touch         writes to a file system; "done", or "no" if it needs a spare disk for one
 *   lockup        hangs the kernel
 *   poweroff      powers the VM off
 */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../src/lib/failure.ts";
import type { Commands } from "./commands.ts";
import type { Settings } from "./settings.ts";

type CountingReport = {
  readonly repliesCount: number;
  /** The first error, after which the client sends no more requests. */
  readonly fault: string | null;
  readonly longestWaitMs: number;
  /** Age of the outstanding request. */
  readonly waitsMs: number;
};

type Client = ChildProcessByStdio<Writable, Readable, null>;
type Connection = { readonly client: Client; report: CountingReport };

const REPLY_MS_MAX = 120_000;

export class Guest {
  readonly #commands: Commands;
  readonly #settings: Settings;
  readonly #prefix: string;
  #connection: Connection | undefined;
  /** The final report of each connection that got a reply. */
  readonly reports: CountingReport[] = [];

  constructor(commands: Commands, settings: Settings, namespace: string) {
    this.#commands = commands;
    this.#settings = settings;
    this.#prefix = settings.clientPrefix ?? `kubectl exec --stdin --namespace ${namespace} client --`;
  }

  get isConnected(): boolean {
    return this.#connection !== undefined;
  }

  /** Opens the counted connection unless it is open, and retries while the guest OS boots. */
  async connect(seconds?: number): Promise<void> {
    if (!this.isConnected) {
      await this.#commands.wait(() => this.#tryToConnect(), seconds);
    }
  }

  async #tryToConnect(): Promise<string | undefined> {
    const client = this.#startClient("counting-client.ts", this.#settings.countingPort);
    const connection: Connection = { client, report: { repliesCount: 0, fault: null, longestWaitMs: 0, waitsMs: 0 } };
    createInterface(client.stdout).on("line", (line) => (connection.report = JSON.parse(line) as CountingReport));
    client.on(
      "close",
      () => (connection.report = { ...connection.report, fault: connection.report.fault ?? "it exited" }),
    );
    this.#connection = connection;
    try {
      await this.waitForReplies(1, 20_000);
      return undefined;
    } catch (error) {
      this.disconnect();
      return messageOf(error);
    }
  }

  disconnect(): void {
    if (this.#connection !== undefined && this.#connection.report.repliesCount > 0) {
      this.reports.push(this.#connection.report);
    }
    this.#connection?.client.stdin.end();
    this.#connection = undefined;
  }

  /** Throws if the open connection has broken, hangs or got a wrong reply. */
  check(waitMsMax = REPLY_MS_MAX): Pick<CountingReport, "repliesCount" | "waitsMs"> {
    const { fault = null, waitsMs = 0, repliesCount = 0 } = this.#connection?.report ?? {};
    if (fault !== null || waitsMs > waitMsMax) {
      throw new Error(`the client, after ${repliesCount} replies: ${fault ?? `no reply for ${waitMsMax / 1_000} s`}`);
    }
    return { repliesCount, waitsMs };
  }

  async waitForReplies(count = 20, waitMsMax = REPLY_MS_MAX): Promise<void> {
    const targetCount = this.check().repliesCount + count;
    while (this.check(waitMsMax).repliesCount < targetCount) {
      if (!this.isConnected) {
        throw new Error("the client has no connection");
      }
      await sleep(100);
    }
  }

  /** Sends a line to the control service once. The reply is empty if there is none. */
  async send(line: string): Promise<string> {
    const client = this.#startClient("control-client.ts", String(this.#settings.controlPort), line);
    client.stdin.end();
    return (await text(client.stdout)).trim();
  }

  /** Repeats the line until there is a reply. */
  async query(line: string, seconds?: number): Promise<string> {
    let reply = "";
    await this.#commands.wait(async () => {
      reply = await this.send(line);
      return reply === "" ? `the guest OS does not reply to "${line}"` : undefined;
    }, seconds);
    return reply;
  }

  /** The source needs only Node and is passed as an argument, so that it can run in a pod. */
  #startClient(file: string, ...args: readonly string[]): Client {
    const code = stripTypeScriptTypes(readFileSync(join(import.meta.dirname, file), "utf8"));
    const command = ["node", "--input-type=module", "--eval", code, "client", this.#settings.host, ...args];
    const client = spawn("sh", ["-c", `exec ${this.#prefix} "$@"`, "sh", ...command], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    client.stdin.on("error", () => undefined); // It has exited, which the missing replies show.
    return client;
  }
}
