/**
 * Verification controller: compares the standby with the guest once per user request and on the guest's schedule, and
 * reports the result.
 *
 * The last result is stored as verification.json in the guest's run directory, so that the schedule and the result
 * survive an engine restart. Its field `asked` is the token of the request.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../../platform/linux/atomic-file.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { type VerificationOutcome, type VerificationReport, VERIFICATION_FILE } from "../../core/assignment.ts";
import { VERIFICATION_REVISION } from "../../core/revision.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { DiskReadFailure } from "../disks/primary-disks.ts";
import { type FaultReporter } from "../guest/fault-reporter.ts";
import { type Replication } from "./replication.ts";
import { type Verification, type Verified } from "./verification.ts";
import { isVerificationDue } from "./verification-schedule.ts";

export type VerificationWatchOptions = {
  readonly guest: string;
  readonly peerNode: string;
  readonly runDirectory: string;
  /** The request from before this engine started, which an earlier engine has handled. */
  readonly asked: string | undefined;
  readonly log: Log;
  readonly teller: FaultReporter;
  /** A disk of this side cannot be read. */
  readonly onDiskFailed: (disk: string, message: string) => void;
  /** There is something to report. */
  readonly onNews: () => void;
};

export type VerificationMoment = {
  /** The state of the protocol machine. */
  readonly state: string;
  readonly replication: Replication | undefined;
  /** The protocol revision of the connection that carries the session; undefined if there is none. */
  readonly revision: number | undefined;
  /** The period of the schedule, such as 24h; undefined if there is no schedule. */
  readonly every: string | undefined;
};

type Kept = Omit<VerificationReport, "percent"> & {
  /** The time since which this side has been waiting for the guest's next slot. */
  readonly sinceMs: number;
  /** The verification under way, so that the next engine can report it if this one ends first. */
  readonly underWay?: { readonly asked?: string | undefined } | undefined;
};

/** Delay of the schedule after a verification that did not finish. */
const REST_MS = 60_000;

export class VerificationWatch {
  readonly #options: VerificationWatchOptions;
  readonly #path: string;
  #kept: Kept;
  #heard: string | undefined;
  #asked: string | undefined;
  #running: Verification | undefined;
  #runsFor: string | undefined;
  #notBeforeMs = 0;
  /** When a stored time from the future was first noticed. It replaces that time, so the next slot is not skipped. */
  #futureSeenAtMs = Infinity;

  constructor(options: VerificationWatchOptions) {
    this.#options = options;
    this.#heard = options.asked;
    this.#path = join(options.runDirectory, VERIFICATION_FILE);
    this.#kept = readKept(this.#path) ?? { sinceMs: Date.now() };
    const { underWay } = this.#kept;
    if (underWay !== undefined) {
      this.#refuse("the engine was restarted meanwhile: try again", underWay.asked);
    }
  }

  /** Undefined if there is nothing to report. */
  get report(): VerificationReport | undefined {
    const { last, refusal } = this.#kept;
    const percent = this.#running?.percent ?? null;
    return percent === null && last === undefined && refusal === undefined ? undefined : { percent, last, refusal };
  }

  /**
   * Receives a user's request for a verification. Both sides get it, and the side that runs the guest carries it out.
   */
  hear(word: string | undefined, isStandby: boolean): void {
    if (word === undefined || word === this.#heard) {
      return;
    }
    this.#heard = word;
    if (isStandby) {
      return;
    }
    if (this.#running !== undefined && this.#runsFor === undefined) {
      this.#runsFor = word; // The scheduled verification under way serves the request.
    } else {
      this.#asked = word;
    }
  }

  /** To be called every second. */
  look(moment: VerificationMoment): void {
    if (this.#running !== undefined) {
      return;
    }
    const asked = this.#asked;
    if (asked === undefined && !this.#isDue(moment)) {
      return;
    }
    const obstacle = sayObstacle(moment, this.#options.peerNode);
    if (obstacle === undefined && moment.replication !== undefined) {
      this.#asked = undefined;
      void this.#run(moment.replication, asked);
    } else if (asked !== undefined) {
      this.#asked = undefined;
      this.#refuse(obstacle ?? "there is no session with the standby: try again", asked);
    }
  }

  #isDue({ every }: VerificationMoment): boolean {
    const nowMs = Date.now();
    const storedMs = Date.parse(this.#kept.last?.at ?? "") || this.#kept.sinceMs;
    this.#futureSeenAtMs = storedMs > nowMs ? Math.min(this.#futureSeenAtMs, nowMs) : Infinity;
    const lastAtMs = Math.min(storedMs, this.#futureSeenAtMs);
    return performance.now() >= this.#notBeforeMs && isVerificationDue(this.#options.guest, every, { lastAtMs, nowMs });
  }

  async #run(replication: Replication, asked: string | undefined): Promise<void> {
    const { log, onNews } = this.#options;
    const startedAtMs = performance.now();
    const running = replication.verify();
    this.#running = running;
    this.#runsFor = asked;
    this.#keep({ ...this.#kept, underWay: { asked } });
    onNews();
    try {
      const verified = await running.run();
      this.#tellFaults(verified, true);
      this.#conclude(verified);
      const seconds = Math.round(performance.now() - startedAtMs) / 1000;
      log.info({ ...this.#kept.last, seconds }, "the standby was compared with the primary");
    } catch (error) {
      this.#tellFaults(running.found, false);
      this.#whenEnded(error, running.percent);
    } finally {
      this.#running = undefined;
      onNews();
    }
  }

  #conclude({ epoch, comparedBytes, areas }: Verified): void {
    const sum = (field: "differingBytes" | "leftBytes" | "unknownBytes"): number =>
      areas.reduce((total, area) => total + area[field], 0);
    const last: VerificationOutcome = {
      at: new Date().toISOString(),
      epoch,
      comparedBytes,
      differingBytes: sum("differingBytes"),
      leftBytes: sum("leftBytes"),
      unknownBytes: sum("unknownBytes"),
      ...(this.#runsFor === undefined ? {} : { asked: this.#runsFor }),
    };
    this.#keep({ sinceMs: this.#kept.sinceMs, last });
  }

  #whenEnded(error: unknown, percent: number): void {
    const why = error instanceof Error ? error.message : String(error);
    if (error instanceof DiskReadFailure) {
      this.#options.onDiskFailed(error.detail.disk, why);
    }
    this.#notBeforeMs = performance.now() + REST_MS;
    this.#refuse(`it ended at ${percent} %: ${why}`, this.#runsFor);
  }

  #refuse(message: string, asked: string | undefined): void {
    this.#options.log.warn({ asked, reason: message }, "the standby was not compared with the primary");
    const refusal = { at: new Date().toISOString(), message, ...(asked === undefined ? {} : { asked }) };
    this.#keep({ ...this.#kept, refusal, underWay: undefined });
  }

  /** Reports differences as faults of the standby's node, because the guest runs on this side's data. */
  #tellFaults({ areas, epoch }: Verified, isWhole: boolean): void {
    const { teller, peerNode } = this.#options;
    for (const { component, differingBytes, leftBytes } of areas) {
      const fault = { component, code: "StandbyDiffers", node: peerNode } as const;
      if (differingBytes > 0) {
        teller.tell({ ...fault, message: sayDifference(component, { differingBytes, leftBytes, epoch }) });
      }
      if (isWhole && leftBytes === 0) {
        teller.tellRepaired(fault);
      }
    }
  }

  /** Saves the state. A failure is only logged, because only the next engine needs the file. */
  #keep(kept: Kept): void {
    this.#kept = kept;
    try {
      replaceFileSync(this.#path, JSON.stringify(kept));
    } catch (error) {
      this.#options.log.error(
        { error, path: this.#path },
        "cannot save the verification state for the next engine: free some space in the run directory",
      );
    }
  }
}

/** Returns a user-facing reason why the standby cannot be compared now, if any. */
export function sayObstacle(
  { state, revision = 0 }: Pick<VerificationMoment, "state" | "revision">,
  peerNode: string,
): string | undefined {
  if (state !== "protected") {
    return `there is no standby in sync to compare (this replica is ${state}): try again once the VM is protected`;
  }
  return revision < VERIFICATION_REVISION
    ? `the engine on ${peerNode} is from an older release, which does not support verification: upgrade that node first`
    : undefined;
}

type FoundDifference = { readonly differingBytes: number; readonly leftBytes: number; readonly epoch: number };

function sayDifference(component: string, { differingBytes, leftBytes, epoch }: FoundDifference): string {
  const writeSize = (bytes: number): string =>
    component === "memory" ? `${bytes / PAGE_BYTES} pages of memory` : `${Math.ceil(bytes / 1024)} KiB of ${component}`;
  const rest = leftBytes === 0 ? "" : `; ${writeSize(leftBytes)} still differ after they were copied again`;
  return `${writeSize(differingBytes)} differed from the primary at checkpoint ${epoch}${rest}`;
}

function readKept(path: string): Kept | undefined {
  try {
    const kept = JSON.parse(readFileSync(path, "utf8")) as Partial<Kept> | null;
    return typeof kept?.sinceMs === "number" ? { ...kept, sinceMs: kept.sinceMs } : undefined;
  } catch {
    return undefined;
  }
}
