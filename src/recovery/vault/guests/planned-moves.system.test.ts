/** Planned move and failback. Vault and courier are real, the source is a fake, and the guest has nothing to boot. */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { execFileSync, fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { failureWith, textWith, varying } from "../../../../test/fixtures/messages.ts";
import { buildRecoveryOrder } from "../../../../test/fixtures/replication/guest-assignment.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { readFileStamps } from "../../../platform/linux/file-stamp.ts";
import { filesOf } from "../../../platform/net/pki.ts";
import type { CourierConfig, FromCourier } from "../../../replication/core/journal/recovery-spec.ts";
import {
  CHANGED_BLOCKS_HEADER_FILE,
  CHANGED_BLOCKS_MARKS_FILE,
  type ChangedBlocksHeader,
} from "../../../replication/core/journal/source-port.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";
import type { ControlRequest, ControlResults } from "../cli/control-messages.ts";
import { VaultControl } from "../vault-control.ts";

jest.setTimeout(300_000);

const MIB = 1024 * 1024;
const GRANULE_BYTES = 65_536;
const diskBytes = 8 * MIB;
const config = { sites: { hamburg: {} }, operators: ["admin"] };
const uid = "web";
const name = "shop/web";

let bench: VaultBench;
let messages: string[] = [];
beforeAll(async () => {
  bench = await VaultBench.create([
    { service: "site", name: "hamburg" },
    { service: "operator", name: "admin" },
  ]);
  await bench.start(config);
});
afterAll(async () => {
  await sendControl({ tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 }).catch(
    () => undefined,
  );
  await bench.remove();
});

async function sendControl<Request extends ControlRequest>(
  request: Request,
  signal = new AbortController().signal,
): Promise<ControlResults[Request["tag"]]> {
  const control = new VaultControl(present(bench.vault, "the vault"));
  const { result } = await control.execute(request, { onProgress: (line) => void messages.push(line), signal });
  return result as ControlResults[Request["tag"]];
}

/** No NICs, because the vault has no network for them. */
function hello(): Hello {
  const plain = helloOf(uid, diskBytes);
  return { ...plain, guest: { ...plain.guest, machine: { ...plain.guest.machine, nics: [] } } };
}

async function connect(): Promise<VaultPeer> {
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(hello(), "welcome");
  return courier;
}

const disk = Buffer.alloc(diskBytes);
async function sendPoint(courier: VaultPeer, offset: number, id: string, lastOf?: string): Promise<void> {
  const data = randomBytes(4096);
  disk.set(data, offset);
  await courier.send(encodeBlocks(0, [{ offset, bytes: data.length }], data));
  courier.endPoint(id, lastOf === undefined ? {} : { lastOf });
  await courier.expect("pointKept");
}

/** Runs the courier's failback, and returns the disk image at the source site. */
async function failBackTo(point: { readonly number: number; readonly id: string }): Promise<Buffer> {
  const runDirectory = join(bench.directory, "site");
  const order = buildRecoveryOrder({
    vault: { host: "127.0.0.1", port: bench.port },
    tls: filesOf(bench.pki, { service: "site", name: "hamburg" }),
    guest: hello().guest,
  });
  const path = join(runDirectory, "root.raw");
  const returning = { point, disks: [{ id: "root", path }] };
  const message: CourierConfig = { order, node: "a", sourceSocket: join(runDirectory, "none.sock"), returning };
  const program = fileURLToPath(new URL("../../../main/courier.ts", import.meta.url));
  const child = fork(program, [], { execArgv: [], stdio: ["ignore", "ignore", "inherit", "ipc"] });
  try {
    await new Promise<void>((resolve, reject) => {
      child.on("message", (received: FromCourier) => {
        if (received.tag === "returned") {
          resolve();
        }
      });
      child.once("exit", () => {
        reject(new Error("the courier has ended"));
      });
      child.send({ tag: "configure", config: message });
    });
  } finally {
    child.kill("SIGKILL");
  }
  return readFileSync(path);
}

/** Polls for the guest's location, as the site's agents do. */
async function pollAsSite(): Promise<{ readonly number: number; readonly id: string } | undefined> {
  const agent = await bench.connect("site", "hamburg");
  const locationRequest = { tag: "siteWanted", guest: uid, takesBack: true } as const;
  const { elsewhere } = await agent.ask(locationRequest, "site");
  agent.close();
  return elsewhere?.returnPoint;
}

async function awaitFailbackPoint(): Promise<{ readonly number: number; readonly id: string }> {
  for (;;) {
    const point = await pollAsSite();
    if (point !== undefined) {
      return point;
    }
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Simulates a write of the stopped guest. */
function writeAtVault(directory: string, offset: number): void {
  const byte = (offset / GRANULE_BYTES) % 256;
  execFileSync("qemu-io", ["-f", "qcow2", "-c", `write -P ${byte} ${offset} 4096`, join(directory, "disk-0.qcow2")]);
  disk.fill(byte, offset, offset + 4096);
}

test("a moved VM starts from its last point, and a cancelled move resumes it at its site", async () => {
  const move = { tag: "move", guest: name, by: "ann", reason: "repair" } as const;
  const ofPrimary = await connect();
  await expect(sendControl(move)).rejects.toThrow(failureWith("NotAllowed/NoPoint"));
  await sendPoint(ofPrimary, 0, "first");

  // The move is requested just while the standby takes over the sending of points.
  ofPrimary.close();
  while (bench.vault?.guests[0]?.isConnected === true) {
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  const controller = new AbortController();
  const cancelled = sendControl(move, controller.signal);
  cancelled.catch(() => undefined);
  const courier = await connect();
  const { elsewhere: former } = await Promise.race([courier.expect("site"), cancelled as Promise<never>]);
  expect(former).toMatchObject({ by: "ann", reason: "repair", isPlanned: true });
  controller.abort();
  await expect(cancelled).rejects.toThrow(failureWith("NotAllowed/Cancelled"));
  expect(await courier.expect("site")).toMatchObject({ elsewhere: null });
  // A host that missed the cancellation is released, but not one that was stopped by a start that this vault has no record of.
  await bench.vault?.guests[0]?.updateRecord((record) => record);
  const agent = await bench.connect("site", "hamburg");
  const { generation, at } = present(former, "the move");
  const query = { tag: "siteWanted", guest: uid, takesBack: false } as const;
  expect(await agent.ask({ ...query, superseded: { generation, at } }, "site")).toMatchObject({ elsewhere: null });
  const unknown = { generation, at: "2026-01-31T08:30:00.000Z" };
  expect(await agent.ask({ ...query, superseded: unknown }, "refused")).toMatchObject({ code: "NotFound" });
  agent.close();

  const moved = sendControl(move);
  const { elsewhere } = await courier.expect("site");
  await sendPoint(courier, MIB, "not the last one");
  await sendPoint(courier, 2 * MIB, "of the move before", former?.at);
  await sendPoint(courier, 3 * MIB, "last", elsewhere?.at);
  expect(await courier.expect("superseded")).toMatchObject({ isPlanned: true, reason: "repair" });
  const { directory } = await moved;
  expect(present(bench.vault, "the vault").guests[0]?.record.start?.run).toMatchObject({ directory, point: 4 });
  await expect(sendControl(move)).rejects.toThrow(failureWith("NotAllowed/AlreadyStarted"));
});

test("a failback transfers only the changes, and the report lists both moves", async () => {
  const runDirectory = join(bench.directory, "site");
  mkdirSync(runDirectory);
  writeFileSync(join(runDirectory, "root.raw"), disk);
  // The state of a paused guest: only one granule was written since the last point.
  const header: ChangedBlocksHeader = {
    version: 1,
    disks: [{ id: "root", bytes: diskBytes }],
    points: ["last"],
    writer: null,
  };
  const marks = Buffer.alloc(diskBytes / GRANULE_BYTES / 8);
  marks[15] = 1;
  writeFileSync(join(runDirectory, CHANGED_BLOCKS_MARKS_FILE), marks);
  const site = Buffer.from(disk);
  site.fill(9, 15 * 8 * GRANULE_BYTES, 15 * 8 * GRANULE_BYTES + 512);
  writeFileSync(join(runDirectory, "root.raw"), site);
  const stamps = readFileStamps([{ id: "root", path: join(runDirectory, "root.raw") }]);
  writeFileSync(join(runDirectory, CHANGED_BLOCKS_HEADER_FILE), JSON.stringify({ ...header, stamps }));

  const failback = { tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 } as const;
  await expect(sendControl(failback)).rejects.toThrow(failureWith("NotAllowed/NoHost", "hamburg", "shop/web"));
  await pollAsSite();
  const stop = { tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 } as const;
  const { directory } = await sendControl(stop);
  writeAtVault(directory ?? "", 5 * MIB);
  const returned = sendControl(failback);
  const received = await failBackTo(await awaitFailbackPoint());
  expect(received.equals(disk)).toBe(true);
  const { readBytes } = await returned;
  expect(readBytes).toBeGreaterThan(0);
  expect(readBytes).toBeLessThan(2 * GRANULE_BYTES);
  expect(existsSync(directory ?? "")).toBe(false);
  expect(JSON.parse(readFileSync(join(runDirectory, CHANGED_BLOCKS_HEADER_FILE), "utf8"))).toMatchObject({
    writer: null,
  });

  const courier = await connect();
  courier.close();
  const [row] = await sendControl({ tag: "report", sinceMs: 0 });
  expect(row?.moves).toMatchObject([
    { tag: "moved", by: "ann", reason: "repair", point: 4 },
    { tag: "returned", by: "ann", point: 5, bytes: readBytes },
  ]);
});

test("the writes of a running VM are pre-copied, and the rest follows after it stops", async () => {
  await pollAsSite();
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true } as const;
  const { directory } = await sendControl(start);
  await sendControl({ tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 });
  writeAtVault(directory, 4 * MIB);
  await sendControl(start);
  await pollAsSite();
  messages = [];
  const returned = sendControl({ tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 });
  const first = await awaitFailbackPoint();
  expect(present(bench.vault, "the vault").guests[0]?.record.start?.run?.isWanted).toBe(true);
  expect((await failBackTo(first)).equals(disk)).toBe(true);
  await returned;
  // Transfer progress is reported periodically.
  const steps = messages.filter((line) => !line.includes("MiB"));
  expect(steps.join("; ")).toEqual(textWith("shop/web", "hamburg", varying(/\d+/g)));
});

test("a volume that was refilled while the VM ran at the vault is compared", async () => {
  await pollAsSite();
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true } as const;
  await sendControl(start);
  await sendControl({ tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 });
  writeFileSync(join(bench.directory, "site", "root.raw"), Buffer.alloc(diskBytes));
  const returned = sendControl({ tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 });
  const received = await failBackTo(await awaitFailbackPoint());
  await returned;
  expect(received.equals(disk)).toBe(true);
});

test("after a power loss the changes are found by hashes, and a repeated command resumes", async () => {
  await pollAsSite();
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true } as const;
  const { directory } = await sendControl(start);
  await sendControl({ tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 });
  writeAtVault(directory, 6 * MIB);
  const runDirectory = join(bench.directory, "site");
  [CHANGED_BLOCKS_HEADER_FILE, CHANGED_BLOCKS_MARKS_FILE].forEach((file) => {
    rmSync(join(runDirectory, file));
  });
  const site = Buffer.from(disk);
  site.set(randomBytes(4096), 7 * MIB); // Never sent.
  writeFileSync(join(runDirectory, "root.raw"), site);

  const controller = new AbortController();
  const failback = { tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 } as const;
  const first = sendControl(failback, controller.signal);
  first.catch(() => undefined);
  const point = await awaitFailbackPoint();
  controller.abort(new Error("left"));
  await expect(first).rejects.toThrow("left");
  await bench.stop();
  await bench.start(config);
  await pollAsSite();
  messages = [];
  const again = sendControl(failback);
  // A restarted courier is configured with the point at which the failback began.
  expect((await failBackTo({ number: point.number - 1, id: "ahead" })).equals(disk)).toBe(true);
  const { readBytes } = await again;
  expect(readBytes).toBeLessThan(4 * GRANULE_BYTES);
  expect(messages).toContainEqual(textWith("hamburg", String(point.number), varying(/\d+/)));
});

test("a VM is not given back if a failback starts while it shuts down", async () => {
  await sendControl({ tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true });
  const { guests, starts } = present(bench.vault, "the vault");
  const guest = present(guests[0], "a guest");
  const stopped = starts.stop(guest, { by: "ann", isForced: true, patienceMs: 0, givesBack: true });
  const returning = { number: 1, id: "first", by: "bob", since: new Date().toISOString(), isAhead: true };
  await guest.updateRecord((record) => ({ ...record, start: record.start && { ...record.start, returning } }));
  await expect(stopped).rejects.toThrow(failureWith("NotAllowed/ReturnInProgress"));
  await guest.updateRecord((record) => ({ ...record, start: null }));
});

test("of a failback that completes and a start that would cancel it, only one succeeds", async () => {
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: false } as const;
  const stop = { tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 } as const;
  let failback: Promise<unknown> = Promise.resolve();
  const offerLastPoint = async (): Promise<number> => {
    await pollAsSite();
    await sendControl(stop);
    failback = sendControl({ tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 }).catch(
      () => undefined,
    );
    return (await awaitFailbackPoint()).number;
  };
  const { guests, moves, starts } = present(bench.vault, "the vault");
  const guest = present(guests[0], "a guest");
  await sendControl({ ...start, isForced: true });
  const first = await offerLastPoint();
  const run = present(guest.record.start?.run ?? undefined, "a run");
  const superseded = guest.supersede({ by: "ann", reason: "flood", run });
  await expect(moves.confirmFailbackPoint(guest, first)).rejects.toThrow(failureWith("NotAllowed/Restarted"));
  await Promise.all([superseded, failback]);

  await sendControl(start);
  const last = await offerLastPoint();
  const request = { from: present(guest.points[0], "a point"), by: "ann", reason: "flood", isForced: false };
  const late = starts.start(guest, request);
  await moves.confirmFailbackPoint(guest, last);
  await expect(late).rejects.toThrow(failureWith("NotAllowed", "hamburg"));
  await expect(sendControl(start)).rejects.toThrow(failureWith("NotAllowed", varying(/\d+ s/), "--force-owner"));
  expect([guest.record.start, starts.stateOf(guest)]).toEqual([null, undefined]);
  await failback;
});

test("a VM is not given back to a site with a partial failback, even after another start", async () => {
  await pollAsSite();
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true } as const;
  const stop = { tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 } as const;
  await sendControl(start);
  await sendControl(stop);
  const cancelled = sendControl({ tag: "return", guest: name, by: "ann", isForced: true, patienceMs: 0 });
  cancelled.catch(() => undefined);
  await awaitFailbackPoint();
  await expect(sendControl({ ...stop, givesBack: true })).rejects.toThrow(failureWith("NotAllowed/ReturnInProgress"));
  await sendControl(start);
  await expect(cancelled).rejects.toThrow(failureWith("NotAllowed/Restarted", "shop/web"));
  await expect(sendControl({ ...stop, givesBack: true })).rejects.toThrow(failureWith("NotAllowed/ReturnInProgress"));
});

test("exports and cluster recoveries include the writes of a stopped run", async () => {
  const start = { tag: "start", guest: name, point: {}, by: "ann", reason: "flood", isForced: true } as const;
  const stop = { tag: "stop", guest: name, by: "ann", isForced: true, givesBack: false, patienceMs: 0 } as const;
  const vault = present(bench.vault, "the vault");
  const guest = present(vault.guests[0], "a guest");
  const readNewest = (offset: number): Promise<unknown> =>
    guest.store.use(async (store) => {
      const reader = await store.openPoint(present(guest.points[0], "a point").number);
      return reader.read(0, offset, 4096).finally(() => reader.close());
    });
  const exportDisk = async (): Promise<void> => {
    const call = { onProgress: (): void => undefined, signal: new AbortController().signal };
    const { stream } = await new VaultControl(vault).execute(
      { tag: "export", guest: name, point: {}, disk: null },
      call,
    );
    await stream?.end();
  };
  await sendControl(stop).catch(() => undefined); // The test before leaves it running.
  const { directory } = await sendControl(start);
  await sendControl(stop);
  writeAtVault(directory, 2 * MIB);
  await exportDisk();
  expect(await readNewest(2 * MIB)).toEqual(disk.subarray(2 * MIB, 2 * MIB + 4096));
  const [exported] = guest.points;
  await exportDisk();
  expect(guest.points[0]?.id).toBe(exported?.id);

  await sendControl(start);
  await sendControl(stop);
  writeAtVault(directory, 3 * MIB);
  const admin = await bench.connect("operator", "admin");
  await admin.ask({ tag: "startWanted", guest: uid, by: "ann", reason: "the cluster is built" }, "started");
  admin.close();
  expect(await readNewest(3 * MIB)).toEqual(disk.subarray(3 * MIB, 3 * MIB + 4096));
  expect(existsSync(directory)).toBe(false);
});
