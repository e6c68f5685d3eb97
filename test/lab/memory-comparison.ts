/**
 * Whether both sides of a protected guest hold the same memory: every RAM block, every byte, read from the two QEMUs past all
 * that is being tested.
 *
 * A guest that runs writes all the time, so it is paused at a monitor of its own. A paused guest is checkpointed like any other:
 * once the next epoch is there, both memories stand still and have to be equal. So pages that differ are looked at again, and
 * only those: one that was on its way becomes equal, one that was lost stays different for ever. Then the guest goes on.
 *
 * No block is left out: QEMU changes none by itself while the guest is paused, and what is constant (firmware, ROMs) has to be
 * equal, too.
 */
import { closeSync, openSync, read } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { assert, present } from "../../src/lib/assert.ts";
import { closeBacking, openBacking, type Backing } from "../../src/platform/memory/backing-file.ts";
import { PAGE_BYTES, planLayout, planRamBlocks, type RamBlock } from "../../src/platform/memory/ram-blocks.ts";
import { readNotedMappings } from "../../src/platform/memory/shim.ts";
import { parseRamBlocks } from "../../src/platform/qemu/machine.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { type Cluster, type GuestView } from "./cluster.ts";
import { secondMonitorOf } from "./guests.ts";
import { otherHost } from "./placement.ts";

/** A page by the name of its RAM block and its place in it, in bytes. */
export type DifferingPage = { readonly block: string; readonly offset: number };
export type MemoryComparison = {
  /** Of one side: what was compared. */
  readonly bytes: number;
  readonly blocks: readonly string[];
  readonly roundsCount: number;
  /** How long it took, most of which the guest stood still. */
  readonly ms: number;
  /** Pages that differ and do not change any more. Empty: the memories are equal. */
  readonly differing: readonly DifferingPage[];
};

const CHUNK_BYTES = 4 * 1024 * 1024;
const LOOK_AGAIN_MS = 50;
/** Engines report once a second: what they say later is of the paused guest. */
const REPORTED_MS = 2_000;
/** More than are ever under way: the first of them is applied at the standby. */
const EPOCHS_ENOUGH = 5;
const PATIENCE_MS = 60_000;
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

  /** `monitor`: any of QEMU `pid`. One older than 8 needs the shim, which knows where its blocks are. */
  static async open(pid: number, monitor: QmpClient): Promise<QemuRam> {
    const text = await monitor.execute("human-monitor-command", { "command-line": "info ramblock" });
    const listed = parseRamBlocks(text, []);
    const told = listed.flatMap(({ name, bytes, address }) =>
      address === undefined ? [] : [{ name, bytes, address }],
    );
    return new QemuRam(
      pid,
      planLayout(told.length === listed.length ? told : planRamBlocks(listed, readNotedMappings(pid))),
    );
  }

  /** Fills `target` from `offset` of a block on. */
  async read(index: number, offset: number, target: Uint8Array): Promise<void> {
    const backing = present(this.#backings[index], "a RAM block");
    // Not by QEMU's addresses where it can be helped: the kernel would allocate each page that nobody has touched yet.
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
 * Compares the memory of `name`, which is protected in FaultTolerant mode and has the option `secondMonitor`; begins anew when the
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

/** Says, asked again and again from the moment of the pause on, whether an epoch of the paused guest may still be on its way. */
function watchForEpoch(cluster: Cluster, name: string): () => Promise<boolean> {
  const pausedAtMs = performance.now();
  let first: number | undefined;
  return async () => {
    const waitedMs = performance.now() - pausedAtMs;
    const epoch = waitedMs < REPORTED_MS ? undefined : (await cluster.readGuest(name)).report?.epoch;
    first ??= epoch;
    return waitedMs < PATIENCE_MS && (epoch === undefined || epoch < (first ?? epoch) + EPOCHS_ENOUGH);
  };
}

/** Of two QEMUs whose memories stand still, or will by the time at which `mayChange` says no. */
export async function compareRam(
  one: QemuRam,
  other: QemuRam,
  mayChange: () => Promise<boolean>,
): Promise<MemoryComparison> {
  const startedAtMs = performance.now();
  const layouts = [one, other].map(({ blocks }) => blocks.map(({ name, bytes }) => `${name}: ${bytes}`).join(", "));
  assert(layouts[0] === layouts[1], `the sides have other RAM blocks: ${layouts.join(" and ")}`);
  const { blocks } = one;
  let differing = await findDiffering(one, other, blocks.flatMap(listChunks));
  let roundsCount = 1;
  while (differing.length > 0 && (await mayChange())) {
    await sleep(LOOK_AGAIN_MS);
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

/** Of the RAM block at `index`. */
type Part = { readonly index: number; readonly offset: number; readonly bytes: number };

function listChunks({ bytes }: RamBlock, index: number): readonly Part[] {
  return Array.from({ length: Math.ceil(bytes / CHUNK_BYTES) }, (_, chunk) => {
    const offset = chunk * CHUNK_BYTES;
    return { index, offset, bytes: Math.min(CHUNK_BYTES, bytes - offset) };
  });
}

/** The pages of `parts` that are not the same on both sides. */
async function findDiffering(one: QemuRam, other: QemuRam, parts: readonly Part[]): Promise<readonly Part[]> {
  const buffers = [Buffer.alloc(CHUNK_BYTES), Buffer.alloc(CHUNK_BYTES)] as const;
  const differing: Part[] = [];
  for (const { index, offset, bytes } of parts) {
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
