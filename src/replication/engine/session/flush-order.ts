/**
 * Flush order on a standby. Each flush of the VM is repeated on its disk, and no later write reaches any disk before that has ended.
 * After a power loss the disks are therefore in a state that a power loss of the VM could have left.
 */
import type { StandbyDisk } from "../disks/standby-disk.ts";

type AwaitedFlush = { isDone: boolean; readonly callbacks: (() => void)[] };

export class FlushOrder {
  readonly #disks: readonly StandbyDisk[];
  /** For each disk, the others that were flushed since its last write. */
  readonly #flushedOthers: ReadonlyMap<StandbyDisk, Set<StandbyDisk>>;
  /** Oldest first. */
  readonly #awaited: AwaitedFlush[] = [];
  #wasAnyAwaited = false;

  constructor(disks: readonly StandbyDisk[]) {
    this.#disks = disks;
    this.#flushedOthers = new Map(disks.map((disk) => [disk, new Set()]));
  }

  get isAnyAwaited(): boolean {
    return this.#awaited.length > 0;
  }

  get wasAnyAwaited(): boolean {
    return this.#wasAnyAwaited;
  }

  flush(disk: StandbyDisk, isAwaited: boolean): void {
    const flush: AwaitedFlush = { isDone: false, callbacks: [] };
    if (isAwaited) {
      this.#awaited.push(flush);
      this.#wasAnyAwaited = true;
    }
    disk.flush(() => {
      flush.isDone = true;
      while (this.#awaited[0]?.isDone === true) {
        this.#awaited.shift()?.callbacks.forEach((callback) => callback());
      }
    });
    for (const other of this.#disks) {
      if (other !== disk) {
        this.#flushedOthers.get(other)?.add(disk);
      }
    }
  }

  /** Call it before anything is written to `disk`. */
  beforeWrite(disk: StandbyDisk): void {
    const others = this.#flushedOthers.get(disk);
    if (others !== undefined && others.size > 0) {
      others.forEach((other) => disk.waitForFlushes(other));
      others.clear();
    }
  }

  /** Calls back once all awaited flushes so far are durable, and never if one of them fails. */
  afterAwaited(callback: () => void): void {
    const last = this.#awaited.at(-1);
    if (last === undefined) {
      callback();
    } else {
      last.callbacks.push(callback);
    }
  }
}
