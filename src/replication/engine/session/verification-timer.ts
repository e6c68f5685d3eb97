/**
 * Verification timer: follows a guest's schedule (verification-schedule.ts) on one side. The time of the last
 * verification is stored in the node's state directory, so that a slot that passes during a reboot is not lost.
 */
import { readFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { DailyWindow } from "../../../lib/daily-window.ts";
import { replaceFile } from "../../../platform/linux/atomic-file.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import { isVerificationDue } from "./verification-schedule.ts";

export type VerificationTimerOptions = Pick<EngineConfig, "guest" | "node" | "stateDirectory"> & { readonly log: Log };

export class VerificationTimer {
  readonly #options: VerificationTimerOptions;
  readonly #path: string;
  #lastAtMs: number;
  #storedAtMs: number | undefined;
  #inSyncSinceMs = Date.now();
  #saving: Promise<void> = Promise.resolve();

  /** `verifiedAtMs` is the end of the last verification, if the run directory has one. */
  constructor(options: VerificationTimerOptions, verifiedAtMs: number | undefined) {
    this.#options = options;
    this.#path = join(options.stateDirectory, "verifications", `${options.guest}@${options.node}.json`);
    this.#storedAtMs = readTime(this.#path);
    this.#lastAtMs = Math.max(this.#storedAtMs ?? 0, verifiedAtMs ?? 0) || Date.now();
  }

  /** Resolves when the file is up to date, or could not be written. */
  get saved(): Promise<void> {
    return this.#saving;
  }

  /** To be called every second. Returns true if a verification is due. */
  tick(every: string | undefined, isInSync: boolean, window?: DailyWindow): boolean {
    const nowMs = Date.now();
    // A time in the future, from a clock that was ahead, would make the guest skip its slots.
    this.#lastAtMs = Math.min(this.#lastAtMs, nowMs);
    this.#inSyncSinceMs = isInSync ? Math.min(this.#inSyncSinceMs, nowMs) : nowMs;
    if (every !== undefined && isInSync && this.#storedAtMs !== this.#lastAtMs) {
      this.#save();
    }
    const since = { lastAtMs: this.#lastAtMs, inSyncSinceMs: this.#inSyncSinceMs, nowMs };
    return isVerificationDue(this.#options.guest, every, since, window);
  }

  /** Records that the latest slot has been served. */
  reset(): void {
    this.#lastAtMs = Date.now();
    this.#save();
  }

  #save(): void {
    const text = JSON.stringify({ version: 1, lastAtMs: this.#lastAtMs });
    this.#storedAtMs = this.#lastAtMs;
    this.#saving = this.#saving.then(async () => {
      try {
        await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 });
        await replaceFile(this.#path, text);
      } catch (error) {
        this.#options.log.warn(
          { error, path: this.#path },
          "cannot save the verification schedule, so a reboot may skip one verification: make the path writable",
        );
      }
    });
  }
}

function readTime(path: string): number | undefined {
  try {
    const { lastAtMs } = JSON.parse(readFileSync(path, "utf8")) as Record<string, unknown>;
    return typeof lastAtMs === "number" ? lastAtMs : undefined;
  } catch {
    return undefined;
  }
}
