/** The output lease never outlasts the time for which a running mirror blocks the VM's writes. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { AvailabilityMode } from "../../core/messages.ts";
import { planTiming } from "../../core/timing.ts";
import type { EngineParts } from "../engine-parts.ts";
import { AttachedGuest, type AttachedGuestOptions } from "../guest/attached-guest.ts";
import type { Guest } from "../guest/guest.ts";
import { Problems } from "../guest/problems.ts";
import { MirrorBlock } from "./mirror-block.ts";

type Listener = (event: { readonly event: string; readonly data: object }) => void;
const ignore = (): void => undefined;
const log = { info: ignore, warn: ignore } as unknown as Log;

/** Tracks the mirrors' targets, and records each command at which one blocks for less than the lease. */
class FakeQemu {
  readonly version = { major: 10 };
  readonly closed = new Promise(ignore);
  readonly isOpen = true;
  readonly blocksMs = new Map<string, number>();
  readonly violations: string[] = [];
  isRunning = true;
  pausesCount = 0;
  /** The next mirror of this node fails to start. */
  failingNode: string | undefined;
  readonly #listeners = new Set<Listener>();

  onEvent(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async execute(command: string, args: Readonly<Record<string, string | number>>): Promise<unknown> {
    const node = String(args["node-name"]);
    if (command === "blockdev-add" && node === this.failingNode) {
      this.failingNode = undefined;
      throw new Error("refused");
    } else if (command === "blockdev-add") {
      this.blocksMs.set(node, 1_000 * Number(args["reconnect-delay"]));
    } else if (command === "blockdev-del") {
      this.blocksMs.delete(node);
    } else if (command === "blockdev-mirror") {
      this.#listeners.forEach((listener) => listener({ event: "BLOCK_JOB_READY", data: { device: args["job-id"] } }));
    }
    if (attached.leaseMs > Math.min(...this.blocksMs.values())) {
      this.violations.push(command);
    }
    const nodes = [...this.blocksMs.keys()].map((name) => ({ "node-name": name }));
    return command === "query-status" ? { running: this.isRunning } : command === "query-block-jobs" ? [] : nodes;
  }

  async whilePaused(work: () => Promise<void>): Promise<void> {
    this.isRunning = false;
    this.pausesCount += 1;
    await work().finally(() => (this.isRunning = true));
  }
}

let directory: string;
let qemu: FakeQemu;
let attached: AttachedGuest;
let lostCount: number;
let parts: { config: { mode: AvailabilityMode }; timing: { leaseMs: number }; side: { state: { tag: string } } };

function update(): Promise<void> {
  const rest = { attached, log, sessions: {}, recovery: { source: { hasUnmirroredWrites: false } } };
  return new MirrorBlock({ ...parts, ...rest } as unknown as EngineParts).update();
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-block-"));
  qemu = new FakeQemu();
  lostCount = 0;
  parts = { config: { mode: "HighAvailability" }, timing: planTiming(1_500), side: { state: { tag: "protected" } } };
  attached = new AttachedGuest({
    config: { runDirectory: directory } as unknown as AttachedGuestOptions["config"],
    log,
    problems: new Problems(log),
    onDeath: ignore,
    onEvent: ignore,
    onRunning: ignore,
    onMirrorLost: () => (lostCount += 1),
    leaseMs: () => parts.timing.leaseMs,
  });
  const disks = ["first", "second"].map((id) => ({ id, device: id, path: join(directory, id) }));
  disks.forEach(({ path }) => writeFileSync(path, Buffer.alloc(1 << 20)));
  const socket = join(directory, "mirror.sock");
  const rest = { found: {}, machine: { disks: [] }, blockers: [], pageCount: 0, hasRun: true };
  const guest = { ...rest, disks, qmp: qemu, pause: qemu, mirrorSocket: { own: socket, inQemu: socket } };
  await attached.adopt(guest as unknown as Guest);
});

afterEach(async () => {
  await attached.closeDisks();
  rmSync(directory, { recursive: true });
  expect(qemu.violations).toEqual([]);
});

test.each(["alone", "protected"])("a raised timeout lengthens the lease once the mirrors block: %s", async (tag) => {
  parts.side = { state: { tag } };
  expect(attached.leaseMs).toBe(900);
  parts.timing = planTiming(10_000);
  expect(attached.leaseMs).toBe(1_000);
  await update();
  await update();
  expect([attached.leaseMs, ...qemu.blocksMs.values()]).toEqual([6_000, 6_000, 6_000]);
  expect([qemu.pausesCount, lostCount]).toEqual([1, 0]);
});

test("a lowered timeout shortens the lease, but not the block, because an earlier lease may still last", async () => {
  parts.timing = planTiming(10_000);
  await update();
  parts.timing = planTiming(500);
  await update();
  expect([attached.leaseMs, ...qemu.blocksMs.values()]).toEqual([300, 6_000, 6_000]);
  expect(qemu.pausesCount).toBe(1);
});

test("the mirrors are left alone in FaultTolerant and in a switchover, and follow a change of mode", async () => {
  parts.timing = planTiming(2_000);
  parts.config = { mode: "FaultTolerant" };
  await update();
  parts.config = { mode: "HighAvailability" };
  parts.side = { state: { tag: "handingOver" } };
  await update();
  expect([attached.leaseMs, qemu.pausesCount]).toEqual([1_000, 0]);
  parts.side = { state: { tag: "protected" } };
  await update();
  expect(attached.leaseMs).toBe(1_200);
});

test("if a mirror cannot be replaced, the session ends, the VM resumes, and all start with the longer block", async () => {
  parts.timing = planTiming(10_000);
  qemu.failingNode = "twinrun-target-0";
  await update();
  await attached.waitUntilReady();
  expect([lostCount, qemu.isRunning]).toEqual([1, true]);
  expect([attached.leaseMs, ...qemu.blocksMs.values()]).toEqual([6_000, 6_000, 6_000]);
});
