import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { prepareImage } from "./volume-files.ts";

const MIB = 2 ** 20;

test("each start enlarges an image to 94 % of its claim, and never shrinks it", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-image-"));
  const path = join(directory, "disk.img");
  const startWith = (claimMiB: number): number => {
    prepareImage(path, () => claimMiB * MIB);
    return statSync(path).size / MIB;
  };
  try {
    expect([128, 128, 156, 156].map(startWith)).toEqual([128, 128, 146, 146]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
