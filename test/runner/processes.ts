/** The child processes of a test run, which all get the signal that ends the run. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { checkout } from "./shard.ts";

export type Exit = { readonly status: number; readonly output: string; readonly seconds: number };
export type RunOptions = { readonly env?: NodeJS.ProcessEnv; readonly capture?: boolean };
export type RunCommand = (command: readonly string[], options?: RunOptions) => Promise<Exit>;

const running = new Set<ChildProcess>();
let isStopping = false;

/** Never resolves after `stopCommands`, so that no further step starts. */
export const runCommand: RunCommand = ([program = "", ...args], { env, capture = false } = {}) =>
  new Promise((resolve) => {
    const startedAtMs = performance.now();
    const stdio = capture ? "pipe" : "inherit";
    const child = spawn(program, args, {
      cwd: checkout,
      env: { ...process.env, ...env },
      stdio: ["ignore", stdio, stdio],
    });
    running.add(child);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => {
        output += text;
      });
    }
    child.on("error", (error) => {
      output += `${error.message}\n`;
    });
    child.on("close", (status) => {
      running.delete(child);
      if (!isStopping) {
        resolve({ status: status ?? -1, output, seconds: (performance.now() - startedAtMs) / 1000 });
      }
    });
  });

export async function stopCommands(signal: NodeJS.Signals): Promise<void> {
  isStopping = true;
  await Promise.allSettled(
    [...running].map(async (child) => {
      child.kill(signal);
      await once(child, "close");
    }),
  );
}
