/** The suite's only access to the cluster: kubectl, Helm and the plugin, run by a shell in the repository's root. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { join } from "node:path";
import { type Json, parseJsonObject, readObjects } from "../../src/lib/json-merge.ts";
import type { Narrator } from "../demo/narrator.ts";

export const repositoryRoot = join(import.meta.dirname, "../..");

class CommandFailure extends Error {
  readonly status: number | null;

  constructor(line: string, status: number | null, output: string) {
    super(`${line}: exit status ${String(status)}: ${output.trim().split("\n").slice(-8).join("\n")}`);
    this.status = status;
  }
}

export class Commands {
  readonly #narrator: Narrator;
  readonly #timeoutSeconds: number;
  readonly #children = new Set<ChildProcessWithoutNullStreams>();
  #isInterrupted = false;
  /** For every command that waits. */
  readonly timeoutFlag: string;

  constructor(narrator: Narrator, timeoutSeconds: number) {
    this.#narrator = narrator;
    this.#timeoutSeconds = timeoutSeconds;
    this.timeoutFlag = `--timeout ${timeoutSeconds}s`;
  }

  start(line: string): ChildProcessWithoutNullStreams {
    const env = { ...process.env, PATH: `${join(repositoryRoot, "build/bin")}:${process.env["PATH"] ?? ""}` };
    const child = spawn("sh", ["-c", line], { cwd: repositoryRoot, env, detached: true });
    child.stdin.on("error", () => undefined); // The exit status reports a command that ends early.
    this.#children.add(child);
    return child.once("exit", () => this.#children.delete(child));
  }

  /** Ends the running commands and all further waits. New commands still run, for the cleanup. */
  interrupt(): void {
    this.#isInterrupted = true;
    for (const { pid } of this.#children) {
      if (pid !== undefined) {
        process.kill(-pid);
      }
    }
  }

  throwIfInterrupted(): void {
    if (this.#isInterrupted) {
      throw new Error("interrupted");
    }
  }

  /** Prints the command and its output, and returns both output streams. */
  async show(line: string, input?: Json): Promise<string> {
    this.#narrator.log(`$ ${line}`);
    const { stdout, stderr } = await this.#run(line, input, (text) => process.stdout.write(text));
    return stderr + stdout;
  }

  /** Returns the standard output, and prints nothing. */
  async read(line: string): Promise<string> {
    return (await this.#run(line, undefined, () => undefined)).stdout.trim();
  }

  async find(target: string): Promise<Json | undefined> {
    const text = await this.read(`kubectl get ${target} --ignore-not-found --output json`);
    return text === "" ? undefined : parseJsonObject(text);
  }

  async list(target: string): Promise<readonly Json[]> {
    return readObjects(await this.find(target), "items");
  }

  async hasDefinition(name: string): Promise<boolean> {
    return (await this.read(`kubectl get crd ${name} --ignore-not-found --output name`)) !== "";
  }

  async apply(...items: readonly Json[]): Promise<void> {
    await this.show("kubectl apply --filename -", { apiVersion: "v1", kind: "List", items });
  }

  /** Polls until `findCause` returns no reason to wait, and prints each new reason. Failed commands are retried. */
  async wait(findCause: () => Promise<string | undefined>, seconds = this.#timeoutSeconds): Promise<void> {
    const deadlineMs = Date.now() + seconds * 1_000;
    let previous = "";
    for (;;) {
      this.throwIfInterrupted();
      const cause = await findCause().catch((error: unknown) => {
        if (error instanceof CommandFailure) {
          return error.message;
        }
        throw error;
      });
      if (cause === undefined) {
        return;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(`after ${seconds} s: ${cause}`);
      }
      if (cause !== previous) {
        this.#narrator.log(`waiting: ${cause}`);
      }
      previous = cause;
      await sleep(1_000);
    }
  }

  #run(
    line: string,
    input: Json | undefined,
    print: (text: string) => void,
  ): Promise<Record<"stdout" | "stderr", string>> {
    const child = this.start(line);
    const output = { stdout: "", stderr: "" };
    child.stdin.end(input === undefined ? "" : JSON.stringify(input));
    for (const stream of ["stdout", "stderr"] as const) {
      child[stream].setEncoding("utf8").on("data", (text: string) => {
        output[stream] += text;
        print(text);
      });
    }
    return new Promise((resolve, reject) => {
      child.on("error", reject).on("close", (status) => {
        if (status === 0) {
          resolve(output);
        } else {
          reject(new CommandFailure(line, status, output.stdout + output.stderr));
        }
      });
    });
  }
}
