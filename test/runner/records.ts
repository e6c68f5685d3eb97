/** The last passing run of each shard, in one file for each shard so that runs on several machines merge without conflicts. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";

export const recordsDirectory = "test/results/";

const recordSchema = z.object({
  inputs: z.string(),
  commit: z.string(),
  date: z.string(),
  seconds: z.number(),
  flaky: z.array(z.string()),
  /** The seconds of the slow files and scripts, by which a shard can be split. */
  slow: z.record(z.string(), z.number()),
});
export type ShardRecord = z.output<typeof recordSchema>;

export class Records {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** A missing or damaged record only means that the shard runs again. */
  read(name: string): ShardRecord | undefined {
    try {
      return recordSchema.parse(JSON.parse(readFileSync(this.#path(name), "utf8")));
    } catch {
      return undefined;
    }
  }

  write(name: string, record: ShardRecord): void {
    mkdirSync(this.#directory, { recursive: true });
    writeFileSync(this.#path(name), `${JSON.stringify(record, null, 2)}\n`);
  }

  /** A failure outweighs an earlier pass on the same inputs. */
  revoke(name: string, inputs: string): void {
    if (this.read(name)?.inputs === inputs) {
      rmSync(this.#path(name));
    }
  }

  clear(): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #path(name: string): string {
    return join(this.#directory, `${name}.json`);
  }
}
