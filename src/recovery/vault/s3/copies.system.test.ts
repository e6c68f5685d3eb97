/** Copies of a real store in a real S3 server with Object Lock. */
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from "@jest/globals";
import {
  DeleteObjectCommand,
  ListMultipartUploadsCommand,
  ListObjectVersionsCommand,
  ListPartsCommand,
  PutObjectCommand,
} from "@aws-sdk/client-s3";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { failureWith, varying } from "../../../../test/fixtures/messages.ts";
import { DEFAULT_RETENTION } from "../../../../test/fixtures/recovery/vault-retention.ts";
import { S3Server, s3ServerMissing } from "../../../../test/fixtures/recovery/s3-server.ts";
import { plainMachine } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { listReleasesWith, readStoredJson } from "../../../../test/fixtures/stored/stored-data.ts";
import type { StoredBucket } from "../../../../test/fixtures/stored/write-bucket.ts";
import { present } from "../../../lib/assert.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { Throttle } from "../../../platform/telemetry/throttle.ts";
import { FreeSpace } from "../store/free-space.ts";
import { GuestStore } from "../store/guest-store.ts";
import { findGuests, type FoundCopy, restoreDisk } from "./copy-reader.ts";
import { GuestCopier } from "./guest-copier.ts";
import { ObjectStore } from "./object-store.ts";

const BUCKET_DUMP = "bucket.json.br";
const MIB = 2 ** 20;
const HOUR_MS = 3_600_000;
const diskBytes = 24 * MIB + 512;

class CountingThrottle extends Throttle {
  sentBytes = 0;
  onPass = (): Promise<void> => Promise.resolve();

  override async acquire(bytes: number): Promise<void> {
    await this.onPass();
    this.sentBytes += bytes;
  }
}

const describeWithS3 = s3ServerMissing === undefined ? describe : describe.skip;

describeWithS3(`copies in an S3 store${s3ServerMissing === undefined ? "" : ` (${s3ServerMissing})`}`, () => {
  let directory: string;
  let server: S3Server;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-copies-"));
    server = await S3Server.start(directory);
    await server.createBucket("copies", true);
    await server.createBucket("plain", false);
  }, 120_000);

  afterEach(() => {
    jest.restoreAllMocks();
  });

  afterAll(async () => {
    await server.stop();
    rmSync(directory, { recursive: true });
  });

  /** A guest with two disks, whose copies are made as soon as there is a point. */
  class CopiedStore {
    readonly uid: string;
    readonly keyFile: string | undefined;
    readonly contents = new Map<number, readonly Buffer[]>();
    readonly disks = [Buffer.alloc(diskBytes), Buffer.alloc(MIB)];
    readonly store: GuestStore;
    readonly #storeDirectory: string;
    /** The layers that are staged for upload. */
    waitingBytes = (): number => 0;
    damaged: readonly number[] = [];
    rules = { everyMs: 0, fullCopyIntervalMs: HOUR_MS, lockedForMs: HOUR_MS };
    #nowMs = Date.now();

    private constructor(uid: string, storeDirectory: string, keyFile: string | undefined, store: GuestStore) {
      this.uid = uid;
      this.keyFile = keyFile;
      this.store = store;
      this.#storeDirectory = storeDirectory;
    }

    static async open(uid: string, keyFile?: string): Promise<CopiedStore> {
      const storeDirectory = join(directory, uid, "store");
      mkdirSync(join(directory, uid));
      const store = await GuestStore.open(storeDirectory, {
        guest: uid,
        keyFile,
        log: silentLog,
        disks: [
          { id: "root", bytes: diskBytes },
          { id: "data", bytes: MIB },
        ],
        // Every point but the newest expires when it is copied.
        retention: { ...DEFAULT_RETENTION, recentMs: 0, recentMax: 2, hourlyMs: 0, dailyMs: 0 },
      });
      return new CopiedStore(uid, storeDirectory, keyFile, store);
    }

    async write(disk: number, offset: number, data: Buffer): Promise<void> {
      data.copy(present(this.disks[disk], "a disk"), offset);
      await this.store.write(disk, offset, data);
    }

    async commit(): Promise<number> {
      this.#nowMs += 1_000;
      const point = { id: `${this.#nowMs}`, atMs: this.#nowMs, epoch: 1, kind: "Crash", bytes: 7 } as const;
      const { number } = await this.store.commit(point);
      this.contents.set(
        number,
        this.disks.map((disk) => Buffer.from(disk)),
      );
      return number;
    }

    /** Uses a new copier, which has only the stored record of the previous one. */
    async copy(signal = new AbortController().signal, throttle?: Throttle): Promise<void> {
      const copier = await GuestCopier.load({
        store: this.#storeDirectory,
        site: "hamburg",
        uid: this.uid,
        listDamaged: () => this.damaged,
        useStore: (action) => action(this.store),
        describe: () => ({ uid: this.uid, name: `shop/${this.uid}`, machine: plainMachine }),
      });
      this.waitingBytes = () => copier.waitingBytes;
      const objects = await ObjectStore.open(server.configOf(), throttle);
      const place = { objects, bucket: "copies", rules: this.rules, keyFile: this.keyFile, signal };
      for (let sentBytes: number | undefined = 0; sentBytes !== undefined;) {
        sentBytes = await copier.step(place);
      }
      objects.close();
    }
  }

  const openObjects = (): Promise<ObjectStore> => ObjectStore.open(server.configOf());

  async function listCopies(uid: string): Promise<readonly FoundCopy[]> {
    const objects = await openObjects();
    const guests = await findGuests(objects);
    const points = await guests.find(({ newest }) => newest.manifest.guest.uid === uid)?.listPoints();
    objects.close();
    return points ?? [];
  }

  async function restore(copy: FoundCopy, keyFile?: string): Promise<readonly Buffer[]> {
    const target = mkdtempSync(join(directory, "restored-"));
    const objects = await openObjects();
    const images: Buffer[] = [];
    for (const disk of copy.manifest.disks) {
      const order = { copy, disk, directory: target, keyFile, onProgress: () => undefined };
      images.push(readFileSync(await restoreDisk(objects, order)));
    }
    objects.close();
    return images;
  }

  /** Resolves when the store has a part of an upload that is not finished. */
  async function partArrived(uid: string): Promise<void> {
    const place = { Bucket: "copies" }; // MinIO cannot list uploads by prefix.
    for (let parts = 0; parts === 0;) {
      const { Uploads = [] } = await server.admin.send(new ListMultipartUploadsCommand(place));
      for (const { Key, UploadId } of Uploads.filter((upload) => upload.Key?.includes(`/${uid}/`) === true)) {
        const { Parts = [] } = await server.admin.send(new ListPartsCommand({ Bucket: "copies", Key, UploadId }));
        parts += Parts.length;
      }
    }
  }

  const areEqual = (some: readonly Buffer[], others: readonly Buffer[] = []): boolean =>
    some.length === others.length && some.every((disk, index) => disk.equals(others[index] ?? Buffer.alloc(0)));

  test.each([false, true])(
    "each copied point is read back from the store alone, and by stock tools; encrypted: %s",
    async (isEncrypted) => {
      const keyFile = isEncrypted ? join(directory, "key") : undefined;
      writeFileSync(join(directory, "key"), randomBytes(48).toString("base64"));
      const guest = await CopiedStore.open(isEncrypted ? "sealed" : "plain", keyFile);
      await guest.write(0, 0, randomBytes(3 * MIB));
      await guest.write(0, 20 * MIB, randomBytes(4 * MIB + 512));
      await guest.write(1, 4096, randomBytes(5120));
      const copied = [await guest.commit()];
      await guest.copy();
      for (let round = 0; round < 2; round++) {
        // Several points, of which the vault merges all but the last.
        for (let point = 0; point < 2; point++) {
          await guest.write(0, MIB * round + 512 * point, randomBytes(1536));
          guest.disks[0]?.fill(0, 2 * MIB + 65_536 * round, 2 * MIB + 65_536 * round + 8192);
          await guest.store.zero(0, 2 * MIB + 65_536 * round, 8192);
          await guest.commit();
        }
        copied.push(Math.max(...guest.contents.keys()));
        await guest.copy();
        await guest.store.compact();
      }
      const copies = await listCopies(guest.uid);
      expect(copies.map(({ manifest }) => manifest.number)).toEqual(copied.toReversed());
      expect(new Set(copies.map(({ chain }) => chain)).size).toBe(1);
      for (const copy of copies) {
        expect(areEqual(await restore(copy, keyFile), guest.contents.get(copy.manifest.number))).toBe(true);
      }
      await guest.store.close();

      // The procedure of docs/guides/dr/s3-copies.md.
      const storeDirectory = mkdtempSync(join(directory, "stock-"));
      const newest = present(copies[0], "a copy");
      const objects = await openObjects();
      for (const { key, versionId } of await objects.list(`layers/hamburg/${guest.uid}/${newest.chain}/`)) {
        await writeFile(
          join(storeDirectory, key.slice(key.lastIndexOf("/") + 1)),
          await objects.read({ key, versionId }),
        );
      }
      objects.close();
      const layer = present(newest.manifest.disks[0]?.layers.at(-1)?.file, "a layer");
      const options = `driver=qcow2,encrypt.key-secret=twinrun-vault,file.filename=${layer}`;
      const source = isEncrypted
        ? ["--object", `secret,id=twinrun-vault,file=${keyFile ?? ""}`, "--image-opts", options]
        : [layer];
      execFileSync("qemu-img", ["convert", "-O", "raw", ...source, "disk.raw"], { cwd: storeDirectory });
      expect(readFileSync(join(storeDirectory, "disk.raw")).equals(present(guest.disks[0], "a disk"))).toBe(true);
    },
    300_000,
  );

  test("[s3-resume] an interrupted copy resumes without resending uploaded parts", async () => {
    const guest = await CopiedStore.open("torn");
    await guest.write(0, 0, randomBytes(24 * MIB));
    const point = await guest.commit();
    const stop = new AbortController();
    const first = new CountingThrottle();
    // All but the last chunk: one of the two parts is complete.
    first.onPass = async () => {
      if (first.sentBytes >= guest.waitingBytes() - 65_536) {
        await partArrived("torn");
        stop.abort(new Error("the vault ends"));
      }
    };
    await expect(guest.copy(stop.signal, first)).rejects.toThrow();
    expect(await listCopies("torn")).toEqual([]);
    const fileBytes = guest.waitingBytes();
    const second = new CountingThrottle();
    await guest.copy(undefined, second);
    expect(second.sentBytes).toBeLessThan(fileBytes - 4 * MIB);
    await guest.store.close();
    const [copy] = await listCopies("torn");
    expect(areEqual(await restore(present(copy, "a copy")), guest.contents.get(point))).toBe(true);
  }, 300_000);

  test("a copy cannot be deleted, and overwrites are ignored", async () => {
    const guest = await CopiedStore.open("locked");
    await guest.write(0, 0, randomBytes(MIB));
    const point = await guest.commit();
    await guest.copy();
    await guest.store.close();
    const list = { Bucket: "copies", Prefix: "layers/hamburg/locked/" };
    const { Versions = [] } = await server.admin.send(new ListObjectVersionsCommand(list));
    expect(Versions.length).toBeGreaterThan(0);
    for (const { Key, VersionId } of Versions) {
      const removal = new DeleteObjectCommand({ Bucket: "copies", Key, VersionId });
      await expect(server.admin.send(removal)).rejects.toMatchObject({
        name: expect.stringMatching(/^(AccessDenied|InvalidRequest)$/),
      });
      await server.admin.send(new PutObjectCommand({ Bucket: "copies", Key, Body: "nonsense" }));
      await server.admin.send(new DeleteObjectCommand({ Bucket: "copies", Key }));
    }
    const copy = present((await listCopies("locked"))[0], "a copy");
    expect(areEqual(await restore(copy), guest.contents.get(point))).toBe(true);
    const [disk] = copy.manifest.disks;
    const wrong = { ...present(disk, "a disk"), layers: disk?.layers.map((each) => ({ ...each, sha256: "0" })) ?? [] };
    const damaged = { ...copy, manifest: { ...copy.manifest, disks: [wrong] } };
    await expect(restore(damaged)).rejects.toThrow(failureWith("Damaged", varying(/\d{8}T\d{6}-\w+/g)));
  }, 300_000);

  async function expectNewestCopy(guest: CopiedStore, point: number): Promise<FoundCopy> {
    const copy = present((await listCopies(guest.uid))[0], "a copy");
    expect(copy.manifest.number).toBe(point);
    expect(areEqual(await restore(copy), guest.contents.get(point))).toBe(true);
    return copy;
  }

  test("a trim that is larger than the vault's free space is copied, and its zeros take no space", async () => {
    const guest = await CopiedStore.open("trimmed");
    await guest.write(0, 0, randomBytes(12 * MIB));
    await guest.commit();
    await guest.copy();
    guest.disks[0]?.fill(0, MIB, 24 * MIB);
    await guest.store.zero(0, MIB, 23 * MIB);
    for (let offset = MIB; offset < 12 * MIB; offset += MIB) {
      await guest.write(0, offset + 8192, randomBytes(4096));
    }
    const point = await guest.commit();
    const space = await new FreeSpace(directory, undefined).measure();
    const measure = jest.spyOn(FreeSpace.prototype, "measure");
    measure.mockResolvedValue({ ...space, freeBytes: 65_536 });
    await expect(guest.copy()).rejects.toThrow(failureWith("Local", "64"));
    measure.mockResolvedValue({ ...space, freeBytes: 4 * MIB });
    await guest.copy();
    await guest.store.close();
    const { manifest } = await expectNewestCopy(guest, point);
    expect(manifest.disks[0]?.layers.at(-1)?.bytes).toBeLessThan(2 * MIB);
  }, 300_000);

  test("a damaged point is not copied, even if its upload has begun; an idle VM's copy is renewed", async () => {
    const guest = await CopiedStore.open("damaged");
    guest.rules = { ...guest.rules, lockedForMs: 600_000 };
    await guest.write(0, 0, randomBytes(4096));
    const good = await guest.commit();
    await guest.write(0, 0, randomBytes(4096));
    const bad = await guest.commit();
    const duringUpload = new CountingThrottle();
    duringUpload.onPass = async () => {
      guest.damaged = [bad];
    };
    await guest.copy(undefined, duringUpload);
    const first = await expectNewestCopy(guest, good);

    // A copy from a clock that is ahead is ordered by the time of the store, which has whole seconds.
    await sleep(1_000);
    jest.spyOn(Date, "now").mockReturnValue(Date.now() + 300_000);
    await guest.copy();
    await guest.store.close();
    const renewed = await expectNewestCopy(guest, good);
    expect(renewed.chain).not.toBe(first.chain);
    expect(Date.parse(renewed.manifest.lockedUntil)).toBe(Date.now() + 600_000);
  }, 300_000);

  test.each(listReleasesWith(BUCKET_DUMP))(
    "copies that %s wrote restore intact, plain and encrypted",
    async (release) => {
      const { key, objects, disks } = readStoredJson(release, BUCKET_DUMP) as StoredBucket;
      const versions = new Map<string, string | undefined>();
      for (const { key: Key, versionId, base64 } of objects) {
        const data = Buffer.from(base64, "base64");
        // A store chooses version ids itself, so those in the manifests have to follow.
        const Body = Key.endsWith(".json")
          ? data.toString().replace(/(?<="versionId": ")[^"]+/g, (id) => versions.get(id) ?? id)
          : data;
        versions.set(
          versionId,
          (await server.admin.send(new PutObjectCommand({ Bucket: "copies", Key, Body }))).VersionId,
        );
      }
      writeFileSync(join(directory, "old-key"), key);
      const restored: Record<string, string[]> = {};
      const uids = new Set(Object.keys(disks).map(dirname));
      for (const copy of (await Promise.all([...uids].map(listCopies))).flat()) {
        const images = await restore(copy, join(directory, "old-key"));
        restored[`${copy.manifest.guest.uid}/${copy.manifest.number}`] = images.map((image) =>
          createHash("sha256").update(image).digest("hex"),
        );
      }
      expect(Object.keys(restored)).toHaveLength(4);
      expect(restored).toEqual(disks);
    },
    300_000,
  );

  test.each([
    ["has no Object Lock", { bucket: "plain" }, ["plain", "Object Lock"]],
    ["is missing", { bucket: "nowhere" }, ["nowhere", "Object Lock", varying(/^.*(?=: create)/)]],
  ])("a bucket that %s is refused with the remedy", async (_, changes, message) => {
    writeFileSync(join(directory, "admin-id"), "admin");
    writeFileSync(join(directory, "admin-secret"), "admin-secret");
    const admin = {
      accessKeyIdPath: join(directory, "admin-id"),
      secretAccessKeyPath: join(directory, "admin-secret"),
    };
    const objects = await ObjectStore.open(server.configOf({ ...admin, ...changes }));
    await expect(objects.check()).rejects.toThrow(failureWith("Bucket", message));
    objects.close();
  });

  test("an access key that may not write there, or is wrong, is refused with the remedy", async () => {
    const unauthorized = await ObjectStore.open(server.configOf({ bucket: "plain" }));
    await expect(unauthorized.check()).rejects.toThrow(failureWith("Rights", "plain"));
    unauthorized.close();
    const unknown = await ObjectStore.open(server.configOf({ secretAccessKeyPath: join(directory, "id") }));
    await expect(unknown.check()).rejects.toThrow(failureWith("Rights", "accessKeyIdPath"));
    unknown.close();
    const good = await openObjects();
    await good.check();
    good.close();
  });
});
