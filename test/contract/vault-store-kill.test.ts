/**
 * A vault, its storage daemon or both are killed, at each step of a cut and of a merge and at random: every complete point stays
 * as it was.
 *
 * TWINRUN_VAULT_KILLS=500 adds that many random kills to the default few.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readdirSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Random } from "../../src/lib/random.ts";
import { KnownPoints, startWriter } from "../fixtures/recovery/known-points.ts";
import { killVictim } from "../fixtures/recovery/vault-writer.ts";

const randomKills = 4 + Number(process.env["TWINRUN_VAULT_KILLS"] ?? 0);
const victims = ["vault", "daemon", "both"];
const random = new Random(5);

let directory: string;
let seed = 0;
const points = new KnownPoints();

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-vault-"));
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

type WriterResult = {
  readonly expected: string | undefined;
  readonly committed: string | undefined;
  readonly output: string;
};

async function writeUntilKilled(args: readonly string[], afterMs?: number): Promise<WriterResult> {
  seed += 1;
  const vault = startWriter(directory, seed, args);
  let output = "";
  vault.stdout.setEncoding("utf8").on("data", (text: string) => {
    if (text.includes("renames")) {
      awaitRename();
      killVictim("both", vault.pid ?? 0);
    }
    if (output === "" && afterMs !== undefined) {
      setTimeout(() => {
        if (vault.exitCode === null) {
          killVictim(victims[seed % 3] ?? "", vault.pid ?? 0);
        }
      }, afterMs);
    }
    output += text;
  });
  await once(vault, "close");
  return { ...points.parseOutput(output), output };
}

/** Busy-waits until the header of a layer changes. */
function awaitRename(): void {
  const layersDirectory = join(directory, "layers");
  const files = readdirSync(layersDirectory).map((file) => openSync(join(layersDirectory, file), "r"));
  const readHeaders = (): string =>
    files
      .map((file) => {
        const header = Buffer.alloc(1024);
        readSync(file, header, 0, header.length, 0);
        return header.toString("latin1").match(/\d{4}-\d{10}[.]qcow2/)?.[0];
      })
      .join();
  const before = readHeaders();
  const endMs = Date.now() + 20_000;
  while (readHeaders() === before && Date.now() < endMs) {
    // Any pause would come too late.
  }
  for (const file of files) {
    closeSync(file);
  }
}

/** Opens the store as the next vault does, and compares all of it. */
async function comparePoints({ expected, committed, output }: WriterResult): Promise<number> {
  const { ids, wrong } = await points.compare(directory);
  expect([expected, committed ?? ids[0]]).toContain(ids[0]);
  expect({ output, wrong }).toEqual({ output, wrong: [] });
  return ids.length;
}

test.each([
  "layersCreated",
  "snapshotTaken",
  "pointCommitted",
  "pointsExpired",
  "layersMerged",
  "layerRenamed",
  "pointMoved",
  "layersRemoved",
])(
  "[vault-kill-steps] a kill at the step %s corrupts no point",
  async (step) => {
    await comparePoints(await writeUntilKilled([step, victims[seed % 3] ?? ""]));
  },
  120_000,
);

test("[vault-kill-rename] a kill in the middle of the rename that ends a merge corrupts no point", async () => {
  const ended = await writeUntilKilled(["rename"]);
  expect(ended.output).toContain("renames");
  expect(await comparePoints(ended)).toBeGreaterThan(1);
}, 120_000);

test(
  "[vault-kill-random] a kill at any moment corrupts no point",
  async () => {
    for (let count = 0; count < randomKills; count++) {
      await comparePoints(await writeUntilKilled([], random.below(1500)));
    }
  },
  60_000 + randomKills * 20_000,
);
