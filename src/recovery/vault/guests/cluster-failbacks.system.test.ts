/**
 * Failback from the cluster in which a guest was recovered. The vault and the disk writer at the source site are real;
 * the operator and the couriers are fakes.
 */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { failureWith, textWith, varying } from "../../../../test/fixtures/messages.ts";
import { buildRecoveryOrder } from "../../../../test/fixtures/replication/guest-assignment.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { encodeFirmwareImage, FIRMWARE_DISK, TPM_FIRMWARE_DISK } from "../../../lib/firmware-image.ts";
import { filesOf } from "../../../platform/net/pki.ts";
import { TlsCredentials } from "../../../platform/net/tls.ts";
import type { GuestLocation, ClusterFailbackRequest } from "../../../replication/core/journal/recovery-spec.ts";
import { encodeBlocks, type FromVault, type ToVault } from "../../core/wire/vault-wire.ts";
import { DiskFailback } from "../../courier/disk-failback.ts";

jest.setTimeout(120_000);

const MIB = 1024 * 1024;
const GRANULE_BYTES = 65_536;
const diskBytes = 4 * MIB;
const config = { sites: { hamburg: {} }, operators: ["twinrun"], retention: { recentMax: 2 } };
const home = { service: "site", name: "hamburg" } as const;
const cluster = { service: "site", name: "twinrun-return" } as const;
const operator = { service: "operator", name: "twinrun" } as const;
type Peer = typeof home | typeof cluster | typeof operator;

let bench: VaultBench;
/** The guest's disk content, wherever it runs. */
const disk = randomBytes(diskBytes);
let generation = 0;

const sitePath = (): string => join(bench.directory, "site", "root.raw");
const variablesPath = (): string => join(bench.directory, "site", "variables.fd");

beforeAll(async () => {
  bench = await VaultBench.create([home, cluster, operator]);
  await bench.start(config);
  mkdirSync(join(bench.directory, "site"));
  writeFileSync(sitePath(), disk);
  const courier = await bench.connect(home.service, home.name);
  await courier.ask(helloOf("web", diskBytes, { term: 3 }), "welcome");
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: diskBytes }], disk));
  courier.endPoint("whole");
  await courier.expect("pointKept");
  courier.close();
  await recover();
});
afterAll(() => bench.remove());

async function query<Tag extends FromVault["tag"]>(
  { service, name }: Peer,
  message: ToVault,
  tag: Tag,
): Promise<Extract<FromVault, { readonly tag: Tag }>> {
  const peer = await bench.connect(service, name);
  return peer.ask(message, tag).finally(() => {
    peer.close();
  });
}

async function recover(): Promise<void> {
  ({ generation } = await query(operator, { tag: "startWanted", guest: "web", by: "ann", reason: "fire" }, "started"));
}

const failbackRequest = (uid: string): ClusterFailbackRequest => ({
  tag: "returnWanted",
  guest: "web",
  generation,
  site: cluster.name,
  uid,
  by: "ann",
  disks: [{ id: "root", sentAs: "system" }],
});
const pollPhase = async (uid: string): Promise<string> =>
  (await query(operator, failbackRequest(uid), "returnProgress")).phase;
const cancel = async (uid: string): Promise<string> =>
  (await query(operator, { tag: "returnCalledOff", guest: "web", uid }, "returnProgress")).phase;
const queryLocation = async (peer: Peer, guest: string): Promise<GuestLocation | null> =>
  (await query(peer, { tag: "siteWanted", guest, takesBack: true }, "site")).elsewhere;
const findOffer = async () => present((await queryLocation(home, "web"))?.returnPoint, "a point for the site");

const clusterHello = (uid: string) => helloOf(uid, diskBytes, { disks: [{ id: "system", bytes: diskBytes }], term: 9 });

async function connectCluster(uid: string): Promise<VaultPeer> {
  const courier = await bench.connect(cluster.service, cluster.name);
  await courier.ask(clusterHello(uid), "welcome");
  return courier;
}

async function write(courier: VaultPeer, offset: number, lastOf?: string): Promise<void> {
  const data = randomBytes(4096);
  disk.set(data, offset);
  await courier.send(encodeBlocks(0, [{ offset, bytes: data.length }], data));
  courier.endPoint(randomUUID(), lastOf === undefined ? {} : { lastOf });
  // The notification that the guest has left may arrive before the response to its last point.
  while (lastOf !== undefined && !JSON.stringify(await courier.hear()).includes("superseded")) {
    // The other response.
  }
  if (lastOf === undefined) {
    await courier.expect("pointKept");
  }
}

/** Resolves with null if the site has the guest then. */
async function failBackTo(point: { readonly number: number; readonly id: string }): Promise<GuestLocation | null> {
  const tls = filesOf(bench.pki, home);
  const vault = { host: "127.0.0.1", port: bench.port };
  const order = buildRecoveryOrder({ vault, tls, guest: helloOf("web", diskBytes).guest });
  const credentials = await TlsCredentials.open(tls);
  const disks = new DiskFailback({
    config: { order, node: "a", sourceSocket: join(bench.directory, "site", "none.sock") },
    failback: { point, disks: [{ id: "root", path: sitePath() }], firmware: { files: { variables: variablesPath() } } },
    credentials,
    signal: new AbortController().signal,
    onProgress: () => undefined,
  });
  return disks.run(point).finally(() => {
    credentials.close();
  });
}

/** Advances a failback until the cluster is told to pause the guest. */
async function advanceToStopping(uid: string): Promise<{ readonly courier: VaultPeer; readonly lastOf: string }> {
  expect(await pollPhase(uid)).toBe("Sending");
  const courier = await connectCluster(uid);
  await write(courier, MIB);
  expect((await queryLocation(home, "web"))?.returnPoint).toBeUndefined();
  expect(await pollPhase(uid)).toBe("Copying");
  const ahead = await findOffer();
  expect(await pollPhase(uid)).toBe("Copying");
  expect(await queryLocation(cluster, uid)).toBeNull();
  expect(await failBackTo(ahead)).not.toBeNull();
  expect(await pollPhase(uid)).toBe("Stopping");
  const { elsewhere } = await courier.expect("site");
  expect(await queryLocation(cluster, uid)).toMatchObject({ isPlanned: true, reason: textWith("hamburg") });
  return { courier, lastOf: elsewhere?.at ?? "" };
}

async function restart(): Promise<void> {
  await bench.stop();
  await bench.start(config);
}

test("only an operator may request a failback, and only for the VM's last start", async () => {
  expect((await query(home, failbackRequest("r0"), "refused")).message).toEqual(textWith());
  expect((await query(home, { tag: "returnCalledOff", guest: "web", uid: "r0" }, "refused")).code).toBe("NotAllowed");
  expect((await query(cluster, clusterHello("r0"), "refused")).message).toEqual(textWith());
  const outdated = { ...failbackRequest("r0"), generation: generation - 1 };
  expect((await query(operator, outdated, "refused")).message).toEqual(textWith("ann", "shop/web"));
  expect(await cancel("late")).toBe("CalledOff");
  expect(await pollPhase("late")).toBe("CalledOff");
});

test("cancelling a failback after the last point does not release the VM to its site", async () => {
  const { courier, lastOf } = await advanceToStopping("r1");
  expect((await query(cluster, { tag: "guestsWanted", name: null }, "guests")).guests).toEqual([]);
  await write(courier, 2 * MIB, lastOf);
  expect(await pollPhase("r1")).toBe("Finishing");
  const last = await findOffer();
  expect(await cancel("r1")).toBe("CalledOff");
  await expect(failBackTo(last)).rejects.toThrow(failureWith("Refused"));
  const returned = { tag: "returned", guest: "web", point: last.number } as const;
  expect((await query(home, returned, "refused")).message).toEqual(textWith(varying(/\d+/)));
  expect(await queryLocation(cluster, "r1")).toBeNull();
  expect(await queryLocation(home, "web")).toMatchObject({ reason: "fire" });
  expect(await pollPhase("r1")).toBe("CalledOff");
  expect((await query(cluster, clusterHello("r1"), "refused")).message).toEqual(textWith());
  expect(bench.vault?.guests[0]?.record.start?.wasReturning).toBe(true);
});

test("an incremental failback survives a vault restart, and the VM stays stopped in the cluster", async () => {
  await advanceToStopping("r2");
  await restart();
  expect(await queryLocation(cluster, "r2")).toBeNull();
  const courier = await connectCluster("r2");
  // More points than retention keeps: the one that the site holds has to stay.
  for (const offset of [0, 4096, 8192, 12_288]) {
    await write(courier, offset);
  }
  expect(await pollPhase("r2")).toBe("Copying");
  const held = await findOffer();
  expect(bench.vault?.guests[0]?.points.map(({ id }) => id)).toContain(held.id);
  expect(await pollPhase("r2")).toBe("Stopping");
  await write(courier, 3 * MIB, (await courier.expect("site")).elsewhere?.at);
  await restart();
  expect(await pollPhase("r2")).toBe("Finishing");
  expect(await query(cluster, clusterHello("r2"), "superseded")).toMatchObject({ isPlanned: true });
  expect(await failBackTo(await findOffer())).toBeNull();
  expect(readFileSync(sitePath()).equals(disk)).toBe(true);

  const { phase, readBytes } = await query(operator, failbackRequest("r2"), "returnProgress");
  expect(phase).toBe("Returned");
  expect(readBytes).toBeGreaterThan(4096);
  expect(readBytes).toBeLessThan(4 * GRANULE_BYTES);
  expect(await cancel("r2")).toBe("Returned");
  expect(await queryLocation(cluster, "r2")).toMatchObject({ reason: textWith("hamburg") });
  expect(bench.vault?.guests.map(({ record }) => [record.guest.uid, record.disks])).toEqual([
    ["web", [{ id: "root", bytes: diskBytes }]],
  ]);
  await query(home, helloOf("web", diskBytes, { term: 3 }), "welcome");
});

test("a grown disk is reported, and another start ends the failback and stops the VM in the cluster", async () => {
  await recover();
  await pollPhase("r3");
  const courier = await bench.connect(cluster.service, cluster.name);
  await courier.ask({ ...clusterHello("r3"), disks: [{ id: "system", bytes: diskBytes + MIB }] }, "welcome");
  await write(courier, 0);
  expect((await query(operator, failbackRequest("r3"), "returnProgress")).obstacle).toEqual(textWith("root"));
  const before = failbackRequest("r3");
  await recover();
  await courier.expect("superseded");
  expect((await query(operator, before, "returnProgress")).phase).toBe("Overtaken");
  expect((await queryLocation(home, "web"))?.returnPoint).toBeUndefined();
});

test("an overtaken failback cannot be cancelled, with or without the field that 0.5.0 sends", async () => {
  const request = { tag: "returnCalledOff", guest: "web", uid: "r3", unlessOvertaken: true } as const;
  expect((await query(operator, request, "returnProgress")).phase).toBe("Overtaken");
  expect(await cancel("r3")).toBe("Overtaken");
  expect(await queryLocation(cluster, "r3")).toMatchObject({ reason: "fire" });
  await pollPhase("r4");
  for (const uid of ["r4", "never"]) {
    expect((await query(operator, { ...request, uid }, "returnProgress")).phase).toBe("CalledOff");
  }
});

test("a site reads only the offered point, and with the disks that the guest had then", async () => {
  await pollPhase("r5");
  const first = await connectCluster("r5");
  // The disk was larger in the last point, so the vault has started a new chain.
  await first.send(encodeBlocks(0, [{ offset: 0, bytes: diskBytes }], disk));
  await write(first, 8192);
  await queryLocation(home, "web");
  await pollPhase("r5");
  const offered = await findOffer();
  const courier = await bench.connect(cluster.service, cluster.name);
  const disks = ["added", "system"].map((id) => ({ id, bytes: diskBytes + MIB }));
  await courier.ask({ ...clusterHello("r5"), disks }, "welcome");
  courier.endPoint(randomUUID());
  await courier.expect("pointKept");
  const newer = {
    tag: "readWanted",
    guest: "web",
    point: offered.number + 1,
    disk: 0,
    offset: 0,
    bytes: 4096,
  } as const;
  expect((await query(home, newer, "refused")).message).toEqual(textWith(varying(/\d+/)));
  expect(await failBackTo(offered)).not.toBeNull();
  expect(readFileSync(sitePath()).equals(disk)).toBe(true);
});

test.each([
  { uid: "r6", previous: "r5", recovered: [], expected: "at home" },
  { uid: "r7", previous: "r6", recovered: [{ id: FIRMWARE_DISK, sentAs: FIRMWARE_DISK }], expected: "cluster" },
])("a cluster's UEFI variables replace a host's only if they were recovered: $expected", async (row) => {
  writeFileSync(variablesPath(), "at home");
  await cancel(row.previous);
  const [request, hello] = [failbackRequest(row.uid), clusterHello(row.uid)];
  await query(operator, { ...request, disks: [...request.disks, ...row.recovered] }, "returnProgress");
  const image = Buffer.from(encodeFirmwareImage({ variables: Buffer.from("cluster"), needsSmm: false, isCrb: false }));
  const courier = await bench.connect(cluster.service, cluster.name);
  await courier.ask({ ...hello, disks: [...hello.disks, { id: FIRMWARE_DISK, bytes: image.length }] }, "welcome");
  await courier.send(encodeBlocks(1, [{ offset: 0, bytes: image.length }], image));
  await write(courier, 0);
  await queryLocation(home, "web");
  await pollPhase(row.uid);
  await failBackTo(await findOffer());
  expect(readFileSync(variablesPath(), "utf8")).toBe(row.expected);
});

test("a vault without a key refuses a TPM that was added in the cluster", async () => {
  const hello = clusterHello("r7");
  const withTpm = { ...hello, disks: [...hello.disks, { id: TPM_FIRMWARE_DISK, bytes: MIB }] };
  const { message } = await query(cluster, withTpm, "refused");
  expect(message).toContain("encryptionKeyPath");
});

test("an unknown failback is not mistaken for a new VM", async () => {
  const hello = helloOf(`return-${randomUUID()}-k3x`, diskBytes);
  expect((await query(home, hello, "refused")).message).toEqual(textWith(varying(/return-\S+/)));
});
