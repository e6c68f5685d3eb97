/**
 * Stored change record: a replica's positions, and its own changes since then (core/change-position.ts).
 *
 * The file has two lines, a SHA-256 and the JSON that it covers, and is overwritten in place. A file that is missing, torn or
 * of another version is no error: the disks are compared.
 */
import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { mkdir, open, readFile, unlink } from "node:fs/promises";
import { dirname } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { hasErrorCode } from "../../../lib/failure.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import type { Generation } from "../../core/generation.ts";
import { DirtyMap } from "../disks/dirty-map.ts";
import type { WrittenSector } from "../disks/last-writes.ts";
import type { VolumeStamp } from "./volume-stamp.ts";

export type StoredDiskChanges = {
  readonly id: string;
  readonly bytes: number;
  readonly stamp: VolumeStamp;
  /** Undefined if the changes are not known. */
  readonly changed: DirtyMap | undefined;
  /** In its place for a disk that still has to be compared. */
  readonly unverified?: DirtyMap | undefined;
  /** Only for a block device. */
  readonly lastWrites?: readonly WrittenSector[] | undefined;
};

/** Both replicas hold all that the VM wrote before it stopped in that term. */
export type CleanStop = { readonly term: number };

export type StoredChanges = {
  readonly positions: readonly ChangePosition[];
  readonly disks: readonly StoredDiskChanges[];
  /** False for a standby that may have a part of later epochs. Only the writer's record covers those. */
  readonly isExact: boolean;
  /** True if the VM was off from then on. A user may then write to its volumes, which a block device does not reveal. */
  readonly isVmOff: boolean;
  readonly cleanStop?: CleanStop | undefined;
  /** The IDs of the disks whose activity log (activity-log.ts) has further changes. */
  readonly loggedDisks?: readonly string[];
};

type Encoded = Omit<StoredChanges, "disks"> & {
  readonly version: number;
  readonly history: string;
  readonly disks: readonly (Omit<StoredDiskChanges, "changed" | "unverified"> & {
    readonly changed?: string | undefined;
    readonly unverified?: string | undefined;
  })[];
};

const VERSION = 1;

/**
 * The part of a generation that a record is valid for. Releases without change records leave the file as it is, but advance
 * the generation with every failover, resync and override.
 */
export const historyOf = (generation: Generation | undefined): string =>
  generation === undefined ? "" : [generation.term, generation.syncedVersion, generation.overrideTerm].join(".");

const checksumOf = (text: string): string => createHash("sha256").update(text).digest("hex");

const encodeMap = (map: DirtyMap | undefined): string | undefined => map?.encode().toString("base64");

const decodeMap = (text: string | undefined, diskBytes: number): DirtyMap | undefined =>
  text === undefined ? undefined : DirtyMap.decode(Buffer.from(text, "base64"), diskBytes);

export class ChangeFile {
  readonly #path: string;
  readonly #log: Log;
  readonly #queue = new SerialQueue();
  #isListed = false;
  #hasWarned = false;

  constructor(path: string, log: Log) {
    this.#path = path;
    this.#log = log;
  }

  /** Undefined unless there is an intact record for this generation. */
  async read(generation: Generation | undefined): Promise<StoredChanges | undefined> {
    const [checksum, json = ""] = (await readFile(this.#path, "utf8").catch(() => "")).split("\n", 2);
    if (checksum !== checksumOf(json)) {
      return undefined;
    }
    const { version, history, disks, ...rest } = JSON.parse(json) as Encoded;
    if (version !== VERSION || generation === undefined || history !== historyOf(generation)) {
      return undefined;
    }
    const decode = (disk: Encoded["disks"][number]): StoredDiskChanges => ({
      ...disk,
      changed: decodeMap(disk.changed, disk.bytes),
      unverified: decodeMap(disk.unverified, disk.bytes),
    });
    return { ...rest, disks: disks.map(decode) };
  }

  /** Resolves with true when the record is durable, and with false if that has failed. */
  write(record: StoredChanges, generation: Generation | undefined): Promise<boolean> {
    const disks = record.disks.map((disk) => ({
      ...disk,
      changed: encodeMap(disk.changed),
      unverified: encodeMap(disk.unverified),
    }));
    const encoded: Encoded = { ...record, version: VERSION, history: historyOf(generation), disks };
    const json = JSON.stringify(encoded);
    return this.#enqueue(async () => {
      const directory = dirname(this.#path);
      if (!this.#isListed && (await mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined) {
        await syncPath(dirname(directory));
      }
      const { O_CREAT, O_DSYNC, O_NOFOLLOW, O_WRONLY } = constants;
      const file = await open(this.#path, O_WRONLY | O_CREAT | O_DSYNC | O_NOFOLLOW, 0o600);
      await file.writeFile(`${checksumOf(json)}\n${json}\n`).finally(() => file.close());
      if (!this.#isListed) {
        await syncPath(directory);
        this.#isListed = true;
      }
    });
  }

  /** Resolves with true when the file is durably gone, and with false if that has failed. */
  remove(): Promise<boolean> {
    return this.#enqueue(async () => {
      this.#isListed = false;
      try {
        await unlink(this.#path);
        await syncPath(dirname(this.#path));
      } catch (error) {
        if (!hasErrorCode(error, "ENOENT")) {
          throw error;
        }
      }
    });
  }

  #enqueue(change: () => Promise<void>): Promise<boolean> {
    return this.#queue.run(change).then(
      () => true,
      (error: unknown) => {
        if (!this.#hasWarned) {
          const message = "cannot update the change record, so resyncs may compare whole disks: make the file writable";
          this.#log.warn({ error, path: this.#path }, message);
        }
        this.#hasWarned = true;
        return false;
      },
    );
  }
}
