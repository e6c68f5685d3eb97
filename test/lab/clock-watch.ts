/** Guest clock monitor. The guest prints its clock to the serial port, whose output is not buffered for checkpoints. */
import { closeSync, existsSync, fstatSync, openSync, readSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { encodeArchive, PRINT_CLOCK } from "../fixtures/replication/guest-qemu.ts";
import type { GuestImage } from "./guests.ts";
import type { Lab } from "./hosts.ts";
import { pairHosts, type PlacedGuest } from "./placement.ts";

const READY = 'echo "twinrun: guest ready"';
const POLL_INTERVAL_MS = 2;

/** Lines may arrive late; a window of this length contains at least one prompt line. */
export const settleMs = 3_000;

export type Reading = {
  /** The guest's time. */
  readonly clockMs: number;
  /** The host's time on receipt. */
  readonly atMs: number;
};

/** Returns an image whose guest prints its clock. Later files in an initramfs override earlier ones. */
export async function addClock(lab: Lab, image: GuestImage): Promise<GuestImage> {
  const init = await readFile(new URL("images/busybox/init.sh", import.meta.url), "utf8");
  const initrd = join(lab.logDirectory, "clock-initrd.img");
  const archive = encodeArchive("init", init.replace(READY, `${PRINT_CLOCK}\n${READY}`));
  await writeFile(initrd, Buffer.concat([await readFile(image.initrd), archive]));
  return { ...image, initrd };
}

export const watchClock = ({ specs }: PlacedGuest): ClockWatch =>
  new ClockWatch(pairHosts.map((host) => specs[host].serialLog));

export class ClockWatch {
  readonly readings: Reading[] = [];
  readonly #logs: readonly SerialLog[];
  readonly #timer: NodeJS.Timeout;

  /** `serialLogs` covers every QEMU that runs or may run the guest. */
  constructor(serialLogs: readonly string[]) {
    this.#logs = serialLogs.map((path) => new SerialLog(path));
    this.#timer = setInterval(() => {
      const atMs = performance.now();
      this.readings.push(...this.#logs.flatMap((log) => log.readClocks().map((clockMs) => ({ clockMs, atMs }))));
    }, POLL_INTERVAL_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#logs.forEach((log) => {
      log.close();
    });
  }

  /** Offset of the guest's clock from the host's, from the least delayed line in the interval. */
  aheadMs(fromMs: number, toMs: number): number {
    const seen = this.readings.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    return present(seen.map(({ clockMs, atMs }) => clockMs - atMs).sort((one, other) => other - one)[0], "a reading");
  }

  /** Counts how often the guest's clock went backwards. */
  countStepsBack(): number {
    return this.readings.filter(({ clockMs }, index) => clockMs < (this.readings[index - 1]?.clockMs ?? 0)).length;
  }
}

class SerialLog {
  readonly #path: string;
  readonly #bytes = Buffer.alloc(64 * 1024);
  #descriptor: number | undefined;
  #at = 0;
  #rest = "";
  /** After a takeover, the first line may carry a time that the guest read before the last checkpoint. */
  #isFirstLine = true;

  constructor(path: string) {
    this.#path = path;
  }

  readClocks(): readonly number[] {
    if (this.#descriptor === undefined) {
      if (!existsSync(this.#path)) {
        return [];
      }
      this.#descriptor = openSync(this.#path, "r");
      this.#at = fstatSync(this.#descriptor).size;
    }
    const count = readSync(this.#descriptor, this.#bytes, 0, this.#bytes.length, this.#at);
    this.#at += count;
    const lines = (this.#rest + this.#bytes.toString("latin1", 0, count)).split("\n");
    this.#rest = lines.pop() ?? "";
    if (this.#isFirstLine && lines.shift() !== undefined) {
      this.#isFirstLine = false;
    }
    return lines.flatMap((line) => {
      const clock = /^clock (\d+)\r?$/.exec(line)?.[1];
      return clock === undefined ? [] : [Number(clock) / 1e6];
    });
  }

  close(): void {
    if (this.#descriptor !== undefined) {
      closeSync(this.#descriptor);
    }
  }
}
