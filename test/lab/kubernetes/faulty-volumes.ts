/**
 * Lab volumes with fault injection: errors, hangs, slowness or no free space. Each is a file system on a loop device on
 * a FaultyDisk (faulty-disk.ts), and looks like any other volume to a pod.
 *
 *   pod --> mount PATH (ext4) --> loop device --> PATH.device, served by FaultyDisk --> PATH.device.store on the node's disk
 *           in the node           on the host, like the disk below it
 *
 * The daemon runs outside the node. Inside, it would be the last holder of the node's mounts and deadlock on exit,
 * waiting for the file system that it serves itself.
 *
 * There is no journal, so a temporary fault fails single requests. Otherwise the file system would become read-only,
 * which no pod could repair.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { truncateSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../../src/lib/assert.ts";
import { FaultyDisk } from "../faulty-disk.ts";
import { runCommand } from "../hosts.ts";
import type { LabNode } from "./node.ts";

type FaultyVolume = { readonly node: string; readonly path: string; readonly disk: FaultyDisk };

/** Multiple of the claimed size, leaving space for file system overhead and other consumers. */
const CAPACITY_FACTOR = 2;
const RELEASE_MS = 30_000;
/** Three times the rate of a slow disk, at which a synced write behind the reader takes up to five seconds. */
const CROWDED_REQUESTS_PER_SECOND = 12;

/** `crowded` is a slow disk that another workload saturates. */
export const volumeFaults = ["write", "read", "slow", "crowded", "hang", "full"] as const;
export type VolumeFault = (typeof volumeFaults)[number];

export class FaultyVolumes {
  readonly #nodeOf: (name: string) => LabNode;
  readonly #volumes: FaultyVolume[] = [];
  /** The processes that keep crowded disks busy. */
  readonly #readers = new Map<FaultyDisk, ChildProcess>();

  constructor(nodeOf: (name: string) => LabNode) {
    this.#nodeOf = nodeOf;
  }

  /** Mounts a volume over an unused directory of the node. Idempotent. */
  async create(node: string, path: string, claimedBytes: number): Promise<void> {
    if (this.#volumes.some((volume) => volume.path === path)) {
      return;
    }
    const file = this.#nodeOf(node).diskPath(`${path}.device`);
    writeFileSync(file, "");
    truncateSync(file, Math.ceil((CAPACITY_FACTOR * claimedBytes) / 2 ** 20) * 2 ** 20);
    runCommand(["mkfs.ext4", "-q", "-m", "0", "-O", "^has_journal", "-E", "lazy_itable_init=0", file]);
    const volume = { node, path, disk: await FaultyDisk.insertLocal(file) };
    this.#volumes.push(volume);
    await this.#mount(volume);
    await this.#nodeOf(node).execute(["sh", "-c", `rmdir ${path}/lost+found && chmod 777 ${path}`]);
  }

  /** Remounts a node's volumes after power-on. */
  async remount(node: string): Promise<void> {
    for (const volume of this.#volumes.filter((each) => each.node === node)) {
      const deadlineMs = Date.now() + RELEASE_MS;
      while (runCommand(["losetup", "--associated", volume.disk.path]) !== "") {
        assert(Date.now() < deadlineMs, `${volume.disk.path} is still in use`);
        await sleep(20);
      }
      await this.#mount(volume);
    }
  }

  /** Injects a fault into the node's newest volume, until {@link repair}. */
  async inject(node: string, fault: VolumeFault): Promise<void> {
    const volume = present(
      this.#volumes.findLast((each) => each.node === node),
      `a volume on ${node} that can fail`,
    );
    switch (fault) {
      case "write":
      case "read":
        await volume.disk.fail(fault, "EIO");
        // Drop the page cache, so that reads reach the disk.
        runCommand(["dd", `of=${volume.disk.path}`, "oflag=nocache", "conv=notrunc", "count=0", "status=none"]);
        break;
      case "slow":
        await volume.disk.limitIops(4);
        break;
      case "crowded":
        await this.#saturate(volume.disk);
        break;
      case "hang":
        volume.disk.freeze();
        break;
      case "full":
        await this.#fill(volume);
        break;
    }
  }

  /** Clears the faults of all of a node's volumes, preserving their data. */
  async repair(node: string): Promise<void> {
    for (const { disk, path } of this.#volumes.filter((volume) => volume.node === node)) {
      await this.#repairDisk(disk);
      if (this.#nodeOf(node).initPid !== undefined) {
        await this.#nodeOf(node).execute(["sh", "-c", `rm -f ${path}/ballast-*`]);
      }
    }
  }

  /** Call before stopping the nodes, so that no disk blocks the shutdown. */
  async repairDisks(): Promise<void> {
    await Promise.all(this.#volumes.map(({ disk }) => this.#repairDisk(disk)));
  }

  /** No node may use the volumes any more. */
  async close(): Promise<void> {
    await Promise.all(this.#volumes.splice(0).map(({ disk }) => disk.eject()));
  }

  async #mount({ node, path, disk }: FaultyVolume): Promise<void> {
    // Use the page cache: with direct I/O through FUSE, Linux 6.18 writes blocks to the wrong offsets.
    const loop = runCommand(["losetup", "--find", "--show", "--direct-io=off", disk.path]).trim();
    try {
      // With the default, dioread_nolock, newly allocated blocks whose writeback failed stay unreadable after the disk recovers.
      await this.#nodeOf(node).execute(["mount", "-t", "ext4", "-o", "dioread_lock", loop, path]);
    } finally {
      // The loop device is released at the last unmount.
      runCommand(["losetup", "--detach", loop]);
    }
  }

  /** Throttling does not delay occasional requests. Behind a reader that saturates the disk, every request waits. */
  async #saturate(disk: FaultyDisk): Promise<void> {
    await disk.limitIops(CROWDED_REQUESTS_PER_SECOND);
    if (!this.#readers.has(disk)) {
      const reader = ["dd", `if=${disk.path}`, "of=/dev/null", "bs=4096", "iflag=direct"];
      this.#readers.set(disk, spawn("setpriv", ["--pdeathsig", "KILL", ...reader], { stdio: "ignore" }));
    }
  }

  async #repairDisk(disk: FaultyDisk): Promise<void> {
    this.#readers.get(disk)?.kill("SIGKILL");
    this.#readers.delete(disk);
    disk.resume();
    await disk.repair();
    await disk.limitIops(0);
  }

  /** Consumes all free space. */
  async #fill({ node, path }: FaultyVolume): Promise<void> {
    // Finish with single blocks. dd is expected to fail.
    const writes = ["64k", "4k"].map((size) => `dd if=/dev/zero of=${path}/ballast-${size} bs=${size} conv=fsync`);
    await this.#nodeOf(node).execute(["sh", "-c", `${writes.join("; ")}; true`]);
  }
}
