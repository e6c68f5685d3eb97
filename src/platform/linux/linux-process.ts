/**
 * Process inspection and signalling, safe against PID reuse.
 *
 * A process is identified by its PID, its start time (field 22 of /proc/PID/stat, in clock ticks since boot) and the
 * boot id. The identity is checked again immediately before each signal.
 *
 * Orphans, which the agent did not record before it died, are found by a marker in /proc/PID/environ, readable from exec on.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Log } from "../telemetry/log.ts";
import { monotonicMs } from "../telemetry/clock.ts";

export type ProcessIdentity = {
  readonly pid: number;
  /** Decimal text, because it may exceed 2^53. */
  readonly startTime: string;
};

/** Returns the id of this host's current boot. */
export function readBootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

/** Undefined if the process does not exist or is a zombie, which holds no resources. */
export function readIdentity(pid: number): ProcessIdentity | undefined {
  const fields = readStat(pid);
  const [state, startTime] = [fields?.[0], fields?.[19]];
  if (state === undefined || startTime === undefined || state === "X" || (state === "Z" && !hasMoreThreads(pid))) {
    return undefined;
  }
  return { pid, startTime };
}

/**
 * The state of a process is that of its first thread. Its files and taps stay open while any other thread is left, even
 * one that is exiting.
 */
function hasMoreThreads(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).length > 1;
  } catch {
    return false;
  }
}

/** The session id, which is the PID of the session leader. */
export function readSession(pid: number): number | undefined {
  const session = readStat(pid)?.[3];
  return session === undefined ? undefined : Number(session);
}

export type ProcessUsage = { readonly residentBytes: number; readonly cpuSeconds: number };

const PAGE_BYTES = 4096;
/** USER_HZ on every supported architecture. */
const TICKS_PER_SECOND = 100;

export function readUsage(pid: number): ProcessUsage | undefined {
  const fields = readStat(pid);
  if (fields === undefined) {
    return undefined;
  }
  const ticks = Number(fields[11]) + Number(fields[12]);
  return { residentBytes: Number(fields[21]) * PAGE_BYTES, cpuSeconds: ticks / TICKS_PER_SECOND };
}

function readStat(pid: number): readonly string[] | undefined {
  const stat = readProcText(`/proc/${pid}/stat`);
  return stat === undefined ? undefined : splitStat(stat);
}

/** The fields of /proc/PID/stat from the third one on: the state is number 0 here. */
export function splitStat(stat: string): readonly string[] {
  // The second field is the command in brackets and may itself hold brackets and spaces; the rest starts after the last.
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}

export function isAlive({ pid, startTime }: ProcessIdentity): boolean {
  return readIdentity(pid)?.startTime === startTime;
}

export type MarkedProcess = { readonly identity: ProcessIdentity; readonly environment: readonly string[] };

/** All PIDs. */
export function listProcesses(): readonly number[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .map(Number);
}

/** Entries of the form NAME=value, as they were at exec; undefined when they cannot be read. */
export function readEnvironment(pid: number): readonly string[] | undefined {
  return readProcText(`/proc/${pid}/environ`)?.split("\0");
}

/** Every running process whose environment (entries of the form NAME=value) matches. */
export function listEnvironments(matches: (environment: readonly string[]) => boolean): readonly MarkedProcess[] {
  return listProcesses().flatMap((pid) => {
    const environment = readEnvironment(pid);
    if (environment === undefined || !matches(environment)) {
      return [];
    }
    const identity = readIdentity(pid);
    return identity === undefined ? [] : [{ identity, environment }];
  });
}

/** The file system UID and GID of a process. */
export function readUser(pid: number): { readonly uid: number; readonly gid: number } | undefined {
  const status = readProcText(`/proc/${pid}/status`) ?? "";
  const [uid, gid] = ["Uid", "Gid"].map(
    (name) => new RegExp(`^${name}:(?:\\s+\\d+){3}\\s+(\\d+)$`, "m").exec(status)?.[1],
  );
  return uid === undefined || gid === undefined ? undefined : { uid: Number(uid), gid: Number(gid) };
}

const POLL_MS_MIN = 1;
const POLL_MS_MAX = 50;
const WARN_AFTER_MS = 3_000;

/**
 * Sends SIGKILL and waits for the process to exit. There is no timeout, because a process that is stuck in the kernel
 * may still write to a disk.
 */
export async function killProcess(identity: ProcessIdentity, log: Log): Promise<void> {
  const since = monotonicMs();
  let warnAtMs = since + WARN_AFTER_MS;
  for (let pollMs = POLL_MS_MIN; isAlive(identity); pollMs = Math.min(POLL_MS_MAX, pollMs * 2)) {
    sendKill(identity);
    await sleep(pollMs);
    if (monotonicMs() >= warnAtMs) {
      warnAtMs = Infinity;
      log.error({ pid: identity.pid }, "process survives SIGKILL and is stuck in the kernel; check its storage");
    }
  }
}

/** Kills every process that has one of `markers` in its environment, with this run directory or a subdirectory as its value. */
export async function killMarked(
  markers: readonly string[],
  runDirectory: string,
  log: Log,
  isOwn: (pid: number) => boolean = () => false,
): Promise<void> {
  const findMarker = (environment: readonly string[]): string | undefined =>
    markers.find((marker) =>
      environment.some(
        (entry) => entry === `${marker}=${runDirectory}` || entry.startsWith(`${marker}=${runDirectory}/`),
      ),
    );
  const marked = listEnvironments((each) => findMarker(each) !== undefined);
  for (const { identity, environment } of marked.filter((each) => !isOwn(each.identity.pid))) {
    log.warn({ pid: identity.pid, marker: findMarker(environment) }, "killing a process that outlived its agent");
    await killProcess(identity, log);
  }
}

function sendKill({ pid }: ProcessIdentity): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") {
      throw error;
    }
  }
}

/** Undefined if the process has exited or the file is unreadable. */
export function readProcText(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
}

/** True if any thread is runnable or waiting for I/O. False for a process that has exited. */
export function hasBusyThread(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).some((thread) =>
      /\) [RD] [^)]*$/.test(readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8")),
    );
  } catch {
    return false;
  }
}

/** Whether a signal has stopped every thread of the process. A process that is gone is not frozen. */
export function isFrozen(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).every((thread) => {
      const stat = readProcText(`/proc/${pid}/task/${thread}/stat`);
      return stat === undefined || splitStat(stat)[0] === "T";
    });
  } catch {
    return false;
  }
}

/** The text of a link in /proc, such as a process's executable or one of its descriptors; undefined if it is gone. */
export function readLink(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}

/** Finds the pod's uid in /proc/PID/cgroup: /…/podUID/CONTAINER with cgroupfs, /…-podUID.slice/… with systemd (_ for -). */
export function parsePodUid(cgroups: string): string | undefined {
  const match = /pod([0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12})(?:\.slice)?\//.exec(cgroups);
  return match?.[1]?.replaceAll("_", "-");
}
