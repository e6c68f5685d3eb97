/** The manifests of a store's points, on disk and cached in memory. Changes are serialized. */
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import {
  ignoreMissing,
  listCompleteFiles,
  removeIncompleteFiles,
  removeDurably,
  writeDurably,
} from "./durable-files.ts";
import { encodeStoreFile, parsePointManifest, pointFile, type PointManifest } from "./point-manifest.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const SUBDIRECTORY = "points";

export class PointFiles {
  readonly #directory: string;
  #points: readonly PointManifest[];
  readonly #queue = new SerialQueue();

  private constructor(directory: string, points: readonly PointManifest[]) {
    this.#directory = directory;
    this.#points = points;
  }

  static async open(directory: string): Promise<PointFiles> {
    await mkdir(join(directory, SUBDIRECTORY), { recursive: true, mode: 0o700 });
    await removeIncompleteFiles(join(directory, SUBDIRECTORY));
    return new PointFiles(directory, await readPointManifests(directory));
  }

  /** The points' manifests, the oldest first. */
  get all(): readonly PointManifest[] {
    return this.#points;
  }

  find(number: number): PointManifest {
    const found = this.#points.find((point) => point.number === number);
    if (found === undefined) {
      throw new VaultStoreFailure("NoSuchPoint", `there is no point ${number}; the vault may have merged it meanwhile`);
    }
    return found;
  }

  add(point: PointManifest): Promise<void> {
    return this.#queue.run(async () => {
      await this.#write(point);
      this.#points = [...this.#points, point];
    });
  }

  change(number: number, changed: (point: PointManifest) => PointManifest): Promise<void> {
    return this.#queue.run(async () => {
      const point = changed(this.find(number));
      await this.#write(point);
      this.#points = this.#points.map((each) => (each.number === number ? point : each));
    });
  }

  remove(numbers: readonly number[]): Promise<void> {
    return this.#queue.run(async () => {
      this.#points = this.#points.filter(({ number }) => !numbers.includes(number));
      await removeDurably(numbers.map((number) => join(this.#directory, SUBDIRECTORY, pointFile(number))));
    });
  }

  async #write(point: PointManifest): Promise<void> {
    await writeDurably(join(this.#directory, SUBDIRECTORY, pointFile(point.number)), encodeStoreFile(point));
  }
}

/** Reads the manifests, the oldest first. The store may be open elsewhere. */
export async function readPointManifests(directory: string): Promise<readonly PointManifest[]> {
  const subdirectory = join(directory, SUBDIRECTORY);
  const points = await Promise.all(
    (await listCompleteFiles(subdirectory)).map(async (file) => {
      const path = join(subdirectory, file);
      const bytes = await readFile(path).catch(ignoreMissing); // Retention may have removed it meanwhile.
      return bytes === undefined ? [] : [parsePointManifest(bytes, path)];
    }),
  );
  return points.flat();
}
