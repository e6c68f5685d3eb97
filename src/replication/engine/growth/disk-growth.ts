/**
 * Online disk growth, on the primary. The session continues throughout:
 *
 *   1. The standby reports its volume's capacity every second while a disk is smaller than requested (standby-growth.ts).
 *   2. If both volumes are large enough, the new part is sent. It is a hole in an image, but a block device may have old data.
 *   3. The guest is paused, QEMU resizes the disk, the frame diskGrow goes into the present epoch, and the guest resumes.
 *
 * The standby's disk thus grows with the first epoch in which the guest can know the new size. After an earlier failover the
 * VM keeps its old size, also on a block device that is larger already, and the next primary starts over.
 * No progress is stored.
 */
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../lib/assert.ts";
import { messageOf } from "../../../lib/failure.ts";
import { allocateAligned, measureDisk, type OpenedDisk } from "../../../platform/memory/block-device.ts";
import { findData } from "../../../platform/memory/sparse-file.ts";
import { resizeDisk } from "../../../platform/qemu/size-limit.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { DiskSizeReport } from "../../core/assignment.ts";
import type { DiskRange } from "../../core/frames.ts";
import type { Message } from "../../core/messages.ts";
import { formatShortVolume } from "../../core/short-volume.ts";
import { readFully } from "../disks/granule-hashes.ts";
import type { PrimaryDisks } from "../disks/primary-disks.ts";
import { findMachineDisk } from "../disks/resolved-disks.ts";
import type { Guest } from "../guest/guest.ts";
import { stateName } from "../guest/side-predicates.ts";
import type { Replication } from "../session/replication.ts";
import { findRequestedBytes, type GrowthParts, readDiskCapacity } from "./growth-parts.ts";

const CHUNK_BYTES = 2 ** 20;
const HOLE_BYTES_MAX = 2 ** 30;
/** The standby reports only when its disk has caught up, so the copy waits once the last report is this old. */
const REPORT_AGE_MAX_MS = 2_000;
const POLL_MS = 100;
/** Each attempt pauses the guest. */
const RETRY_MS = 60_000;

type Growth = {
  readonly id: string;
  readonly guest: Guest;
  readonly disks: PrimaryDisks;
  readonly replication: Replication;
  readonly opened: OpenedDisk;
  readonly added: DiskRange;
  isCurrent: boolean;
};

export class DiskGrowth {
  readonly #parts: GrowthParts;
  readonly #onGrown: () => void;
  /** The progress or problem of each disk, for the status. */
  readonly #messages = new Map<string, string>();
  #reportedAtMs = 0;
  #retryAtMs = 0;
  #isActive = false;

  constructor(parts: GrowthParts, onGrown: () => void) {
    this.#parts = parts;
    this.#onGrown = onGrown;
  }

  /** Undefined unless the guest runs here. */
  get report(): readonly DiskSizeReport[] | undefined {
    return this.#parts.attached.primaryDisks?.sizes.map(({ id, bytes }) => ({
      id,
      bytes,
      growth: bytes < findRequestedBytes(this.#parts.config, id) ? this.#messages.get(id) : undefined,
    }));
  }

  receive(message: Message): void {
    if (message.tag === "diskCapacity" && message.session === this.#parts.sessions.replication?.session) {
      this.#reportedAtMs = monotonicMs();
      if (!this.#isActive && this.#reportedAtMs >= this.#retryAtMs) {
        void this.#attempt(message.disk, message.bytes);
      }
    }
  }

  async #attempt(id: string, standbyCapacity: number): Promise<void> {
    try {
      const growth = this.#plan(id, standbyCapacity);
      if (growth !== undefined) {
        this.#isActive = true;
        await this.#copyNewPart(growth);
        this.#hit("growthCopied", growth);
        await growth.disks.sync(); // Otherwise the pause would wait for it.
        await this.#parts.attached.changeMirrors(() =>
          growth.replication.betweenCheckpoints(() => this.#commit(growth)),
        );
        this.#messages.delete(id);
      }
    } catch (error) {
      this.#parts.log.warn({ error, disk: id }, "the disk cannot grow");
      this.#messages.set(id, `the last attempt failed, and is repeated every minute: ${messageOf(error)}`);
      this.#retryAtMs = monotonicMs() + RETRY_MS;
    } finally {
      this.#isActive = false;
    }
  }

  #plan(id: string, standbyCapacity: number): Growth | undefined {
    const { config, attached, sessions } = this.#parts;
    const [guest, disks] = [present(attached.guest, "a QEMU"), present(attached.primaryDisks, "the disks")];
    const disk = disks.sizes.findIndex((each) => each.id === id);
    const opened = disks.opened[disk];
    const requested = findRequestedBytes(config, id);
    if (opened === undefined || requested <= opened.bytes) {
      return undefined;
    }
    // QEMU gives the guest all of a block device.
    const bytes = Math.max(requested, measureDisk(opened));
    const short = [
      { node: config.peerNode, capacity: standbyCapacity },
      { node: config.node, capacity: readDiskCapacity(opened) },
    ].find(({ capacity }) => capacity < bytes);
    if (short !== undefined) {
      this.#messages.set(id, formatShortVolume(short.node, short.capacity, bytes));
      return undefined;
    }
    const added = { disk, offset: opened.bytes, bytes: bytes - opened.bytes };
    return {
      id,
      guest,
      disks,
      opened,
      added,
      isCurrent: true,
      replication: present(sessions.replication, "a session"),
    };
  }

  /** Once false, the attempt is over: the new part may be incomplete on the standby. */
  #isCurrent(growth: Growth): boolean {
    const { sessions, side, config } = this.#parts;
    const isRequested = findRequestedBytes(config, growth.id) > growth.added.offset;
    growth.isCurrent &&= isRequested && sessions.replication === growth.replication && stateName(side) === "protected";
    return growth.isCurrent;
  }

  async #copyNewPart(growth: Growth): Promise<void> {
    const { offset: start, bytes } = growth.added;
    for (let offset = start; offset < start + bytes && this.#isCurrent(growth);) {
      if (monotonicMs() - this.#reportedAtMs > REPORT_AGE_MAX_MS) {
        await sleep(POLL_MS);
      } else {
        this.#messages.set(growth.id, `copying the new part, ${10 * Math.floor((10 * (offset - start)) / bytes)}%`);
        offset += await this.#sendChunk(growth, offset, start + bytes - offset);
        await (growth.replication.copies.backpressure() ?? setImmediate());
      }
    }
  }

  /** Returns the number of bytes covered. */
  async #sendChunk(growth: Growth, offset: number, leftBytes: number): Promise<number> {
    const { opened, replication, added } = growth;
    const holeBytes = Math.min(leftBytes, HOLE_BYTES_MAX);
    if (findData(opened.file.fd, offset, offset + holeBytes) === undefined) {
      replication.sendDiskWriteZero(added.disk, offset, holeBytes);
      return holeBytes;
    }
    const data = allocateAligned(Math.min(leftBytes, CHUNK_BYTES));
    await replication.copies.throttleRead(data.length);
    await readFully(opened.file, data, offset);
    if (!this.#isCurrent(growth)) {
      return 0;
    }
    if (data.equals(Buffer.alloc(data.length))) {
      replication.sendDiskWriteZero(added.disk, offset, data.length);
    } else {
      replication.sendDiskWrite(added.disk, offset, data);
    }
    return data.length;
  }

  async #commit(growth: Growth): Promise<void> {
    const { id, guest, disks, opened, added } = growth;
    const isExpandedAgain = measureDisk(opened) > added.offset + added.bytes;
    // QEMU aborts if a disk is resized while its bitmap is being read.
    if (!this.#isCurrent(growth) || isExpandedAgain || this.#parts.recovery.source.hasUnmirroredWrites) {
      return;
    }
    const startedAtMs = monotonicMs();
    await guest.pause.whilePaused(() =>
      disks.withoutMirror(guest.qmp, guest.mirrorSocket, added.disk, () => this.#resize(growth)),
    );
    const pauseMs = Math.round(monotonicMs() - startedAtMs);
    this.#parts.log.info({ disk: id, bytes: opened.bytes, addedBytes: added.bytes, pauseMs }, "the disk has grown");
    this.#hit("growthResumed", growth);
    this.#onGrown();
  }

  async #resize(growth: Growth): Promise<void> {
    const { guest, disks, replication, added } = growth;
    const disk = present(findMachineDisk(guest.machine, present(guest.disks[added.disk], "a disk")), "its node");
    const size = added.offset + added.bytes;
    this.#hit("growthPaused", growth);
    await resizeDisk(guest.qmp, disk, size);
    this.#hit("growthResized", growth);
    disks.grow(added.disk, size);
    if (this.#parts.sessions.replication === replication) {
      replication.sendDiskGrowth(added);
    } else {
      // The next session may have been negotiated with the old size.
      this.#parts.side.links.forEach((link) => this.#parts.links.closeLink(link));
    }
  }

  #hit(step: string, { guest }: Growth): void {
    this.#parts.failPoints.hit(step, () => guest.process.sendSignal("SIGKILL"));
  }
}
