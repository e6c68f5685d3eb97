/**
 * Synchronous disk mirror: each guest write also reaches our NBD server before it completes.
 *
 * QEMU side: a node `twinrun-target-N` (NBD client), a job `twinrun-mirror-N` (blockdev-mirror sync=none
 * copy-mode=write-blocking) and its filter `twinrun-filter-N` above the disk. N is the disk's index in the list of disks,
 * because node names are limited to 31 characters.
 *
 * Contract:
 * - When start has resolved, every write the guest makes from then on, and each it made since start was called, is at the
 *   target when it completes. So none is in flight once QEMU has paused the VM.
 * - The filter of QEMU 7.2 to 10.0 drops the guest's trims, and cannot be reopened to pass them. The target accepts trims, because
 *   a filter that passes them would otherwise change the disk alone.
 * - Existing data is not copied. The engine does that, because it can skip identical blocks.
 * - A target that fails (an error, a closed connection) never fails a guest's write. The job is paused then, each further
 *   write reaches the disk only, and `ended` resolves; stop must still be called. After a disconnect QEMU first retries the
 *   target for `reconnectSeconds`; writes wait meanwhile.
 * - An unresponsive target blocks the guest's writes and, with them, QEMU's next stop and its main loop. Whoever
 *   serves the target closes the connection before it calls stop; a process that hangs has to be killed. `cut` breaks the
 *   connection from QEMU's end, out of band; that does not help when the socket's buffer is full, because QEMU then waits
 *   to write and does not see the hang-up of a unix socket (7.2 and 10.0).
 *
 * - A mirror whose process died stays in QEMU and connects again to whoever listens at its socket. The next process calls
 *   removeLeftoverMirrors before it listens there.
 *
 * Why the guest is stopped for a moment to end a mirror, and why a failed target pauses the job (on-target-error=stop) and
 * does not end it: QEMU 7.2 to 10.0 free the job's memory without waiting for guest writes that are still being mirrored,
 * which corrupts the heap ("corrupted double-linked list", in 1 of 3 cancels with writes in flight). Once all are drained,
 * as they are when the guest is stopped, the job may go.
 *
 * Why it is stopped for a moment to begin one, too, before QEMU 8.0: a disk with a thread of its own uses the job before that is set
 * up, and QEMU dies. The second `stop` drains the disks once more, for which the job must have come to its first pause, and by then
 * it is set up; when a mirror is stopped, the same drain waits for the job to finish.
 *
 * Why copy-mode alone is not trusted before READY: until then QEMU copies what was written while the job was set up in
 * the background, in any order with the guest's.
 */
import { Failure } from "../../lib/failure.ts";
import { firstWithin } from "../telemetry/sleep.ts";
import { sendOwnStop } from "./own-stops.ts";
import type { QmpClient, QmpOutcome } from "./qmp-client.ts";
import type { QmpRequest } from "./qmp-commands.ts";
import { ignoreRejection, QmpFailure } from "./qmp-failure.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

export type MirrorOptions = {
  /** The disk's node name, or the device name of a -drive. */
  readonly device: string;
  /** Its index in the list of disks. */
  readonly index: number;
  /** The unix socket of the NBD server. */
  readonly socketPath: string;
  readonly exportName?: string;
  /** The time that writes wait for a disconnected target before they go to the disk alone; 0 by default. */
  readonly reconnectSeconds?: number;
  /** True while the target delays its responses as backpressure. */
  readonly isTargetFull: () => boolean;
};
export type MirrorEnd = { readonly tag: "stopped" } | { readonly tag: "failed"; readonly reason: string };
export type MirrorFailureDetail =
  | { readonly code: "MirrorNotStarted"; readonly device: string; readonly reason: string }
  | { readonly code: "MirrorNotStopped"; readonly device: string; readonly reason: string };
export class MirrorFailure extends Failure<MirrorFailureDetail> {}

const JOB_PREFIX = "twinrun-mirror-";
const TARGET_PREFIX = "twinrun-target-";
const FILTER_PREFIX = "twinrun-filter-";
const START_TIMEOUT_MS = 5_000;
/** The longest that a full target keeps a guest stopped at the start of its mirror. */
const START_STOP_MS_MAX = 300;
const SAFE_START_MAJOR_MIN = 8;
/** The time that a cancelled job may wait for its target before the connection is yanked. */
const CANCEL_TIMEOUT_MS = 300;
const STOP_TIMEOUT_MS = 5_000;

export class DiskMirror {
  readonly index: number;
  readonly device: string;
  /** Resolves with the reason when mirroring ends. Never rejects. */
  readonly ended: Promise<MirrorEnd>;
  readonly #qmp: QmpClient;
  #isStopping = false;

  private constructor(qmp: QmpClient, options: MirrorOptions, ended: Promise<MirrorEnd>) {
    this.#qmp = qmp;
    this.index = options.index;
    this.device = options.device;
    this.ended = ended.then((end) => (this.#isStopping ? { tag: "stopped" } : end));
  }

  /** Starts mirroring; remains of an earlier mirror of the same disk are removed first. */
  static async start(qmp: QmpClient, options: MirrorOptions): Promise<DiskMirror> {
    const names = namesOf(options.index);
    await removeMirror(qmp, options.index);
    const events = watchJob(qmp, names.job);
    try {
      await qmp.execute("blockdev-add", {
        "node-name": names.target,
        driver: "nbd",
        discard: "unmap",
        server: { type: "unix", path: options.socketPath },
        ...omitUndefined({ export: options.exportName }),
        "reconnect-delay": options.reconnectSeconds ?? 0,
      });
      await startJob(qmp, options);
      await withTimeout(events.ready, START_TIMEOUT_MS, "blockdev-mirror");
      return new DiskMirror(qmp, options, events.ended);
    } catch (error) {
      events.cancel();
      await removeMirror(qmp, options.index).catch(() => undefined);
      const reason = error instanceof Error ? error.message : String(error);
      throw new MirrorFailure(
        { code: "MirrorNotStarted", device: options.device, reason },
        `disk ${options.device} is not mirrored to ${options.socketPath}: ${reason}`,
        { cause: error },
      );
    }
  }

  /** Ends the mirror and removes its nodes. `cut` breaks the connection first and does not wait for the target. */
  async stop(options: { readonly cut?: boolean } = {}): Promise<void> {
    this.#isStopping = true;
    if (options.cut === true) {
      await yankTarget(this.#qmp, this.index);
    }
    await removeMirror(this.#qmp, this.index);
  }
}

/** Removes whatever mirrors an earlier process of ours left in this QEMU; returns how many there were. */
export async function removeLeftoverMirrors(qmp: QmpClient): Promise<number> {
  const indexes = new Set<number>();
  for (const job of await qmp.execute("query-block-jobs", {})) {
    addIndex(indexes, job.device, JOB_PREFIX);
  }
  for (const node of await qmp.execute("query-named-block-nodes", { flat: true })) {
    addIndex(indexes, node["node-name"] ?? "", TARGET_PREFIX);
  }
  for (const index of indexes) {
    await removeMirror(qmp, index);
  }
  return indexes.size;
}

/** Returns the disk's index in the list of disks if `node` is a mirror's filter, and otherwise undefined. */
export function parseFilterIndex(node: string): number | undefined {
  return node.startsWith(FILTER_PREFIX) ? Number(node.slice(FILTER_PREFIX.length)) : undefined;
}

function addIndex(indexes: Set<number>, name: string, prefix: string): void {
  if (name.startsWith(prefix)) {
    indexes.add(Number(name.slice(prefix.length)));
  }
}

function namesOf(index: number): { readonly job: string; readonly target: string; readonly filter: string } {
  return { job: `${JOB_PREFIX}${index}`, target: `${TARGET_PREFIX}${index}`, filter: `${FILTER_PREFIX}${index}` };
}

/** Removes the job and then its node. The connection to an unresponsive target is yanked after a timeout. */
async function removeMirror(qmp: QmpClient, index: number): Promise<void> {
  const names = namesOf(index);
  const events = watchJob(qmp, names.job);
  try {
    if (await hasJob(qmp, names.job)) {
      const gone = Promise.all([cancelWhileStopped(qmp, names.job), events.gone]);
      gone.catch(() => undefined);
      await withTimeout(gone, CANCEL_TIMEOUT_MS, "block-job-cancel").catch(async () => {
        await yankTarget(qmp, index);
        await withTimeout(gone, STOP_TIMEOUT_MS, "block-job-cancel");
      });
    }
    if (await hasNode(qmp, names.target)) {
      await qmp.execute("blockdev-del", { "node-name": names.target });
    }
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new MirrorFailure(
      { code: "MirrorNotStopped", device: names.job, reason },
      `the mirror ${names.job} did not stop: ${reason}; the VM's writes may hang until QEMU is restarted`,
      { cause: error },
    );
  } finally {
    events.cancel();
  }
}

async function startJob(qmp: QmpClient, { index, device, isTargetFull }: MirrorOptions): Promise<void> {
  const names = namesOf(index);
  const args = {
    "job-id": names.job,
    device,
    target: names.target,
    sync: "none",
    "copy-mode": "write-blocking",
    "filter-node-name": names.filter,
    "on-target-error": "stop",
    "on-source-error": "stop",
  } as const;
  if (qmp.version.major >= SAFE_START_MAJOR_MIN) {
    await qmp.execute("blockdev-mirror", args);
    return;
  }
  const outcomes = sendWhileStopped(qmp, { command: "blockdev-mirror", args }, [STOP]);
  // If QEMU is only waiting for a CPU, a yank would lose the mirror without resuming the VM any sooner.
  while ((await firstWithin(START_STOP_MS_MAX, [outcomes.then(() => "answered")])) === undefined) {
    if (isTargetFull()) {
      await yankTarget(qmp, index);
      break;
    }
  }
  throwFailure(await outcomes);
}

/** Does not fail if the job has already gone by itself. */
async function cancelWhileStopped(qmp: QmpClient, job: string): Promise<void> {
  await sendWhileStopped(qmp, { command: "block-job-cancel", args: { device: job, force: true } }, [STOP, STOP]);
}

const STOP: QmpRequest = { command: "stop", args: {} };

/**
 * Sends `stop`, the request, the commands in `after` and `cont` in one write, so that this process can hardly die in
 * between. If the guest does not run, only the request is sent. Rejects when the guest was not started again; otherwise
 * resolves with the outcome of the request. See the head of this file.
 */
async function sendWhileStopped(
  qmp: QmpClient,
  request: QmpRequest,
  after: readonly QmpRequest[] = [],
): Promise<QmpOutcome | undefined> {
  const { running } = await qmp.execute("query-status", {});
  if (!running) {
    return (await qmp.batch([request], { timeoutMs: 0 }))[0];
  }
  const outcomes = await sendOwnStop(qmp, [STOP, request, ...after, { command: "cont", args: {} }]);
  throwFailure(outcomes.at(-1));
  return outcomes[1];
}

function throwFailure(outcome: QmpOutcome | undefined): void {
  if (outcome?.tag === "failed") {
    throw outcome.failure;
  }
}

async function yankTarget(qmp: QmpClient, index: number): Promise<void> {
  await qmp
    .yank([{ type: "block-node", "node-name": namesOf(index).target }], { timeoutMs: STOP_TIMEOUT_MS })
    .catch(ignoreRejection);
}

async function hasJob(qmp: QmpClient, job: string): Promise<boolean> {
  return (await qmp.execute("query-block-jobs", {})).some(({ device }) => device === job);
}

async function hasNode(qmp: QmpClient, node: string): Promise<boolean> {
  const nodes = await qmp.execute("query-named-block-nodes", { flat: true });
  return nodes.some((each) => each["node-name"] === node);
}

type JobWatch = {
  /** Rejects when the job fails or ends before it was ready. */
  readonly ready: Promise<void>;
  /** The first error at the target, or the job's end. */
  readonly ended: Promise<MirrorEnd>;
  /** Resolves when QEMU has removed the job. */
  readonly gone: Promise<void>;
  readonly cancel: () => void;
};

function watchJob(qmp: QmpClient, job: string): JobWatch {
  let unsubscribe = (): void => undefined;
  let reportReady = (): void => undefined;
  let rejectReady: (reason: Error) => void = () => undefined;
  let reportEnd: (end: MirrorEnd) => void = () => undefined;
  let reportGone = (): void => undefined;
  const ready = new Promise<void>((resolve, reject) => {
    reportReady = resolve;
    rejectReady = reject;
  });
  ready.catch(() => undefined); // Only start waits for it.
  const ended = new Promise<MirrorEnd>((resolve) => {
    reportEnd = resolve;
  });
  const gone = new Promise<void>((resolve) => {
    reportGone = resolve;
  });
  const settle = (reason: string): void => {
    unsubscribe();
    rejectReady(new Error(reason));
    reportEnd({ tag: "failed", reason });
    reportGone();
  };
  unsubscribe = qmp.onEvent(({ event, data }) => {
    if (event === "BLOCK_JOB_ERROR" && data["device"] === job) {
      const reason = `a ${String(data["operation"])} of the mirror failed`;
      rejectReady(new Error(reason));
      reportEnd({ tag: "failed", reason });
    } else if (event === "BLOCK_JOB_READY" && data["device"] === job) {
      reportReady();
    } else if (event === "JOB_STATUS_CHANGE" && data["id"] === job && data["status"] === "null") {
      settle("the job ended");
    }
  });
  void qmp.closed.then((reason) => settle(`the monitor closed: ${reason}`));
  return { ready, ended, gone, cancel: unsubscribe };
}

async function withTimeout<T>(promise: Promise<T>, timeoutMs: number, command: string): Promise<T> {
  const settled = await firstWithin(timeoutMs, [promise.then((value) => ({ value }))]);
  if (settled === undefined) {
    throw QmpFailure.timedOut(command, timeoutMs);
  }
  return settled.value;
}
