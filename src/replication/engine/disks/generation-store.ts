/**
 * Stores a replica's generation (replication/core/generation.ts) beside its disk images. Block devices have no space for it, and the
 * volumes of a pod are inaccessible until its QEMU runs, so their generation is in the node's state directory. The replica's record
 * (replication/core/replica-record.ts) has a copy, which is stored on a pod's volumes as well.
 *
 * The file is one sector of JSON, overwritten in place. That is atomic, works on a full volume, and does not wait for the file
 * system's journal during a failover.
 */
import { constants } from "node:fs";
import { mkdir, open, readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Failure, hasErrorCode, messageOf } from "../../../lib/failure.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import { aGeneration, type Generation } from "../../core/generation.ts";

type Replica = Pick<EngineConfig, "guest" | "node" | "disks" | "stateDirectory">;
type GenerationFile = { readonly generation: Generation; readonly volumeSet: string | undefined };

const SECTOR_BYTES = 512;
/** A failover does not wait longer for storage that stalls: the quorum's record still protects the disks. */
const FLUSH_TIMEOUT_MS = 1_000;

class GenerationFailure extends Failure<{ readonly code: "GenerationUnreadable"; readonly path: string }> {}

export class GenerationStore {
  readonly #replica: Replica;
  readonly #log: Log;
  #paths: readonly string[] = [];
  #generation: Generation | undefined;
  #stored: string | undefined;
  #writing: Promise<void> | undefined;
  #problem: string | undefined;
  /**
   * The volumes that the generation belongs to, set once they have a record. Releases that do not maintain the record drop this
   * when they write the file, which shows that the record is stale.
   */
  volumeSet: string | undefined;

  constructor(replica: Replica, log: Log) {
    this.#replica = replica;
    this.#log = log;
  }

  /** The last write error, with the fix. */
  get problem(): string | undefined {
    return this.#problem;
  }

  get isDurable(): boolean {
    return this.#desired === undefined || this.#stored === this.#desired;
  }

  get #desired(): string | undefined {
    const file = { version: 1, generation: this.#generation, volumeSet: this.volumeSet };
    return file.generation && `${JSON.stringify(file).padEnd(SECTOR_BYTES - 1)}\n`;
  }

  get #fallbackDirectory(): string {
    return join(this.#replica.stateDirectory, "generations");
  }

  /** Returns the newest copy, or undefined if there is none. Call it before `store`. */
  async load(): Promise<Generation | undefined> {
    const { guest, node } = this.#replica;
    const directories = await listImageDirectories(this.#replica);
    this.#paths = (directories.length > 0 ? directories : [this.#fallbackDirectory]).map((directory) =>
      join(directory, `${guest}@${node}.generation`),
    );
    const copies = (await Promise.all(this.#paths.map(readGeneration))).filter((copy) => copy !== undefined);
    const [newest] = copies.sort(
      ({ generation: left }, { generation: right }) =>
        right.recordVersion - left.recordVersion || right.term - left.term,
    );
    this.volumeSet = newest?.volumeSet;
    return newest?.generation;
  }

  /** Resolves when the generation is durable, the write has failed, or the timeout has passed. Never rejects. */
  async store(generation: Generation | undefined): Promise<void> {
    this.#generation = generation;
    await this.flush();
  }

  /** Like `store`, for the latest generation; retries a failed write. */
  async flush(): Promise<void> {
    if (this.#desired !== undefined && !this.isDurable) {
      this.#writing ??= this.#writeLatest(this.#desired);
      await firstWithin(FLUSH_TIMEOUT_MS, [this.#writing]);
    }
  }

  async #writeLatest(text: string): Promise<void> {
    const results = await Promise.allSettled(this.#paths.map((path) => this.#write(path, text)));
    const errors = results.flatMap((result) => (result.status === "rejected" ? [messageOf(result.reason)] : []));
    // One copy is enough: the directory of a CD image may be read-only.
    const isStored = errors.length < results.length;
    const problem = `the generation cannot be stored (${errors.join("; ")}): make ${this.#paths.join(" or ")} writable`;
    if (!isStored && this.#problem === undefined) {
      this.#log.error({}, problem);
    }
    this.#stored = isStored ? text : undefined;
    this.#problem = isStored ? undefined : problem;
    if (this.#desired !== undefined && this.#desired !== text) {
      return this.#writeLatest(this.#desired);
    }
    this.#writing = undefined;
  }

  async #write(path: string, text: string): Promise<void> {
    const directory = dirname(path);
    // The directory of an image is never created: it may be on a volume that is not mounted yet.
    if (
      directory === this.#fallbackDirectory &&
      (await mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined
    ) {
      await syncPath(dirname(directory));
    }
    const { O_CREAT, O_DSYNC, O_NOFOLLOW, O_WRONLY } = constants;
    const file = await open(path, O_WRONLY | O_CREAT | O_DSYNC | O_NOFOLLOW, 0o600);
    await file.writeFile(text).finally(() => file.close());
    if (this.#stored === undefined) {
      await syncPath(directory);
    }
  }
}

async function listImageDirectories({ disks }: Replica): Promise<readonly string[]> {
  const directories = new Set<string>();
  for (const disk of disks) {
    if ("path" in disk && (await isImageFile(disk.path))) {
      directories.add(dirname(disk.path));
    }
  }
  return [...directories];
}

const isImageFile = (path: string): Promise<boolean> =>
  stat(path).then(
    (found) => found.isFile(),
    () => !path.startsWith("/dev/"),
  );

async function readGeneration(path: string): Promise<GenerationFile | undefined> {
  try {
    const text = await readFile(path, "utf8");
    // A power loss or a full volume can interrupt the very first write.
    return text.replaceAll("\0", "") === "" ? undefined : parseFile(text);
  } catch (error) {
    if (hasErrorCode(error, "ENOENT")) {
      return undefined;
    }
    const fix = "repair the volume, or remove the file if the quorum's record is current";
    const message = `${path} cannot be read (${messageOf(error)}): ${fix}`;
    throw new GenerationFailure({ code: "GenerationUnreadable", path }, message, { cause: error });
  }
}

function parseFile(text: string): GenerationFile {
  try {
    const { version, generation, volumeSet } = JSON.parse(text) as Record<string, unknown>;
    return {
      generation: aGeneration(version === 1 ? generation : undefined, "generation"),
      volumeSet: typeof volumeSet === "string" ? volumeSet : undefined,
    };
  } catch (cause) {
    throw new Error("it is not a generation file of version 1", { cause });
  }
}
