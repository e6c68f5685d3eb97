/**
 * The QEMU of one guest: adopts the one that runs, and starts and kills on its engine's demand.
 *
 * Invariants:
 * - At most one QEMU of the guest at any time. They are started and killed in a queue, one thing at a time, and a demand of an
 *   engine that has ended meanwhile is dropped.
 * - A QEMU is started with the disks and arguments that its engine was given, whatever has been assigned since.
 * - A QEMU that waits for its state goes from one engine to the next, unless other disks or arguments are assigned by now.
 * - A wait for a QEMU that others start keeps nothing else waiting: it ends when its engine ends, or does not want it any more.
 */
import { mkdirSync } from "node:fs";
import { messageOf } from "../../lib/failure.ts";
import {
  type AgentMessage,
  type DiskAssignment,
  type FoundGuest,
  type GuestAssignment,
  type GuestShape,
  type QemuOrigin,
} from "../../replication/core/assignment.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { type GuestLauncher, type LaunchedGuest, LaunchFailure } from "./guest-launcher.ts";
import { killProcess } from "../../platform/linux/linux-process.ts";
import { readRunState } from "../../platform/qemu/qmp-query.ts";

export type GuestSupplyOptions = {
  readonly launcher: GuestLauncher;
  /** Returns the guest's assignment of the moment. */
  readonly assignment: () => GuestAssignment;
  readonly runDirectory: string;
  readonly log: Log;
  /** Called when a property of the supply has changed. */
  readonly onChanged: () => void;
  /** Called with a sentence for people when something failed. */
  readonly onTrouble: (trouble: string) => void;
};

/** What an engine asks for. */
export type GuestDemand = {
  readonly as: GuestShape;
  /** Whether a new QEMU is wanted even if one runs. */
  readonly fresh: boolean;
  /** False once the engine that asked has ended. */
  readonly isWanted: () => boolean;
  readonly answer: (message: Extract<AgentMessage, { readonly tag: "guestFound" | "guestFailed" }>) => void;
};

/** What a QEMU is started with. */
type Origin = { readonly qemu: QemuOrigin; readonly disks: readonly DiskAssignment[] };

/** The run state of a QEMU that has waited since it was started as a standby. */
const WAITING_STATE = "inmigrate";
const MONITOR_TIMEOUT_MS = 2_000;

export class GuestSupply {
  readonly #options: GuestSupplyOptions;
  #launched: LaunchedGuest | undefined;
  /** What the latest engine was given. */
  #pinned: Origin | undefined;
  #launching: AbortController | undefined;
  #awaited: GuestShape | undefined;
  /** The QEMU that was killed because somebody asked for that. */
  #failedPid: number | undefined;
  #queue: Promise<void> = Promise.resolve();

  constructor(options: GuestSupplyOptions) {
    this.#options = options;
  }

  /** The QEMU that runs, if any. */
  get found(): FoundGuest | undefined {
    return this.#launched?.found;
  }

  /** What the QEMU that runs was started with, or the next one will be: an engine must not know other disks than its QEMU has. */
  get origin(): Origin {
    const { qemu, disks } = this.#launched ?? this.#pinned ?? this.#options.assignment();
    return { qemu, disks };
  }

  /** Returns the origin for a new engine, which holds for every QEMU that this engine asks for. */
  pinOrigin(): Origin {
    const { qemu, disks } = this.#launched ?? this.#options.assignment();
    this.#pinned = { qemu, disks };
    return this.#pinned;
  }

  /** Whether the assignment asks for another QEMU or other disks than the guest has. */
  get hasPendingChange(): boolean {
    return this.#launched !== undefined && this.#isOutdated(this.#launched);
  }

  /** Whether there is no QEMU, and only a new engine would get one with what is assigned now. */
  get needsNewEngine(): boolean {
    return this.#launched === undefined && this.#isOutdated(this.origin);
  }

  #isOutdated(origin: Origin): boolean {
    const { qemu, disks } = this.#options.assignment();
    return JSON.stringify([qemu, disks]) !== JSON.stringify([origin.qemu, origin.disks]);
  }

  /** The kind of QEMU that only others can start, for as long as it is waited for. */
  get awaited(): GuestShape | undefined {
    return this.#awaited;
  }

  /** Whether the guest has lost its QEMU because somebody asked for that, and has no other one yet. */
  get wasFailed(): boolean {
    return this.#failedPid !== undefined;
  }

  /** Resolves when all that was asked for so far is done. */
  get settled(): Promise<void> {
    return this.#queue;
  }

  /** Finds the QEMU that runs already. False while nobody can know: an engine that takes a guest for gone has its QEMU killed. */
  async adopt(): Promise<boolean> {
    const { launcher, assignment, runDirectory, log } = this.#options;
    let isKnown = false;
    await this.#enqueue(async () => {
      mkdirSync(runDirectory, { recursive: true, mode: 0o700 });
      this.#launched = await launcher.adopt(assignment());
      isKnown = true;
      if (this.#launched !== undefined) {
        log.info({ pid: this.#launched.found.pid }, "adopted a QEMU that runs already");
      }
    });
    return isKnown;
  }

  /**
   * To be called before an engine starts, which will take a QEMU that waits for as good as a new one. Where that would have other
   * disks or arguments it is killed. Resolves when all that was asked for before is done as well.
   */
  renewWaiting(): Promise<void> {
    return this.#enqueue(async () => {
      const { found } = this;
      if (found?.startedAs !== "standby" || !this.hasPendingChange) {
        return;
      }
      if ((await readRunState(found.qmpPath, MONITOR_TIMEOUT_MS)) === WAITING_STATE) {
        this.#options.log.info({ pid: found.pid }, "a QEMU that waits makes room for one with what is assigned now");
        this.#launched = undefined;
        await this.#options.launcher.kill(this.#options.assignment().guest);
      }
    });
  }

  /** Provides the QEMU that an engine asks for. It takes the place of one that is still being started. */
  provide(demand: GuestDemand): void {
    this.cancel();
    void this.#enqueue(() => this.#provide(demand));
  }

  /** Gives up the start of a QEMU that is under way. */
  cancel(): void {
    this.#launching?.abort();
  }

  /** Resolves when the guest has no QEMU; `onKilled` is called then with the pid of the one that it had, or 0. */
  kill(onKilled?: (pid: number) => void): Promise<void> {
    this.cancel();
    return this.#enqueue(async () => {
      const { pid = 0 } = this.found ?? {};
      this.#launched = undefined;
      await this.#options.launcher.kill(this.#options.assignment().guest);
      onKilled?.(pid);
    });
  }

  /** Kills the QEMU as a fault would: whatever follows is the engine's affair. False when there is none. */
  fail(): boolean {
    const { found } = this;
    if (found === undefined) {
      return false;
    }
    this.#failedPid = found.pid;
    void killProcess(found, this.#options.log);
    return true;
  }

  /** To be called when a QEMU was seen to die; returns whether it was this guest's. */
  noteDeath(pid: number): boolean {
    const isOurs = this.found?.pid === pid;
    this.#launched = isOurs ? undefined : this.#launched;
    return isOurs;
  }

  async #provide({ as, fresh, isWanted, answer }: GuestDemand): Promise<void> {
    if (!isWanted()) {
      return;
    }
    if (!fresh && this.#launched !== undefined) {
      answer({ tag: "guestFound", started: false, ...this.#launched.found });
      return;
    }
    const { launcher, assignment, log, onChanged } = this.#options;
    // QEMU gets the disks that this engine knows, not those of an assignment that came since.
    const wanted = { ...assignment(), ...this.origin };
    this.#launched = undefined;
    const launching = new AbortController();
    this.#launching = launching;
    const onWaiting = (): void => {
      if (this.#awaited !== as) {
        this.#awaited = as;
        onChanged();
      }
    };
    try {
      this.#launched = await launcher.start(wanted, as, {
        signal: launching.signal,
        onWaiting,
        readLauncherPods: () => assignment().launcherPods,
      });
      this.#failedPid = undefined;
      const { found } = this.#launched;
      log.info({ pid: found.pid, as }, "a QEMU is there");
      answer({ tag: "guestFound", started: true, ...found });
    } catch (error) {
      this.#whenNotStarted(error, answer);
    } finally {
      this.#launching = undefined;
      this.#awaited = undefined;
      onChanged();
    }
  }

  /** Tells the engine that its QEMU was not started, unless the start was cancelled: then nobody waits for it. */
  #whenNotStarted(error: unknown, answer: GuestDemand["answer"]): void {
    if (error instanceof LaunchFailure && error.detail.code === "StartCancelled") {
      return;
    }
    const message = this.#noteTrouble(error, "cannot start a QEMU");
    answer({ tag: "guestFailed", message });
  }

  /** Runs after everything that was put into the queue before. A failure is told: the queue goes on. */
  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#queue = this.#queue.then(work).catch((error: unknown) => {
      this.#noteTrouble(error, "cannot carry out what the engine needs");
    });
    return this.#queue;
  }

  #noteTrouble(error: unknown, says: string): string {
    const trouble = messageOf(error);
    this.#options.onTrouble(trouble);
    this.#options.log.error({ error }, says);
    return trouble;
  }
}
