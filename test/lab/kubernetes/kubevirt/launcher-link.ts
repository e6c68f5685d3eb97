/**
 * Controller's connection to one virt-launcher: finds it, prepares its node, sends it the VMI and receives domain events.
 *
 * A missing launcher is polled for until {@link LauncherLink.stop}, because its node may have silently lost power.
 */
import { request } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../../src/lib/assert.ts";
import type { DomainReport } from "./domain-report.ts";
import { findLauncher, hasQemu, type LauncherProcess } from "./pod-processes.ts";
import { podPaths, type Vmi } from "./vmi.ts";

export type LauncherCommand = "pause" | "unpause" | "reset" | "freeze" | "unfreeze" | "shutdown" | "destroy";

export type LinkOptions = {
  readonly podUid: string;
  readonly readVmi: () => Vmi | undefined;
  /** Before the first sync of every launcher found. */
  readonly prepare: (vmi: Vmi, launcher: LauncherProcess) => Promise<void>;
  /** Before every sync. */
  readonly attachVolumes: (vmi: Vmi, launcher: LauncherProcess) => Promise<void>;
  readonly onChange: () => void;
};

const retryMs = 250;
/** Backoff for a launcher that stays missing (its node is off), because each poll scans all processes. */
const lostRetryMs = 2_000;
const lostRounds = 200;
/** The delay after a failed sync doubles each time, as in virt-handler's work queue. */
const syncBackoff = { minMs: 5, maxMs: 1_000_000 };

/** virt-handler sees a VMI only when it is Scheduled, so no domain starts before the API server reports the pod as running. */
const isHandedOver = (vmi: Vmi | undefined): vmi is Vmi =>
  vmi?.status?.phase !== undefined && !["Pending", "Scheduling"].includes(vmi.status.phase);

export class LauncherLink {
  readonly #options: LinkOptions;
  #report: DomainReport | undefined;
  #error: string | undefined;
  #socketPath: string | undefined;
  #launcher: LauncherProcess | undefined;
  #isStopped = false;
  #isSyncing = false;
  #hasFoundQemu = false;
  #mustSync = false;
  #syncDelayMs = syncBackoff.minMs;

  constructor(options: LinkOptions) {
    this.#options = options;
    void this.#watch();
  }

  /** The last report, even if the launcher is gone. */
  get report(): DomainReport | undefined {
    return this.#report;
  }

  get error(): string | undefined {
    return this.#error;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reconciles like virt-handler. A request during a sync triggers one more. */
  sync(): void {
    this.#mustSync = true;
    if (!this.#isSyncing && this.#socketPath !== undefined) {
      this.#isSyncing = true;
      void this.#syncUntilDone().finally(() => (this.#isSyncing = false));
    }
  }

  async send(command: LauncherCommand): Promise<void> {
    if (this.#socketPath === undefined) {
      throw new Error("virt-launcher cannot be reached");
    }
    await post(this.#socketPath, `/${command}`, "");
  }

  async #watch(): Promise<void> {
    let missedCount = 0;
    while (!this.#isStopped && this.#report?.state !== "ended") {
      const launcher = findLauncher(this.#options.podUid);
      if (launcher === undefined) {
        missedCount += 1;
        await sleep(missedCount < lostRounds ? retryMs : lostRetryMs);
      } else {
        missedCount = 0;
        await this.#serve(launcher).catch((cause: unknown) => {
          this.#setError(cause instanceof Error ? cause.message : String(cause));
        });
        this.#socketPath = undefined;
        await sleep(retryMs);
      }
    }
  }

  async #serve(launcher: LauncherProcess): Promise<void> {
    const socketPath = `/proc/${launcher.pid}/root${podPaths.controllerSocket}`;
    const vmi = this.#options.readVmi();
    if (vmi === undefined) {
      return;
    }
    await this.#options.prepare(vmi, launcher);
    this.#launcher = launcher;
    await this.#readEvents(socketPath);
  }

  /** Reads events until the launcher exits. */
  #readEvents(socketPath: string): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        resolve();
      };
      const sent = request({ socketPath, path: "/events" }, (response) => {
        this.#socketPath = socketPath;
        response.on("error", end).on("close", end);
        const lines = createInterface(response).on("line", (line) => {
          this.#onReport(JSON.parse(line) as DomainReport);
        });
        lines.on("error", end);
      });
      sent.on("error", end).end();
    });
  }

  #onReport(report: DomainReport): void {
    if (!this.#hasFoundQemu && ["running", "paused"].includes(report.state)) {
      // virt-handler needs the process to set its limits and CPU affinity.
      this.#hasFoundQemu = hasQemu(present(this.#launcher, "the launcher whose events are read"));
      if (!this.#hasFoundQemu) {
        this.#setError("no QEMU process found among the children of virt-launcher-monitor");
        return;
      }
    }
    this.#report = report;
    this.#options.onChange();
    this.sync();
  }

  async #syncUntilDone(): Promise<void> {
    while (this.#mustSync && !this.#isStopped) {
      this.#mustSync = false;
      const vmi = this.#options.readVmi();
      if (!isHandedOver(vmi) || this.#socketPath === undefined || this.#report?.state === "ended") {
        return;
      }
      await this.#syncOnce(vmi, this.#socketPath).then(
        () => {
          this.#syncDelayMs = syncBackoff.minMs;
          this.#setError(undefined);
        },
        async (cause: unknown) => {
          this.#setError(cause instanceof Error ? cause.message : String(cause));
          await sleep(this.#syncDelayMs, undefined, { ref: false });
          this.#syncDelayMs = Math.min(this.#syncDelayMs * 2, syncBackoff.maxMs);
          this.#mustSync = true;
        },
      );
    }
  }

  async #syncOnce(vmi: Vmi, socketPath: string): Promise<void> {
    await this.#options.attachVolumes(vmi, present(this.#launcher, "the launcher whose events are read"));
    await post(socketPath, "/sync", JSON.stringify(vmi));
  }

  #setError(error: string | undefined): void {
    if (error !== this.#error) {
      this.#error = error;
      this.#options.onChange();
    }
  }
}

function post(socketPath: string, path: string, body: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const sent = request({ socketPath, path, method: "POST" }, (response) => {
      let responseBody = "";
      response.setEncoding("utf8").on("data", (part: string) => (responseBody += part));
      response.on("error", reject).on("end", () => {
        if (response.statusCode === 200) {
          resolve();
        } else {
          reject(new Error(responseBody));
        }
      });
    });
    sent.on("error", reject).end(body);
  });
}
