/**
 * Supervisor of a recovered guest on this host, until it is stopped or powers itself off. Its QEMU outlives the vault
 * process, which reattaches to it; one that died, as in a power loss, is restarted from the same disks.
 */
import { statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { isHostStopping, shutDownGuest } from "../../../platform/qemu/host-shutdown.ts";
import { connectWithRetry, type QmpClient } from "../../../platform/qemu/qmp-client.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { diskNodeOf, encodeDiskNode, MACHINE_FILES } from "./machine-arguments.ts";
import type { LoadedGuest } from "./memory-load.ts";
import {
  terminateRecoveryQemu,
  isQemuListening,
  launchQemu,
  type QemuLaunch,
  readRecoveryQemuLog,
} from "./qemu-process.ts";
import { shareWithQemu } from "./qemu-sandbox.ts";

export type GuestRunOptions = {
  /** Supplies QEMU's arguments. It is called at each start, because the configuration may have changed. */
  readonly prepare: () => Promise<QemuLaunch>;
  readonly directory: string;
  readonly consoleLog: string;
  readonly log: Log;
  /** Called when the guest has powered itself off. */
  readonly onPoweredOff: () => void;
};

export type GuestRunState = { readonly isRunning: boolean; readonly problem?: string | undefined };

const ATTACH_TIMEOUT_MS = 10_000;
const RESTART_MS = 5_000;
const RESTART_MS_MAX = 60_000;
const POLL_INTERVAL_MS = 60_000;
const CONSOLE_BYTES_MAX = 16 * 1024 * 1024;
const STOP_POLL_MS = 500;

export class GuestRun {
  readonly #options: GuestRunOptions;
  readonly #detached = new AbortController();
  #qmp: QmpClient | undefined;
  #problem: string | undefined;
  #isOff = false;
  #supervising: Promise<void> = Promise.resolve();

  private constructor(options: GuestRunOptions) {
    this.#options = options;
  }

  /**
   * Launches QEMU paused, calls `beforeRun`, and runs the guest when that resolves. So a launch failure is known before
   * the start is announced. With `loaded`, QEMU is already launched and the guest resumes in it.
   */
  static async start(
    options: GuestRunOptions,
    beforeRun: () => Promise<void>,
    loaded?: LoadedGuest,
  ): Promise<GuestRun> {
    const run = new GuestRun(options);
    const qmp = loaded?.qmp ?? (await launchPaused(await options.prepare()));
    try {
      await beforeRun();
      await (loaded?.resume() ?? qmp.execute("cont", {}));
    } catch (error) {
      loaded?.release();
      await terminateRecoveryQemu(options.directory, qmp);
      throw error;
    }
    run.#supervising = run.#supervise(qmp);
    return run;
  }

  /** Launches QEMU and terminates it, to throw any launch error that {@link start} would throw. */
  static async dryRun({ prepare, directory }: GuestRunOptions): Promise<void> {
    await terminateRecoveryQemu(directory, await launchPaused(await prepare()));
  }

  /** Finds or restarts a guest that was running when the vault process exited. */
  static resume(options: GuestRunOptions): GuestRun {
    const run = new GuestRun(options);
    run.#supervising = run.#supervise(undefined);
    return run;
  }

  get state(): GuestRunState {
    return { isRunning: this.#qmp?.isOpen === true, problem: this.#problem };
  }

  /**
   * Switches all disks at one instant to these files, one for each disk, which are backed by the current ones. Rejects if
   * the switch fails.
   */
  async snapshotDisks(paths: readonly string[], isEncrypted: boolean): Promise<void> {
    const qmp = this.#qmp;
    if (qmp === undefined) {
      throw new Error("the VM is not running");
    }
    for (const [index, path] of paths.entries()) {
      await shareWithQemu(path);
      await qmp.execute("blockdev-add", {
        ...encodeDiskNode(`${diskNodeOf(index)}-next`, path, isEncrypted),
        backing: null,
      });
    }
    const actions = paths.map((_, index) => {
      const node = diskNodeOf(index);
      return { type: "blockdev-snapshot" as const, data: { node, overlay: `${node}-next` } };
    });
    await qmp.execute("transaction", { actions });
  }

  /**
   * Presses the power button, and returns false if the guest still runs after `timeoutMs`. If forced, or if there is
   * no open monitor, it terminates QEMU instead.
   */
  async stop(isForced: boolean, timeoutMs: number): Promise<boolean> {
    if (isForced || this.#qmp?.isOpen !== true) {
      this.#detached.abort();
      await this.#supervising; // It may be starting QEMU right now.
      await terminateRecoveryQemu(this.#options.directory, this.#qmp);
      return true;
    }
    await this.#qmp.execute("system_powerdown", {});
    const deadlineMs = performance.now() + timeoutMs;
    while (!this.#isOff && performance.now() < deadlineMs) {
      await sleep(STOP_POLL_MS, this.#detached.signal);
    }
    return this.#isOff;
  }

  /** The guest keeps running without this process. If the host is stopping, it shuts down, and boots again with the host. */
  async detach(): Promise<void> {
    this.#detached.abort();
    await this.#supervising;
    this.#qmp?.close();
    if (await isHostStopping()) {
      await shutDownGuest(join(this.#options.directory, MACHINE_FILES.monitor), this.#options.log);
    }
  }

  async #supervise(started: QmpClient | undefined): Promise<void> {
    const { directory, log, onPoweredOff } = this.#options;
    let qmp = started;
    for (let waitMs = RESTART_MS; !this.#isDetached(); waitMs = Math.min(RESTART_MS_MAX, waitMs * 2)) {
      const startedMs = performance.now();
      try {
        qmp ??= await this.#findOrLaunch();
        this.#qmp = qmp;
        this.#problem = undefined;
        if (await this.#watch(qmp)) {
          await terminateRecoveryQemu(directory, qmp);
          this.#isOff = true;
          log.warn({}, "the recovered VM powered itself off");
          onPoweredOff();
          return;
        }
        if (this.#isDetached()) {
          return;
        }
        this.#problem = `QEMU exited: ${readRecoveryQemuLog(directory)}`;
      } catch (error) {
        this.#problem = error instanceof Error ? error.message : String(error);
      }
      qmp = undefined;
      // A QEMU that ran for a long time did not fail at its start, so the backoff is reset.
      waitMs = performance.now() - startedMs > RESTART_MS_MAX * 10 ? RESTART_MS : waitMs;
      if (!this.#isDetached()) {
        log.error({ problem: this.#problem, againInMs: waitMs }, "the recovered VM is not running; restarting it");
        await sleep(waitMs, this.#detached.signal);
      }
    }
  }

  #isDetached(): boolean {
    return this.#detached.signal.aborted;
  }

  async #findOrLaunch(): Promise<QmpClient> {
    const { directory, prepare } = this.#options;
    const isRunning = await isQemuListening(directory);
    this.#detached.signal.throwIfAborted();
    const monitor = join(directory, MACHINE_FILES.monitor);
    const qmp = isRunning
      ? await connectWithRetry(monitor, { withinMs: ATTACH_TIMEOUT_MS })
      : await launchPaused(await prepare());
    const { status } = await qmp.execute("query-status", {});
    if (status === "prelaunch" || status === "paused") {
      await qmp.execute("cont", {});
    }
    return qmp;
  }

  /** True when the guest has powered itself off, false when its QEMU has exited or this process detaches. */
  async #watch(qmp: QmpClient): Promise<boolean> {
    const { promise: isOff, resolve } = Promise.withResolvers<boolean>();
    const onDetach = (): void => resolve(false);
    this.#detached.signal.addEventListener("abort", onDetach);
    const unsubscribe = qmp.onEvent(({ event }) => {
      if (event === "SHUTDOWN") {
        resolve(true);
      }
    });
    const timer = setInterval(() => {
      this.#truncateConsoleLog();
      void this.#resumeAfterIoError(qmp);
    }, POLL_INTERVAL_MS);
    try {
      const { status } = await qmp.execute("query-status", {});
      return (
        status === "shutdown" || (!this.#isDetached() && (await Promise.race([isOff, qmp.closed.then(() => false)])))
      );
    } finally {
      clearInterval(timer);
      this.#detached.signal.removeEventListener("abort", onDetach);
      unsubscribe();
    }
  }

  /** QEMU stops a guest whose disk cannot be written, mostly because the volume is full. */
  async #resumeAfterIoError(qmp: QmpClient): Promise<void> {
    try {
      const { status } = await qmp.execute("query-status", {});
      this.#problem =
        status === "io-error" ? "the VM is paused because its disk cannot be written: free up space" : undefined;
      if (status === "io-error") {
        this.#options.log.error({}, this.#problem ?? "");
        await qmp.execute("cont", {});
      }
    } catch (error) {
      this.#options.log.debug({ error }, "cannot query the VM's status from QEMU");
    }
  }

  #truncateConsoleLog(): void {
    const { consoleLog, log } = this.#options;
    try {
      if (statSync(consoleLog).size > CONSOLE_BYTES_MAX) {
        truncateSync(consoleLog); // QEMU appends, and so continues at the new end.
      }
    } catch (error) {
      log.warn({ error }, "cannot truncate the VM's console log");
    }
  }
}

const launchPaused = (launch: QemuLaunch): Promise<QmpClient> =>
  launchQemu({ ...launch, args: [...launch.args, "-S"] });
