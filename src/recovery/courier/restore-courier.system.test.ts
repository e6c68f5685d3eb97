/** The real courier and vault, on disk files. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { getPriority, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { CourierChild } from "../../../test/fixtures/recovery/courier-child.ts";
import { restoreKeys, signGrant } from "../../../test/fixtures/recovery/restore-grant.ts";
import { VaultProcess } from "../../../test/fixtures/recovery/vault-process.ts";
import { issueShared, until } from "../../../test/fixtures/replication/agent-host.ts";
import { buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { qemuBinary } from "../../../test/lab/guests.ts";
import { SNAPSHOTS_MAX } from "../../lib/snapshot-names.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { Throttle } from "../../platform/telemetry/throttle.ts";
import type { SnapshotProgress, SnapshotTask } from "../../replication/core/journal/snapshot-task.ts";
import { VaultReader } from "../client/vault-reader.ts";
import { readRestoreRecord, writeRestoreRecord } from "./restore-record.ts";
import { VaultLink } from "./vault-link.ts";

const MIB = 2 ** 20;
const TIMEOUT_MS = 120_000;
const directory = mkdtempSync(join(tmpdir(), "twinrun-restore-"));
const pathOf = (name: string): string => join(directory, name);
const guestOf = (name: string) => ({ ...buildRecoveryOrder().guest, uid: name, name });
const refusal = (code: string) => ({ detail: { code } });
let vault: VaultProcess;
const target = () => ({ host: "127.0.0.1", port: vault.port });

beforeAll(async () => {
  const retention = { recent: "1s", recentMax: 2, hourly: "1h", daily: "1d" };
  vault = await VaultProcess.start(pathOf("vault"), { sites: { here: { restoreKeys }, other: {} }, retention });
  while ((await vault.read((reader) => reader.listGuests(null)).catch(() => undefined)) === undefined) {
    await sleep(100);
  }
}, TIMEOUT_MS);

afterAll(async () => {
  await vault.close();
  rmSync(directory, { recursive: true });
}, TIMEOUT_MS);

async function asSite<Result>(
  site: string,
  use: (reader: VaultReader, credentials: TlsCredentials) => Promise<Result>,
): Promise<Result> {
  const credentials = await TlsCredentials.open(await issueShared(site, "site"));
  const reader = await VaultReader.open({ target: target(), credentials });
  return use(reader, credentials).finally(() => {
    reader.close();
    credentials.close();
  });
}

const sendEmptyPoints = (site: string, name: string, ids: readonly string[]): Promise<void> =>
  asSite(site, async (_, credentials) => {
    const link = await VaultLink.connect({
      vault: target(),
      credentials,
      throttle: new Throttle(),
      signal: new AbortController().signal,
    });
    await link.handshake({
      tag: "hello",
      guest: guestOf(name),
      disks: [{ id: "root", bytes: MIB }],
      node: "a",
      term: 1,
      objectiveSeconds: 60,
      nowMs: Date.now(),
    });
    for (const id of ids) {
      await link.commitPoint({ tag: "pointEnd", id, atMs: Date.now(), epoch: 0, kind: "Crash", frames: 0, bytes: 0 });
    }
    link.close();
  });

async function findSnapshotPoint(guest: ReturnType<typeof guestOf>, name: string): Promise<number | undefined> {
  const { snapshots } = await asSite("here", (reader) => reader.requestSnapshots(guest));
  return snapshots.find((snapshot) => snapshot.name === name)?.point;
}

async function perform(
  task: Pick<SnapshotTask, "action" | "target" | "savedAs" | "isLastResort">,
  disks: readonly string[],
  pid: number,
  guest = buildRecoveryOrder().guest,
): Promise<SnapshotProgress> {
  const id = randomUUID();
  const recordPath = pathOf("record.json");
  const qmpPath = [pathOf(`${guest.name}.qmp`)].find(existsSync);
  const point = task.action === "Restore" ? await findSnapshotPoint(guest, task.target) : undefined;
  const grant = point === undefined ? undefined : signGrant(guest, point);
  const courier = new CourierChild({
    order: buildRecoveryOrder({ guest, vault: target(), tls: await issueShared("here", "site") }),
    node: "a",
    sourceSocket: pathOf("source.sock"),
    restoring: {
      task: { ...task, id, step: "Disks", point, grant },
      term: 1,
      disks: disks.map((each) => ({ id: each, path: pathOf(each), node: qmpPath === undefined ? undefined : each })),
      qmpPath,
      qemu: { pid, qemuRoot: "/" },
      recordPath,
      replica: {
        guest: "web",
        stateDirectory: directory,
        volumeSet: disks.join("-"),
        disks: disks.map((each) => ({ id: each, path: pathOf(each) })),
      },
    },
  });
  for (;;) {
    const { result } = readRestoreRecord(recordPath);
    if (result?.id === id) {
      const priority = getPriority(courier.pid);
      await courier.kill();
      expect(priority).toBe(getPriority());
      return result;
    }
    await sleep(50);
  }
}

test(
  "restores disks and UEFI variables across a change of disks, and undoes that from mixed disks",
  async () => {
    // Only its arguments are read.
    const qemu = spawn("sh", ["-c", "read line", "-drive", `if=pflash,format=raw,file=${pathOf("variables")}`]);
    const fill = (name: string, bytes: number): Buffer => {
      writeFileSync(pathOf(name), randomBytes(bytes));
      return readFileSync(pathOf(name));
    };
    const listDiffering = (expected: Readonly<Record<string, Buffer>>): readonly string[] =>
      Object.entries(expected).flatMap(([name, content]) => (readFileSync(pathOf(name)).equals(content) ? [] : [name]));
    const restore = (name: string, savedAs: string) =>
      perform({ action: "Restore", target: name, savedAs }, ["root", "added"], qemu.pid ?? 0);
    try {
      await sendEmptyPoints("here", "web", ["first"]);
      const good = { root: fill("root", MIB), removed: fill("removed", MIB), variables: fill("variables", MIB / 8) };
      expect(await perform({ action: "Take", target: "good" }, ["removed", "root"], qemu.pid ?? 0)).toMatchObject({
        state: "Done",
        point: 2,
      });
      const bad = { root: fill("root", 2 * MIB), added: fill("added", MIB), variables: fill("variables", MIB / 8) };
      expect(await restore("good", "bad")).toMatchObject({
        state: "Done",
        savedAs: "bad",
        message: expect.stringMatching(/disk removed .* disk added /),
      });
      expect(listDiffering({ ...good, root: Buffer.concat([good.root, Buffer.alloc(MIB)]), added: bad.added })).toEqual(
        [],
      );
      const difference = { guest: "web", point: 2, disk: 0, since: ["3"], runs: [], from: 0 };
      expect(await asSite("here", (reader) => reader.readDifference(difference, async () => undefined))).toBe(true);

      const small = fill("root", MIB);
      expect(await restore("bad", "refused")).toMatchObject({ state: "Failed" });
      expect(listDiffering({ root: small })).toEqual([]);

      fill("root", 2 * MIB);
      writeRestoreRecord(pathOf("record.json"), { isPartial: true });
      expect(await restore("bad", "mixed")).not.toHaveProperty("savedAs");
      expect(listDiffering(bad)).toEqual([]);
    } finally {
      qemu.kill();
    }
  },
  TIMEOUT_MS,
);

test(
  "extends a pod's image that is shorter than in the point",
  async () => {
    const [guest, good, qmpPath] = [guestOf("short"), randomBytes(2 * MIB), pathOf("short.qmp")];
    writeFileSync(pathOf("short"), good);
    await perform({ action: "Take", target: "long" }, ["short"], process.pid, guest);
    writeFileSync(pathOf("short"), good.subarray(0, MIB));
    const qemu = spawn(qemuBinary, [
      ...["-M", "none", "-S", "-display", "none", "-qmp", `unix:${qmpPath},server=on,wait=off`],
      ...["-blockdev", `file,node-name=short,filename=${pathOf("short")}`],
    ]);
    try {
      await until("QEMU listens", () => existsSync(qmpPath) || undefined);
      const task = { action: "Restore", target: "long", savedAs: "short" } as const;
      expect(await perform(task, ["short"], process.pid, guest)).toMatchObject({ state: "Done" });
      expect(readFileSync(pathOf("short")).equals(good)).toBe(true);
    } finally {
      qemu.kill();
    }
  },
  TIMEOUT_MS,
);

test(
  "takes the snapshot of a VM that the vault does not know yet",
  async () => {
    writeFileSync(pathOf("fresh"), randomBytes(MIB));
    const result = await perform({ action: "Take", target: "first" }, ["fresh"], process.pid, guestOf("fresh"));
    expect(result).toMatchObject({ state: "Done", point: 1 });
  },
  TIMEOUT_MS,
);

test(
  "neither saves nor overwrites an emptied disk, unless no other copy exists",
  async () => {
    const good = randomBytes(MIB);
    writeFileSync(pathOf("lost"), good);
    expect(await perform({ action: "Take", target: "whole" }, ["lost"], process.pid)).toMatchObject({ state: "Done" });
    writeFileSync(pathOf("lost"), Buffer.alloc(MIB));
    const restore = { action: "Restore", target: "whole", savedAs: "emptied" } as const;
    const failure = {
      state: "Failed",
      message: expect.stringContaining("the replica on a is Empty (disk lost is empty)"),
    };
    expect(await perform({ action: "Take", target: "empty" }, ["lost"], process.pid)).toMatchObject(failure);
    expect(await perform(restore, ["lost"], process.pid)).toMatchObject(failure);
    expect(readFileSync(pathOf("lost")).equals(Buffer.alloc(MIB))).toBe(true);
    expect(await perform({ ...restore, isLastResort: true }, ["lost"], process.pid)).toMatchObject({ state: "Done" });
    expect(readFileSync(pathOf("lost")).equals(good)).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  "retention spares snapshots, also one that was just deleted",
  async () => {
    const guest = guestOf("retained");
    for (const name of ["one", "two"]) {
      await sendEmptyPoints("here", guest.name, [`before-${name}`, name]);
      await asSite("here", (reader) => reader.requestSnapshots(guest, { tag: "add", name, task: name, point: name }));
    }
    const { snapshots } = await asSite("here", (reader) =>
      reader.requestSnapshots(guest, { tag: "remove", name: "two", point: 4 }),
    );
    expect(snapshots).toMatchObject([{ name: "one", point: 2 }]);
    const listNumbers = async () =>
      (await vault.read((reader) => reader.listGuests(guest.name)))[0]?.points.map(({ number }) => number) ?? [];
    do {
      await sendEmptyPoints(
        "here",
        guest.name,
        Array.from({ length: 10 }, () => randomUUID()),
      );
    } while ((await listNumbers()).includes(5));
    expect((await listNumbers()).filter((number) => number <= 5)).toEqual([4, 2, 1]);
    await expect(sendEmptyPoints("here", guest.name, ["one"])).rejects.toMatchObject(refusal("Refused"));
  },
  TIMEOUT_MS,
);

test(
  "a site reads nothing without permission, reaches only its own VMs, and has a limit",
  async () => {
    const guest = guestOf("private");
    await sendEmptyPoints("other", guest.name, ["first"]);
    await expect(asSite("other", (reader) => reader.requestRestore(guest, "1"))).rejects.toMatchObject(
      refusal("NotAllowed"),
    );
    await expect(
      asSite("other", (reader) => reader.readHashes({ guest: guest.uid, point: 1, disk: 0 }, 0, 1)),
    ).rejects.toMatchObject(refusal("NotAllowed"));
    await expect(asSite("here", (reader) => reader.requestRestore(guest, "1"))).rejects.toMatchObject(
      refusal("NotFound"),
    );
    await expect(
      asSite("other", (reader) => reader.requestSnapshots({ ...guest, name: "shop/private" })),
    ).rejects.toMatchObject(refusal("NotFound"));
    const add = (name: string, task = name) =>
      asSite("other", (reader) => reader.requestSnapshots(guest, { tag: "add", name, task, point: "first" }));
    for (let count = 0; count < SNAPSHOTS_MAX; count += 1) {
      await add(`s${count}`);
    }
    expect((await add("s0")).snapshots).toHaveLength(SNAPSHOTS_MAX);
    await expect(add("s0", "another")).rejects.toMatchObject(refusal("BadRequest"));
    await expect(add("more")).rejects.toMatchObject(refusal("NotAllowed"));
  },
  TIMEOUT_MS,
);
