/** The vault's commands lose no work and hand out no damaged data. The site is a fake, and qemu-io writes for the guests. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { execFile, execFileSync } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { closeSync, existsSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import type { Server } from "node:net";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { present } from "../../../src/lib/assert.ts";
import { plainPalette } from "../../../src/lib/colors.ts";
import { messageOf } from "../../../src/lib/failure.ts";
import { silentLog } from "../../../src/platform/telemetry/log.ts";
import { choosePoint } from "../../../src/recovery/core/plan/point-choice.ts";
import { isDamageMarker } from "../../../src/recovery/core/wire/damage-marker.ts";
import { encodeBlocks } from "../../../src/recovery/core/wire/vault-wire.ts";
import { runVaultSubcommand } from "../../../src/recovery/vault/cli/run-vault-subcommand.ts";
import {
  type VaultClientCommand,
  parseVaultCommand,
  type VaultSubcommand,
} from "../../../src/recovery/vault/cli/vault-command.ts";
import { openControlServer } from "../../../src/recovery/vault/control-server.ts";
import { evaluatePointFreshness } from "../../../src/recovery/vault/guests/rpo-monitor.ts";
import type { VaultGuest } from "../../../src/recovery/vault/guests/vault-guest.ts";
import { connectToLocalVault } from "../../../src/recovery/vault/cli/control-client.ts";
import { VaultControl } from "../../../src/recovery/vault/vault-control.ts";
import type { Vault } from "../../../src/recovery/vault/vault.ts";
import { VaultBench } from "../../fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf, plainMachine, type VaultPeer } from "../../fixtures/recovery/vault-peer.ts";

jest.setTimeout(200_000);

type Outcome = { readonly status: number; readonly text: string };

const MIB = 2 ** 20;
const GRANULE = 65_536;
const WORK = 0x55;
let bench: VaultBench;
let vault: Vault;
let control: Server;

async function openVault(changes: object = {}): Promise<void> {
  const directory = join(bench.directory, randomUUID());
  vault = await bench.start({ sites: { here: {}, there: {} }, operators: ["admin"], directory, ...changes });
  control = await openControlServer(vault.config.runDirectory, new VaultControl(vault), silentLog);
}

async function closeVault(): Promise<void> {
  for (const guest of vault.guests.filter((each) => vault.starts.stateOf(each) !== undefined)) {
    await vault.starts.stop(guest, { by: "test", isForced: true, patienceMs: 0, givesBack: false });
  }
  control.close();
  await bench.stop();
}

async function restart(changes: object = {}): Promise<void> {
  await closeVault();
  await openVault({ directory: vault.config.directory, ...changes });
}

beforeAll(async () => {
  bench = await VaultBench.create([
    { service: "site", name: "here" },
    { service: "site", name: "there" },
    { service: "operator", name: "admin" },
  ]);
});
beforeEach(() => openVault());
afterEach(closeVault);
afterAll(() => bench.remove());

async function cli(...args: string[]): Promise<Outcome> {
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const terminal = { palette: plainPalette, isInteractive: false, print, printStatus: print, prompt: async () => "" };
  const command = parseVaultCommand(args, Date.now()) as VaultClientCommand<VaultSubcommand>;
  const status = await runVaultSubcommand({
    command,
    terminal,
    vault: connectToLocalVault(vault.config.runDirectory),
  }).catch((error: unknown) => {
    print(messageOf(error));
    return 1;
  });
  return { status, text: lines.join("\n") };
}

/** The real program, for what depends on the process: its time zone and its error output. */
function program(...args: string[]): Promise<Outcome> {
  const { directory, runDirectory, tls } = vault.config;
  const config = join(bench.directory, "vault.yaml");
  writeFileSync(
    config,
    JSON.stringify({
      listen: { host: "127.0.0.1", port: bench.port },
      directory,
      runDirectory,
      tls,
      sites: { here: {} },
    }),
  );
  const main = fileURLToPath(new URL("../../../src/main/vault.ts", import.meta.url));
  const env = { ...process.env, TZ: "Europe/Berlin" };
  return new Promise((resolve) => {
    execFile(process.execPath, [main, ...args, "--config", config], { env }, (error, stdout, stderr) => {
      resolve({ status: Number(error?.code ?? 0), text: stdout + stderr });
    });
  });
}

function succeed({ status, text }: Outcome): string {
  expect({ status, text }).toEqual({ status: 0, text });
  return text;
}

const failure = (text: string): unknown => ({ status: 1, text: expect.stringContaining(text) });
const start = (...args: string[]): Promise<Outcome> =>
  cli("start", ...args, "--reason", "flood", "--force-owner", "--yes");
const stop = (...args: string[]): Promise<string> => cli("stop", ...args, "--force", "--yes").then(succeed);
const guestOf = (uid: string): VaultGuest =>
  present(
    vault.guests.find(({ record }) => record.guest.uid === uid),
    uid,
  );
const newFile = (): string => join(bench.directory, `${randomUUID()}.raw`);

async function exportDisk(...args: string[]): Promise<Buffer> {
  const path = newFile();
  succeed(await cli("export", ...args, "--to", path));
  return readFileSync(path);
}

const hello = (uid: string, changes: Partial<Hello> = {}, name = `shop/${uid}`): Hello =>
  helloOf(uid, 2 * MIB, {
    guest: { uid, name, machine: { ...plainMachine, memoryMiB: 32, nics: [] } },
    objectiveSeconds: 3_600,
    ...changes,
  });

async function connect(greeting: Hello, site = "here"): Promise<VaultPeer> {
  const courier = await bench.connect("site", site);
  await courier.ask(greeting, "welcome");
  return courier;
}

async function sendPoint(
  courier: VaultPeer,
  data: Buffer = randomBytes(GRANULE),
  offset = 0,
  end: object = {},
): Promise<Buffer> {
  await courier.send(encodeBlocks(0, [{ offset, bytes: data.length }], data));
  courier.endPoint(randomUUID(), end);
  await courier.expect("pointKept");
  return data;
}

/** Writes to the current run of a stopped guest, and returns the run's name. */
function work(uid: string): string {
  const { disks, directory } = present(guestOf(uid).record.start?.run ?? undefined, "a run");
  execFileSync("qemu-io", ["-c", `write -P ${WORK} 1M 64k`, disks[0]?.path ?? ""]);
  return basename(directory);
}

async function startAndWork(uid: string): Promise<string> {
  succeed(await start(uid));
  await stop(uid);
  return work(uid);
}

/** Flips a bit of `data` on the vault's disk. A second call repairs it. */
function flipBit(uid: string, data: Buffer): void {
  const layers = join(guestOf(uid).directory, "store/layers");
  const paths = readdirSync(layers).map((file) => join(layers, file));
  const path = present(
    paths.find((each) => readFileSync(each).includes(data.subarray(1, 64))),
    "a layer with the data",
  );
  const content = readFileSync(path);
  const at = content.indexOf(data.subarray(1, 64)) - 1;
  const file = openSync(path, "r+");
  writeSync(file, Buffer.from([content.readUInt8(at) ^ 1]), 0, 1, at);
  closeSync(file);
}

/** Point 1 is intact. Point 2 has undetected damage. Point 3 has no hashes, and changes a part of that block. */
async function prepareDamage(): Promise<{ readonly first: Buffer; readonly second: Buffer }> {
  const courier = await connect(hello("web"));
  const [first, second] = [await sendPoint(courier), await sendPoint(courier)];
  succeed(await cli("verify"));
  await sendPoint(courier, randomBytes(4096), 8192);
  flipBit("web", second);
  return { first, second };
}

/** Acts as the source site of a failback. */
async function failBack(uid: string, ...flags: string[]): Promise<void> {
  const site = await bench.connect("site", "here");
  const returned = cli("failback", uid, "--force", "--yes", ...flags);
  let point: number | undefined;
  while (point === undefined) {
    await Promise.race([sleep(50), returned.then(succeed)]);
    point = (await site.ask({ tag: "siteWanted", guest: uid, takesBack: true }, "site")).elsewhere?.returnPoint?.number;
  }
  site.say({ tag: "readWanted", guest: uid, point, disk: 0, offset: 0, bytes: GRANULE });
  expect((await site.hear())?.tag).toBe("blocks");
  await site.expect("readEnd");
  await site.ask({ tag: "returned", guest: uid, point }, "site");
  succeed(await returned);
}

test("starting a group again continues its runs, and starting from another time names what is left behind", async () => {
  const times = [Date.now() - 60_000, Date.now() - 30_000] as const;
  for (const uid of ["web", "db"]) {
    const courier = await connect(hello(uid));
    for (const atMs of times) {
      await sendPoint(courier, undefined, 0, { atMs, group: { name: "backend", size: 2 } });
    }
  }
  const cycle = async (...args: string[]): Promise<string> => {
    const text = succeed(await start("backend", "--group", ...args));
    await stop("web");
    await stop("db");
    return text;
  };
  await cycle();
  const run = work("db");
  await cycle();
  await cycle("--at", new Date(times[1]).toISOString());
  expect((await exportDisk("db"))[MIB]).toBe(WORK);

  const earlier = ["--at", new Date(times[0]).toISOString()];
  expect(await cli("start", "backend", "--group", "--reason", "unconfirmed", ...earlier)).toEqual(failure(run));
  await cycle(...earlier);
  expect((await exportDisk("db"))[MIB]).toBe(0);
  expect((await exportDisk("db", "--run", run))[MIB]).toBe(WORK);
});

test.each([
  ["grown", [{ id: "root", bytes: 3 * MIB }]],
  ["shrunk", [{ id: "root", bytes: MIB }]],
  [
    "added",
    [
      { id: "more", bytes: MIB },
      { id: "root", bytes: 2 * MIB },
    ],
  ],
  ["replaced", [{ id: "other", bytes: MIB }]],
])("work at the vault is exported and failed back although a disk was %s after the point", async (_, disks) => {
  const data = await sendPoint(await connect(hello("db")));
  await connect(hello("db", { disks }));
  await startAndWork("db");
  const expected = Buffer.concat([data], 2 * MIB).fill(WORK, MIB, MIB + GRANULE);
  expect((await exportDisk("db")).equals(expected)).toBe(true);
  await failBack("db");
  expect((await exportDisk("db")).equals(expected)).toBe(true);
});

test("an export finds damage; the points stay marked, are skipped, and new points are intact", async () => {
  const { first, second } = await prepareDamage();
  const path = newFile();
  expect(await cli("export", "web", "--to", path)).toEqual(failure("damaged"));
  expect(existsSync(path)).toBe(false);
  await restart();
  expect(guestOf("web").damagedPoints).toEqual([2, 3]);
  expect(await cli("verify")).toEqual(failure("point 3"));
  expect(await cli("status")).toEqual(failure("2, 3"));
  expect((await cli("points")).text.match(/damaged/g)).toHaveLength(2);
  expect(succeed(await cli("export", "web", "--to", path))).toContain("warning");
  expect(readFileSync(path).indexOf(first)).toBe(0);
  expect(await cli("export", "web", "--point", "2", "--to", newFile())).toEqual(failure("--allow-damaged"));
  expect((await exportDisk("web", "--point", "2", "--allow-damaged")).indexOf(second.subarray(1))).toBe(1);

  const courier = await bench.connect("site", "here");
  const { newestPoint, points } = await courier.ask(hello("web"), "welcome");
  expect([newestPoint, ...points.map((point) => isDamageMarker(point.test))]).toEqual([null, true, true, false]);
  const fresh = await sendPoint(courier);
  expect((await exportDisk("web")).indexOf(fresh)).toBe(0);
});

test("verify clears the marks of a repaired layer", async () => {
  const data = await sendPoint(await connect(hello("web")));
  succeed(await cli("verify"));
  flipBit("web", data);
  expect(await cli("verify")).toEqual(failure("point 1"));
  flipBit("web", data);
  succeed(await cli("verify"));
  succeed(await cli("status"));
});

test("a start finds damage, and the next one runs and fails back from the intact point", async () => {
  const { first } = await prepareDamage();
  expect(await start("web")).toEqual(failure("damaged"));
  expect(guestOf("web").record.start).toBeNull();
  await startAndWork("web");
  await failBack("web");
  const disk = await exportDisk("web");
  expect([disk.indexOf(first), disk[MIB]]).toEqual([0, WORK]);
});

test("work on a point that is damaged later leaves the vault only with --allow-damaged", async () => {
  const courier = await connect(hello("web"));
  await sendPoint(courier);
  const data = await sendPoint(courier);
  succeed(await cli("verify"));
  await connect(hello("web", { disks: [{ id: "root", bytes: 3 * MIB }] }));
  await startAndWork("web");
  flipBit("web", data);
  expect(await cli("export", "web", "--to", newFile())).toEqual(failure("damaged"));
  expect((await exportDisk("web", "--allow-damaged"))[MIB]).toBe(WORK);
  expect(await cli("failback", "web", "--yes")).toEqual(failure("--allow-damaged"));
  await failBack("web", "--allow-damaged");
  await cli("verify");
  expect(guestOf("web").points.filter(({ damage }) => damage === undefined)).toMatchObject([{ number: 1 }]);
});

test("a cluster gets no damaged data, and recoverFrom then skips the points", async () => {
  await prepareDamage();
  const read = { tag: "readWanted", guest: "web", point: 3, disk: 0, offset: 512, bytes: 512 } as const;
  expect(await (await bench.connect("operator", "admin")).ask(read, "refused")).toMatchObject({ code: "NotFound" });
  const { guests } = await (
    await bench.connect("operator", "admin")
  ).ask({ tag: "guestsWanted", name: null }, "guests");
  const storedGuest = present(guests[0], "the guest");
  expect(choosePoint(storedGuest, "Latest")).toMatchObject({ value: { number: 1 } });
  expect(choosePoint(storedGuest, "3").tag).toBe("missing");
});

test("a move finds damage before the guest stops at its site", async () => {
  await prepareDamage();
  expect(await cli("move", "web", "--reason", "repairs", "--yes")).toEqual(failure("damaged"));
  expect(guestOf("web").findLocation()).toBeNull();
});

test("a failback from a cluster offers the next intact point in place of a damaged one", async () => {
  await sendPoint(await connect(hello("web")));
  const [operator, site] = [await bench.connect("operator", "admin"), await bench.connect("site", "here")];
  const { generation } = await operator.ask(
    { tag: "startWanted", guest: "web", by: "ann", reason: "flood" },
    "started",
  );
  const findOffer = async (): Promise<number | undefined> => {
    await operator.ask(
      { tag: "returnWanted", guest: "web", generation, site: "there", uid: "back", by: "ann", disks: [] },
      "returnProgress",
    );
    return (await site.ask({ tag: "siteWanted", guest: "web", takesBack: true }, "site")).elsewhere?.returnPoint
      ?.number;
  };
  await findOffer();
  const data = await sendPoint(await connect(hello("back"), "there"));
  expect(await findOffer()).toBe(2);
  succeed(await cli("verify"));
  flipBit("web", data);
  await cli("verify");
  await sendPoint(await connect(hello("back"), "there"));
  expect(await findOffer()).toBe(3);
});

test("the run of a drill holds only its own point, can be started again, and is removed on request", async () => {
  const retention = { recentMax: 2, hourly: "0s", daily: "0s" };
  await restart({ retention, lockedFor: "0s" });
  let courier = await connect(hello("web"));
  const first = await sendPoint(courier);
  await sendPoint(courier, undefined, GRANULE);
  const run = await startAndWork("web");
  expect(await cli("remove-run", "web", "--run", run, "--yes")).toEqual(failure("--give-back"));
  await stop("web", "--give-back");
  await restart({ retention: { ...retention, recent: "0s" }, lockedFor: "0s" });
  const expire = async (): Promise<readonly number[]> => {
    courier = await connect(hello("web"));
    await sendPoint(courier);
    await sendPoint(courier);
    await guestOf("web").store.use((store) => store.reclaimSpace());
    return guestOf("web").points.map(({ number }) => number);
  };
  expect((await expire()).at(-1)).toBe(2);
  expect(succeed(await cli("status"))).toContain(`--run ${run}`);
  succeed(await start("web", "--run", run));
  await stop("web", "--give-back");
  const disk = await exportDisk("web", "--run", run);
  expect([disk.indexOf(first), disk[MIB]]).toEqual([0, WORK]);
  expect(await cli("remove-run", "web", "--run", run)).toEqual(failure("--yes"));
  expect(await cli("remove-run", "web", "--run", "..", "--yes")).toEqual(failure("vault runs"));
  succeed(await cli("remove-run", "web", "--run", run, "--yes"));
  expect(await expire()).not.toContain(2);
});

test.each([false, true])(
  "a vault that is restored into another directory has its runs; encrypted: %s",
  async (isEncrypted) => {
    const key = join(bench.directory, "points.key");
    writeFileSync(key, randomBytes(48).toString("base64"));
    const config = isEncrypted ? { encryptionKeyPath: key } : {};
    await restart(config);
    const data = await sendPoint(await connect(hello("web")));
    succeed(await start("web"));
    await vault.starts.snapshotDisks(guestOf("web"));
    await stop("web");
    const run = isEncrypted ? basename(guestOf("web").record.start?.run?.directory ?? "") : work("web");
    succeed(await start("web", "--point", "1"));
    await closeVault();
    const directory = `${vault.config.directory}-restored`;
    execFileSync("cp", ["-a", vault.config.directory, directory]);
    rmSync(vault.config.directory, { recursive: true });
    await openVault({ ...config, directory });
    for (const args of [[], ["--run", run]]) {
      expect(succeed(await start("web", ...args))).toContain(directory);
      await stop("web");
    }
    const disk = await exportDisk("web");
    expect([disk.indexOf(data), disk[MIB]]).toEqual([0, isEncrypted ? 0 : WORK]);
  },
);

test("a listed time selects its point, also when summer time ends", async () => {
  const courier = await connect(hello("web"));
  for (const [index, time] of ["2025-10-26T00:30", "2025-10-26T01:30", "2025-12-01T09:00"].entries()) {
    await sendPoint(courier, Buffer.alloc(512, index + 1), 0, { atMs: Date.parse(`${time}:07.400Z`) });
  }
  const listed = [...succeed(await program("points")).matchAll(/^shop\/web +(\d) +(.+?) {2}/gm)];
  expect(listed).toHaveLength(3);
  for (const [, number, time = ""] of listed) {
    const path = newFile();
    succeed(await program("export", "web", "--at", time, "--to", path));
    expect(readFileSync(path)[0]).toBe(Number(number));
  }
  for (const time of ["2025-11-31 12:00", "2025-10-26 02:30:07", "2025-03-30 02:30"]) {
    expect((await program("export", "web", "--at", time, "--to", newFile())).status).toBe(2);
  }
});

test("escapes in a guest's name do not reach the terminal", async () => {
  await sendPoint(await connect(hello("web", {}, "shop/\u001b[2J\u009bweb")));
  for (const args of [
    ["verify"],
    ["points", "other"],
    ["report", "-o", "csv"],
    ["points", "-o", "json"],
    ["start", "web", "--reason", "x"],
  ]) {
    const { text } = await program(...args);
    expect(text).toContain("[2J");
    expect(text).not.toMatch(/(?![\r\n])\p{Cc}/u);
  }
});

test("status names a refusal until the next point arrives", async () => {
  const courier = await connect(hello("web"));
  await sendPoint(courier);
  const quota = jest.spyOn(vault, "remainingQuotaOf").mockReturnValue(0);
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: 512 }], randomBytes(512)));
  await courier.expect("refused");
  expect(await cli("status")).toEqual(failure("sites.here.gibMax"));
  quota.mockRestore();
  await sendPoint(await connect(hello("web")));
  succeed(await cli("status"));
});

test("status fails while copies fail", async () => {
  const missing = join(bench.directory, "missing");
  await sendPoint(await connect(hello("web")));
  await restart({
    copies: {
      endpoint: `https://127.0.0.1:${bench.port}`,
      bucket: "copies",
      accessKeyIdPath: missing,
      secretAccessKeyPath: missing,
    },
  });
  while (vault.copies.problem === undefined) {
    await sleep(50);
  }
  expect(await cli("status")).toEqual(failure(missing));
});

test("two sites have a guest with the same uid, and nobody gets the other one's data", async () => {
  const there = await sendPoint(await connect(hello("web", {}, "web"), "there"));
  const here = await sendPoint(await connect(hello("web", {}, "web")));
  await restart();
  expect((await exportDisk("here:web")).indexOf(here)).toBe(0);
  expect((await exportDisk("there:web")).indexOf(there)).toBe(0);
  const operator = await bench.connect("operator", "admin");
  const { guests } = await operator.ask({ tag: "guestsWanted", name: "web" }, "guests");
  expect(guests.map(({ guest }) => guest.uid)).toEqual(["here:web", "web"]);
  await operator.ask({ tag: "startWanted", guest: "web", by: "ann", reason: "flood" }, "started");
  expect(vault.guests.map(({ isSuperseded }) => isSuperseded)).toEqual([false, true]);
});

test("a guest that was created again is not hidden by its predecessor", async () => {
  await restart({ sites: { here: { guests: { web: { isWatched: false } } } } });
  await sendPoint(await connect(hello("old", {}, "web")));
  await connect(hello("new", {}, "web"));
  expect(vault.metrics.write()).toContain('twinrun_vault_guest_points{site="here",guest="web@old"} 1');
  expect(vault.metrics.write()).toContain('twinrun_vault_guest_points{site="here",guest="web"} 0');
  const tomorrowMs = Date.now() + 86_400_000;
  expect(["old", "new"].map((uid) => evaluatePointFreshness(vault.config, guestOf(uid), tomorrowMs))).toEqual([
    "NotWatched",
    "Late",
  ]);
});
