/**
 * SMART poller. It uses smartctl, because the query needs an ioctl. It queries one disk at a time and each once an
 * hour: a query briefly blocks the disk's queue, and the conditions that it reports develop over days.
 */
import type { SmartHealth } from "./core/part-readings.ts";
import { parseSmartReport } from "./core/smart-report.ts";
import type { RunSmartctl } from "./smartctl.ts";
import type { LocalDisk } from "./storage-parts.ts";

const POLL_INTERVAL_MS = 3_600_000;

type PollResult = { readonly atMs: number; readonly health: SmartHealth | undefined };

export class SmartPoller {
  readonly #run: RunSmartctl;
  #results = new Map<string, PollResult>();
  /** Stays set while a smartctl process is unkillable, so that no second one is started. */
  #isBusy = false;

  constructor(run: RunSmartctl) {
    this.#run = run;
  }

  /** Undefined if the disk did not respond to the last query. */
  read({ id }: LocalDisk): SmartHealth | undefined {
    return this.#results.get(id)?.health;
  }

  /** Queries the disks that are due. Callers need not await it. */
  async poll(disks: readonly LocalDisk[], nowMs: number): Promise<void> {
    if (this.#isBusy) {
      return;
    }
    this.#isBusy = true;
    this.#results = new Map([...this.#results].filter(([id]) => disks.some((disk) => disk.id === id)));
    for (const disk of disks) {
      if (!disk.isAsleep && Math.abs(nowMs - (this.#results.get(disk.id)?.atMs ?? -Infinity)) >= POLL_INTERVAL_MS) {
        const text = await this.#run(listArguments(disk)).catch(() => "");
        this.#results.set(disk.id, { atMs: nowMs, health: parseSmartReport(text) });
      }
    }
    this.#isBusy = false;
  }
}

/** A SCSI disk has its error counts in the error log. */
const listArguments = ({ name, type }: LocalDisk): readonly string[] => [
  ...["--json", "--nocheck=standby", `--device=${type}`],
  ...["--info", "--health", "--attributes"],
  ...(type === "scsi" ? ["--log=error"] : []),
  `/dev/${name}`,
];
