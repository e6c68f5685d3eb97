import { expect, test } from "@jest/globals";
import { present } from "../../../lib/assert.ts";
import { Random } from "../../../lib/random.ts";
import { layerFile } from "../store/layer-file.ts";
import { isCopyLate } from "./copy-lateness.ts";
import {
  addPart,
  areChainsIdle,
  createCopyChain,
  type CopyChain,
  type CopyRules,
  type CopyStep,
  findChainDisk,
  isChainUnusable,
  planCopy,
  type SourcePoint,
} from "./copy-plan.ts";

const HOUR_MS = 3_600_000;
const GIB = 1024 ** 3;
const BLOCKS = 48;
const rules: CopyRules = { everyMs: HOUR_MS, fullCopyIntervalMs: 24 * HOUR_MS, lockedForMs: 240 * HOUR_MS };

/** For each block of a disk, the point at which it was last written. */
type Content = readonly number[];

/** A vault and its S3 store in which a disk is an array of a few blocks. */
class FakeVault {
  readonly #random: Random;
  readonly contents = new Map<number, readonly Content[]>();
  /** The blocks of each stored layer, by file; undefined for unallocated blocks. */
  readonly #layers = new Map<string, readonly (number | undefined)[]>();
  points: SourcePoint[] = [];
  chains: CopyChain[] = [];
  copiedPoints: number[] = [];
  fullCopiesCount = 0;
  nowMs = Date.parse("2026-01-01T00:00:00Z");

  constructor(seed: number) {
    this.#random = new Random(seed);
  }

  /** Meanwhile the guest writes to a few blocks of its two disks. */
  commit(): void {
    this.nowMs += 0.3 * HOUR_MS;
    const number = (this.points.at(-1)?.number ?? 0) + 1;
    const before = this.contents.get(number - 1) ?? [Array<number>(BLOCKS).fill(0), Array<number>(BLOCKS).fill(0)];
    const write = (content: Content): Content =>
      content.map((block) => (this.#random.below(10) === 0 ? number : block));
    this.contents.set(number, before.map(write));
    const disks = ["root", "data"].map((id, disk) => ({
      id,
      bytes: BLOCKS * GIB,
      layer: layerFile(disk + 1, number),
    }));
    const keptAt = new Date(this.nowMs).toISOString();
    const lockedForMs = number % 4 === 1 ? HOUR_MS : 0;
    this.points.push({ number, at: keptAt, keptAt, kind: "Crash", lockedForMs, disks });
  }

  /** Retention may remove any point but the newest. */
  merge(): void {
    if (this.points.length > 3) {
      this.points.splice(this.#random.below(this.points.length - 1), 1);
    }
  }

  copy(): boolean {
    const step = planCopy(this.chains, this.points, { nowMs: this.nowMs, rules });
    if (step === undefined) {
      return false;
    }
    this.#execute(step);
    return true;
  }

  #execute(step: CopyStep): void {
    if (step.tag === "begin") {
      this.fullCopiesCount += 1;
      const whole = this.chains.findLast(({ copiedPoint }) => copiedPoint > 0);
      this.chains = [
        ...(whole === undefined ? [] : [whole]),
        createCopyChain(`${this.fullCopiesCount}`, this.nowMs, rules),
      ];
      return;
    }
    const old = present(
      this.chains.find(({ id }) => id === step.chain),
      "a chain",
    );
    let chain: CopyChain = { ...old, target: step.target, targetAtMs: this.nowMs };
    if (step.tag === "finish") {
      chain = { ...chain, copiedPoint: step.target.number };
      this.#check(chain, step.target.number);
      this.copiedPoints.push(step.target.number);
      this.chains = this.chains.slice(this.chains.indexOf(old)).with(0, chain);
      return;
    }
    for (const part of step.parts) {
      const contents = present(this.contents.get(step.target.number), "the point's content");
      const content = present(contents[part.disk.chain - 1], "the disk's content");
      const first = part.offset / GIB;
      const blocks = content.map((block, index) => {
        const isMeant = index >= first && index < first + part.bytes / GIB;
        // A layer has all that was written after the point `since`, as long as the vault has that one.
        return isMeant && (part.since === null || block > part.since) ? block : undefined;
      });
      expect(this.points.some(({ number }) => number === step.target.number)).toBe(true);
      expect(part.since === null || this.points.some(({ number }) => number === part.since)).toBe(true);
      const file = `${chain.id}/${part.disk.id}/${findChainDisk(chain, part.disk)?.layers.length ?? 0}`;
      this.#layers.set(file, blocks);
      chain = addPart(chain, part, step.target.number, { file, versionId: "", bytes: 1, sha256: "" });
    }
    this.chains = this.chains.map((each) => (each === old ? chain : each));
  }

  /** Reading through the layers gives the point, and nothing else. */
  #check(chain: CopyChain, point: number): void {
    const seen = chain.disks.map(({ layers }) =>
      Array.from({ length: BLOCKS }, (_, block) =>
        layers.map(({ file }) => this.#layers.get(file)?.[block]).findLast((each) => each !== undefined),
      ),
    );
    const order = chain.disks.map(({ chain: number }) => number - 1);
    expect(seen).toEqual(order.map((disk) => this.contents.get(point)?.[disk]));
  }
}

test("whatever the vault merges meanwhile, a copied point is what the disks held", () => {
  for (let seed = 1; seed <= 150; seed++) {
    const random = new Random(seed);
    const vault = new FakeVault(seed);
    for (let step = 0; step < 400; step++) {
      const choice = random.below(8);
      if (choice === 0) {
        vault.commit();
      } else if (choice === 1) {
        vault.merge();
      } else {
        vault.copy();
      }
    }
    expect(vault.copiedPoints.length).toBeGreaterThan(3);
  }
});

test("a chain is continued until a full copy is due, and unneeded points are not copied", () => {
  const vault = new FakeVault(1);
  const copyAll = (): void => {
    while (vault.copy()) {
      // The next step.
    }
  };
  vault.commit();
  copyAll();
  expect(vault.copiedPoints).toEqual([1]);
  expect(areChainsIdle(vault.chains, vault.nowMs, rules)).toBe(true);
  for (let point = 0; point < 60; point++) {
    vault.commit();
    copyAll();
  }
  // 18 hours: those that retention keeps, one every 1.2 hours.
  expect(vault.copiedPoints).toEqual(Array.from({ length: 16 }, (_, index) => index * 4 + 1));
  expect(vault.fullCopiesCount).toBe(1);
  for (let point = 0; point < 60; point++) {
    vault.commit();
    copyAll();
  }
  expect(vault.fullCopiesCount).toBe(2);
});

test("an idle VM's last point is copied although it is not locked, and again after each half of the lock", () => {
  const vault = new FakeVault(1);
  vault.commit();
  vault.commit();
  const copies: string[] = [];
  for (let hour = 0; hour < 400; hour++, vault.nowMs += HOUR_MS) {
    while (vault.copy()) {
      copies.push(...vault.copiedPoints.splice(0).map((point) => `${point}@${hour}`));
    }
  }
  expect(copies).toEqual(["1@0", "2@2", "2@122", "2@242", "2@362"]);
});

test("layers of a newer point are not used for an older one", () => {
  const vault = new FakeVault(1);
  for (let point = 1; point <= 5; point++) {
    vault.commit();
  }
  vault.copy();
  vault.copy();
  vault.points.pop();
  while (vault.copy()) {
    // Each finished point is compared with the disks.
  }
  expect([vault.copiedPoints, vault.fullCopiesCount]).toEqual([[1], 2]);
});

test.each([
  ["is new", 0, false],
  ["has outlived its lock", 288, true],
  ["was begun by a clock that was ahead", -1, true],
])("a chain that %s (hour %i) is unusable: %s", (_, hour, isUnusable) => {
  expect(isChainUnusable(createCopyChain("one", 0, rules), [], hour * HOUR_MS)).toBe(isUnusable);
});

test("a copy is late if a point waits, locked or not, or if it was not renewed", () => {
  const at = (hour: number): string => new Date(hour * HOUR_MS).toISOString();
  const newest = { number: 1, copiedAt: at(0), lockedUntil: at(240) };
  const copied = { number: 1, keptAt: at(0), lockedUntil: at(24) };
  const firstLateHour = (points: Parameters<typeof isCopyLate>[0]): number =>
    Array.from({ length: 300 }).findIndex((_, hour) => isCopyLate(points, newest, HOUR_MS, hour * HOUR_MS));
  expect(firstLateHour([{ ...copied, number: 2 }, copied])).toBe(3);
  expect(firstLateHour([{ number: 2, keptAt: at(0) }, copied])).toBe(5);
  expect(firstLateHour([copied])).toBe(181);
});
