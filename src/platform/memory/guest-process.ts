/**
 * Handle for watching and signalling a QEMU process, safe against PID reuse.
 *
 * Signals use a pidfd, which also reports the exit to the event loop immediately, even for a process that is not our
 * child. The start time, stored in the state file, identifies the process across agent restarts.
 *
 * Exit is slow: the kernel frees guest memory (768 MiB: 80 to 190 ms on a busy host) before it closes sockets and
 * reports the exit. The last thread does that, and all others exit within 2 ms. So {@link GuestProcess.onDying} watches
 * two threads and then checks PF_EXITING. A standby can take over 100 ms earlier, without idle polling. Use {@link
 * GuestProcess.onDeath} to wait until the disks are unlocked and the PID is free.
 */
import { closeSync, openSync, readdirSync, readFileSync, readSync } from "node:fs";
import { constants } from "node:os";
import { Failure } from "../../lib/failure.ts";
import { check, openPidfd, openThreadPidfd, sendSignal, setpriority, watchReadable } from "./libc.ts";

export class GuestProcessFailure extends Failure<{ readonly code: "ProcessGone"; readonly pid: number }> {}

export interface GuestProcess {
  readonly pid: number;
  /** Ticks since boot, as text: (pid, startTime) identifies a process uniquely. */
  readonly startTime: string;
  readonly dead: boolean;
  /** Calls back once from the event loop after the exit, even if the process has already exited. */
  onDeath(callback: () => void): void;
  /** Calls back once when the process is exiting or has exited, and so will never run the VM again. */
  onDying(callback: () => void): void;
  /** Returns false if the process is already dead. */
  sendSignal(signal: "SIGKILL" | "SIGTERM" | "SIGSTOP" | "SIGCONT"): boolean;
  /** Stops watching. The process keeps running. */
  close(): void;
}

/** Opens process `pid`; with `startTime` only the one that was started then. Throws ProcessGone. */
export function openGuestProcess(pid: number, startTime?: string): GuestProcess {
  let pidfd: number;
  try {
    pidfd = openPidfd(pid);
  } catch (error) {
    throw guestGone(pid, error);
  }
  const found = readStartTime(pid);
  // Read after the pidfd was opened and checked to be alive: so the time is that of the process the pidfd names.
  if (found === undefined || (startTime !== undefined && startTime !== found) || sendSignal(pidfd, 0) !== 0) {
    closeSync(pidfd);
    throw guestGone(pid);
  }
  return new OpenProcess(pid, pidfd, found);
}

/** The start time of process `pid`, in ticks since boot; undefined when there is none or it is a zombie. */
export function readStartTime(pid: number): string | undefined {
  try {
    const fields = parseStat(readFileSync(`/proc/${pid}/stat`, "latin1"));
    return fields[0] === "Z" || fields[0] === "X" ? undefined : fields[19];
  } catch {
    return undefined;
  }
}

/** The fields of /proc/PID/stat from the state on: the name before may contain anything, so they are counted from its end. */
function parseStat(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}

export type Thread = { readonly tid: number; readonly name: string };

/** Threads of a process: QEMU calls its vCPUs "CPU n/TCG" or "CPU n/KVM" when started with -name debug-threads=on. */
export function listThreads(pid: number): readonly Thread[] {
  return readdirSync(`/proc/${pid}/task`).map((tid) => {
    const name = readFileSync(`/proc/${pid}/task/${tid}/comm`, "utf8").trim();
    return { tid: Number(tid), name };
  });
}

/** Translates a thread id from the process's PID namespace to ours. */
export function findThread(pid: number, innerTid: number): number | undefined {
  return listThreads(pid).find(({ tid }) => readInnerTid(pid, tid) === innerTid)?.tid;
}

function readInnerTid(pid: number, tid: number): number {
  const status = readFileSync(`/proc/${pid}/task/${tid}/status`, "utf8");
  return Number(/^NSpid:.*?([0-9]+)$/m.exec(status)?.[1] ?? tid);
}

/** Sets a thread's nice value: -20 (highest priority) to 19. */
export function applyNice(tid: number, nice: number): void {
  const PRIO_PROCESS = 0;
  // SAFETY: integers only.
  check(setpriority(PRIO_PROCESS, tid, nice), "setpriority", "a raised priority needs root or CAP_SYS_NICE");
}

/** The exit polling interval on kernels without thread pidfds (before 6.9). */
const EXIT_POLL_MS = 25;
/** The polling interval after one thread has ended. The others follow soon, unless it ended on its own. */
const FAST_POLL_MS = 1;
const FAST_POLLS_MAX = 100;

class OpenProcess implements GuestProcess {
  readonly pid: number;
  readonly startTime: string;
  readonly #pidfd: number;
  readonly #callbacks: (() => void)[] = [];
  readonly #dyingCallbacks: (() => void)[] = [];
  readonly #statBytes = Buffer.alloc(1024);
  #statFd = -1;
  #dyingTimer: NodeJS.Timeout | undefined;
  #watcher: { close(): void; unref(): void } | undefined;
  #threads: readonly WatchedThread[] = [];
  #dead = false;
  #closed = false;

  constructor(pid: number, pidfd: number, startTime: string) {
    this.pid = pid;
    this.#pidfd = pidfd;
    this.startTime = startTime;
    this.#watcher = watchReadable(pidfd, () => this.#onExited());
    this.#watcher.unref();
  }

  get dead(): boolean {
    return this.#dead;
  }

  onDeath(callback: () => void): void {
    if (this.#dead) {
      setImmediate(callback);
      return;
    }
    this.#callbacks.push(callback);
  }

  onDying(callback: () => void): void {
    if (this.#dead || this.#closed) {
      this.onDeath(callback);
      return;
    }
    this.#dyingCallbacks.push(callback);
    if (this.#statFd < 0) {
      // One descriptor stays with this very process; a path could come to name another one.
      this.#statFd = openSync(`/proc/${this.pid}/stat`, "r");
      this.#waitForThreads();
    }
  }

  sendSignal(signal: "SIGKILL" | "SIGTERM" | "SIGSTOP" | "SIGCONT"): boolean {
    return !this.#closed && !this.#dead && sendSignal(this.#pidfd, constants.signals[signal]) === 0;
  }

  close(): void {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    this.#callbacks.length = 0;
    this.#dyingCallbacks.length = 0;
    this.#stopPolling();
    this.#watcher?.close();
    this.#watcher = undefined;
    closeSync(this.#pidfd);
  }

  #onExited(): void {
    this.#dead = true;
    this.#watcher?.close(); // A pidfd of a dead process stays readable for ever.
    this.#watcher = undefined;
    this.#onExiting();
    for (const callback of this.#callbacks.splice(0)) {
      callback();
    }
  }

  #onExiting(): void {
    this.#stopPolling();
    for (const callback of this.#dyingCallbacks.splice(0)) {
      callback();
    }
  }

  /** Waits for the end of the first thread, which is QEMU's main loop, or of the second, which lives just as long. */
  #waitForThreads(): void {
    const tids = readTids(this.pid);
    this.#threads = tids.slice(0, 2).flatMap((tid) => {
      const thread = watchThread(tid, () => this.#pollFast());
      return thread === undefined ? [] : [thread];
    });
    if (this.#threads.length < 2) {
      this.#pollEvery(EXIT_POLL_MS, Infinity);
    }
  }

  #pollFast(): void {
    this.#unwatchThreads();
    this.#pollEvery(FAST_POLL_MS, FAST_POLLS_MAX);
  }

  /** Polls for the exit every `ms`, at most `times` times, and then goes back to waiting for threads to end. */
  #pollEvery(ms: number, times: number): void {
    let left = times;
    clearInterval(this.#dyingTimer);
    this.#dyingTimer = setInterval(() => {
      left -= 1;
      if (this.#isExiting()) {
        this.#onExiting();
      } else if (left === 0) {
        clearInterval(this.#dyingTimer);
        this.#waitForThreads();
      }
    }, ms);
    this.#dyingTimer.unref();
  }

  #unwatchThreads(): void {
    for (const thread of this.#threads) {
      thread.close();
    }
    this.#threads = [];
  }

  #stopPolling(): void {
    clearInterval(this.#dyingTimer);
    this.#dyingTimer = undefined;
    this.#unwatchThreads();
    if (this.#statFd >= 0) {
      closeSync(this.#statFd);
      this.#statFd = -1;
    }
  }

  /** Reads the PF_EXITING flag of the first thread: QEMU's main loop, which never ends before the process does. */
  #isExiting(): boolean {
    const PF_EXITING = 4;
    try {
      const bytes = readSync(this.#statFd, this.#statBytes, 0, this.#statBytes.length, 0);
      return (Number(parseStat(this.#statBytes.toString("latin1", 0, bytes))[6]) & PF_EXITING) !== 0;
    } catch {
      return true; // No such process any more.
    }
  }
}

/** Returns the thread ids in the order in which the threads were started, or none if the process is gone. */
function readTids(pid: number): readonly number[] {
  try {
    return readdirSync(`/proc/${pid}/task`).map(Number);
  } catch {
    return [];
  }
}

type WatchedThread = { close(): void };

/** Calls `onEnded` once. Undefined when the thread cannot be watched. */
function watchThread(tid: number, onEnded: () => void): WatchedThread | undefined {
  const pidfd = openThreadPidfd(tid);
  if (pidfd === undefined) {
    return undefined;
  }
  const watcher = watchReadable(pidfd, onEnded);
  watcher.unref();
  return {
    close: () => {
      watcher.close();
      closeSync(pidfd);
    },
  };
}

function guestGone(pid: number, cause?: unknown): GuestProcessFailure {
  return new GuestProcessFailure({ code: "ProcessGone", pid }, `process ${pid} is gone: restart the VM`, {
    cause,
  });
}
