/**
 * Disk with fault injection: I/O errors, throttling and hangs.
 *
 * qemu-storage-daemon exports the original file at the disk's path through FUSE, so QEMU and engines both see failing
 * or slow system calls. Stopping the daemon hangs the disk. FUSE is more widely available than device-mapper.
 *
 *   path --FUSE--> top (raw) --file--> good (throttle) --> store (file PATH.store)
 *                          \--file--> bad (blkdebug) --/      while it has errors
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, openSync, renameSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { type Lab, runCommand } from "./hosts.ts";
import type { PairHost } from "./placement.ts";

/** EIO simulates a failing disk, and ENOSPC a full volume. */
export type DiskErrno = "EIO" | "ENOSPC";
const ERRNO_CODES: Readonly<Record<DiskErrno, number>> = { EIO: 5, ENOSPC: 28 };

const START_MS = 30_000;

export class FaultyDisk {
  readonly #location: DiskLocation;
  #diskExport: DiskExport;
  #isBad = false;

  private constructor(location: DiskLocation, diskExport: DiskExport) {
    this.#location = location;
    this.#diskExport = diskExport;
  }

  /** Wraps the disk at `path`, which must not be open yet. The daemon dies with its host. */
  static insert(lab: Lab, host: PairHost, path: string): Promise<FaultyDisk> {
    return FaultyDisk.#insert({
      path,
      directory: lab.runDirectory(host),
      // The host's network namespace ties the daemon to the host; our mount namespace makes the mount visible to all.
      runner: ["nsenter", `--net=/run/netns/${lab.namespaceOf(host)}`],
      logPath: join(lab.logDirectory, `faulty-disk-${host}.log`),
    });
  }

  /** Wraps a local file until this process exits or {@link eject} is called. */
  static insertLocal(path: string): Promise<FaultyDisk> {
    const runner = ["setpriv", "--pdeathsig", "KILL"];
    return FaultyDisk.#insert({ path, directory: dirname(path), runner, logPath: `${path}.log` });
  }

  static async #insert(location: DiskLocation): Promise<FaultyDisk> {
    const { path } = location;
    const { size } = statSync(path);
    renameSync(path, storeOf(path));
    writeFileSync(path, "");
    truncateSync(path, size);
    return new FaultyDisk(location, await serveDisk(location));
  }

  get path(): string {
    return this.#location.path;
  }

  /** Exports the disk again, without faults, after its host has restarted. */
  async serve(): Promise<void> {
    // A host with volatile caches has lost the mount together with its file system.
    spawnSync("umount", ["--lazy", this.path]);
    this.#isBad = false;
    this.#diskExport = await serveDisk(this.#location);
  }

  /** Removes the disk, even if it is in use. */
  async eject(): Promise<void> {
    const { daemon, qmp } = this.#diskExport;
    runCommand(["umount", "--lazy", this.path]);
    qmp.close();
    if (daemon.exitCode === null && daemon.signalCode === null) {
      const ended = new Promise((resolve) => daemon.once("exit", resolve));
      daemon.kill("SIGKILL");
      await ended;
    }
  }

  /** The backing file. */
  get storePath(): string {
    return storeOf(this.path);
  }

  /** The daemon's PID. */
  get pid(): number {
    return this.#diskExport.daemon.pid ?? 0;
  }

  get #qmp(): QmpClient {
    return this.#diskExport.qmp;
  }

  /** Every write, or every read, fails from now on. */
  async fail(operation: "read" | "write", errno: DiskErrno): Promise<void> {
    await this.#qmp.execute("blockdev-add", {
      "node-name": "bad",
      driver: "blkdebug",
      image: "good",
      // Flushes must succeed: the daemon flushes before it switches the child node.
      "inject-error": [{ event: "none", iotype: operation, errno: ERRNO_CODES[errno], once: false, immediately: true }],
    });
    await this.#switchChild("bad");
    this.#isBad = true;
  }

  /** Stops injecting errors. All successful writes are preserved. */
  async repair(): Promise<void> {
    if (this.#isBad) {
      this.#isBad = false;
      await this.#switchChild("good");
      await this.#qmp.execute("blockdev-del", { "node-name": "bad" });
    }
  }

  /** 0 removes the limit. */
  async limitIops(requestsPerSecond: number): Promise<void> {
    const limits = { "iops-total": requestsPerSecond };
    await this.#qmp.execute("qom-set", { path: "/objects/pace", property: "limits", value: limits });
  }

  async limitBandwidth(mibPerSecond: number): Promise<void> {
    const limits = { "bps-total": Math.round(mibPerSecond * 2 ** 20) };
    await this.#qmp.execute("qom-set", { path: "/objects/pace", property: "limits", value: limits });
  }

  /** Hangs all I/O until `resume`. */
  freeze(): void {
    this.#diskExport.daemon.kill("SIGSTOP");
  }

  resume(): void {
    this.#diskExport.daemon.kill("SIGCONT");
  }

  #switchChild(node: "good" | "bad"): Promise<unknown> {
    const options = [{ "node-name": "top", driver: "raw", file: node, discard: "unmap" }];
    // The engine does not use this command, so its QMP client has no type for it.
    return this.#qmp.execute("blockdev-reopen" as "stop", { options } as unknown as Record<string, never>);
  }
}

type DiskLocation = {
  readonly path: string;
  /** Directory of the QMP socket. */
  readonly directory: string;
  /** Command prefix that execs the daemon. */
  readonly runner: readonly string[];
  readonly logPath: string;
};
type DiskExport = { readonly daemon: ChildProcess; readonly qmp: QmpClient };

const storeOf = (path: string): string => `${path}.store`;

async function serveDisk({ path, directory, runner, logPath }: DiskLocation): Promise<DiskExport> {
  const store = storeOf(path);
  const socket = join(directory, `disk-${randomUUID().slice(0, 8)}.qmp`);
  const log = openSync(logPath, "a");
  const [program = "", ...args] = [...runner, "qemu-storage-daemon", ...listArguments({ store, path, socket })];
  const daemon = spawn(program, args, { detached: true, stdio: ["ignore", log, log] });
  closeSync(log);
  const deadlineMs = Date.now() + START_MS;
  const qmp = await connectWithRetry(socket, { withinMs: START_MS });
  // The monitor is ready before the export.
  while (statSync(path).dev === statSync(store).dev) {
    assert(Date.now() < deadlineMs, `${path} is not served after ${START_MS} ms: see ${logPath}`);
    await sleep(20);
  }
  return { daemon, qmp };
}

type DaemonPaths = { readonly store: string; readonly path: string; readonly socket: string };

function listArguments({ store, path, socket }: DaemonPaths): string[] {
  return [
    ...["--blockdev", `driver=file,node-name=store,filename=${store},discard=unmap`],
    ...["--object", "throttle-group,id=pace"],
    ...["--blockdev", "driver=throttle,node-name=good,throttle-group=pace,file=store,discard=unmap"],
    ...["--blockdev", "driver=raw,node-name=top,file=good,discard=unmap"],
    // With wait=off, the daemon hangs if the connection arrives while it moves the monitor to its I/O thread.
    ...["--chardev", `socket,id=monitor,path=${socket},server=on,wait=on`, "--monitor", "chardev=monitor"],
    ...["--export", `type=fuse,id=export,node-name=top,mountpoint=${path},writable=on`],
  ];
}
