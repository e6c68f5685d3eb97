/** The mirror jobs of a primary's disks, and the two paths on which their writes arrive: the mirror target and the write ring. */
import { present } from "../../../lib/assert.ts";
import { messageOf } from "../../../lib/failure.ts";
import { DiskMirror } from "../../../platform/qemu/mirror.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { type MirrorSink, MirrorTarget } from "./mirror-target.ts";
import type { SharedPath } from "./qemu-files.ts";
import type { ResolvedDisk } from "./resolved-disks.ts";
import { RingReader, type RingSink } from "./ring-reader.ts";

type MirroredDisk = {
  readonly resolved: ResolvedDisk;
  readonly file: { readonly fd: number };
  /** Read whenever QEMU connects. */
  readonly bytes: number;
};

export type PrimaryMirrorsOptions = {
  readonly disks: readonly MirroredDisk[];
  readonly sink: MirrorSink & RingSink;
  /** The least time for which the guest's writes block if this process dies. */
  readonly blockMs: number;
  readonly onLost: (disk: string, reason: string) => void;
};

export class PrimaryMirrors {
  readonly #options: PrimaryMirrorsOptions;
  #target: MirrorTarget | undefined;
  #mirrors: DiskMirror[] = [];
  #reader: RingReader | undefined;
  /** The block of the next mirror that starts, and the shortest one that a running mirror may have. Neither ever decreases. */
  #nextBlockSeconds: number;
  #blockSeconds: number;

  constructor(options: PrimaryMirrorsOptions) {
    this.#options = options;
    this.#nextBlockSeconds = this.#blockSeconds = Math.ceil(options.blockMs / 1000);
  }

  /** The time for which a write to any disk blocks if this process dies. Afterwards it completes without being mirrored. */
  get blockMs(): number {
    return this.#blockSeconds * 1000;
  }

  get reader(): RingReader | undefined {
    return this.#reader;
  }

  get areRunning(): boolean {
    return this.#mirrors.length > 0;
  }

  /** True if the shim reports the flushes of every mirrored disk. */
  get seesFlushes(): boolean {
    return (
      this.#reader !== undefined && this.#mirrors.every(({ index }) => this.#reader?.ring.isLinked(index) === true)
    );
  }

  get isTargetFull(): boolean {
    return this.#target?.isFull === true;
  }

  /** Without QEMU's `pid`, the write ring is not used. */
  async start(qmp: QmpClient, socket: SharedPath, pid: number | undefined): Promise<void> {
    const { disks, sink } = this.#options;
    await this.stop();
    if (this.#target === undefined) {
      const images = disks.map(({ file }) => file.fd);
      this.#reader ??= pid === undefined ? undefined : RingReader.open(pid, images, sink);
      // So a command that drains QEMU's disks also means that all their writes have arrived.
      qmp.beforeInput = this.#reader?.drain;
      const exports = disks.map((disk) => ({
        name: disk.resolved.id,
        get bytes(): number {
          return disk.bytes;
        },
      }));
      this.#target = await MirrorTarget.listen(socket.own, exports, sink, this.#reader);
    }
    for (const [index, { resolved }] of disks.entries()) {
      if (!resolved.isReadOnly) {
        await this.#startMirror(qmp, socket, index);
      }
    }
    this.#blockSeconds = this.#nextBlockSeconds;
  }

  /** Replaces the mirrors with ones that block for at least `blockMs`. The guest must be paused. */
  async extendBlock(qmp: QmpClient, socket: SharedPath, blockMs: number): Promise<void> {
    this.#nextBlockSeconds = Math.max(this.#nextBlockSeconds, Math.ceil(blockMs / 1000));
    for (const index of this.#mirrors.map((mirror) => mirror.index)) {
      await this.without(qmp, socket, index, () => Promise.resolve());
    }
    this.#blockSeconds = this.#nextBlockSeconds;
  }

  async stop(): Promise<void> {
    for (const mirror of this.#mirrors.splice(0)) {
      await mirror.stop();
    }
  }

  /** Resolves when QEMU has ended its mirrors; with true if it did so cleanly. */
  async waitForDisconnect(): Promise<boolean> {
    const isClean = (await this.#target?.waitForDisconnect()) === true;
    this.#reader?.drain();
    return isClean;
  }

  /**
   * Runs `change` while a disk has no mirror, because a mirror job has a fixed size. The guest must be paused, and the mirror
   * counts as lost if it is not.
   */
  async without(qmp: QmpClient, socket: SharedPath, index: number, change: () => Promise<void>): Promise<void> {
    const lose = (error: unknown): never => {
      this.#options.onLost(this.#options.disks[index]?.resolved.id ?? "", messageOf(error));
      throw error;
    };
    const restart = async (): Promise<void> => {
      await this.#startMirror(qmp, socket, index);
      if ((await qmp.execute("query-status", {})).running) {
        throw new Error("the VM was resumed while a disk had no mirror");
      }
    };
    const mirror = this.#mirrors.find((each) => each.index === index);
    this.#mirrors = this.#mirrors.filter((each) => each !== mirror);
    await mirror?.stop().catch(lose);
    await change().finally(() => restart().catch(lose));
  }

  close(): void {
    this.#target?.close();
    this.#reader?.close();
    this.#mirrors = [];
  }

  async #startMirror(qmp: QmpClient, socket: SharedPath, index: number): Promise<void> {
    const { disks, onLost } = this.#options;
    const { id, device } = present(disks[index], "a disk").resolved;
    const mirror = await DiskMirror.start(qmp, {
      device,
      index,
      socketPath: socket.inQemu,
      exportName: id,
      reconnectSeconds: this.#nextBlockSeconds,
      isTargetFull: () => this.isTargetFull,
    });
    void mirror.ended.then((end) => {
      if (end.tag === "failed" && this.#mirrors.includes(mirror)) {
        onLost(id, end.reason);
      }
    });
    this.#mirrors.push(mirror);
  }
}
