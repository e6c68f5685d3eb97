/**
 * Asks disks for their own health with smartctl, for that takes an ioctl. One disk at a time and each once an hour: the question
 * holds up a disk's queue for a moment, and what it tells of develops over days.
 */
import { type SmartHealth } from "./core/part-readings.ts";
import { parseSmartReport } from "./core/smart-report.ts";
import { type RunSmartctl } from "./smartctl.ts";
import { type LocalDisk } from "./storage-parts.ts";

const ASK_EVERY_MS = 3_600_000;

type Asked = { readonly atMs: number; readonly health: SmartHealth | undefined };

export class DiskExaminer {
  readonly #run: RunSmartctl;
  #asked = new Map<string, Asked>();
  /** Stays set while a smartctl cannot even be killed, so that no second one joins it. */
  #isBusy = false;

  constructor(run: RunSmartctl) {
    this.#run = run;
  }

  /** Undefined for a disk that has not answered the last question. */
  read({ id }: LocalDisk): SmartHealth | undefined {
    return this.#asked.get(id)?.health;
  }

  /** Asks the disks that are due. Nobody has to wait for it. */
  async examine(disks: readonly LocalDisk[], nowMs: number): Promise<void> {
    if (this.#isBusy) {
      return;
    }
    this.#isBusy = true;
    this.#asked = new Map([...this.#asked].filter(([id]) => disks.some((disk) => disk.id === id)));
    for (const disk of disks) {
      if (!disk.isAsleep && Math.abs(nowMs - (this.#asked.get(disk.id)?.atMs ?? -Infinity)) >= ASK_EVERY_MS) {
        const text = await this.#run(listArguments(disk)).catch(() => "");
        this.#asked.set(disk.id, { atMs: nowMs, health: parseSmartReport(text) });
      }
    }
    this.#isBusy = false;
  }
}

/** A SCSI disk has its counts of errors in the log of errors. */
const listArguments = ({ name, type }: LocalDisk): readonly string[] => [
  ...["--json", "--nocheck=standby", `--device=${type}`],
  ...["--info", "--health", "--attributes"],
  ...(type === "scsi" ? ["--log=error"] : []),
  `/dev/${name}`,
];
