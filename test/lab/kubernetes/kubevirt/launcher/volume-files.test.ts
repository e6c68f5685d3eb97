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
    expect([512, 512, 569, 569].map(startWith)).toEqual([512, 512, 534, 534]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
