/**
 * The earlier contents of sectors that the VM rewrites all the time, by which replication/core/volume-loss.ts recognizes an older
 * state of a disk that has no quiet blocks to sample (written-samples.ts).
 *
 * That such a sector differs from a stored hash, or from the other replica, proves nothing: after a power loss either may lack the
 * last writes. But a disk cannot return to a version that was durably overwritten, unless the VM writes that version again. A sector
 * that does so is no longer used.
 */
import { crc32 } from "node:zlib";
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import type { OverwrittenSector } from "../../core/replica-record.ts";
import { alignToSample, readBlock } from "./volume-samples.ts";

type Sector = {
  readonly offset: number;
  /** The hashes of its versions, oldest first. */
  readonly versions: number[];
  /** This many of the first versions are durably overwritten. */
  overwrittenCount: number;
  /** The tick of its last change. */
  tick: number;
};

/** No write changes only a part of a sector. Databases and file systems have a page's sequence number in its first one. */
const SECTOR_BYTES = 512;
/** A hash has 30 bits, in base 32. */
const HASH_CHARACTERS = 6;
const RECORDED_SECTORS = 2;
const WATCHED_SECTORS_MAX = 32;
/** A sector with fewer versions may just alternate between them. */
const VERSIONS_MIN = 3;
/** After this time a block is quiet enough for a sample. */
const IDLE_TICKS = 45;
const REPEATING_SECTORS_MAX = 1024;
/** A power loss just after a stored version is repeated makes a good disk look older. A VM that does that may often do so. */
const PAUSE_TICKS = 3_600;

/** Undefined unless `data` has a whole sector at `at`. */
const hashSector = (data: Uint8Array | undefined, at: number): number | undefined =>
  data === undefined || at < 0 || at + SECTOR_BYTES > data.length
    ? undefined
    : crc32(data.subarray(at, at + SECTOR_BYTES)) >>> 2;

const readVersion = async (disk: OpenedDisk, offset: number): Promise<number | undefined> =>
  hashSector(await readBlock(disk, alignToSample(offset)), offset - alignToSample(offset));

const decodeVersions = ({ hashes }: OverwrittenSector): number[] =>
  (hashes.match(new RegExp(`.{${HASH_CHARACTERS}}`, "g")) ?? []).map((hash) => Number.parseInt(hash, 32));

const isRewritten = ({ versions, overwrittenCount }: Sector): boolean =>
  versions.length >= VERSIONS_MIN || overwrittenCount > 0;

export async function hasOverwrittenVersion(disk: OpenedDisk, sectors: readonly OverwrittenSector[]): Promise<boolean> {
  for (const sector of sectors) {
    if (decodeVersions(sector).includes((await readVersion(disk, sector.offset)) ?? -1)) {
      return true;
    }
  }
  return false;
}

export class SectorHistory {
  readonly #versionsMax: number;
  #sectors: readonly Sector[];
  /** The versions that a power loss would leave in the record, by offset. */
  #stored: ReadonlyMap<number, readonly number[]> = new Map();
  readonly #repeating = new Set<number>();
  #tick = 0;
  #pausedUntilTick = 0;
  #mayWatchAnother = true;
  #isRefreshDue: boolean;
  #isStoreRequired = false;

  /** The history of all volumes has to fit into the space that is reserved for the record (record-files.ts). */
  constructor(stored: readonly OverwrittenSector[], volumesCount: number) {
    this.#versionsMax = Math.floor((1_500 + 3_000 / volumesCount) / (RECORDED_SECTORS * HASH_CHARACTERS));
    this.#sectors = stored.map((sector) => {
      const versions = decodeVersions(sector);
      return { offset: sector.offset, versions, overwrittenCount: versions.length, tick: 0 };
    });
    this.#isRefreshDue = stored.length > 0; // An earlier engine may have missed a write.
    this.onStored(stored);
  }

  get overwritten(): readonly OverwrittenSector[] {
    const encode = (hash: number): string => hash.toString(32).padStart(HASH_CHARACTERS, "0");
    return this.#sectors
      .filter(({ overwrittenCount }) => overwrittenCount > 0)
      .map(({ offset, versions, overwrittenCount }) => ({
        offset,
        hashes: versions.slice(0, overwrittenCount).map(encode).join(""),
      }));
  }

  /** True if the stored record could make the disk look older than it is. */
  get isStoreRequired(): boolean {
    return this.#isStoreRequired;
  }

  get isRefreshDue(): boolean {
    return this.#isRefreshDue;
  }

  /** Call this once a second. */
  tick(): void {
    this.#tick += 1;
    this.#sectors = this.#sectors.filter((sector) => sector.overwrittenCount > 0 || !this.#isIdle(sector));
    const busy = this.#sectors.filter((sector) => isRewritten(sector) && !this.#isIdle(sector));
    const hasSpace = busy.length < RECORDED_SECTORS && this.#sectors.length < WATCHED_SECTORS_MAX;
    this.#mayWatchAnother = hasSpace && this.#tick >= this.#pausedUntilTick;
  }

  onStored(stored: readonly OverwrittenSector[]): void {
    this.#stored = new Map(stored.map((sector) => [sector.offset, decodeVersions(sector)]));
    this.#isStoreRequired = false;
    // A version may have been repeated while the record was being written.
    if (stored.some(({ offset }) => this.#repeating.has(offset) || this.#tick < this.#pausedUntilTick)) {
      this.#pause();
    }
  }

  /** `data` is undefined for zeros and trims. A write of no bytes stands for unknown ones, which may repeat any version. */
  recordWrite(offset: number, bytes: number, data: Uint8Array | undefined): void {
    if (bytes === 0 && this.#stored.size > 0) {
      this.#pause();
    }
    const isNew = ({ offset: watched }: Sector): boolean => watched !== offset;
    if (this.#mayWatchAnother && data !== undefined && !this.#repeating.has(offset) && this.#sectors.every(isNew)) {
      this.#mayWatchAnother = false;
      this.#sectors = [...this.#sectors, { offset, versions: [], overwrittenCount: 0, tick: this.#tick }];
    }
    for (const sector of this.#sectors) {
      if (sector.offset < offset + bytes && offset < sector.offset + SECTOR_BYTES) {
        this.#addVersion(sector, hashSector(data, sector.offset - offset));
      }
    }
  }

  /** Makes the next refresh read the sectors again, because not every write is recorded while a disk has no mirror. */
  doubtAll(): void {
    this.#isRefreshDue ||= this.#stored.size > 0;
  }

  /** Call it before the VM continues without an engine, which would notice a repeated version. */
  clear(): void {
    this.#sectors = [];
  }

  /** Finds the version that the disk has, and makes it durable. A standby's later writes may still be queued. */
  async refresh(disk: OpenedDisk): Promise<void> {
    this.#isRefreshDue = false;
    const chosen = this.#sectors
      .filter(isRewritten)
      .toSorted((left, right) => Number(this.#isIdle(left)) - Number(this.#isIdle(right)))
      .slice(0, RECORDED_SECTORS);
    this.#sectors = this.#sectors.filter((sector) => chosen.includes(sector) || !isRewritten(sector));
    const found = new Map<Sector, number | undefined>();
    for (const sector of chosen) {
      found.set(sector, await readVersion(disk, sector.offset));
    }
    await disk.file.datasync();
    for (const [sector, version] of found) {
      const index = sector.versions.indexOf(version ?? -1);
      if (index >= sector.overwrittenCount) {
        sector.overwrittenCount = index;
      } else if (index >= 0) {
        this.#withdraw(sector);
      }
    }
  }

  #isIdle({ tick }: Sector): boolean {
    return this.#tick - tick > IDLE_TICKS;
  }

  #addVersion(sector: Sector, version: number | undefined): void {
    const { offset, versions } = sector;
    const isUnchanged = version === versions.at(-1) && sector.overwrittenCount < versions.length;
    if (version !== undefined && isUnchanged) {
      return;
    }
    if (version === undefined || versions.includes(version) || this.#stored.get(offset)?.includes(version) === true) {
      this.#withdraw(sector);
      return;
    }
    versions.push(version);
    const dropped = versions.splice(0, Math.max(0, versions.length - this.#versionsMax));
    sector.overwrittenCount = Math.max(0, sector.overwrittenCount - dropped.length);
    sector.tick = this.#tick;
    this.#isRefreshDue ||= isRewritten(sector);
  }

  #withdraw(sector: Sector): void {
    if (this.#repeating.size >= REPEATING_SECTORS_MAX) {
      this.#repeating.clear();
    }
    this.#repeating.add(sector.offset);
    this.#sectors = this.#sectors.filter((other) => other !== sector);
    if (this.#stored.has(sector.offset)) {
      this.#pause();
    }
  }

  #pause(): void {
    this.clear();
    this.#pausedUntilTick = this.#tick + PAUSE_TICKS;
    this.#mayWatchAnother = false;
    this.#isStoreRequired = true;
  }
}
