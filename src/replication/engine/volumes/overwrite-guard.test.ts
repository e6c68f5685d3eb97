/** Two guards that exchange their messages, with real change records. */
import { expect, jest, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { encodeMessageText, parseMessageText } from "../../core/message-codec.ts";
import type { Message } from "../../core/messages.ts";
import type { Provenance } from "../../core/provenance.ts";
import { DiskChangeRecord } from "../disks/change-record.ts";
import { DirtyMap, GRANULE_BYTES } from "../disks/dirty-map.ts";
import { withholdGranules } from "../disks/withheld-granules.ts";
import { OverwriteGuard } from "./overwrite-guard.ts";

const DISK_BYTES = 2 * 2 ** 40;
const IDS = ["system", "data"];
const rangeAt = (granule: number) => ({ disk: "data", offset: granule * GRANULE_BYTES, bytes: GRANULE_BYTES });

function createReplica() {
  const changes = new DiskChangeRecord(IDS.map(() => DISK_BYTES));
  const position = { session: "1.a.1", epoch: 9 };
  changes.restore([{ ...position, isWriter: true }], new Map(IDS.map((_, disk) => [disk, new DirtyMap(DISK_BYTES)])));
  const own = new DirtyMap(DISK_BYTES);
  const sent: Message[] = [];
  const closed: string[] = [];
  const volumes = {
    content: { volumes: IDS.map((name) => ({ name, state: "Consistent" })) },
    provenance: { proof: "Compared" } as Provenance,
    updateProvenance: (change: Partial<Provenance>) => (volumes.provenance = { ...volumes.provenance, ...change }),
  };
  const missingWrites: number[] = [];
  const describe = () => ({
    positions: [{ ...position, isWriter: false }],
    disks: IDS.map((id) => ({ id, changed: own, doubt: "BlockDevice", missingWrites })),
  });
  const afterStoring = jest.fn<(epoch: number, callback: () => void) => void>();
  const primaryDisks = { sizes: IDS.map((id) => ({ id })), changes };
  const parts = {
    side: { state: { tag: "alone" } as object },
    volumes,
    attached: { primaryDisks, standbyDisks: [], waitUntilReady: jest.fn(() => Promise.resolve()) },
    changes: { primary: { completeDisks: primaryDisks as object | undefined }, standby: { describe, afterStoring } },
    provenance: { isStandbyLegacy: false },
    resync: { isFullRequested: false },
    links: {
      send: (_link: string, message: Message) => sent.push(message),
      closeLink: (link: string) => closed.push(link),
    },
    problems: { recordRefusal: jest.fn() },
    log: silentLog,
  };
  const guard = new OverwriteGuard(parts as unknown as ConstructorParameters<typeof OverwriteGuard>[0]);
  return { guard, parts, volumes, changes, own, missingWrites, afterStoring, sent, closed };
}

type Replica = ReturnType<typeof createReplica>;
const transmit = (message: Message): Message => parseMessageText(encodeMessageText(message));

/** Returns true if a session has begun. */
function connect(primary: Replica, standby: Replica): boolean {
  const welcome = { tag: "welcome", version: 4, node: "b", term: 1, holds: null, disksKnown: false } as const;
  primary.parts.side.state = { tag: "alone" };
  if (primary.guard.receive("link", transmit(standby.guard.complete(welcome)))) {
    return false;
  }
  primary.parts.side.state = standby.parts.side.state = { tag: "syncing", session: "1.a.2", link: "link" };
  return true;
}

function deliver(primary: Replica, standby: Replica): void {
  primary.sent.splice(0).forEach((message) => standby.guard.receive("link", transmit(message)));
}

function createDispute(): [Replica, Replica] {
  const [primary, standby] = [createReplica(), createReplica()];
  connect(primary, standby);
  primary.guard.report([rangeAt(5)], IDS);
  deliver(primary, standby);
  return [primary, standby];
}

test("a comparison copies what the VM has written, also if that is recorded late, and withholds the rest", async () => {
  const [primary, standby] = [createReplica(), createReplica()];
  connect(primary, standby);
  const permit = present(primary.guard.beginResync(false)[1], "a permit");
  const dirty = new DirtyMap(DISK_BYTES);
  dirty.mark(0, 4 * GRANULE_BYTES);
  primary.changes.mark(1, 0, 512);
  const isRecorded = (granule: number) => primary.changes.isMarked(1, granule);
  let drainsCount = 0;
  const drainWrites = () => {
    drainsCount += 1;
    primary.changes.mark(1, 3 * GRANULE_BYTES, drainsCount < 2 ? 0 : 512);
    return drainsCount >= 2;
  };
  const withheld = withholdGranules({ dirty: () => dirty, permit, isRecorded, drainWrites, hasEnded: () => false });
  expect(await withheld).toEqual([{ ...rangeAt(1), bytes: 2 * GRANULE_BYTES }]);
  expect([0, 1, 2, 3].map((granule) => dirty.has(granule))).toEqual([true, false, false, true]);
});

test("both replicas store a dispute, and only a comparison of that disk ends it", () => {
  const [primary, standby] = createDispute();
  expect(standby.volumes.provenance).toEqual({ proof: "Disputed", disputed: [rangeAt(5)] });
  primary.guard.report([], ["system"]);
  expect([primary.guard.disputed, primary.sent]).toEqual([[rangeAt(5)], []]);
  primary.guard.report([], ["data"]);
  deliver(primary, standby);
  expect([primary.guard.disputed, standby.guard.disputed]).toEqual([undefined, undefined]);
});

test("a primary learns of a dispute from its standby, and stores it", () => {
  const [, standby] = createDispute();
  const primary = createReplica();
  expect(connect(primary, standby)).toBe(true);
  expect(primary.guard.beginResync(false)[1]?.permit(5 * GRANULE_BYTES, "Granule")).toBeUndefined();
  expect(primary.volumes.provenance).toEqual(standby.volumes.provenance);
});

/** The VM writes the first sector of the range in epoch 7, and a verification then finds the difference. */
function disputeLastWrite(): [Replica, Replica] {
  const [primary, standby] = [createReplica(), createReplica()];
  connect(primary, standby);
  primary.changes.continueIn("1.a.1");
  primary.changes.setEpoch(7);
  primary.changes.recordWrite(1, { offset: 5 * GRANULE_BYTES, bytes: 512 });
  primary.guard.report([rangeAt(5)], IDS);
  deliver(primary, standby);
  return [primary, standby];
}

test("a write from before the dispute may be the damaged one, so no session begins until the standby has it durably", () => {
  const [primary, standby] = disputeLastWrite();
  primary.changes.confirm("1.a.1", 6);
  expect([connect(primary, standby), primary.changes.listWritten(1, 5)]).toEqual([false, undefined]);
  primary.changes.setEpoch(9);
  primary.changes.recordWrite(1, { offset: 5 * GRANULE_BYTES + 512, bytes: 512 });
  primary.changes.confirm("1.a.1", 7);
  expect(primary.changes.listWritten(1, 5)).toEqual([{ offset: 5 * GRANULE_BYTES + 512, bytes: 512 }]);
  // A later verification finds the same difference, and another one.
  primary.guard.report([rangeAt(5), rangeAt(7)], IDS);
  expect(primary.changes.listWritten(1, 5)).toEqual([{ offset: 5 * GRANULE_BYTES + 512, bytes: 512 }]);
});

test.each([false, true])("the standby stores its position before such a dispute (ended meanwhile: %s)", (hasEnded) => {
  const [primary, standby] = disputeLastWrite();
  const [epoch, onStored] = present(standby.afterStoring.mock.lastCall, "a request");
  expect([epoch, standby.guard.disputed]).toEqual([7, undefined]);
  primary.guard.report(hasEnded ? [] : [rangeAt(5)], IDS);
  deliver(primary, standby);
  onStored();
  expect(standby.guard.disputed).toEqual(hasEnded ? undefined : [rangeAt(5)]);
});

test("a session begins although the VM has written into the range", () => {
  const [primary, standby] = createDispute();
  primary.changes.recordWrite(1, { offset: 5 * GRANULE_BYTES, bytes: 512 });
  // The standby is away while the VM writes all over the disk.
  for (let granule = 100; granule < 100_000; granule += 1) {
    primary.changes.recordWrite(1, { offset: granule * GRANULE_BYTES, bytes: 4096 });
  }
  primary.changes.recordWrite(1, { offset: 5 * GRANULE_BYTES + 1024, bytes: 2 ** 30 });
  expect(connect(primary, standby)).toBe(true);
  expect(primary.changes.listWritten(1, 5)).toEqual([
    { offset: 5 * GRANULE_BYTES, bytes: 512 },
    { offset: 5 * GRANULE_BYTES + 1024, bytes: GRANULE_BYTES - 1024 },
  ]);
});

test.each<[string, (primary: Replica, standby: Replica) => void]>([
  ["a bitmap shows a write in the range", ({ changes }) => changes.mark(1, 6 * GRANULE_BYTES - 512, 512)],
  ["the standby has", (_, { own }) => own.mark(5 * GRANULE_BYTES, 512)],
  ["the VM's writes are unknown", ({ changes }) => changes.distrust()],
])("no session begins in a dispute if %s, until a person requests a full resync", (_what, change) => {
  const [primary, standby] = createDispute();
  primary.changes.mark(1, 6 * GRANULE_BYTES, 512);
  primary.changes.mark(0, 5 * GRANULE_BYTES, 512);
  expect(connect(primary, standby)).toBe(true);
  change(primary, standby);
  expect([connect(primary, standby), primary.closed]).toEqual([false, ["link"]]);
  expect(primary.parts.problems.recordRefusal).toHaveBeenCalledWith("NotStandby", expect.stringContaining("override"));
  expect(() => primary.guard.beginResync(false)).toThrow(failureWith("DisksDisputed"));

  primary.parts.resync.isFullRequested = true;
  expect(connect(primary, standby)).toBe(true);
  expect(primary.guard.beginResync(true).map(({ proof }) => proof)).toEqual(["Requested", "Requested"]);
  deliver(primary, standby);
  expect([primary.guard.disputed, standby.guard.disputed]).toEqual([undefined, undefined]);
});

test("in a dispute no session makes the standby Inconsistent before QEMU's bitmaps are read", () => {
  const [primary, standby] = createDispute();
  const { attached, changes, problems } = primary.parts;
  changes.primary.completeDisks = undefined;
  attached.waitUntilReady.mockRejectedValue(new Error("the mirrors did not start"));
  expect([connect(primary, standby), primary.closed]).toEqual([false, ["link"]]);
  expect(attached.waitUntilReady).toHaveBeenCalled();
  expect(problems.recordRefusal).not.toHaveBeenCalled();
  changes.primary.completeDisks = attached.primaryDisks;
  expect(connect(primary, standby)).toBe(true);
});

test("a session does not wait for the bitmaps without a dispute, or for a full resync", () => {
  const [undisputed, [requested, standby]] = [createReplica(), createDispute()];
  undisputed.parts.changes.primary.completeDisks = requested.parts.changes.primary.completeDisks = undefined;
  requested.parts.resync.isFullRequested = true;
  expect([connect(undisputed, createReplica()), connect(requested, standby)]).toEqual([true, true]);
});

test("a dispute that release 0.4.0 has stored lasts until every disk was compared", () => {
  const [primary, standby] = [createReplica(), createReplica()];
  primary.volumes.updateProvenance({ proof: "Disputed" });
  expect(connect(primary, standby)).toBe(true);
  expect(primary.guard.beginResync(false).map(({ proof }) => proof)).toEqual([undefined, undefined]);
  primary.guard.report([], ["data"]);
  expect(primary.guard.disputed).toEqual([]);
  primary.guard.report([], IDS);
  expect(primary.guard.disputed).toBeUndefined();
});

test("a standby whose stored dispute has no places gets no permit for any disk", () => {
  const [primary, standby] = [createReplica(), createReplica()];
  standby.volumes.updateProvenance({ proof: "Disputed" });
  expect([connect(primary, standby), primary.guard.disputed]).toEqual([true, []]);
  expect(primary.guard.beginResync(false).map(({ proof }) => proof)).toEqual([undefined, undefined]);
});

test.each([
  ["is found empty", { volumes: IDS.map((name) => ({ name, state: "Empty" })) }, true],
  ["has only lost its record", undefined, false],
])("a standby in dispute that %s is overwritten only with that proof", (_what, content, isResynced) => {
  const [primary] = createDispute();
  const standby = createReplica();
  Object.assign(standby.volumes, { content });
  standby.parts.changes.standby.describe = () =>
    ({ positions: [], disks: IDS.map((id) => ({ id, doubt: "NoRecord" })) }) as never;
  Object.assign(primary.parts.side, { generation: { syncedVersion: 4 } });
  expect(connect(primary, standby)).toBe(isResynced);
});

test.each<[string, (changes: DiskChangeRecord) => void, string | undefined]>([
  ["the sector before it", (changes) => changes.recordWrite(1, { offset: 512, bytes: 512 }), "StandbyAltered"],
  ["the sector after it", (changes) => changes.recordWrite(1, { offset: 1536, bytes: 512 }), "StandbyAltered"],
  ["that sector", (changes) => changes.recordWrite(1, { offset: 1024, bytes: 512 }), undefined],
  [
    "that sector and another",
    (changes) => [0, 1024].forEach((offset) => changes.recordWrite(1, { offset, bytes: 512 })),
    undefined,
  ],
  ["nothing", () => undefined, "StandbyAltered"],
  ["an unknown part of its granule", (changes) => changes.mark(1, 0, 512), undefined],
])("a standby lacks one of its last writes, and the VM has since written %s", (_what, write, proof) => {
  const [primary, standby] = [createReplica(), createReplica()];
  standby.missingWrites.push(1024);
  write(primary.changes);
  connect(primary, standby);
  expect(primary.guard.beginResync(false)[1]?.proof).toBe(proof);
});
