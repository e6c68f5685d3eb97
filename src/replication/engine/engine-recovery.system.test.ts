/** Recovery points of a guest that its standby takes over. QEMU is faked, disks and couriers are not. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync, writeSync, openSync, closeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MinimalCourier } from "../../../test/fixtures/recovery/minimal-courier.ts";
import type { RecoverySpec } from "../core/journal/recovery-spec.ts";
import { SOURCE_SOCKET } from "../core/journal/source-port.ts";
import { startSide } from "../core/side.ts";
import type { Side, SideState } from "../core/side-state.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { PrimaryDisks } from "./disks/primary-disks.ts";
import { EngineRecovery } from "./engine-recovery.ts";
import type { AttachedGuest } from "./guest/attached-guest.ts";

const BYTES = 10 * 64 * 1024;
const PLACE = { id: "disk0", device: "disk0", isReadOnly: false, isResizable: false, bytesInQemu: BYTES };
let directory: string;
let side: Side;
/** As in the engine, a new instance after each start, with or without a running guest. */
let attached: { -readonly [Field in keyof AttachedGuest]?: unknown };
let bitmaps: string[];
let recovery: EngineRecovery;

const pathOf = (): string => join(directory, "disk0");

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-engine-"));
  writeFileSync(pathOf(), Buffer.alloc(BYTES, 1));
  const start = { guest: "web", node: "a", peer: "b", createsRecord: true, mode: "FaultTolerant", nonce: "n" } as const;
  side = startSide(start);
  bitmaps = [];
  attached = {
    guest: {
      found: { pid: 1, startTime: "1", qemuRoot: "/", sharedDirectory: directory },
      hasRun: false,
      isIncoming: true,
      disks: [{ ...PLACE, path: pathOf() }],
      qmp: { execute: fakeQemu },
    },
    standbyDisks: [{ bytes: BYTES, plannedBytes: 0 }],
    waitUntilReady: async () => {},
  };
  recovery = new EngineRecovery({
    config: { guest: "web", runDirectory: directory },
    log: silentLog,
    attached: attached as unknown as AttachedGuest,
    links: { connection: () => undefined },
    side: () => side,
    isOver: () => false,
    onSenderRoleChanged: () => {},
    onFreezeRequested: () => {},
    group: { sendToAgent: () => {}, delayAcknowledgements: () => {} },
    plannedMove: () => undefined,
  });
  recovery.configure({ directory: join(directory, "logs") } as RecoverySpec);
});

afterEach(async () => {
  await recovery.close();
  rmSync(directory, { recursive: true });
});

async function fakeQemu(command: string, args: { readonly name?: string }): Promise<unknown> {
  if (command === "block-dirty-bitmap-add") {
    bitmaps.push(args.name ?? "");
  } else if (command === "block-dirty-bitmap-remove") {
    bitmaps = bitmaps.filter((name) => name !== args.name);
  }
  const node = { "node-name": "disk0", image: { "virtual-size": BYTES } };
  return command === "query-named-block-nodes" ? [{ ...node, "dirty-bitmaps": bitmaps.map((name) => ({ name })) }] : [];
}

function become(state: SideState): void {
  const before = side;
  side = { ...side, state };
  recovery.onSideChanged(before);
}

const holding = { role: "standby", session: "1", term: 1, epoch: 5, expectsGuest: false } as const;

test("a standby that takes over sends points of what the guest writes there, once all of it is seen", async () => {
  const settle = async (): Promise<void> => {};
  const disks = [{ id: "disk0", bytes: BYTES, path: pathOf() }];
  recovery.source.openDisks({ disks, writer: null, writerBefore: null, settle });
  become({ ...holding, tag: "holding", link: "one" });
  recovery.trackUnmirroredWrites();
  await new Promise((resolve) => setTimeout(resolve, 10));
  expect(bitmaps).toHaveLength(1);
  expect(recovery.report?.hasDuty).toBe(false);

  become({ role: "standby", tag: "activating", term: 2, epoch: 5, session: "1" });
  become({ role: "primary", tag: "alone", last: null });
  expect(recovery.report?.hasDuty).toBe(false); // The guest runs, but its writes are not mirrored yet.
  const primaryDisks = await PrimaryDisks.open([{ ...PLACE, path: pathOf() }]);
  attached.primaryDisks = primaryDisks;
  recovery.watchWrites();
  while (recovery.report?.hasDuty !== true) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }

  const courier = new MinimalCourier();
  await courier.connect(join(directory, SOURCE_SOCKET));
  await courier.takePoint();
  const data = Buffer.alloc(4096, 7);
  const file = openSync(pathOf(), "r+");
  writeSync(file, data, 0, data.length, 8192);
  closeSync(file);
  primaryDisks.writeDisk(0, 8192, data);
  expect(await courier.takePoint()).toMatchObject({ copiedCount: 0 });
  const expected = Buffer.alloc(BYTES, 1);
  data.copy(expected, 8192);
  expect(courier.images[0]?.equals(expected)).toBe(true);
  courier.close();
  await primaryDisks.close();
});

test("a primary with a flapping link keeps the writes that QEMU has tracked", async () => {
  attached.primaryDisks = { sizes: [{ bytes: BYTES }] };
  for (let loss = 0; loss < 4; loss += 1) {
    await new Promise((resolve) => setImmediate(resolve));
    recovery.trackUnmirroredWrites();
  }
  await new Promise((resolve) => setImmediate(resolve));
  expect(bitmaps).toEqual(["twinrun-unseen-1"]);
});

test("a side that has neither the quorum's permission nor its primary sends nothing", () => {
  const settle = async (): Promise<void> => {};
  const disks = [{ id: "disk0", bytes: BYTES, path: pathOf() }];
  recovery.source.openDisks({ disks, writer: "1/1", writerBefore: null, settle });
  const sends = (state: SideState): boolean | undefined => {
    become(state);
    return recovery.report?.hasDuty;
  };
  const syncing = { role: "primary", tag: "syncing", session: "2", link: "one", mode: "FaultTolerant" } as const;
  expect([
    sends({ role: "primary", tag: "arbitrating", last: null, paused: false }),
    sends({ role: "primary", tag: "alone", last: null }),
    sends({ ...syncing, held: true, copied: false }),
    sends({ ...syncing, held: false, copied: false }),
    sends({ ...holding, tag: "holding", link: null }),
  ]).toEqual([false, true, false, true, false]);
});
