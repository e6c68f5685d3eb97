/**
 * A recording: what the prober and the agents reported while causes of slowness were injected, as gzipped JSON lines.
 *
 * The first line is the head. Rounds follow, one a second, or one in five seconds where nothing is injected. Three marks enclose
 * each run: `healthy` when its healthy time begins, `injected` when the cause is in force, and `over` when it is taken away.
 * A file can be read while it grows.
 */
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { constants, createGzip, gunzipSync } from "node:zlib";
import type { MonitoringSpec } from "../../../src/api/monitoring.ts";
import type { Layer } from "../../../src/api/monitoring-status.ts";
import type { NodeStats } from "../../../src/monitoring/api/node-stats.ts";
import type { MonitoringRound, Probed } from "../../../src/monitoring/core/slowdown/monitoring-round.ts";

export const MACHINES = ["quiet", "busy"] as const;
export type Machine = (typeof MACHINES)[number];

export const STRENGTHS = ["weak", "middle", "strong"] as const;
export type Strength = (typeof STRENGTHS)[number];

export type RecordedGuest = {
  readonly name: string;
  readonly mode: MonitoringRound["mode"];
  readonly spec: MonitoringSpec;
  /** The names of the guest's claims by the ids of its disks. */
  readonly volumes?: Readonly<Record<string, string>>;
};

export type RecordingHead = {
  readonly kind: "head";
  readonly machine: Machine;
  readonly guests: readonly RecordedGuest[];
};

export type GuestRound = {
  readonly probed: Probed;
  readonly isInSync: boolean;
  /** Latencies of the users' own requests that completed since the previous round. The product never sees these. */
  readonly usersMs: readonly number[];
};

export type RecordedRound = {
  readonly kind: "round";
  readonly atMs: number;
  /** By the names of the head's guests. */
  readonly guests: Readonly<Record<string, GuestRound>>;
  /** An agent that did not respond is left out. */
  readonly nodes: readonly NodeStats[];
};

export type Mark = {
  readonly kind: "mark";
  readonly atMs: number;
  readonly phase: "healthy" | "injected" | "over";
  /** The guest whose users the cause should affect. */
  readonly guest: string;
  readonly cause: string;
  readonly strength: Strength;
  readonly expected: Layer | "unknown";
};

export type RecordingEntry = RecordingHead | RecordedRound | Mark;

export type Recording = {
  readonly head: RecordingHead;
  /** In the order of their times. */
  readonly entries: readonly (RecordedRound | Mark)[];
};

/** Reads as far as the file has whole lines. Throws if it does not begin with a head. */
export function readRecording(path: string): Recording {
  const text = gunzipSync(readFileSync(path), { finishFlush: constants.Z_SYNC_FLUSH }).toString("utf8");
  const lines = text.split("\n").slice(0, -1);
  const [head, ...entries] = lines.map((line) => JSON.parse(line) as RecordingEntry);
  if (head?.kind !== "head") {
    throw new Error(`${path} is not a recording: its first line is not a head; make recordings writes one`);
  }
  return { head, entries: entries.filter((entry) => entry.kind !== "head") };
}

/** Writes a recording, and replaces the file if there is one. */
export class RecordingWriter {
  readonly #gzip = createGzip({ level: constants.Z_BEST_COMPRESSION });
  readonly #closed: Promise<void>;

  constructor(path: string, head: RecordingHead) {
    const file = openSync(path, "w");
    this.#gzip.on("data", (bytes: Buffer) => writeSync(file, bytes));
    this.#closed = new Promise((resolve) => this.#gzip.once("end", resolve)).then(() => {
      closeSync(file);
    });
    this.write(head);
    this.flush();
  }

  write(entry: RecordingEntry): void {
    this.#gzip.write(`${JSON.stringify(entry, roundNumber)}\n`);
  }

  /** Makes what was written readable. Each call costs about a hundred bytes of the file. */
  flush(): void {
    this.#gzip.flush(constants.Z_SYNC_FLUSH);
  }

  close(): Promise<void> {
    this.#gzip.end();
    return this.#closed;
  }
}

/** Digits that are only noise would be most of the file. */
function roundNumber(key: string, value: unknown): unknown {
  if (typeof value !== "number" || key === "cores") {
    return value;
  }
  return Number(value.toFixed(value < 100 ? 1 : 0));
}
