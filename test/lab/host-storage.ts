/**
 * Storage of a lab host with volatile caches: a power loss drops every write that was not synced.
 *
 *   the host's directory (ext4) --loop--\
 *   file system volumes (ext4)  --loop---+--> one file each in the pool (ext4) --loop--> pool.ext4
 *   Block volumes               --loop--/
 *
 * A loop device writes to its file's page cache, and syncs the file when it gets a flush. The pool's page cache thus acts as the
 * write cache of each disk, so even direct writes need a flush. A power loss shuts the pool down without writing anything back,
 * which hits all volumes at the same instant.
 *
 * Every loop device detaches itself when its last user is gone, so a killed run leaves only mounts, which hosts.ts removes.
 */
import { execFileSync, spawn } from "node:child_process";
import {
  closeSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { check, ioctl } from "../../src/platform/memory/libc.ts";
import { collectOutput } from "./command-output.ts";

/** A copy of all volumes of a host. It is removed with the lab. */
export type StorageSnapshot = { readonly directory: string };

const EXT4_IOC_SHUTDOWN = 0x8004587d;
const EXT4_GOING_FLAGS_NOLOGFLUSH = 2;
const RELEASE_TIMEOUT_MS = 30_000;
/** The lab's configuration and compiled code are outside the volumes, so that no fault sets them back. */
const EXEMPT_DIRECTORIES = ["etc", "code-cache"];

export class HostStorage {
  readonly #root: string;
  readonly #base: string;
  readonly #pool: string;
  /** Mount points, parents first. */
  readonly #fileSystems: string[] = [];
  readonly #devices: string[] = [];
  /** The open devices, which stay attached for as long. */
  readonly #descriptors: number[] = [];
  #state: "off" | "on" | "closed" = "off";

  /** Mounts a file system on the host's directory `root`. */
  constructor(root: string) {
    this.#root = root;
    this.#base = `${root}.storage`;
    this.#pool = join(this.#base, "pool");
    for (const name of EXEMPT_DIRECTORIES) {
      mkdirSync(join(this.#base, name), { recursive: true });
      symlinkSync(join(this.#base, name), join(root, name));
    }
    format(`${this.#pool}.ext4`, "32G");
    this.#mountPool();
    this.addFileSystem(root);
  }

  /** Moves a directory to a volume of its own. Call it before the host's processes start, which see no later mount. */
  addFileSystem(directory: string): void {
    const moved = `${directory}.moved`;
    mkdirSync(directory, { recursive: true });
    renameSync(directory, moved);
    format(this.#fileOf(directory), "16G");
    mount(this.#fileOf(directory), directory);
    rmdirSync(join(directory, "lost+found"));
    run("cp", "--archive", "--no-target-directory", moved, directory);
    rmSync(moved, { recursive: true });
    this.#fileSystems.push(directory);
  }

  /** Replaces an image file with a link to a block device that has its content. */
  addDevice(path: string): void {
    copy(path, this.#fileOf(path));
    this.#devices.push(path);
    this.#attach(path);
  }

  /** Returns a regular file with the content of a disk. That of a device omits buffered writes until they are flushed. */
  contentOf(path: string): string {
    return this.#devices.includes(path) ? this.#fileOf(path) : path;
  }

  /** Makes all writes durable, as a clean shutdown does. */
  sync(): void {
    this.#descriptors.forEach((descriptor) => fsyncSync(descriptor));
    run("sync", "--file-system", ...this.#fileSystems, this.#pool);
  }

  /** Takes a crash-consistent snapshot. A running host's writes wait meanwhile. */
  async snapshot(): Promise<StorageSnapshot> {
    if (this.#state === "off") {
      this.sync();
    }
    const directory = mkdtempSync(join(this.#base, "snapshot-"));
    const script = `fsfreeze --freeze "$0" && trap 'fsfreeze --unfreeze "$0"' EXIT && cp --sparse=always "$0"/volume-* "$1"`;
    // In a session of its own, the script thaws the pool even if this process is interrupted.
    const child = spawn("sh", ["-c", script, this.#pool, directory], { detached: true });
    await collectOutput(child, [script], this.#root);
    return { directory };
  }

  /** Reverts these devices and file systems, or the whole host. With the other host's snapshot, they become clones of its own. */
  revert(
    snapshot: StorageSnapshot,
    paths: readonly string[] = [...this.#fileSystems, ...this.#devices],
  ): Promise<void> {
    return this.#changeOffline(paths, () => {
      paths.forEach((path) => copy(this.#fileOf(path, snapshot.directory), this.#fileOf(path)));
    });
  }

  /**
   * Replaces a device or an image file with one that has this content, or that of this file. A device has the identifier of its
   * name, here and after {@link swap}, so only its content reveals the change.
   */
  refill(path: string, content: Buffer | string): Promise<void> {
    const file = this.contentOf(path);
    if (typeof content === "string") {
      copy(content, `${file}.new`);
    } else {
      writeFileSync(`${file}.new`, content);
    }
    return this.#changeOffline([path], () => renameSync(`${file}.new`, file));
  }

  /** Exchanges the names of two devices, or of two image files. */
  swap(path: string, otherPath: string): Promise<void> {
    return this.#changeOffline([path, otherPath], () => {
      const [one, other] = [this.contentOf(path), this.contentOf(otherPath)];
      renameSync(one, `${one}.moved`);
      renameSync(other, one);
      renameSync(`${one}.moved`, other);
    });
  }

  /** Call it before a process starts on the host. Whatever the test has written while the host was off becomes durable. */
  powerOn(): void {
    if (this.#state === "off") {
      this.sync();
      this.#state = "on";
    }
  }

  /** No write reaches the volumes from now on, until {@link recover}. */
  cutPower(): void {
    this.powerOn();
    const descriptor = openSync(this.#pool, "r");
    try {
      // Without the mount, the request would shut down the file system of the real host.
      assert(fstatSync(descriptor).dev !== statSync(this.#base).dev, `${this.#pool} is not mounted`);
      const flags = new Uint32Array(Uint32Array.of(EXT4_GOING_FLAGS_NOLOGFLUSH).buffer);
      // SAFETY: the request reads one 32-bit word.
      check(ioctl(descriptor, EXT4_IOC_SHUTDOWN, flags), "EXT4_IOC_SHUTDOWN", "run the lab as root");
    } finally {
      closeSync(descriptor);
    }
  }

  /** Mounts what has survived the power loss. The host's processes must have been killed. */
  async recover(): Promise<void> {
    await this.#releaseVolumes();
    unmount(this.#pool);
    await this.#waitUntilDetached(`${this.#pool}.ext4`);
    this.#mountPool();
    this.#provideVolumes();
    this.#state = "off";
  }

  close(): void {
    this.#state = "closed";
    this.#closeDevices();
  }

  #fileOf(path: string, directory = this.#pool): string {
    return join(directory, `volume-${encodeURIComponent(relative(this.#root, path))}`);
  }

  /** The page cache of the real host stands for stable storage, so the pool sends it no flushes. */
  #mountPool(): void {
    mount(`${this.#pool}.ext4`, this.#pool, "nobarrier");
  }

  #attach(path: string): void {
    const device = run("losetup", "--find", "--show", this.#fileOf(path)).trim();
    this.#descriptors.push(openSync(device, "r"));
    run("losetup", "--detach", device); // Takes effect at the last close.
    rmSync(path, { force: true });
    symlinkSync(device, path);
  }

  #closeDevices(): void {
    this.#descriptors.splice(0).forEach((descriptor) => closeSync(descriptor));
  }

  async #changeOffline(paths: readonly string[], change: () => void): Promise<void> {
    assert(this.#state === "off", `power off the host before you change ${paths.join(", ")}`);
    if (paths.some((path) => this.#devices.includes(path) || this.#fileSystems.includes(path))) {
      await this.#releaseVolumes();
      change();
      this.#provideVolumes();
    } else {
      change();
    }
  }

  #provideVolumes(): void {
    this.#fileSystems.forEach((directory) => mount(this.#fileOf(directory), directory));
    this.#devices.forEach((path) => this.#attach(path));
  }

  async #releaseVolumes(): Promise<void> {
    this.#closeDevices();
    unmount(this.#root);
    await this.#waitUntilDetached(`${this.#pool}/`);
  }

  /** Waits until no loop device uses a file whose path starts with `prefix`. */
  async #waitUntilDetached(prefix: string): Promise<void> {
    const deadlineMs = Date.now() + RELEASE_TIMEOUT_MS;
    while (run("losetup", "--list", "--output", "BACK-FILE").includes(prefix)) {
      assert(Date.now() < deadlineMs, `a file or device in ${this.#root} is still open, although its host is off`);
      await sleep(10);
    }
    assert(this.#state !== "closed", "the lab is destroyed");
  }
}

const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: "utf8", stdio: "pipe" });

function copy(from: string, to: string): void {
  run("cp", "--sparse=always", from, to);
}

/** The file stays almost empty, so that a snapshot is quick. */
function format(file: string, size: string): void {
  const layout = ["-b", "4096", "-I", "256", "-N", "65536", "-J", "size=8", "-O", "^resize_inode,sparse_super2"];
  run("mkfs.ext4", "-q", ...layout, "-E", "lazy_itable_init=1,lazy_journal_init=1", file, size);
}

function mount(file: string, point: string, ...options: readonly string[]): void {
  mkdirSync(point, { recursive: true });
  run("mount", "-t", "ext4", "-o", ["loop", "noinit_itable", "errors=continue", ...options].join(), file, point);
}

/** The processes of other hosts have copies of the mount in their namespaces. Removing the mount point unmounts those too. */
function unmount(point: string): void {
  run("umount", "--lazy", "--no-canonicalize", point);
  rmdirSync(point);
}
