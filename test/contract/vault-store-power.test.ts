/**
 * Power loss on a vault's host while points are cut and merged: every committed point stays intact.
 *
 * TWINRUN_VAULT_POWER_CUTS=50 adds that many power cuts to the default few.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "../../src/lib/random.ts";
import { PowerLossVolume } from "../fixtures/power-loss-volume.ts";
import { KnownPoints, startWriter } from "../fixtures/recovery/known-points.ts";
import { killVictim } from "../fixtures/recovery/vault-writer.ts";

const powerCuts = 2 + Number(process.env["TWINRUN_VAULT_POWER_CUTS"] ?? 0);
const random = new Random(7);
const points = new KnownPoints();

let directory: string;
let volume: PowerLossVolume;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-power-"));
  volume = new PowerLossVolume(directory);
});

afterAll(async () => {
  await volume.unmount();
  rmSync(directory, { recursive: true });
});

async function losePower(seed: number, afterMs: number): Promise<string | undefined> {
  const vault = startWriter(join(volume.path, "store"), seed);
  const closed = once(vault, "close");
  const hasEnded = (): boolean => vault.exitCode !== null || vault.signalCode !== null;
  let output = "";
  vault.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  try {
    await once(vault.stdout, "data");
    await sleep(afterMs);
    const { committed } = points.parseOutput(output);
    await volume.losePower();
    expect(/^ended .*/m.exec(output)?.[0]).toBeUndefined();
    expect(hasEnded()).toBe(false);
    return committed;
  } finally {
    if (!hasEnded()) {
      killVictim("both", vault.pid ?? 0);
    }
    await closed;
    points.parseOutput(output);
  }
}

test(
  "[vault-power-loss] a loss of power corrupts no point",
  async () => {
    for (let seed = 1; seed <= powerCuts; seed++) {
      await volume.format();
      const committed = await losePower(seed, 500 + random.below(6000));
      await volume.reboot();
      try {
        const { ids, wrong } = await points.compare(join(volume.path, "store"));
        expect(wrong).toEqual([]);
        const orderOf = (id = "0-0"): number => Number(id.split("-")[1]);
        expect(orderOf(ids[0])).toBeGreaterThanOrEqual(orderOf(committed));
      } finally {
        await volume.unmount();
      }
    }
  },
  60_000 + powerCuts * 60_000,
);
