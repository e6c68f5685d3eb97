/**
 * Memory comparison of both sides of a protected guest: every byte of every RAM block, read from the two QEMUs without
 * using the system under test.
 *
 * The guest is paused through a second monitor and resumed afterwards. Checkpoints continue while it is paused, so
 * after the next epoch both memories must be equal. Differing pages are rechecked: an in-flight page converges, while a
 * lost one never does.
 *
 * No block is excluded: QEMU changes none while the guest is paused, and firmware and ROMs must match too.
 */
import { closeSync, openSync, read } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { assert, present } from "../../src/lib/assert.ts";
import { closeBacking, openBacking, type Backing } from "../../src/platform/memory/backing-file.ts";
import { PAGE_BYTES, planLayout, planRamBlocks, type RamBlock } from "../../src/platform/memory/ram-blocks.ts";
import { readRecordedMappings } from "../../src/platform/memory/shim.ts";
import { parseRamBlocks } from "../../src/platform/qemu/machine.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import type { Cluster, GuestView } from "./cluster.ts";
import { secondMonitorOf } from "./guests.ts";
import { otherHost } from "./placement.ts";

/** A page's RAM block and byte offset. */
export type DifferingPage = { readonly block: string; readonly offset: number };
export type MemoryComparison = {
  /** Bytes compared per side. */
  readonly bytes: number;
  readonly blocks: readonly string[];
  readonly roundsCount: number;
  /** Total duration, for most of which the guest was paused. */
  readonly ms: number;
  /** Pages that differ and do not change any more. Empty: the memories are equal. */
  readonly differing: readonly DifferingPage[];
};

const CHUNK_BYTES = 4 * 1024 * 1024;
const RECHECK_INTERVAL_MS = 50;
/** Engines report once a second, so later reports describe the paused guest. */
const REPORTED_MS = 2_000;
/** More epochs than can be in flight, so the standby has applied the first. */
const SETTLE_EPOCHS = 5;
const TIMEOUT_MS = 60_000;
const PROTECT_MS = 120_000;
const INTERRUPTIONS_MAX = 5;
const readAt = promisify(read);

/** The RAM of one QEMU, to be read while its engine works on it. */
export class QemuRam {
  readonly blocks: readonly RamBlock[];
  readonly #memory: number;
  readonly #backings: readonly Backing[];

  private constructor(pid: number, blocks: readonly RamBlock[]) {
    this.blocks = blocks;
    this.#memory = openSync(`/proc/${pid}/mem`, "r");
    this.#backings = blocks.map((block) => openBacking(pid, block));
  }

  /** `monitor` is any monitor of QEMU `pid`. Before QEMU 8, the block addresses come from the shim. */
  static async open(pid: number, monitor: QmpClient): Promise<QemuRam> {
    const text = await monitor.execute("human-monitor-command", { "command-line": "info ramblock" });
    const listed = parseRamBlocks(text, []);
    const located = listed.flatMap(({ name, bytes, address }) =>
      address === undefined ? [] : [{ name, bytes, address }],
    );
    return new QemuRam(
      pid,
      planLayout(located.length === listed.length ? located : planRamBlocks(listed, readRecordedMappings(pid))),
    );
  }

  /** Fills `target` from `offset` of a block on. */
  async read(index: number, offset: number, target: Uint8Array): Promise<void> {
    const backing = present(this.#backings[index], "a RAM block");
    // Prefer the backing file: reading through QEMU's address space would allocate every untouched page.
    const [fd, from] =
      backing.tag === "shared"
        ? [backing.file.fd, backing.file.offset]
        : [this.#memory, present(this.blocks[index], "a RAM block").address];
    const { bytesRead } = await readAt(fd, target, 0, target.length, from + offset);
    assert(bytesRead === target.length, `${bytesRead} of ${target.length} bytes of guest memory could be read`);
  }

  close(): void {
    closeSync(this.#memory);
    this.#backings.forEach(closeBacking);
  }
}

/**
 * Compares the memory of `name`, which is protected in FaultTolerant mode and has the option `secondMonitor`; restarts when the
 * pair loses its protection meanwhile.
 */
export async function compareMemory(cluster: Cluster, name: string): Promise<MemoryComparison> {
  for (let attempt = 1; ; attempt += 1) {
    const view = await waitUntilProtected(cluster, name);
    const sinceMs = Date.now();
    const isUndisturbed = (): boolean =>
      attempt === INTERRUPTIONS_MAX || cluster.listTransitions(name, sinceMs).length === 0;
    try {
      const comparison = await compareSides(cluster, view);
      if (comparison.differing.length === 0 || isUndisturbed()) {
        return comparison;
      }
    } catch (error) {
      if (isUndisturbed()) {
        throw error;
      }
    }
  }
}

async function waitUntilProtected(cluster: Cluster, name: string): Promise<GuestView> {
  const find = (views: readonly GuestView[]): GuestView | undefined =>
    views.find((view) => view.name === name && view.isProtected);
  const views = await cluster.waitFor(`${name} is protected`, (all) => find(all) !== undefined, PROTECT_MS);
  return present(find(views), name);
}

async function compareSides(cluster: Cluster, view: GuestView): Promise<MemoryComparison> {
  const guest = present(
    cluster.guests.find(({ name }) => name === view.name),
    view.name,
  );
  assert(guest.specs.a.options.secondMonitor, `${guest.name} needs the option secondMonitor, to be paused`);
  const primary = present(view.primary, `a primary of ${guest.name}`);
  await using opened = new AsyncDisposableStack();
  const open = async (host: "a" | "b"): Promise<{ readonly ram: QemuRam; readonly monitor: QmpClient }> => {
    const monitor = await QmpClient.connect(secondMonitorOf(guest.specs[host]));
    opened.defer(() => {
      monitor.close();
    });
    const ram = await QemuRam.open(present(view.sides[host]?.qemu, `a QEMU on ${host}`).pid, monitor);
    opened.defer(() => {
      ram.close();
    });
    return { ram, monitor };
  };
  const [own, other] = [await open(primary), await open(otherHost(primary))];
  const { status } = await own.monitor.execute("query-status", {});
  if (status === "running") {
    await own.monitor.execute("stop", {});
    opened.defer(() => own.monitor.execute("cont", {}).then(() => undefined));
  }
  return await compareRam(own.ram, other.ram, watchForEpoch(cluster, guest.name));
}

/** Call at the pause. Returns a predicate that is true while an epoch of the paused guest may still be in flight. */
function watchForEpoch(cluster: Cluster, name: string): () => Promise<boolean> {
  const pausedAtMs = performance.now();
  let first: number | undefined;
  return async () => {
    const waitedMs = performance.now() - pausedAtMs;
    const epoch = waitedMs < REPORTED_MS ? undefined : (await cluster.readGuest(name)).report?.epoch;
    first ??= epoch;
    return waitedMs < TIMEOUT_MS && (epoch === undefined || epoch < (first ?? epoch) + SETTLE_EPOCHS);
  };
}

/** Compares two QEMUs whose memory is stable once `mayChange` returns false. */
export async function compareRam(
  one: QemuRam,
  other: QemuRam,
  mayChange: () => Promise<boolean>,
): Promise<MemoryComparison> {
  const startedAtMs = performance.now();
  const layouts = [one, other].map(({ blocks }) => blocks.map(({ name, bytes }) => `${name}: ${bytes}`).join(", "));
  assert(layouts[0] === layouts[1], `the sides have different RAM blocks: ${layouts.join(" and ")}`);
  const { blocks } = one;
  let differing = await findDiffering(one, other, blocks.flatMap(listChunks));
  let roundsCount = 1;
  while (differing.length > 0 && (await mayChange())) {
    await sleep(RECHECK_INTERVAL_MS);
    differing = await findDiffering(one, other, differing);
    roundsCount += 1;
  }
  return {
    bytes: blocks.reduce((sum, { bytes }) => sum + bytes, 0),
    blocks: blocks.map(({ name }) => name),
    roundsCount,
    ms: Math.round(performance.now() - startedAtMs),
    differing: differing.map(({ index, offset }) => ({ block: present(blocks[index], "a RAM block").name, offset })),
  };
}

/** A range in the RAM block at `index`. */
type RamExtent = { readonly index: number; readonly offset: number; readonly bytes: number };

function listChunks({ bytes }: RamBlock, index: number): readonly RamExtent[] {
  return Array.from({ length: Math.ceil(bytes / CHUNK_BYTES) }, (_, chunk) => {
    const offset = chunk * CHUNK_BYTES;
    return { index, offset, bytes: Math.min(CHUNK_BYTES, bytes - offset) };
  });
}

/** The pages of `extents` that are not the same on both sides. */
async function findDiffering(
  one: QemuRam,
  other: QemuRam,
  extents: readonly RamExtent[],
): Promise<readonly RamExtent[]> {
  const buffers = [Buffer.alloc(CHUNK_BYTES), Buffer.alloc(CHUNK_BYTES)] as const;
  const differing: RamExtent[] = [];
  for (const { index, offset, bytes } of extents) {
    const [a, b] = [buffers[0].subarray(0, bytes), buffers[1].subarray(0, bytes)];
    await Promise.all([one.read(index, offset, a), other.read(index, offset, b)]);
    for (let page = 0; page < bytes && !a.equals(b); page += PAGE_BYTES) {
      if (a.compare(b, page, page + PAGE_BYTES, page, page + PAGE_BYTES) !== 0) {
        differing.push({ index, offset: offset + page, bytes: PAGE_BYTES });
      }
    }
  }
  return differing;
}
