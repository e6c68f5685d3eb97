/** Resyncs and verifications of real files, with the real change records and permits, while the primary's disk is damaged. */
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import { hashUnits } from "../../../platform/memory/engine-routines.ts";
import { UnmirroredWrites } from "../../../platform/qemu/unmirrored-writes.ts";
import { silentLog as log } from "../../../platform/telemetry/log.ts";
import { FrameDecoder } from "../../core/frame-decoder.ts";
import type { Frame, FrameParts } from "../../core/frames.ts";
import type { Generation } from "../../core/generation.ts";
import { isInRanges } from "../../core/dispute.ts";
import { ANY_PLACE, permitOverwrite } from "../../core/overwrite-permit.ts";
import { PrimaryChanges } from "../changes/primary-changes.ts";
import { type RecordedVolume, VolumeChangeRecord } from "../changes/volume-record.ts";
import { DirtyMap, GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { DiskPermit } from "../disks/disk-permits.ts";
import { type DiskStream, PrimaryDisks } from "../disks/primary-disks.ts";
import { FirstCopy, type FirstCopyOptions } from "./first-copy.ts";
import { Verification } from "./verification.ts";

const BYTES = 64 * GRANULE_BYTES;
const AT = 5 * GRANULE_BYTES;
const COMMITS = Buffer.alloc(GRANULE_BYTES, 7);
const DISPUTED = [{ disk: "data", offset: AT, bytes: GRANULE_BYTES }];
const position = { session: "1.a.1", epoch: 9, isWriter: true };

let directory: string;
let disks: PrimaryDisks;
let dispute: typeof DISPUTED;
const pathOf = (replica: "primary" | "standby"): string => join(directory, replica);
const decode = (parts: FrameParts): Frame =>
  present([...new FrameDecoder().push(new Uint8Array(Buffer.concat(parts)))][0], "a frame");
const openDisks = () => PrimaryDisks.open([{ id: "data", path: pathOf("primary") }] as never);
const hashStandby = (offset = 0, bytes = BYTES) =>
  hashUnits(readFileSync(pathOf("standby")).subarray(offset, offset + bytes), bytes, GRANULE_BYTES);
const readStandby = (bytes = GRANULE_BYTES) => readFileSync(pathOf("standby")).subarray(AT, AT + bytes);

function put(replica: "primary" | "standby", offset: number, data: Uint8Array): void {
  const file = openSync(pathOf(replica), "r+");
  writeSync(file, data, 0, data.length, offset);
  closeSync(file);
}

const stream = {
  sendDiskWrite: (_disk: number, offset: number, data: Buffer) => put("standby", offset, data),
  sendDiskWriteZero: (_disk: number, offset: number, bytes: number) => put("standby", offset, Buffer.alloc(bytes)),
} as unknown as DiskStream;

const damagePrimary = (): void => put("primary", AT + 8192, Buffer.alloc(16_384));

/** The primary's storage ignores the trim, and the standby's zeroes the range. The VM then writes `data` into it. */
function trimAndWrite(data: Buffer): void {
  disks.beginSession(stream, "delta");
  disks.zeroDisk(0, AT, GRANULE_BYTES, true);
  put("primary", AT, data);
  disks.writeDisk(0, AT, Buffer.from(data));
  disks.changes.continueIn(position.session);
  disks.changes.confirm(position.session, position.epoch);
}

/** The standby has a Block volume, and its node has rebooted. */
function createPermit(isResync: boolean): DiskPermit {
  const disk = {
    id: "data",
    content: "Recognized",
    isRecorded: true,
    doubt: "BlockDevice",
    missingWrites: [],
    touchesDispute: false,
  } as const;
  const primary = {
    isRecorded: disks.changes.isComplete(0),
    positions: disks.changes.positions,
    hasWritten: () => false,
    syncedVersion: 3,
  };
  const standby = { isConsistent: true, syncedVersion: 3, positions: [{ ...position, isWriter: false }], disk };
  const resync = isResync ? { isRequested: false, primary, standby } : undefined;
  const evidence = { resync, isDisputed: dispute.length > 0, isStandbyLegacy: false };
  const permit: DiskPermit["permit"] = (offset, record) =>
    permitOverwrite(evidence, { record, isDisputed: isInRanges(dispute, "data", offset) });
  return { id: "data", proof: permitOverwrite(evidence, ANY_PLACE), permit };
}

/** Returns the disputed ranges. */
async function resync({ isInterrupted = false, isCompared = true } = {}): Promise<unknown> {
  let disputed: unknown;
  const respond = async (frame: Frame): Promise<void> => {
    if (frame.tag === "diskWrite") {
      put("standby", frame.offset, frame.data);
    } else if (frame.tag === "diskZero") {
      put("standby", frame.offset, Buffer.alloc(frame.bytes));
    } else if (frame.tag === "bulkEnd") {
      copy.receive(frame);
    } else if (isInterrupted) {
      copy.end();
    } else {
      copy.receive({ tag: "diskHashes", disk: 0, firstGranule: 0, count: 64, hashes: await hashStandby() });
      copy.receive({ tag: "diskHashesEnd", disk: 0 });
    }
  };
  const copy: FirstCopy = new FirstCopy({
    session: "1.a.2",
    guest: { memory: { stopTracking: () => undefined, blocks: [] } },
    disks,
    stream,
    sender: { backpressure: () => undefined, send: (_epoch: number, parts: FrameParts) => respond(decode(parts)) },
    overwrites: { beginResync: () => [createPermit(true)], report: (found: unknown) => (disputed = found) },
    queryChanges: () => Promise.resolve(new Map(isCompared ? [] : [[0, new DirtyMap(BYTES)]])),
    onDisksCopied: () => undefined,
    contract: () => ({}),
    stats: {},
    log,
    onCounted: () => undefined,
    onCopied: () => undefined,
  } as unknown as FirstCopyOptions);
  Object.assign(stream, { copies: copy });
  await copy.copy({ tag: "firmware" }, { tag: "hashes" });
  disks.endSession();
  return disputed;
}

async function verify(): Promise<unknown> {
  const respond = async (frame: Frame): Promise<void> => {
    if (frame.tag === "verifyWanted") {
      verification.receive({ ...frame, tag: "verifyHashes", hashes: await hashStandby(frame.offset, frame.bytes) });
    }
  };
  const session = { readSentEpoch: () => 5, send: (parts: FrameParts) => respond(decode(parts)) } as never;
  const permits = [createPermit(false)];
  const verification = new Verification({ memory: undefined, disks, permits, session, mibPerSecond: () => undefined });
  return (await verification.run()).disputed;
}

/** Stops the VM and starts it again, on a Block volume. A restore gives the volume another ID. */
async function restart(volumeId = "first"): Promise<void> {
  const generation = () => ({ term: 1, syncedVersion: 3, overrideTerm: 0 }) as Generation;
  const record = new VolumeChangeRecord(
    { guest: "db", node: "a", disks: [], stateDirectory: directory },
    generation,
    log,
  );
  const listVolumes = (id: string) =>
    [
      { ...disks.opened[0], id: "data", isDevice: true, deviceIdentity: "qemu", readVolumeId: () => id },
    ] as RecordedVolume[];
  const changes = new PrimaryChanges({
    runDirectory: directory,
    record,
    generation,
    describe: () => listVolumes("first"),
    log,
  });
  await changes.storeWithVolumes(disks, { isVmOff: true });
  await disks.close();
  disks = await openDisks();
  await record.load(generation());
  const guest = { found: { pid: process.pid, qemuRoot: "/", sharedDirectory: directory }, disks: [], hasRun: false };
  const next = new PrimaryChanges({
    runDirectory: directory,
    record,
    generation,
    describe: () => listVolumes(volumeId),
    log,
  });
  next.onMirrorsStarted(guest as never, disks);
  await next.collected;
}

beforeEach(async () => {
  jest.spyOn(UnmirroredWrites.prototype, "collect").mockResolvedValue([]);
  dispute = [];
  directory = mkdtempSync(join(tmpdir(), "twinrun-damage-"));
  const data = randomBytes(BYTES).fill(COMMITS, AT, AT + GRANULE_BYTES);
  writeFileSync(pathOf("primary"), data);
  writeFileSync(pathOf("standby"), data);
  disks = await openDisks();
  disks.changes.restore([position], new Map([[0, new DirtyMap(BYTES)]]));
});

afterEach(async () => {
  await disks.close();
  rmSync(directory, { recursive: true });
});

test.each([resync, verify])("%p keeps data that the VM has written over a trimmed range", async (compare) => {
  trimAndWrite(COMMITS);
  damagePrimary();
  expect([await compare(), readStandby().equals(COMMITS)]).toEqual([DISPUTED, true]);
});

test("a verification repairs the sectors that are still trimmed, and no others", async () => {
  const half = COMMITS.subarray(GRANULE_BYTES / 2);
  trimAndWrite(half);
  damagePrimary();
  expect([await verify(), readStandby().equals(COMMITS)]).toEqual([DISPUTED, true]);
});

test.each([resync, verify])("%p finds no dispute in a trimmed range", async (compare) => {
  trimAndWrite(randomBytes(4096));
  expect(await compare()).toEqual([]);
  expect(readFileSync(pathOf("standby")).equals(readFileSync(pathOf("primary")))).toBe(true);
});

test.each<[string, () => Promise<unknown>]>([
  ["an interrupted comparison", () => resync({ isInterrupted: true })],
  ["an earlier restart", () => restart()],
])("a restart after %s does not explain damage", async (_event, before) => {
  damagePrimary();
  await before();
  await restart();
  expect([await resync(), readStandby().equals(COMMITS)]).toEqual([DISPUTED, true]);
});

test("a restore explains any difference", async () => {
  put("primary", AT, Buffer.alloc(GRANULE_BYTES, 9));
  await restart("restored");
  expect([await resync(), readStandby()[0]]).toEqual([[], 9]);
});

describe("in a dispute", () => {
  const LATER = Buffer.alloc(1024, 8);
  /** The standby's good data, and the two writes of `writeBesideDamage`. */
  const EXPECTED = Buffer.from(COMMITS).fill(8, 0, 512).fill(0, 32_768, 36_864);

  /** One write begins in the granule before. The standby gets neither. */
  function writeBesideDamage(): void {
    put("primary", AT - 512, LATER);
    disks.writeDisk(0, AT - 512, Buffer.from(LATER));
    put("primary", AT + 32_768, Buffer.alloc(4096));
    disks.zeroDisk(0, AT + 32_768, 4096);
  }

  const sendFinalWrites = () =>
    disks.copyUnsent(
      {
        sendDisk: (_disk, offset, data) => put("standby", offset, data),
        sendDiskZero: (_disk, offset, bytes) => put("standby", offset, Buffer.alloc(bytes)),
        backpressure: () => undefined,
      },
      [createPermit(false)],
    );

  const copies = [
    ["a comparison", () => resync()],
    ["a resync of changes", () => resync({ isCompared: false })],
    ["the end of the VM", sendFinalWrites],
  ] as const;

  beforeEach(() => {
    damagePrimary();
    dispute = DISPUTED;
  });

  test.each(copies)("%s copies the sectors that the VM has written, and no others", async (_event, copy) => {
    writeBesideDamage();
    await copy();
    expect(readStandby().equals(EXPECTED)).toBe(true);
    expect(readFileSync(pathOf("standby")).subarray(AT - 512, AT)).toEqual(LATER.subarray(512));
  });

  test.each(copies)("%s does not copy the zeros of a primary that has lost a whole granule", async (_event, copy) => {
    put("primary", AT, Buffer.alloc(GRANULE_BYTES));
    disks.zeroDisk(0, AT + 512, 512);
    await copy();
    expect(readStandby().equals(Buffer.from(COMMITS).fill(0, 512, 1024))).toBe(true);
  });

  test.each(copies)("%s fails if the written sectors are not known", async (_event, copy) => {
    writeBesideDamage();
    disks.changes.mark(0, AT, GRANULE_BYTES);
    await expect(copy()).rejects.toThrow(failureWith("DisksDisputed"));
    expect(readStandby().equals(COMMITS)).toBe(true);
  });
});
