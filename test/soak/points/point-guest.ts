/**
 * One VM of the recovery point soak: a pair under load and faults, its couriers, and the WAN link. Records the points
 * that the couriers report as committed, and compares each with the disk contents at its timestamp.
 */
import { createHash, randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Random } from "../../../src/lib/random.ts";
import type { VaultReader } from "../../../src/recovery/client/vault-reader.ts";
import type { RecoverySpec } from "../../../src/replication/core/journal/recovery-spec.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { CourierChild } from "../../fixtures/recovery/courier-child.ts";
import { EngineChild } from "../../fixtures/replication/scripted-engine.ts";
import { FakeWan } from "../../fixtures/recovery/fake-wan.ts";
import { FakePair, type FakeSideOptions, type FakeSide } from "../../fixtures/replication/fake-pair.ts";
import { readFullPoint, type VaultProcess } from "../../fixtures/recovery/vault-process.ts";

export type PointGuestOptions = {
  readonly name: string;
  readonly directory: string;
  readonly vault: VaultProcess;
  readonly seed: number;
  readonly diskBytes: readonly number[] | undefined;
  /** Minimum number of points that the vault retains. */
  readonly retainedMin: number;
  /** Called when an invariant is violated. */
  readonly onViolation: (what: string) => void;
  readonly onFault: (name: string) => void;
};

type Fault = readonly [string, () => Promise<unknown>];
type CourierSlot = { courier: CourierChild | undefined; stopping: NodeJS.Timeout | undefined };

/** A side that is no longer the sender stops its courier after this delay, as an agent does. */
const STOP_AFTER_MS = 2_000;
const RESTART_AFTER_MS = 50;
/** Probability per step. A step takes a few milliseconds. */
const JOIN_CHANCE = 0.05;
/**
 * Maximum number of points between faults. Counting points instead of time gives slow and fast hosts the same fault rate.
 */
const POINTS_BETWEEN_MAX = 3;
const FAULT_DELAY_MS_MAX = 1_500;
/** Short, so that the scheduled comparison meets the faults. */
const COMPARISON_PERIOD_MS = 6_000;
/** More than a log may hold. */
const OUTAGE_PAGES = 150;
const SLOW_BYTES_PER_SECOND = 1024 * 1024;
const STEP_MS = 30;
/** The VM fills its small log four times a second. A courier that gets little CPU time can catch up only if it writes less. */
const STARVED_AFTER_MS = 20_000;
const STARVED_SLOWDOWN = 20;

const needsCourier = (side: FakeSide): boolean => side.hasDuty || side.finalPoint !== undefined;

export class PointGuest {
  readonly name: string;
  /** Points that were compared. */
  comparedCount = 0;
  comparedAgainCount = 0;
  newestAtMs = Date.now();
  readonly #options: PointGuestOptions;
  readonly #random: Random;
  readonly #line: FakeWan;
  readonly #pair: FakePair;
  readonly #slots: ReadonlyMap<FakeSide, CourierSlot>;
  readonly #order: RecoverySpec;
  /** Timestamps by point number, as the vault confirmed them to a courier. */
  readonly #reported = new Map<number, string>();
  readonly #hashes = new Map<number, string>();
  #nextFault = { afterPoints: 1, notBeforeMs: 0 };
  #hasFaults = true;
  /** Reports of couriers that were comparing all disks. */
  #comparingCount = 0;
  /** Each fault occurs once before any is repeated. */
  #faultsLeft: Fault[] = [];
  #isStopped = false;
  #working: Promise<void> = Promise.resolve();

  private constructor(
    options: PointGuestOptions,
    { random, wan, pair, order }: { random: Random; wan: FakeWan; pair: FakePair; order: RecoverySpec },
  ) {
    this.name = options.name;
    this.#options = options;
    this.#random = random;
    this.#line = wan;
    this.#pair = pair;
    this.#order = order;
    this.#slots = new Map(pair.sides.map((side) => [side, { courier: undefined, stopping: undefined }]));
    for (const side of pair.sides) {
      side.onDuty = (): void => {
        this.#reconcileCourier(side);
      };
      this.#reconcileCourier(side);
    }
    this.#working = this.#work().catch((error: unknown) => {
      options.onViolation(`the pair of ${this.name} failed: ${String(error)}`);
    });
  }

  static async start(options: PointGuestOptions): Promise<PointGuest> {
    const { name, directory, vault, seed } = options;
    const random = new Random(seed);
    const wan = await FakeWan.open(vault.port);
    const optionsFor = (host: string): FakeSideOptions => ({
      guest: name,
      directory: join(directory, host),
      runDirectory: join(directory, host, "run"),
      diskBytes: options.diskBytes,
    });
    const start = (...[each, events]: ConstructorParameters<typeof EngineChild>): EngineChild =>
      new EngineChild(each, events);
    const pair = await FakePair.start([optionsFor("a"), optionsFor("b")], random, start);
    const order: RecoverySpec = {
      policy: "far-away",
      vault: { host: "127.0.0.1", port: wan.port },
      tls: await issueShared("here", "site"),
      guest: {
        uid: name,
        name,
        machine: { processors: 1, memoryMiB: 512, firmware: "BIOS", chipset: "q35", disks: [], nics: [] },
      },
      objectiveSeconds: 1,
      directory,
    };
    return new PointGuest(options, { random, wan, pair, order });
  }

  // Workload and faults.

  async #work(): Promise<void> {
    const random = this.#random;
    while (!this.#isStopped) {
      await this.#pair.work();
      if (!this.#pair.hasSession && random.chance(JOIN_CHANCE)) {
        await this.#pair.join();
      }
      if (this.#hasFaults && this.#isFaultDue()) {
        this.#faultsLeft = this.#faultsLeft.length > 0 ? this.#faultsLeft : [...this.#faults];
        const [name, inject] = present(this.#faultsLeft.splice(random.below(this.#faultsLeft.length), 1)[0], "a fault");
        if ((await inject()) !== false) {
          this.#options.onFault(name);
        }
      }
      const isStarved = Date.now() > this.newestAtMs + STARVED_AFTER_MS;
      await sleep(random.between(1, 20) * (isStarved ? STARVED_SLOWDOWN : 1));
    }
  }

  #isFaultDue(): boolean {
    const { afterPoints, notBeforeMs } = this.#nextFault;
    if (this.keptCount < afterPoints) {
      return false;
    }
    if (notBeforeMs === 0) {
      this.#nextFault = { afterPoints, notBeforeMs: Date.now() + this.#random.below(FAULT_DELAY_MS_MAX) };
      return false;
    }
    if (Date.now() < notBeforeMs) {
      return false;
    }
    this.#nextFault = { afterPoints: this.keptCount + this.#random.between(0, POINTS_BETWEEN_MAX), notBeforeMs: 0 };
    return true;
  }

  readonly #faults: readonly Fault[] = [
    ["the courier is killed", () => this.#killCourier()],
    ["the WAN link disconnects", () => this.#breakWan("now")],
    ["the WAN link disconnects during a transfer", () => this.#breakWan("toVault")],
    ["the WAN link disconnects during the vault's response", () => this.#breakWan("toCourier")],
    ["the WAN link drops all traffic", () => this.#silence()],
    ["the standby's engine is killed", () => this.#pair.loseStandby()],
    ["the pair's link is lost", () => this.#pair.loseLink()],
    ["the primary's host is lost", () => this.#pair.takeOver()],
    ["the primary's engine is killed", () => this.#pair.restartEngine()],
    ["the VM shuts down", () => this.#shutDown()],
    ["a disk is modified while the VM is off", () => this.#modifyWhileOff()],
    ["a confirmation is lost", () => this.#loseConfirmation()],
    ["a disk is trimmed", () => this.#pair.trim()],
    ["scattered writes follow an outage", () => this.#scatterWrites()],
  ];

  /** False if the run ends first, as it does when a guest gets no points. */
  async #repeatUntil(isDone: () => boolean, step?: () => Promise<void>): Promise<boolean> {
    while (!isDone() && !this.#isStopped) {
      await step?.();
      await sleep(STEP_MS);
    }
    return isDone();
  }

  #awaitPoint(step?: () => Promise<void>, sinceMs = Date.now()): Promise<boolean> {
    return this.#repeatUntil(() => [...this.#reported.values()].some((at) => Date.parse(at) >= sinceMs), step);
  }

  /** The VM stays off until the vault has a point of the shutdown. */
  async #shutDown(): Promise<boolean> {
    const { primary } = this.#pair;
    await this.#pair.shutDown();
    const offAtMs = primary.finalPoint?.atMs ?? primary.writtenAtMs;
    this.#reconcileCourier(primary);
    const isSent = await this.#awaitPoint(undefined, offAtMs);
    await this.#pair.boot();
    return isSent;
  }

  async #modifyWhileOff(): Promise<void> {
    const pair = this.#pair;
    await pair.shutDown();
    this.#reconcileCourier(pair.primary);
    await sleep(this.#random.below(1_000)); // Before, while or after the final point is sent.
    await pair.modifyDisks(this.#random.chance(0.5) ? pair.sides : [pair.primary]);
    await pair.boot();
  }

  /** Without a standby no change of the sender can cause a comparison. */
  async #loseConfirmation(): Promise<boolean> {
    const write = (): Promise<void> => this.#pair.writePage();
    await this.#pair.loseStandby();
    await this.#awaitPoint(write);
    const before = this.#comparingCount;
    this.#line.breakAfter("toCourier", 0);
    await this.#repeatUntil(() => !this.#line.willBreak, write);
    const hasPoint = await this.#awaitPoint(write);
    if (this.#comparingCount > before) {
      this.#options.onViolation(`a lost confirmation caused a comparison of all disks of ${this.name}`);
    }
    return hasPoint;
  }

  /** The log overflows in the outage. Then the VM keeps writing while the copy crosses a slow link. */
  async #scatterWrites(): Promise<boolean> {
    const pair = this.#pair;
    const setShare = (bytesPerSecond: number | null): void => {
      this.#slots.forEach(({ courier }) => courier?.send({ tag: "share", bytesPerSecond }));
    };
    const bytes = pair.primary.disks[0]?.bytes ?? 0;
    this.#line.setSilent(true);
    await pair.write({ disk: 0, offset: 0, bytes, content: randomBytes(bytes) }); // Or the copy would compress to nothing.
    for (let count = 0; count < OUTAGE_PAGES; count += 1) {
      await pair.writePage();
    }
    await pair.replicate();
    setShare(SLOW_BYTES_PER_SECOND);
    this.#line.setSilent(false);
    const hasPoint = await this.#awaitPoint(async () => {
      await pair.writePage();
      await pair.replicate();
    });
    setShare(null);
    return hasPoint;
  }

  #breakWan(when: "now" | "toVault" | "toCourier"): Promise<void> {
    if (when === "now") {
      this.#line.break();
    } else {
      this.#line.breakAfter(when, this.#random.below(when === "toVault" ? 300_000 : 8_000));
    }
    return Promise.resolve();
  }

  async #killCourier(): Promise<boolean> {
    const couriers = [...this.#slots.values()].flatMap(({ courier }) => courier ?? []);
    const courier = couriers[this.#random.below(couriers.length)];
    await courier?.kill();
    return courier !== undefined;
  }

  async #silence(): Promise<void> {
    this.#line.setSilent(true);
    await sleep(this.#random.below(1_000));
    this.#line.setSilent(false);
  }

  // Couriers.

  #reconcileCourier(side: FakeSide): void {
    const slot = present(this.#slots.get(side), "a side of the pair");
    if (needsCourier(side) && !this.#isStopped) {
      clearTimeout(slot.stopping);
      slot.stopping = undefined;
      slot.courier ??= this.#startCourier(side, slot);
    } else if (slot.courier !== undefined) {
      slot.stopping ??= setTimeout(() => {
        slot.stopping = undefined;
        void slot.courier?.kill();
      }, STOP_AFTER_MS);
    }
  }

  #startCourier(side: FakeSide, slot: CourierSlot): CourierChild {
    const { directory, onViolation } = this.#options;
    const config = {
      order: this.#order,
      node: side.socketPath,
      sourceSocket: side.socketPath,
      comparisonPeriodMs: COMPARISON_PERIOD_MS,
    };
    const logPath = join(directory, "courier.log");
    const courier = new CourierChild(config, logPath);
    courier.onReport = ({ points, state }): void => {
      this.#comparingCount += state === "comparing" ? 1 : 0;
      for (const { number, at } of points) {
        this.#reported.set(number, at);
      }
    };
    courier.onCrash = (reason): void => {
      onViolation(`a courier of ${this.name} exited unexpectedly with ${reason}; its log is ${logPath}`);
    };
    courier.onExit = (): void => {
      slot.courier = undefined;
      if (needsCourier(side) && !this.#isStopped) {
        setTimeout(() => {
          if (!this.#isStopped) {
            this.#reconcileCourier(side);
          }
        }, RESTART_AFTER_MS);
      }
    };
    return courier;
  }

  // Recovery points.

  /** Number of points that couriers have reported as committed. */
  get keptCount(): number {
    return this.#reported.size;
  }

  /** Verifies new points, or with `isAll` every point in the vault. */
  async compare(reader: VaultReader, isAll: boolean): Promise<void> {
    const reported = new Map(this.#reported);
    const [stored] = await reader.listGuests(this.name);
    if (stored === undefined) {
      if (reported.size > 0) {
        this.#options.onViolation(`the vault no longer lists ${this.name}`);
      }
      return;
    }
    const numbers = stored.points.map(({ number }) => number);
    for (const [number, at] of reported) {
      const isListed = stored.points.some((point) => point.number === number && point.at === at);
      if (!isListed && numbers.filter((other) => other > number).length < this.#options.retainedMin) {
        this.#options.onViolation(
          `point ${number} of ${this.name} (${at}) was committed, but is missing from the vault`,
        );
      }
    }
    for (const { number, at } of stored.points.toReversed()) {
      const known = this.#hashes.get(number);
      if (known === undefined || isAll) {
        this.#verify(number, Date.parse(at), await readFullPoint(reader, stored, number));
      }
    }
  }

  #verify(number: number, atMs: number, contents: readonly Buffer[]): void {
    const hash = contents.reduce((sum, content) => sum.update(content), createHash("sha256")).digest("hex");
    const known = this.#hashes.get(number);
    if (known !== undefined) {
      this.comparedAgainCount += 1;
      if (known !== hash) {
        this.#options.onViolation(`point ${number} of ${this.name} has changed`);
      }
      return;
    }
    this.#hashes.set(number, hash);
    this.comparedCount += 1;
    this.newestAtMs = Date.now();
    if (!this.#pair.sides.some((side) => side.hadContentsAt(atMs, contents))) {
      const when = new Date(atMs).toISOString();
      this.#options.onViolation(`point ${number} of ${this.name} matches neither replica's disks at ${when}`);
    }
  }

  /** Stops after two more points without new faults. On a busy machine further points would come faster than they are checked. */
  async finish(): Promise<void> {
    this.#hasFaults = false;
    await this.#awaitPoint();
    await this.#awaitPoint();
    await this.stop();
  }

  /** Stops the VM and its couriers, so that no more points are created. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#working;
    for (const { courier, stopping } of this.#slots.values()) {
      clearTimeout(stopping);
      await courier?.kill();
    }
  }

  async close(): Promise<void> {
    await this.stop();
    await this.#pair.close();
    await this.#line.close();
  }
}
