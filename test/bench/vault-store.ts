/** Write throughput of a vault's store at its maximum number of layers, while the oldest are merged continuously. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { randomBytes } from "node:crypto";
import { Random } from "../../src/lib/random.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { GuestStore, type StoreOptions } from "../../src/recovery/vault/store/guest-store.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { DEFAULT_RETENTION } from "../fixtures/recovery/vault-retention.ts";
import type { Bench } from "./bench.ts";
import { type BenchResult, quantilesOf } from "./row.ts";

const mebibyte = 2 ** 20;
const diskBytes = 4096 * mebibyte;
const writeBytes = 64 * 1024;
const layersMax = 64;
const pointMebibytes = 64;
const pointsCount = 30;
const targetMebibytes = 50;

export async function measureVaultStore(bench: Bench): Promise<BenchResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-vault-bench-"));
  let mergesCount = 0;
  const options: StoreOptions = {
    guest: "guest",
    disks: [{ id: "root", bytes: diskBytes }],
    retention: { ...DEFAULT_RETENTION, recentMax: layersMax, hourlyMs: 0, dailyMs: 0, layersMax },
    log: silentLog,
    onStep: (step) => {
      mergesCount += Number(step === "layersMerged");
      return Promise.resolve();
    },
  };
  const store = await GuestStore.open(directory, options);
  try {
    const writer = new StoreWriter(store);
    await store.begin();
    while (store.points.length < layersMax) {
      await writer.createPoint(1);
    }
    mergesCount = 0;
    const rates: number[] = [];
    for (let count = bench.count(pointsCount); count > 0; count -= 1) {
      const fromMs = performance.now();
      await writer.createPoint(pointMebibytes);
      rates.push((pointMebibytes * 1000) / (performance.now() - fromMs));
    }
    return [summarize(rates, mergesCount)];
  } finally {
    await store.close();
    rmSync(directory, { recursive: true });
  }
}

class StoreWriter {
  readonly #store: GuestStore;
  readonly #random = new Random(1);
  readonly #data = randomBytes(writeBytes);
  #count = 0;

  constructor(store: GuestStore) {
    this.#store = store;
  }

  /** Creates a point from this many MiB of random writes. */
  async createPoint(mebibytes: number): Promise<void> {
    for (let bytes = 0; bytes < mebibytes * mebibyte; bytes += writeBytes) {
      await this.#store.write(0, writeBytes * this.#random.below(diskBytes / writeBytes), this.#data);
    }
    this.#count += 1;
    await this.#store.commit({ id: String(this.#count), atMs: Date.now(), epoch: 0, kind: "Crash", bytes: 0 });
  }
}

function summarize(rates: readonly number[], mergesCount: number): BenchResult {
  const { count, ...quantiles } = quantilesOf(rates);
  return {
    row: {
      name: `vault with ${layersMax} layers a disk, ${writeBytes / 1024} KiB writes into points while others are merged`,
      unit: "MiB/s",
      p50: round(quantiles.p50),
      target: `≥ ${targetMebibytes}`,
      met: quantiles.p50 >= targetMebibytes && mergesCount > 0,
      detail: { pointsCount: count, mergesCount },
    },
    samples: { rates },
  };
}
