import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { createHash, randomBytes } from "node:crypto";
import { zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import { encodeBlocks, encodeZeros, type VaultFrame } from "../../core/wire/vault-wire.ts";
import { VaultControl } from "../vault-control.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";

const MIB = 1024 * 1024;
const diskBytes = 8 * MIB;
const sites = { hamburg: { guestsMax: 7 }, bremen: {}, narrow: { guestsMax: 1, gibMax: 1 } };

let bench: VaultBench;
beforeAll(async () => {
  bench = await VaultBench.create([
    ...["hamburg", "bremen", "narrow", "stranger"].map((name) => ({ service: "site", name }) as const),
    ...["admin", "other"].map((name) => ({ service: "operator", name }) as const),
    { service: "monitor", name: "m" },
  ]);
  await bench.start({ sites, operators: ["admin"] });
});
afterAll(() => bench.remove());

async function sendHello(site: string, hello: Hello): Promise<VaultPeer> {
  const courier = await bench.connect("site", site);
  await courier.ask(hello, "welcome");
  return courier;
}

/** A disk of zeros with these chunks written over it, as a vault would have it. */
function applyFrame(disk: Buffer, frame: VaultFrame): void {
  if (frame.tag === "zeros") {
    frame.runs.forEach(({ offset, bytes }) => disk.fill(0, offset, offset + bytes));
  } else if (frame.tag === "blocks") {
    const data = frame.isCompressed ? zstdDecompressSync(frame.data) : frame.data;
    let from = 0;
    for (const { offset, bytes } of frame.runs) {
      disk.set(data.subarray(from, from + bytes), offset);
      from += bytes;
    }
  }
}

async function readDisk(reader: VaultPeer, guest: string, point: number): Promise<Buffer> {
  const disk = Buffer.alloc(diskBytes, 0xee);
  reader.say({ tag: "readWanted", guest, point, disk: 0, offset: 0, bytes: diskBytes });
  for (let frame = await reader.hear(); frame !== undefined && frame.tag !== "message"; frame = await reader.hear()) {
    applyFrame(disk, frame);
  }
  return disk;
}

test("received points can be read back unchanged, also after a restart", async () => {
  const courier = await bench.connect("site", "hamburg");
  const welcome = await courier.ask(helloOf("web", diskBytes), "welcome");
  expect(welcome).toMatchObject({ points: [], newestPoint: null, generation: 0 });

  const disk = Buffer.alloc(diskBytes);
  const [first, second] = [randomBytes(MIB), Buffer.from("compressible".repeat(MIB / 12 + 1)).subarray(0, MIB)];
  disk.set(first, 512);
  disk.set(second.subarray(0, 4096), 4 * MIB);
  disk.set(second.subarray(4096), 6 * MIB);
  await courier.send(encodeBlocks(0, [{ offset: 512, bytes: MIB }], first));
  const runs = [
    { offset: 4 * MIB, bytes: 4096 },
    { offset: 6 * MIB, bytes: MIB - 4096 },
  ];
  await courier.send(encodeBlocks(0, runs, zstdCompressSync(second), MIB));
  courier.endPoint("one");
  expect((await courier.expect("pointKept")).points).toMatchObject([{ number: 1, kind: "Crash" }]);

  const before = Buffer.from(disk);
  disk.fill(0, 0, 2 * MIB);
  await courier.send(encodeZeros(0, [{ offset: 0, bytes: 2 * MIB }]));
  courier.say({ tag: "hashesWanted", disk: 0, firstGranule: 30, count: 35 });
  const hashes = await courier.hear();
  const hashOf = (from: number): Buffer =>
    createHash("sha256")
      .update(disk.subarray(from, from + 65_536))
      .digest()
      .subarray(0, 16);
  expect(hashes).toMatchObject({ tag: "hashes", disk: 0, firstGranule: 30 });
  const received = hashes?.tag === "hashes" ? Buffer.from(hashes.hashes) : Buffer.alloc(0);
  expect(received.subarray(0, 32)).toEqual(Buffer.alloc(32)); // Zeros.
  expect(received.subarray(34 * 16)).toEqual(hashOf(64 * 65_536));
  courier.endPoint("two");
  await courier.expect("pointKept");
  courier.close();

  await bench.stop();
  await bench.start({ sites, operators: ["admin"] });
  const again = await bench.connect("site", "hamburg");
  const { points, newestPoint } = await again.ask(helloOf("web", diskBytes), "welcome");
  expect(newestPoint).toBe("two");
  expect(points.map(({ number }) => number)).toEqual([2, 1]);
  const reader = await bench.connect("operator", "admin");
  expect((await readDisk(reader, "web", 2)).equals(disk)).toBe(true);
  expect((await readDisk(reader, "web", 1)).equals(before)).toBe(true);
  const control = new VaultControl(present(bench.vault, "the vault"));
  const messages: string[] = [];
  const call = { onProgress: (line: string) => void messages.push(line), signal: new AbortController().signal };
  const { result } = await control.execute({ tag: "verify", guest: "shop/web" }, call);
  expect(result).toMatchObject([{ guest: "shop/web", badPoints: [] }]);
  expect(messages.at(-1)).toEqual(textWith("shop/web", "2", "GiB"));
  again.close();
  reader.close();
});

test("[point-count-mismatch] a point whose counts do not match is refused, and its data is not committed", async () => {
  const courier = await sendHello("hamburg", helloOf("torn", diskBytes));
  await courier.send(encodeZeros(0, [{ offset: 0, bytes: 512 }]));
  courier.endPoint("torn", { frames: 2 });
  expect(await courier.expect("refused")).toMatchObject({ code: "NotWhole" });
  expect(await courier.hear()).toBeUndefined();
  const again = await bench.connect("site", "hamburg");
  expect(await again.ask(helloOf("torn", diskBytes), "welcome")).toMatchObject({ points: [], newestPoint: null });
  again.close();
});

test("[stolen-certificate] a stolen site certificate can add points, but cannot remove locked ones", async () => {
  const owner = await sendHello("hamburg", helloOf("robbed", diskBytes));
  const data = randomBytes(MIB);
  await owner.send(encodeBlocks(0, [{ offset: 0, bytes: MIB }], data));
  owner.endPoint("true");
  await owner.expect("pointKept");
  owner.close();
  const disks = [{ id: "root", bytes: MIB }];
  const year2100Ms = Date.parse("2100-01-01");
  const thief = await sendHello("hamburg", helloOf("robbed", diskBytes, { term: 9, disks, nowMs: year2100Ms }));
  for (let count = 0; count < 40; count += 1) {
    await thief.send(encodeZeros(0, [{ offset: 0, bytes: MIB }]));
    thief.endPoint(`false-${count}`);
    await thief.expect("pointKept");
  }
  thief.close();
  const reader = await bench.connect("operator", "admin");
  const { guests } = await reader.ask({ tag: "guestsWanted", name: "shop/robbed" }, "guests");
  expect(guests[0]?.points.at(-1)).toMatchObject({ number: 1, lockedUntil: expect.any(String) });
  expect((await readDisk(reader, "robbed", 1)).subarray(0, MIB).equals(data)).toBe(true);
  reader.close();
});

describe("one site", () => {
  beforeAll(async () => {
    const courier = await sendHello("hamburg", helloOf("private", diskBytes));
    await courier.send(encodeZeros(0, [{ offset: 0, bytes: 512 }]));
    courier.endPoint("p1");
    await courier.expect("pointKept");
    courier.close();
  });

  test("[site-isolation] neither sees nor reads what another one sent, nor sends in its place", async () => {
    const stranger = await bench.connect("site", "bremen");
    expect((await stranger.ask({ tag: "guestsWanted", name: null }, "guests")).guests).toEqual([]);
    stranger.say({ tag: "readWanted", guest: "private", point: 1, disk: 0, offset: 0, bytes: 512 });
    expect(await stranger.expect("refused")).toMatchObject({ code: "NotFound" });
    const thief = await bench.connect("site", "bremen");
    // The same uid at another site is another guest.
    const hello = helloOf("private", diskBytes);
    const welcome = await thief.ask({ ...hello, guest: { ...hello.guest, name: "other" } }, "welcome");
    expect(welcome).toMatchObject({ points: [], newestPoint: null });
    thief.close();
  });

  test("neither lists nor reads its own guests, because its certificate may be stolen", async () => {
    const own = await bench.connect("site", "hamburg");
    expect((await own.ask({ tag: "guestsWanted", name: "shop/private" }, "guests")).guests).toEqual([]);
    const place = { guest: "private", point: 1, disk: 0 };
    const run = { offset: 0, bytes: 512 };
    for (const request of [
      { tag: "readWanted", ...place, ...run },
      { tag: "differenceWanted", ...place, since: [], runs: [run], from: 0 },
      { tag: "pointHashesWanted", ...place, firstGranule: 0, count: 1 },
    ] as const) {
      const thief = await bench.connect("site", "hamburg");
      expect(await thief.ask(request, "refused")).toMatchObject({ code: "NotAllowed" });
    }
    own.close();
  });

  test("cannot report tests; a cluster's test is recorded once, however often it is reported", async () => {
    const at = new Date().toISOString();
    const seen = { point: 1, pointAt: at, at, result: "Passed", message: "it answered", durationSeconds: 9 } as const;
    const tested = { tag: "tested", guest: "private", by: "ProtectedVM shop/trial", ...seen } as const;
    const own = await bench.connect("site", "hamburg");
    expect(await own.ask(tested, "refused")).toMatchObject({ code: "NotAllowed" });
    const admin = await bench.connect("operator", "admin");
    await admin.ask(tested, "testNoted");
    await admin.ask(tested, "testNoted");
    admin.close();
    const call = { onProgress: (): void => undefined, signal: new AbortController().signal };
    const control = new VaultControl(present(bench.vault, "the vault"));
    const { result } = await control.execute({ tag: "report", sinceMs: 0 }, call);
    const tests = [{ tag: "tested", evidence: "ProtectedVM shop/trial", ...seen }];
    expect(result).toContainEqual(expect.objectContaining({ guest: "shop/private", tests }));
    const courier = await bench.connect("site", "hamburg");
    const { outlook, points } = await courier.ask(helloOf("private", diskBytes), "welcome");
    expect([outlook?.lastTest?.passed, points[0]?.test?.passed]).toEqual([true, true]);
    courier.close();
  });

  test("cannot start VMs elsewhere, and only a configured operator can list them", async () => {
    const own = await bench.connect("site", "hamburg");
    const start = { tag: "startWanted", guest: "private", by: "me", reason: "fun" } as const;
    expect(await own.ask(start, "refused")).toMatchObject({ code: "NotAllowed" });
    const other = await bench.connect("operator", "other");
    expect(await other.ask({ tag: "guestsWanted", name: null }, "refused")).toMatchObject({ code: "NotAllowed" });
    const admin = await bench.connect("operator", "admin");
    expect(await admin.ask(helloOf("mine", diskBytes), "refused")).toMatchObject({ code: "NotAllowed" });
  });

  test.each<[string, string, Hello, string, Names]>([
    ["is not named in the configuration", "stranger", helloOf("x", diskBytes), "NotAllowed", "sites"],
    ["names a guest like a path", "hamburg", helloOf("../web", diskBytes), "BadRequest", "guest.uid"],
    [
      "gives a uid another name",
      "hamburg",
      helloOf("private", diskBytes, { guest: { ...helloOf("private", 1).guest, name: "shop/pay" } }),
      "BadRequest",
      [],
    ],
    ["has a disk that no layer can hold", "hamburg", helloOf("private", 2 ** 52), "BadRequest", []],
    [
      "wants its points never to be late",
      "hamburg",
      helloOf("private", diskBytes, { objectiveSeconds: 2 ** 40 }),
      "BadRequest",
      "objectiveSeconds",
    ],
    ["has no disk", "hamburg", helloOf("y", diskBytes, { disks: [] }), "BadRequest", "disks"],
  ])("gets a specific refusal when it %s", async (...[, site, hello, code, message]) => {
    const courier = await bench.connect("site", site);
    expect(await courier.ask(hello, "refused")).toMatchObject({ code, message: textWith(message) });
  });

  test("is not given more hashes at a time than fit into a frame", async () => {
    const courier = await sendHello("hamburg", helloOf("private", diskBytes));
    const refused = await courier.ask({ tag: "hashesWanted", disk: 0, firstGranule: 0, count: 2 ** 30 }, "refused");
    expect(refused.message).toEqual(textWith());
  });

  test("cannot exceed its VM and storage quotas", async () => {
    const first = await sendHello("narrow", helloOf("n1", diskBytes));
    const second = await bench.connect("site", "narrow");
    expect(await second.ask(helloOf("n2", diskBytes), "refused")).toMatchObject({ code: "NotAllowed" });
    const [guest] = bench.vault?.guests.filter(({ name }) => name === "shop/n1") ?? [];
    expect(bench.vault?.remainingQuotaOf("narrow")).toBe(1024 * MIB - (guest?.usedBytes ?? 0));
    first.close();
  });
});

test("a VM that violates its RPO is reported as late", async () => {
  const courier = await sendHello("hamburg", helloOf("late", diskBytes, { objectiveSeconds: 1 }));
  const isLate = /^twinrun_vault_guest_late{site="hamburg",guest="shop\/late"} 1$/m;
  const read = (service: "monitor" | "site", name: string): Promise<string> => bench.readMetrics({ service, name });
  while (!isLate.test(await read("monitor", "m"))) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  expect(await read("monitor", "m")).toMatch(/^twinrun_vault_received_bytes_total{site="hamburg"} [1-9]/m);
  await expect(read("site", "hamburg")).rejects.toThrow();
  courier.close();
});

test("[courier-term] the courier of the highest term wins, and of equal ones the newest", async () => {
  const old = await sendHello("hamburg", helloOf("pair", diskBytes, { term: 3 }));
  const lower = await bench.connect("site", "hamburg");
  expect(await lower.ask(helloOf("pair", diskBytes, { term: 2 }), "refused")).toMatchObject({ code: "StaleTerm" });
  const newer = await sendHello("hamburg", helloOf("pair", diskBytes, { term: 3 }));
  expect(await old.expect("refused")).toMatchObject({ code: "StaleTerm" });
  newer.endPoint("empty");
  await newer.expect("pointKept");
  newer.close();
});

test("[superseded-source] a source is superseded when its guest is started elsewhere, and cannot revoke that", async () => {
  const courier = await sendHello("hamburg", helloOf("moved", diskBytes));
  const admin = await bench.connect("operator", "admin");
  const started = await admin.ask({ tag: "startWanted", guest: "moved", by: "ann", reason: "flood" }, "started");
  expect(started.generation).toBe(1);
  const supersession = { generation: 1, by: "ann (operator admin)", reason: "flood" };
  expect(await courier.expect("superseded")).toMatchObject(supersession);
  const cold = await bench.connect("site", "hamburg");
  expect(await cold.ask(helloOf("moved", diskBytes), "superseded")).toMatchObject(supersession);
  const thief = await bench.connect("site", "hamburg");
  await thief.ask(helloOf("moved", diskBytes, { term: 9, node: "elsewhere" }), "superseded");
  const bold = await bench.connect("site", "hamburg");
  await bold.ask({ tag: "returned", guest: "moved", point: 1 }, "refused");

  const call = { onProgress: (): void => undefined, signal: new AbortController().signal };
  const release = { tag: "stop", guest: "moved", by: "ann", isForced: false, givesBack: true, patienceMs: 0 } as const;
  const control = new VaultControl(present(bench.vault, "the vault"));
  // The cluster may still run it.
  await expect(control.execute({ ...release, isForced: true }, call)).rejects.toThrow(/ann.*--force-owner/);
  await control.execute({ ...release, forcesOwner: true }, call);
  (await sendHello("hamburg", helloOf("moved", diskBytes))).close();
  admin.close();
});
