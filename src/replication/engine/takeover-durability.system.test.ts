/** The real takeover and disk code on an image whose syncs are observed: ownership moves only to what a power loss would leave. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../lib/assert.ts";
import { monotonicMs, processTime } from "../../platform/telemetry/clock.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import type { EffectOf, Side, SideEvent } from "../core/side-state.ts";
import type { StandbyDisk } from "./disks/standby-disk.ts";
import { AttachedGuest, type AttachedGuestOptions } from "./guest/attached-guest.ts";
import type { Guest } from "./guest/guest.ts";
import { planTiming } from "../core/timing.ts";
import { Heartbeats } from "./session/heartbeats.ts";
import { GuestTakeover, type GuestTakeoverOptions } from "./takeover.ts";

const ignore = (): void => undefined;
let directory: string;
let attached: AttachedGuest;
let disk: StandbyDisk;
let takeover: GuestTakeover<never>;
/** The image's content at its last sync. */
let durable: string;
let beforeSync: () => Promise<void>;
let isRecordStored: boolean;
let isOver: boolean;
let outcome: PromiseWithResolvers<string>;

const report = async (what: string): Promise<void> => outcome.resolve(`${what} with ${durable} data`);

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-takeover-"));
  const path = join(directory, "disk.raw");
  [durable, isRecordStored, isOver, beforeSync] = ["old", true, false, async () => undefined];
  writeFileSync(path, durable);
  attached = new AttachedGuest({ log: silentLog } as AttachedGuestOptions);
  const qemu = { isIncoming: true, isWaiting: true, pageCount: 0, keepInput: ignore, load: async () => undefined };
  const activate = (): Promise<never> => report("resumed").then(() => new Promise(ignore));
  await attached.adopt({ ...qemu, activate, disks: [{ id: "disk", path }] } as unknown as Guest);
  disk = present(attached.standbyDisks[0], "a disk");
  disk.file.datasync = async () => {
    const content = readFileSync(path, "utf8");
    await beforeSync();
    durable = content;
  };
  takeover = new GuestTakeover({
    attached,
    disks: { backoffMs: 0, recordStandbyFaults: ignore },
    quorum: { request: () => report("requested"), force: () => report("forced") },
    storeBootable: async () => isRecordStored,
    isOver: () => isOver,
    flushGeneration: async () => undefined,
    received: () => ({ isBootOnly: false, isTorn: false }),
    post: (event: SideEvent) => report(event.tag === "quorumAnswered" ? event.outcome.tag : event.tag),
    time: processTime,
    log: silentLog,
  } as unknown as GuestTakeoverOptions<never>);
});

afterEach(async () => {
  await attached.closeDisks();
  rmSync(directory, { recursive: true });
});

const moves = {
  failover: () => takeover.performers.askQuorum({ request: { change: { tag: "takeOver" } } } as EffectOf<"askQuorum">),
  switchover: () => takeover.performers.loadState({ tag: "loadState", session: "1.n.1" }),
  override: () => void takeover.force({ who: "admin", why: "test", at: "now", term: 0 }),
  activation: () => takeover.performers.activate({ tag: "activate", epoch: 7, term: 2 }),
};

function run(move: keyof typeof moves): Promise<string> {
  outcome = Promise.withResolvers();
  moves[move]();
  return outcome.promise;
}

describe.each([
  ["failover", "requested"],
  ["switchover", "stateLoaded"],
  ["override", "forced"],
  ["activation", "resumed"],
] as const)("the %s", (move, step) => {
  test("[takeover-syncs-first] waits until the acknowledged writes are synced", async () => {
    await disk.sync();
    disk.write(0, Buffer.from("new"));
    expect(await run(move)).toBe(`${step} with new data`);
  });

  test("syncs what an earlier engine has left in the page cache", async () => {
    writeFileSync(disk.path, "new");
    expect(await run(move)).toBe(`${step} with new data`);
  });
});

describe.each([
  ["failover", "unreachable"],
  ["switchover", "applyFailed"],
  ["override", "forced"],
] as const)("the %s ends as %s", (move, step) => {
  test("[takeover-sync-fails] if the sync fails", async () => {
    beforeSync = () => Promise.reject(new Error("EIO"));
    disk.write(0, Buffer.from("new"));
    expect(await run(move)).toBe(`${step} with old data`);
  });

  test("if the sync hangs", async () => {
    beforeSync = () => new Promise(() => setImmediate(() => disk.checkStall(monotonicMs() + 31_000)));
    disk.write(0, Buffer.from("new"));
    expect(await run(move)).toBe(`${step} with old data`);
  });

  test("if the replica record is still Inconsistent", async () => {
    isRecordStored = false;
    expect(await run(move)).toBe(`${step} with old data`);
  });
});

test("an engine that ends during the sync does not request the VM", async () => {
  beforeSync = async () => {
    isOver = true;
  };
  expect(await run("failover")).toBe("unreachable with old data");
});

test("the sync begins before a silent link times out, and its failure does not cost the standby its takeover", async () => {
  const events: string[] = [];
  const attempted = Promise.withResolvers<undefined>();
  beforeSync = () => {
    writeFileSync(disk.path, durable); // The kernel drops what it cannot write back.
    setImmediate(() => attempted.resolve(undefined));
    return Promise.reject(new Error("ENOSPC"));
  };
  disk.onFailed = () => events.push("the session ends");
  disk.write(0, Buffer.from("new"));
  const heartbeats = new Heartbeats({
    time: processTime,
    send: ignore,
    onEchoed: ignore,
    onPeerAlive: ignore,
    onSilent: () => events.push("the link times out"),
    onPeerSilent: () => takeover.prepare({ state: { tag: "holding" } } as Side),
  });
  heartbeats.add("one");
  heartbeats.setLimits({ timing: planTiming(7 * 10), silenceMs: 60_000 });
  await attempted.promise;
  heartbeats.close();
  expect(events).toEqual([]);
  beforeSync = async () => undefined;
  expect(await run("failover")).toBe("requested with new data");
});
