/**
 * Standby activation: starts the VM in a QEMU that was started with `-incoming defer -S` and whose memory and disks were kept up
 * to date from outside.
 *
 * prepare, any time before: QEMU listens on a unix socket for the device state. It may wait there for as long as it has
 * to; the disks stay inactive (not locked, nothing cached) and memory is not touched.
 * load, optionally: the first half of activate, which needs no grant, because the VM stays paused.
 * activate, once: connect, write the state, wait for the load, restore the disks' write caches, `cont`, announce. 5 to 10 ms with
 * 80 to 320 KB of state.
 *
 * Contract:
 * - The standby has the same arguments as the primary. QEMU exits when the state does not fit: activate then fails
 *   with LoadFailed and there is nothing left to try with this QEMU.
 * - When activate fails with StartFailed the state is loaded but the guest does not run (a disk that another process has
 *   locked): the remedy may be applied and `cont` sent again.
 *
 * Why the connection is made at the takeover and not when preparing, although that would save 0.5 ms: QEMU exits
 * when the connection closes without a state, so a restart of this process would cost the standby its memory.
 *
 * The state of xen-save-devices-state has no configuration section. QEMU expects one unless it runs with
 * `-global migration.send-configuration=off`; give `machineType` where that was not set, and the section is put in:
 * after the 8 bytes of magic and version, 0x07, the length of the name as a big-endian u32, the name.
 */
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { Failure } from "../../lib/failure.ts";
import { connectPinned, readPinned, removeEntry } from "../linux/pinned-files.ts";
import { startLateTimer } from "../telemetry/late-timer.ts";
import type { Log } from "../telemetry/log.ts";
import { readCacheRecord } from "./cache-record.ts";
import type { QmpClient } from "./qmp-client.ts";
import type { QmpCommander } from "./qmp-commands.ts";
import { QmpFailure } from "./qmp-failure.ts";
import { restoreWriteCaches, type WriteCacheFailure } from "./write-cache.ts";

export type StandbyFailureDetail =
  | { readonly code: "NotIncoming"; readonly runState: string }
  | { readonly code: "LoadFailed"; readonly reason: string }
  | { readonly code: "StartFailed"; readonly reason: string };
export class StandbyFailure extends Failure<StandbyFailureDetail> {}

export type Activation = {
  readonly connectMs: number;
  /** Writing the state and QEMU's loading of it, disks activated. */
  readonly loadMs: number;
  /** The time until the guest runs. */
  readonly startMs: number;
};
export type ActivateOptions = {
  readonly machineType?: string;
  readonly timeoutMs?: number;
  readonly log?: Log;
};
type LoadTimes = Omit<Activation, "startMs">;
type Restored = LoadTimes & { readonly cacheFailure: WriteCacheFailure | undefined };
/** A shared file's path in this process (`own`) and in QEMU. */
export type StateFile = { readonly own: string; readonly inQemu: string };
export type ResizedNode = { readonly node: string; readonly bytes: number };

const LOAD_TIMEOUT_MS = 10_000;
/** Five announcements within half a second: switches learn the new location of the guest's addresses from the first. */
export const ANNOUNCE = { initial: 20, max: 200, rounds: 5, step: 50 };
/** A device state has 0.1 to 0.5 MiB. */
const BOOT_STATE_BYTES_MAX = 64 * 1024 * 1024;
const HEADER_BYTES = 8;
const SECTION_CONFIGURATION = 0x07;
/** The memory of the guest or of its display has at least this size; firmware, ROMs and tables are smaller. */
const BOOT_BLOCK_BYTES_MAX = 16 * 1024 * 1024;

/** True if a cold boot needs the primary's content of this RAM block. */
export function isBootBlock({ bytes }: { readonly bytes: number }): boolean {
  return bytes < BOOT_BLOCK_BYTES_MAX;
}

export class Standby {
  readonly #qmp: QmpClient;
  readonly #incomingPath: string;
  #loaded: Promise<Restored> | undefined;

  private constructor(qmp: QmpClient, incomingPath: string) {
    this.#qmp = qmp;
    this.#incomingPath = incomingPath;
  }

  /**
   * Makes QEMU listen, or takes over a QEMU that an earlier process had prepared. `incomingPath` is the path as QEMU
   * sees it, and `toLocalPath` translates it into the path as this process sees it.
   */
  static async prepare(
    qmp: QmpClient,
    incomingPath: string,
    toLocalPath = (path: string): string => path,
  ): Promise<Standby> {
    const { status } = await qmp.execute("query-status", {});
    if (status !== "inmigrate") {
      throw new StandbyFailure(
        { code: "NotIncoming", runState: status },
        `QEMU is ${status}, not a standby; start it with -incoming defer -S`,
      );
    }
    const preparedPath = await readIncomingPath(qmp);
    if (preparedPath !== undefined) {
      return new Standby(qmp, toLocalPath(preparedPath));
    }
    await qmp.execute("migrate-set-capabilities", { capabilities: [{ capability: "events", state: true }] });
    await qmp.execute("migrate-incoming", { uri: `unix:${incomingPath}` });
    return new Standby(qmp, toLocalPath(incomingPath));
  }

  /** Loads the state, unless {@link load} has, and lets the guest run. Call it only with the quorum's grant. */
  async activate(state: Buffer, options: ActivateOptions = {}): Promise<Activation> {
    this.#loaded ??= this.#restore(state, options);
    const { cacheFailure, ...loaded } = await this.#loaded;
    if (cacheFailure !== undefined) {
      const remedy = "in the guest OS, turn that cache on and off again, or restart the VM";
      options.log?.error({ error: cacheFailure }, `a power loss can lose the VM's commits: ${remedy}`);
    }
    return this.#start(loaded);
  }

  /**
   * Loads the state without starting the VM. `stop` cancels an earlier `cont`, which QEMU would carry out after the load.
   *
   * Unlike a failover, a planned move has an alternative. So this fails if a write cache cannot be turned off.
   */
  async load(state: Buffer, options: ActivateOptions = {}): Promise<void> {
    this.#loaded ??= this.#qmp.execute("stop", {}).then(() => this.#restore(state, options));
    const { cacheFailure } = await this.#loaded;
    if (cacheFailure !== undefined) {
      throw cacheFailure;
    }
  }

  /**
   * Cold-boots the VM from its disks. Requires the quorum's grant and the blocks of {@link isBootBlock}, which a QEMU
   * that waits for a migration leaves empty.
   *
   * QEMU leaves `inmigrate` only by loading a state. It gets its own initial state, so guest memory is not read. The
   * reset that follows sets up the kernel and ACPI tables.
   */
  async boot(file: StateFile, options: ActivateOptions = {}): Promise<Activation> {
    removeEntry(file.own);
    await this.#qmp.execute("xen-save-devices-state", { filename: file.inQemu, live: false });
    const state = readPinned(file.own, BOOT_STATE_BYTES_MAX);
    removeEntry(file.own);
    const loaded = await this.#load(state, options);
    await resetMachine(this.#qmp).catch((error: unknown) => {
      throw loadFailed(error);
    });
    return this.#start(loaded);
  }

  async #restore(state: Buffer, options: ActivateOptions): Promise<Restored> {
    const { connectMs, loadMs } = await this.#load(state, options);
    const startedAtMs = performance.now();
    const cacheFailure = await restoreWriteCaches(
      this.#qmp,
      { writeThrough: readCacheRecord(state), state },
      options.log,
    );
    return { connectMs, loadMs: loadMs + performance.now() - startedAtMs, cacheFailure };
  }

  async #load(state: Buffer, options: ActivateOptions): Promise<LoadTimes> {
    const startedAtMs = performance.now();
    const loaded = waitForLoad(this.#qmp, options.timeoutMs ?? LOAD_TIMEOUT_MS);
    try {
      const socket = await connectTo(this.#incomingPath);
      const connectedAtMs = performance.now();
      writeState(socket, state, options.machineType);
      await loaded.done;
      return { connectMs: connectedAtMs - startedAtMs, loadMs: performance.now() - connectedAtMs };
    } catch (error) {
      throw loadFailed(error);
    } finally {
      loaded.cancel();
    }
  }

  async #start(loaded: LoadTimes): Promise<Activation> {
    const startedAtMs = performance.now();
    try {
      await this.#qmp.execute("cont", {});
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      throw new StandbyFailure(
        { code: "StartFailed", reason },
        `the VM's state is loaded but QEMU cannot start it: ${reason}; release that resource, then send cont`,
        { cause: error },
      );
    }
    return { ...loaded, startMs: performance.now() - startedAtMs };
  }
}

/**
 * Notifies devices of images whose size has changed since QEMU was started. QEMU asks for the size when it activates an
 * image, but SCSI and SATA disks keep what they read at their start. This is separate from `activate` because images
 * are active only when the guest runs (10.0; 7.2 activates them when it has loaded the state).
 */
export async function notifyResizedDisks(qmp: QmpClient, resized: readonly ResizedNode[]): Promise<void> {
  for (const { node, bytes } of resized) {
    await qmp.execute("block_resize", { "node-name": node, size: bytes });
  }
}

/** Resolves when the devices have been reset. A QEMU that waits for a state continues to wait. */
export async function resetMachine(qmp: QmpClient): Promise<void> {
  const reset = waitForReset(qmp);
  try {
    await qmp.execute("system_reset", {});
    await reset.done;
  } finally {
    reset.cancel();
  }
}

/** Announces the VM's MAC addresses. Call it once the VM runs, because QEMU queues the packets until then. */
export async function announceGuest(qmp: QmpCommander): Promise<void> {
  await qmp.execute("announce-self", ANNOUNCE);
}

async function readIncomingPath(qmp: QmpClient): Promise<string | undefined> {
  const info = await qmp.execute("query-migrate", {});
  return info["socket-address"]?.find((address) => address.type === "unix")?.path;
}

function writeState(socket: Socket, state: Buffer, machineType: string | undefined): void {
  socket.on("error", () => undefined); // QEMU reports the error on the monitor.
  if (machineType === undefined) {
    socket.end(state);
    return;
  }
  const section = Buffer.alloc(5);
  section[0] = SECTION_CONFIGURATION;
  section.writeUInt32BE(Buffer.byteLength(machineType), 1);
  socket.end(
    Buffer.concat([state.subarray(0, HEADER_BYTES), section, Buffer.from(machineType), state.subarray(HEADER_BYTES)]),
  );
}

/** Settles when QEMU reports the outcome of the load. Rejects also if the monitor closes or the time is up. */
function waitForLoad(qmp: QmpClient, timeoutMs: number): { readonly done: Promise<void>; readonly cancel: () => void } {
  let cancel = (): void => undefined;
  const done = new Promise<void>((resolve, reject) => {
    const stopTimer = startLateTimer(timeoutMs, () => reject(QmpFailure.timedOut("migrate-incoming", timeoutMs)));
    const unsubscribe = qmp.onEvent(({ event, data }) => {
      if (event !== "MIGRATION") {
        return;
      }
      if (data["status"] === "completed") {
        resolve();
      } else if (data["status"] === "failed") {
        reject(QmpFailure.rejected("migrate-incoming", "GenericError", "the load failed"));
      }
    });
    void qmp.closed.then((reason) => reject(QmpFailure.closed("migrate-incoming", reason)));
    cancel = (): void => {
      stopTimer();
      unsubscribe();
    };
  });
  done.catch(() => undefined); // A failed connect is thrown first; then nobody waits for this any more.
  return { done, cancel };
}

/** QEMU's main loop performs the reset asynchronously. */
function waitForReset(qmp: QmpClient): { readonly done: Promise<void>; readonly cancel: () => void } {
  let cancel = (): void => undefined;
  const done = new Promise<void>((resolve, reject) => {
    const stopTimer = startLateTimer(LOAD_TIMEOUT_MS, () => {
      reject(QmpFailure.timedOut("system_reset", LOAD_TIMEOUT_MS));
    });
    const unsubscribe = qmp.onEvent(({ event }) => {
      if (event === "RESET") {
        resolve();
      }
    });
    void qmp.closed.then((reason) => reject(QmpFailure.closed("system_reset", reason)));
    cancel = (): void => {
      stopTimer();
      unsubscribe();
    };
  });
  done.catch(() => undefined);
  return { done, cancel };
}

function connectTo(path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connectPinned(path);
    socket.once("error", reject);
    socket.once("connect", () => {
      socket.off("error", reject);
      resolve(socket);
    });
  });
}

function loadFailed(error: unknown): StandbyFailure {
  const reason = error instanceof Error ? error.message : String(error);
  const remedy = "check its log; both replicas need the same machine";
  return new StandbyFailure(
    { code: "LoadFailed", reason },
    `the standby's QEMU failed to load the device state: ${reason}; ${remedy}`,
    { cause: error },
  );
}
