import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { GuestHistory } from "./guest-history.ts";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-history-"));
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

test("stopping the vault during a save loses no RPO history", async () => {
  const history = await GuestHistory.load(directory);
  const saving: Promise<void>[] = [];
  for (let count = 1; count <= 20; count += 1) {
    history.recordAge({ nowMs: count * 86_400_000, sinceSeconds: 5, ageSeconds: count, objectiveSeconds: 10 });
    saving.push(history.save());
  }
  await Promise.all(saving);
  const { days } = await GuestHistory.load(directory);
  expect(Object.keys(days)).toHaveLength(20);
  expect(days["1970-01-21"]).toMatchObject({ worstAgeSeconds: 20 });
});
