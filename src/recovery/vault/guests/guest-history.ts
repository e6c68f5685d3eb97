/**
 * History of a guest, for reports: `events.jsonl` has a line for each test, start and restore, `days.json` the daily point ages,
 * and `tests/` the evidence of each test. It is retained for longer than the points themselves.
 */
import { appendFile, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { type AgeSample, addAgeSample, type RpoDays } from "./rpo-days.ts";
import type { BootVerdict } from "../machine/boot-verdict.ts";
import { writeDurably } from "../store/durable-files.ts";

export type TestEvent = BootVerdict & {
  readonly tag: "tested";
  readonly at: string;
  readonly point: number;
  readonly pointAt: string;
  readonly durationSeconds: number;
  /** A directory with the console's last lines and a screenshot, or the ProtectedVM of a test in a cluster. */
  readonly evidence: string;
  /** Set if this point was tested because a later one does not start. */
  readonly isSearch?: true;
};
export type HistoryEvent =
  | TestEvent
  | {
      readonly tag: "started";
      readonly at: string;
      readonly by: string;
      readonly reason: string;
      readonly generation: number;
      /** The point that the guest was started from; null if it was started on another host. */
      readonly point: number | null;
    }
  | { readonly tag: "stopped" | "givenBack"; readonly at: string; readonly by: string }
  /** `by` is absent unless the site's operator has named the requester. */
  | { readonly tag: "restoreGranted"; readonly at: string; readonly by?: string | undefined; readonly point: number }
  | PlannedMove;

/** A planned move to the vault, or a failback from it. */
export type PlannedMove = {
  /** `moved`: to this host. `returned`: failback to its source site. */
  readonly tag: "moved" | "returned";
  readonly at: string;
  readonly by: string;
  readonly reason: string;
  readonly point: number;
  /** The guest's downtime. */
  readonly durationSeconds: number;
  /** Bytes transferred during the downtime. */
  readonly bytes: number;
};

const DAYS_FILE = "days.json";
const EVENTS_FILE = "events.jsonl";
const TESTS_DIRECTORY = "tests";
const EVENTS_MAX = 10_000;
const TESTS_MAX = 400;

export class GuestHistory {
  readonly #directory: string;
  #days: RpoDays;
  #writtenDays: RpoDays;
  #events: readonly HistoryEvent[];
  readonly #saves = new SerialQueue();

  private constructor(directory: string, days: RpoDays, events: readonly HistoryEvent[]) {
    this.#directory = directory;
    this.#days = days;
    this.#writtenDays = days;
    this.#events = events;
  }

  /** A file that cannot be read counts as empty, which affects only the report. */
  static async load(directory: string): Promise<GuestHistory> {
    const [days, events] = await Promise.all(
      [DAYS_FILE, EVENTS_FILE].map((file) => readFile(join(directory, file), "utf8").catch(() => "")),
    );
    const lines = (events ?? "").split("\n").flatMap((line) => parseJson(line) ?? []);
    return new GuestHistory(directory, (parseJson(days ?? "") ?? {}) as RpoDays, lines as HistoryEvent[]);
  }

  get days(): RpoDays {
    return this.#days;
  }

  /** The events, the oldest first. */
  get events(): readonly HistoryEvent[] {
    return this.#events;
  }

  get lastTest(): TestEvent | undefined {
    return this.#events.findLast((event) => event.tag === "tested" && event.isSearch !== true) as TestEvent | undefined;
  }

  recordAge(sample: AgeSample): void {
    this.#days = addAgeSample(this.#days, sample);
  }

  async add(event: HistoryEvent): Promise<void> {
    this.#events = [...this.#events, event].slice(-EVENTS_MAX);
    await appendFile(join(this.#directory, EVENTS_FILE), `${JSON.stringify(event)}\n`, { mode: 0o600, flush: true });
  }

  /** Stores a test's console output and screenshot, and returns their directory. */
  async saveEvidence(name: string, console: string, screenshot: Buffer | undefined): Promise<string> {
    const directory = join(this.#directory, TESTS_DIRECTORY);
    const evidenceDirectory = join(directory, name);
    await mkdir(evidenceDirectory, { recursive: true, mode: 0o700 });
    await writeFile(join(evidenceDirectory, "console.txt"), `${console}\n`, { mode: 0o600 });
    if (screenshot !== undefined) {
      await writeFile(join(evidenceDirectory, "screen.png"), screenshot, { mode: 0o600 });
    }
    for (const old of (await readdir(directory)).sort().slice(0, -TESTS_MAX)) {
      await rm(join(directory, old), { recursive: true, force: true });
    }
    return evidenceDirectory;
  }

  /** Called periodically and at shutdown. Data lost in a crash is a gap in the report. */
  save(): Promise<void> {
    return this.#saves.run(() => this.#write()); // A vault that stops may be in the middle of another save.
  }

  async #write(): Promise<void> {
    const days = this.#days;
    if (days !== this.#writtenDays) {
      await writeDurably(join(this.#directory, DAYS_FILE), `${JSON.stringify(days)}\n`);
      this.#writtenDays = days;
    }
  }
}

/** Undefined for a line that a power loss has truncated. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text) ?? undefined;
  } catch {
    return undefined;
  }
}
