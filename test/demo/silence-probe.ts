/**
 * Measures how long a VM is silent on the network, apart from how long its applications and TCP's retransmissions take.
 *
 * A process on the client connects to a closed port at a fixed interval, and prints the time of each refusal by the VM's kernel.
 * So a silence is overstated by up to two intervals.
 */
import type { ChildProcess } from "node:child_process";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { present } from "../../src/lib/assert.ts";
import type { ClientLab } from "../lab/clients/client-process.ts";

const intervalMs = 50;
const timeoutMs = 5_000;
const closedPort = 1;

export class SilenceProbe {
  readonly #child: ChildProcess;
  readonly #replyTimesMs: number[] = [];

  constructor(client: ClientLab, host: string) {
    this.#child = client.spawn("c", [process.execPath, import.meta.filename, host], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    createInterface(present(this.#child.stdout ?? undefined, "the probe's output")).on("line", (line) => {
      this.#replyTimesMs.push(Number(line));
    });
  }

  findLongestSilence(fromMs: number, untilMs: number): number {
    return findLongestGap(this.#replyTimesMs, fromMs, untilMs);
  }

  stop(): void {
    this.#child.kill();
  }
}

/** The longest time between two replies that overlaps the period, in its full length. */
export function findLongestGap(timesMs: readonly number[], fromMs: number, untilMs: number): number {
  let previousMs = timesMs.findLast((atMs) => atMs <= fromMs) ?? fromMs;
  const lastMs = timesMs.find((atMs) => atMs >= untilMs) ?? untilMs;
  let longestMs = 0;
  for (const atMs of [...timesMs.filter((each) => each > fromMs && each < untilMs), lastMs]) {
    longestMs = Math.max(longestMs, atMs - previousMs);
    previousMs = atMs;
  }
  return longestMs;
}

function sendProbe(host: string): void {
  const socket = connect({ host, port: closedPort, timeout: timeoutMs });
  socket.on("timeout", () => socket.destroy());
  socket.on("error", ({ code }: NodeJS.ErrnoException) => {
    if (code === "ECONNREFUSED") {
      process.stdout.write(`${Date.now()}\n`);
    }
  });
}

if (import.meta.main) {
  // Exit with the demo, even if it is killed.
  process.stdin.on("close", () => process.exit()).resume();
  setInterval(sendProbe, intervalMs, present(process.argv[2], "the VM's address"));
}
