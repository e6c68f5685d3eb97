/**
 * Randomized test of a pair's recovery points: in any order of events, each point equals the disks of the side that
 * sent it, although failed transfers leave data in the vault's images. Each seed is an independent run.
 *
 * TWINRUN_PAIR_SEEDS=200 adds that many seeds to the default ones.
 */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ScriptedEngine } from "../../../../test/fixtures/replication/scripted-engine.ts";
import { FakePair, type FakeSide } from "../../../../test/fixtures/replication/fake-pair.ts";
import {
  MinimalCourier,
  type TakePointOptions,
  MinimalVault,
} from "../../../../test/fixtures/recovery/minimal-courier.ts";
import { present } from "../../../lib/assert.ts";
import { Random } from "../../../lib/random.ts";

const seedsCount = 10 + Number(process.env["TWINRUN_PAIR_SEEDS"] ?? 0);
const TIMEOUT_MS = 60_000;
/** The maximum number of other events while a point is in flight. */
const MEANWHILE_MAX = 12;

class PairPoints {
  readonly #pair: FakePair;
  readonly #random: Random;
  /** One on each side, and one vault for both. */
  readonly #couriers: ReadonlyMap<FakeSide, MinimalCourier>;
  /** The couriers with a point in flight. */
  readonly #busy = new Set<FakeSide>();
  readonly counts = { points: 0, byStandby: 0, compared: 0 };

  constructor(pair: FakePair, random: Random) {
    this.#pair = pair;
    this.#random = random;
    const vault = new MinimalVault();
    this.#couriers = new Map(pair.sides.map((side) => [side, new MinimalCourier(vault)]));
  }

  async run(stepsCount: number): Promise<void> {
    const pair = this.#pair;
    const steps: readonly (() => Promise<unknown>)[] = [
      ...this.#events,
      ...Array.from({ length: 12 }, () => () => this.#takePoint()),
      ...Array.from({ length: 3 }, () => () => this.#takePoint({ meanwhile: () => this.#runConcurrentEvents() })),
      () => this.#takePoint({ diesWhen: "sent" }),
      () => this.#takePoint({ diesWhen: "kept" }),
    ];
    for (let step = 0; step < stepsCount; step += 1) {
      await this.#pick(steps)();
      await sleep(0);
    }
    // Some side eventually sends a point, although a primary may first time out waiting for its standby.
    const before = this.counts.points;
    const endMs = Date.now() + TIMEOUT_MS;
    while (this.counts.points < before + 2 && Date.now() < endMs) {
      await pair.work();
      await this.#takePoint();
      await sleep(1);
    }
    expect(this.counts.points).toBeGreaterThan(before + 1);
  }

  /** A random event of the pair. */
  get #events(): readonly (() => Promise<unknown>)[] {
    const pair = this.#pair;
    return [
      ...Array.from({ length: 48 }, () => () => pair.work()),
      ...Array.from({ length: 6 }, () => () => pair.join()),
      () => pair.loseStandby(),
      () => pair.loseLink(),
      () => pair.takeOver(),
      () => pair.restartEngine(),
    ];
  }

  async #runConcurrentEvents(): Promise<void> {
    for (let count = this.#random.below(MEANWHILE_MAX); count > 0; count -= 1) {
      await this.#pick([...this.#events, () => this.#takePoint(), () => this.#takePoint()])();
    }
  }

  #pick<Item>(items: readonly Item[]): Item {
    return present(items[this.#random.below(items.length)], "an item");
  }

  async #findSender(): Promise<{ readonly side: FakeSide; readonly courier: MinimalCourier } | undefined> {
    const senders = this.#pair.sides.filter((side) => side.hasDuty && !this.#busy.has(side));
    if (senders.length === 0) {
      return undefined;
    }
    const side = this.#pick(senders);
    const courier = present(this.#couriers.get(side), "a courier");
    if (!courier.isConnected || !courier.vault.accepts(courier) || this.#random.chance(0.1)) {
      await courier.connect(side.socketPath);
    }
    return courier.isConnected ? { side, courier } : undefined;
  }

  async #takePoint({ diesWhen, meanwhile }: TakePointOptions = {}): Promise<void> {
    const { side, courier } = (await this.#findSender()) ?? {};
    if (side === undefined || courier === undefined) {
      return;
    }
    this.#busy.add(side);
    let held: readonly Buffer[] = [];
    const taking = courier.takePoint({
      diesWhen,
      meanwhile: async () => {
        held = side.read();
        await meanwhile?.();
      },
    });
    await this.#pair.endEpoch(); // The end of a segment may wait for it.
    const point = await taking;
    this.#busy.delete(side);
    if (point !== undefined) {
      this.counts.points += 1;
      this.counts.byStandby += side === this.#pair.standby ? 1 : 0;
      this.counts.compared += point.wasKnown ? 0 : 1;
      expect(courier.images.map((image, disk) => image.equals(held[disk] ?? image))).toEqual([true, true]);
    }
  }

  async close(): Promise<void> {
    this.#couriers.forEach((courier) => {
      courier.close();
    });
    await this.#pair.close();
  }
}

test(
  "[pair-points] every point of a pair is what the disks held, in every order of events",
  async () => {
    const totals = { points: 0, byStandby: 0, compared: 0 };
    for (let seed = 1; seed <= seedsCount; seed += 1) {
      const directory = mkdtempSync(join(tmpdir(), "twinrun-pair-"));
      const random = new Random(seed);
      const [a, b] = ["a", "b"].map((host) => ({
        guest: "web",
        directory: join(directory, host),
        runDirectory: join(directory, host),
      }));
      const places = [present(a, "a place"), present(b, "a place")] as const;
      const pair = await FakePair.start(places, random, (options, events) => new ScriptedEngine(options, events));
      const points = new PairPoints(pair, random);
      try {
        await points.run(200);
      } catch (error) {
        throw new Error(`with seed ${seed}`, { cause: error });
      } finally {
        await points.close();
        rmSync(directory, { recursive: true });
      }
      totals.points += points.counts.points;
      totals.byStandby += points.counts.byStandby;
      totals.compared += points.counts.compared;
    }
    // Guards against a trivial pass: both sides have sent many, and most without a comparison of whole disks.
    expect(totals.byStandby).toBeGreaterThan(20);
    expect(totals.points).toBeGreaterThan(2 * totals.byStandby);
    expect(totals.compared).toBeLessThan(totals.points / 2);
  },
  120_000 + seedsCount * TIMEOUT_MS,
);
