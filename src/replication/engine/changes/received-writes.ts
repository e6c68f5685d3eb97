/**
 * The writes that a standby has received lately. After a failover they count as its own changes, because the former primary may
 * return without them and not know it, if its server was reverted to a snapshot (core/change-position.ts).
 *
 * They reach further back than the position of that primary's activity log. One that returns with an older position is compared.
 */
import { DirtyMap } from "../disks/dirty-map.ts";

/** The marks are by the disk's index. `lastEpoch` is that of the last write among them. */
type Period = { readonly marks: Map<number, DirtyMap>; lastEpoch: number };

const createPeriod = (): Period => ({ marks: new Map(), lastEpoch: 0 });

export class ReceivedWrites {
  #older = createPeriod();
  #newer = createPeriod();
  #sinceEpoch: number;
  #hasUncommitted = false;

  constructor(firstEpoch: number) {
    this.#sinceEpoch = firstEpoch;
  }

  /** Every write after this epoch is marked. */
  get sinceEpoch(): number {
    return this.#sinceEpoch;
  }

  mark(disk: number, diskBytes: number, offset: number, bytes: number): void {
    const size = Math.max(diskBytes, offset + bytes);
    const before = this.#newer.marks.get(disk) ?? new DirtyMap(size);
    const map = before.diskBytes < size ? before.grownTo(size) : before;
    map.mark(offset, bytes);
    this.#newer.marks.set(disk, map);
    this.#hasUncommitted = true;
  }

  onCommitted(epoch: number): void {
    this.#newer.lastEpoch = this.#hasUncommitted ? epoch : this.#newer.lastEpoch;
    this.#hasUncommitted = false;
  }

  /** Forgets the writes from before the previous call. */
  rotate(): void {
    this.#sinceEpoch = Math.max(this.#sinceEpoch, this.#older.lastEpoch);
    this.#older = this.#newer;
    this.#newer = createPeriod();
  }

  read(disk: number, diskBytes: number): DirtyMap {
    const all = new DirtyMap(diskBytes);
    [this.#older, this.#newer].flatMap(({ marks }) => marks.get(disk) ?? []).forEach((map) => all.union(map));
    return all;
  }
}
