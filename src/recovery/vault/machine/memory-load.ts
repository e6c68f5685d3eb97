/**
 * Loads saved memory into a paused QEMU: pages are written as for a standby, and the device state is loaded as in a takeover.
 */
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { orderRamBlocks, PAGE_BYTES, placeRamBlocks, type RamBlock } from "../../../platform/memory/ram-blocks.ts";
import { openShim, type Shim } from "../../../platform/memory/shim.ts";
import { isZeroPage } from "../../../platform/memory/zero-pages.ts";
import type { SavedMachine } from "../../core/wire/saved-memory.ts";
import { readMachine } from "../../../platform/qemu/machine.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { announceGuest, isBootBlock, Standby } from "../../../platform/qemu/standby.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { MACHINE_FILES } from "./machine-arguments.ts";
import { terminateRecoveryQemu, launchQemu, type QemuLaunch } from "./qemu-process.ts";
import { IncompatibleMemoryFailure } from "./saved-arguments.ts";
import { type QemuSandbox, shareSocket } from "./qemu-sandbox.ts";

export type MemoryLoad = {
  /** The launch options, with the arguments from saved-arguments.ts. */
  readonly launch: QemuLaunch;
  readonly sandbox: QemuSandbox | undefined;
  readonly machine: SavedMachine;
  readonly deviceState: Buffer;
  /** Reads pages of the guest by their offset in bytes. Resolves with "zeros" if the range holds nothing else. */
  readonly readPages: (offset: number, bytes: number) => Promise<Buffer | "zeros">;
  /** The age of the saved memory. */
  readonly ageMs: () => number;
  readonly shimPath: string;
  readonly log: Log;
};

export type LoadedGuest = {
  readonly qmp: QmpClient;
  /** Lets the guest run. Its clocks catch up afterwards, by a few minutes in each step. */
  readonly resume: () => Promise<void>;
  /** Releases the guest without running it. The caller has to terminate its QEMU. */
  readonly release: () => void;
};

const READ_BYTES = 4 * 1024 * 1024;
/** The largest clock step of the shim, because a guest's timekeeping tolerates no larger jump. */
const CLOCK_STEP_MS = 290_000;
/** The pause between clock steps, so that the guest notices each one. */
const CLOCK_STEP_INTERVAL_MS = 1_500;
/** The time that the guest agent gets to read its command. */
const AGENT_TIMEOUT_MS = 10_000;
/** The most that clock steps make up for. A guest that is further behind has to set its clock by its own means. */
const CLOCK_MS_MAX = 24 * 3_600_000;

/** Throws an {@link IncompatibleMemoryFailure} if this QEMU cannot load the guest, and terminates QEMU. */
export async function loadMemory(load: MemoryLoad): Promise<LoadedGuest> {
  const { launch, shimPath } = load;
  let shim: Shim | undefined;
  try {
    const args = [...launch.args, "-S", "-incoming", "defer"];
    const qmp = await launchQemu({ ...launch, args, preload: shimPath });
    const pid = Number(readFileSync(join(launch.directory, "qemu.pid"), "utf8"));
    const open = openShim(pid);
    shim = open;
    await fillMemory(load, { qmp, pid, shim });
    const incoming = join(launch.directory, "incoming.sock");
    const standby = await shareSocket(load.sandbox, incoming, () => Standby.prepare(qmp, incoming));
    advanceClocks(shim, load.ageMs());
    await standby.load(load.deviceState, { log: load.log });
    const release = (): void => {
      open.close();
    };
    return { qmp, resume: () => resume(load, qmp, open), release };
  } catch (error) {
    shim?.close();
    await terminateRecoveryQemu(launch.directory);
    throw error instanceof IncompatibleMemoryFailure
      ? error
      : new IncompatibleMemoryFailure(error instanceof Error ? error.message : String(error), error);
  }
}

type OpenQemu = { readonly qmp: QmpClient; readonly pid: number; readonly shim: Shim };

async function fillMemory({ machine, readPages }: MemoryLoad, { qmp, pid, shim }: OpenQemu): Promise<void> {
  const found = await readMachine(qmp);
  assertSameVersion(machine, found.qemuVersion);
  const blocks = orderRamBlocks(placeRamBlocks(found.ramBlocks, shim.mappings), machine.ramBlocks);
  const memory = GuestMemory.open({ pid, blocks, shim, method: "auto" });
  try {
    const describe = (layout: SavedMachine["ramBlocks"]): string =>
      layout.map(({ name, bytes }) => `${name} ${bytes}`).join(", ");
    if (describe(memory.blocks) !== describe(machine.ramBlocks)) {
      const message = `its memory was laid out as ${describe(machine.ramBlocks)}, and QEMU here lays out ${describe(memory.blocks)}`;
      throw new IncompatibleMemoryFailure(message);
    }
    for (const block of memory.blocks) {
      for (let at = 0; at < block.bytes; at += READ_BYTES) {
        const bytes = Math.min(READ_BYTES, block.bytes - at);
        const pages = await readPages(block.firstPage * PAGE_BYTES + at, bytes);
        writePages(memory, { block, at, pages: pages === "zeros" ? undefined : pages, bytes });
      }
    }
  } finally {
    memory.close();
  }
}

/** The features of the emulated CPU models `max` and `host` differ between QEMU releases. */
function assertSameVersion({ accelerator, qemuVersion, arguments: given }: SavedMachine, localVersion: string): void {
  const model = /^(model=)?(max|host)\b/.test(given.findLast(({ name }) => name === "cpu")?.value ?? "");
  const release = (version: string): string => version.split(".").slice(0, 2).join(".");
  if (accelerator === "tcg" && model && release(qemuVersion) !== release(localVersion)) {
    throw new IncompatibleMemoryFailure(
      `its CPU was emulated by QEMU ${qemuVersion}, but this host has ${localVersion}`,
    );
  }
}

type PageChunk = {
  readonly block: RamBlock;
  readonly at: number;
  readonly bytes: number;
  /** The content of the pages; undefined if they are all zero. */
  readonly pages: Buffer | undefined;
};

/** In a new QEMU only firmware and tables can be non-zero, so zero pages of guest RAM are skipped. */
function writePages(memory: GuestMemory, { block, at, bytes, pages }: PageChunk): void {
  const isFresh = !isBootBlock(block);
  if (pages === undefined && isFresh) {
    return;
  }
  const data = pages ?? Buffer.alloc(bytes);
  const runs = new PageRuns(64);
  const first = block.firstPage + at / PAGE_BYTES;
  let used = 0;
  for (let from = 0; from < bytes; from += PAGE_BYTES) {
    if (!isFresh || !isZeroPage(data, from)) {
      data.copyWithin(used, from, from + PAGE_BYTES);
      used += PAGE_BYTES;
      runs.add(first + from / PAGE_BYTES, 1);
    }
  }
  if (runs.length > 0) {
    memory.write(runs, data.subarray(0, used));
  }
}

/** Advances the guest's clocks by `ms` when it next runs, but by no more than CLOCK_STEP_MS. */
const advanceClocks = (shim: Shim, ms: number): void => {
  shim.setStateTakenAt(monotonicMs() - Math.min(ms, CLOCK_STEP_MS));
};

async function resume({ launch, ageMs, log }: MemoryLoad, qmp: QmpClient, shim: Shim): Promise<void> {
  const behindMs = ageMs();
  advanceClocks(shim, behindMs);
  await qmp.execute("cont", {});
  announceGuest(qmp).catch((error: unknown) => {
    log.warn({ error }, "cannot announce the VM on the network");
  });
  catchUp(qmp, shim, behindMs - CLOCK_STEP_MS)
    .then(() => {
      if (behindMs > CLOCK_STEP_MS) {
        setGuestTime(join(launch.directory, MACHINE_FILES.agent));
      }
    })
    .catch((error: unknown) => {
      if (qmp.isOpen) {
        log.warn({ error }, "the clock of a VM that resumed from saved memory is behind: set it in the guest OS");
      }
    })
    .finally(() => {
      shim.close();
    });
}

async function catchUp(qmp: QmpClient, shim: Shim, behindMs: number): Promise<void> {
  for (let leftMs = Math.min(behindMs, CLOCK_MS_MAX); leftMs > 0 && qmp.isOpen; leftMs -= CLOCK_STEP_MS) {
    await new Promise((resolve) => setTimeout(resolve, CLOCK_STEP_INTERVAL_MS));
    await qmp.execute("stop", {});
    advanceClocks(shim, leftMs);
    await qmp.execute("cont", {});
  }
}

/** Has the guest agent, if there is one, set the time, which removes the error that the clock steps have left. */
function setGuestTime(agentPath: string): void {
  const socket = connect(agentPath, () => {
    socket.write(`{"execute":"guest-set-time","arguments":{"time":${Date.now()}000000}}\n`);
    setTimeout(() => socket.destroy(), AGENT_TIMEOUT_MS).unref();
  });
  socket.on("error", () => undefined);
}
