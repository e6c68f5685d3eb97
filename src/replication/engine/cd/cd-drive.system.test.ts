/** The CD drives of two real QEMUs without a guest. The test plays the state machines, and so holds each window of a change open. */
import { afterEach, expect, test } from "@jest/globals";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { failureWith, textWith } from "../../../../test/fixtures/messages.ts";
import { CD_DEVICE } from "../../../api/cd-drive.ts";
import { readDrive } from "../../../platform/qemu/cd-tray.ts";
import { readMachine } from "../../../platform/qemu/machine.ts";
import { connectWithRetry, type QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { CdRequest } from "../../core/cd-change.ts";
import { aMessage, type Message } from "../../core/messages.ts";
import type { SideEvent } from "../../core/side-state.ts";
import { CdDrive, type CdParts } from "./cd-drive.ts";
import { encodeWaitingMonitor } from "../../../../test/fixtures/qemu-monitor.ts";

const LINK = "link";
const DISK_BYTES = 20 * 2 ** 20;
const IMAGES = { one: Buffer.alloc(100_000, "1"), two: randomBytes(700_001) };
const idOf = (name: keyof typeof IMAGES): string =>
  `${name}.${createHash("sha256").update(IMAGES[name]).digest("hex")}`;

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };
const HELLO = { tag: "hello", version: 4, guest: "g", node: "a", term: 1, shape } as const;
const WELCOME = { tag: "welcome", version: 4, node: "b", term: 1, holds: null, disksKnown: false } as const;
const SYNC_BEGIN = { tag: "syncBegin", session: "1.n.1", ram: { tag: "full" }, disks: { tag: "full" } } as const;

const started: Replica[] = [];

class Replica {
  readonly directory = mkdtempSync(join(tmpdir(), "cd-drive-"));
  readonly side;
  readonly config: { cd: CdRequest; node: string; peerNode: string } = { cd: {}, node: "a", peerNode: "b" };
  readonly problems = new Map<string, string>();
  /** What has reached the state machine. */
  readonly delivered: string[] = [];
  readonly events: SideEvent[] = [];
  readonly qemu: ChildProcess;
  qmp!: QmpClient;
  drive!: CdDrive;
  peer!: Replica;
  isLinkClosed = false;

  constructor(role: "primary" | "standby") {
    // A CD is copied only if a share of the file system stays free, so the host's own disk must not count.
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${DISK_BYTES}`, "twinrun-test", this.directory]);
    this.side = { state: { role, tag: role === "primary" ? "alone" : "waiting" }, isImpaired: false };
    this.qemu = spawn("qemu-system-x86_64", [
      ...["-nodefaults", "-display", "none", "-machine", "q35", "-m", "32", "-S"],
      ...(role === "standby" ? ["-incoming", "defer"] : []),
      ...["-qmp", encodeWaitingMonitor(`${this.directory}/qmp`), "-device", `ide-cd,bus=ide.5,id=${CD_DEVICE}`],
    ]);
    started.push(this);
  }

  /** Starts a new engine. */
  async attach(): Promise<void> {
    const parts = {
      config: this.config,
      side: this.side,
      guest: {
        qmp: this.qmp,
        machine: await readMachine(this.qmp),
        found: { qemuRoot: "/", sharedDirectory: this.directory },
      },
      links: {
        stats: () => [{ name: LINK, alive: true }],
        send: (_: string, message: Message) => this.send(message),
        closeLink: () => (this.isLinkClosed = true),
      },
      sessions: { fail: () => (this.side.state.tag = "arbitrating") },
      quorums: { reachable: true },
      problems: this.problems,
      log: silentLog,
      post: (event: SideEvent) => this.events.push(event),
    };
    this.drive = new CdDrive(parts as unknown as CdParts);
    await this.drive.attach();
  }

  send(message: Message): void {
    const parsed = aMessage(JSON.parse(JSON.stringify(this.drive.complete(message))), "message");
    this.peer.drive.receive(LINK, parsed, () => this.peer.delivered.push(parsed.tag));
  }

  pathOf = (name: keyof typeof IMAGES): string => join(this.directory, `cd.${idOf(name)}.iso`);

  get files(): readonly string[] {
    return readdirSync(this.directory).flatMap((name) => (name.startsWith("cd.") ? [name.split(".")[1] ?? ""] : []));
  }

  /** The name of the image whose content is in QEMU's drive. */
  async readCd(): Promise<string | undefined> {
    const path = (await readDrive(this.qmp, CD_DEVICE))?.inserted?.file;
    if (path === undefined) {
      return undefined;
    }
    return Object.entries(IMAGES).find(([, image]) => image.equals(readFileSync(path)))?.[0] ?? "damaged";
  }
}

afterEach(async () => {
  for (const { qemu, qmp, directory } of started.splice(0)) {
    qmp.close();
    if (qemu.kill("SIGKILL")) {
      await once(qemu, "exit");
    }
    execFileSync("umount", ["--lazy", directory]);
    rmSync(directory, { recursive: true });
  }
});

async function tickUntil(isDone: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isDone())) {
    started.forEach(({ drive }) => void drive.tick());
    await sleep(10);
  }
}

async function tickAWhile(): Promise<void> {
  let left = 20;
  await tickUntil(() => (left -= 1) < 0);
}

/** The primary is alone with the CD `one`. */
async function startPair(): Promise<readonly [Replica, Replica]> {
  const [primary, standby] = [new Replica("primary"), new Replica("standby")];
  [primary.peer, standby.peer] = [standby, primary];
  writeFileSync(primary.pathOf("one"), IMAGES.one);
  for (const each of [primary, standby]) {
    each.qmp = await connectWithRetry(join(each.directory, "qmp"), { withinMs: 20_000 });
  }
  await primary.qmp.execute("blockdev-change-medium", {
    id: CD_DEVICE,
    filename: primary.pathOf("one"),
    format: "raw",
    "read-only-mode": "read-only",
  });
  primary.config.cd = { claim: "one" };
  await Promise.all([primary.attach(), standby.attach()]);
  return [primary, standby];
}

/** Resolves when the standby would acknowledge its first epoch. */
async function beginSession(primary: Replica, standby: Replica): Promise<void> {
  primary.send(SYNC_BEGIN);
  standby.drive.beginSession(SYNC_BEGIN.session);
  await new Promise<void>((resolve) => standby.drive.afterFollowed(resolve));
  primary.side.state.tag = "protected";
}

/** Both replicas have the CD `one` in a session, and are asked for `two`. */
async function startChange(): Promise<readonly [Replica, Replica]> {
  const [primary, standby] = await startPair();
  primary.send(HELLO);
  await tickUntil(() => standby.delivered.includes("hello"));
  await beginSession(primary, standby);
  writeFileSync(primary.pathOf("two"), IMAGES.two);
  [primary.config.cd, standby.config.cd] = [{ claim: "two" }, { claim: "two" }];
  await primary.attach();
  return [primary, standby];
}

test("in each window of a change, the standby has the CD of the state that it could resume", async () => {
  const [primary, standby] = await startChange();
  const readCds = (): Promise<unknown> => Promise.all([primary.readCd(), standby.readCd()]);
  await tickUntil(() => primary.side.state.tag === "arbitrating");
  expect(standby.files).toEqual(["one", "two"]);

  // Until the quorum has responded, the standby may take over. No session may begin with the old CD either.
  standby.send(WELCOME);
  await tickAWhile();
  expect([await readCds(), primary.delivered]).toEqual([["one", "one"], []]);

  // An override can still resume the standby's last state.
  primary.side.state.tag = "alone";
  await tickUntil(() => primary.delivered.includes("welcome"));
  primary.send(HELLO);
  await tickAWhile();
  expect([await readCds(), primary.drive.report]).toEqual([["two", "one"], { claim: "two" }]);
  expect(primary.isLinkClosed).toBe(false);

  await beginSession(primary, standby);
  expect(await readCds()).toEqual(["two", "two"]);
  await tickUntil(() => [...primary.files, ...standby.files].join() === "two,two");
  expect((await readDrive(standby.qmp, CD_DEVICE))?.tray_open).toBe(false);
});

test("without the quorum's response the CD stays, and the session may begin again", async () => {
  const [primary, standby] = await startChange();
  await tickUntil(() => primary.side.state.tag === "arbitrating");
  standby.send(WELCOME);
  await tickUntil(() => primary.delivered.includes("welcome"));
  await beginSession(primary, standby);
  await tickAWhile();
  expect([await primary.readCd(), await standby.readCd(), primary.side.state.tag]).toEqual(["one", "one", "protected"]);
});

test("a standby that cannot insert the CD acknowledges nothing, and cannot take over", async () => {
  const [primary, standby] = await startPair();
  primary.send(HELLO);
  await tickUntil(() => standby.delivered.includes("hello"));
  rmSync(standby.pathOf("one"));
  const acknowledged: string[] = [];
  primary.send(SYNC_BEGIN);
  standby.drive.beginSession(SYNC_BEGIN.session);
  standby.drive.afterFollowed(() => acknowledged.push("ack"));
  await expect(standby.drive.followed).rejects.toThrow(failureWith("QmpRejected"));
  await tickAWhile();
  expect([acknowledged, standby.events]).toMatchObject([[], [{ tag: "applyFailed", session: SYNC_BEGIN.session }]]);
});

test("a standby that gets other content than the primary has named accepts no session, and the primary says why", async () => {
  const [primary, standby] = await startPair();
  writeFileSync(primary.pathOf("one"), IMAGES.two);
  primary.send(HELLO);
  await tickUntil(() => primary.problems.get("cd")?.includes("the copy differs") === true);
  primary.send(SYNC_BEGIN);
  expect([standby.delivered, standby.files, standby.isLinkClosed]).toEqual([[], [], true]);
});

test("a standby that cannot copy the CD gets a session once that is ejected", async () => {
  const [primary, standby] = await startPair();
  writeFileSync(primary.pathOf("one"), IMAGES.two);
  primary.send(HELLO);
  await tickUntil(() => primary.problems.get("cd")?.includes("eject the CD") === true);
  [primary.config.cd, standby.config.cd] = [{}, {}];
  await tickUntil(() => primary.files.length === 0);
  // The state machine sends a hello only on a new link.
  if (primary.isLinkClosed) {
    started.forEach(({ drive }) => drive.onLinkDown(LINK));
    primary.send(HELLO);
  }
  await tickAWhile();
  expect([standby.delivered, [...primary.problems]]).toEqual([["hello"], []]);
});

test("a new CD that would use the reserve of the standby's disk is not inserted, and the VM stays protected", async () => {
  const [primary, standby] = await startChange();
  writeFileSync(join(standby.directory, "other-pods"), Buffer.alloc((DISK_BYTES * 4) / 5 - 2 ** 19));
  await tickUntil(() => primary.drive.report?.isBlocked === true);
  expect(primary.drive.report?.message).toEqual(textWith("b cannot copy it", "20 %", "free 1 MiB"));
  expect([primary.side.state.tag, await primary.readCd(), standby.files]).toEqual(["protected", "one", ["one"]]);
});

test("an impaired primary keeps its session, because it would leave the VM to the standby", async () => {
  const [primary] = await startChange();
  primary.side.isImpaired = true;
  await tickUntil(() => primary.drive.report?.message?.includes("healthy primary") === true);
  expect([primary.side.state.tag, await primary.readCd()]).toEqual(["protected", "one"]);
});
