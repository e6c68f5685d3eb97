import { afterEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { globSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { zstdDecompressSync } from "node:zlib";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../test/fixtures/recovery/vault-peer.ts";
import { hashDisk, readPoint } from "../../../test/fixtures/recovery/vault-writer.ts";
import { listReleasesWith, storedPathOf } from "../../../test/fixtures/stored/stored-data.ts";
import type { StoredVault } from "../../../test/fixtures/stored/write-vault.ts";
import { present } from "../../lib/assert.ts";
import { encodeBlocks, encodeZeros } from "../core/wire/vault-wire.ts";
import type { GuestStore } from "./store/guest-store.ts";

const ARCHIVE = "vault.tar.zst";
let bench: VaultBench;

afterEach(() => bench.remove());

function extract(release: string, kind: string): StoredVault {
  const input = zstdDecompressSync(readFileSync(storedPathOf(release, ARCHIVE)));
  execFileSync("tar", ["-x", "-C", bench.directory, "--strip-components=1", kind], { input });
  const old = JSON.parse(readFileSync(join(bench.directory, "expected.json"), "utf8")) as StoredVault;
  // An upgrade leaves the vault where it is, so its absolute paths stay valid.
  for (const path of globSync(join(bench.directory, "points/**/*.json"))) {
    const moved = readFileSync(path, "utf8").replaceAll(old.directory, bench.directory);
    // On the host that wrote the archive, the points would otherwise age until its next reboot.
    writeFileSync(path, moved.replace(/"bootId": *"[^"]+"/, '"bootId": "earlier"'));
  }
  return old;
}

async function hashPoints(store: GuestStore): Promise<StoredVault["points"]> {
  await store.compact();
  expect((await store.verify(() => undefined)).badPoints).toEqual([]);
  const hashes: Record<string, readonly string[]> = {};
  for (const { id, number } of store.points) {
    hashes[id] = (await readPoint(store, number)).map(hashDisk);
  }
  return hashes;
}

test.each(
  listReleasesWith(ARCHIVE).flatMap((release) => ["plain", "encrypted"].map((kind) => [release, kind] as const)),
)(
  "[vault-of-first-release] a vault of %s opens intact, also after new points and merges: %s",
  async (release, kind) => {
    bench = await VaultBench.create([{ service: "site", name: "here" }]);
    const old = extract(release, kind);
    const encryption = kind === "plain" ? {} : { encryptionKeyPath: join(bench.directory, "key") };
    // The run time of this process counts as age. With the default window, the point of the run would stay after 7.5 minutes.
    const retention = { recent: "12h", recentMax: 5 + (old.snapshots?.length ?? 0) };
    const config = { sites: { here: { memory: true } }, retention, ...encryption };
    const vault = await bench.start(config);
    const guest = present(vault.guests[0], "the VM");
    expect(guest.history.events).toMatchObject([{ tag: "started", reason: "drill" }]);
    expect(Object.values(guest.history.days)[0]?.outsideSeconds).toBeGreaterThanOrEqual(30);
    expect(guest.points.at(-1)?.lockedUntil).toBeDefined();
    expect(readdirSync(join(guest.directory, "store/checksums"))).toHaveLength(2 * Object.keys(old.points).length);
    expect(await guest.store.use(hashPoints)).toEqual(old.points);
    expect(await guest.memory.store.use(hashPoints)).toEqual({ "old-8": old.memory });

    await vault.starts.commitStoppedRun(guest);
    const ofRun = present(guest.points[0], "the run's point");
    const disks = await guest.store.use((store) => readPoint(store, ofRun.number));
    expect(disks.map(hashDisk)).toEqual(old.run);
    await vault.starts.stop(guest, { by: "admin", isForced: false, patienceMs: 0, givesBack: true });
    rmSync(join(guest.directory, "runs"), { recursive: true });

    const courier = await bench.connect("site", "here");
    await courier.ask(helloOf("web", 0, { disks: ofRun.disks }), "welcome");
    const retained = ["old-1", "old-8", ...(old.snapshots ?? [])];
    const expected: Record<string, unknown> = Object.fromEntries(retained.map((id) => [id, old.points[id]]));
    for (const count of [1, 2, 3]) {
      const run = { offset: count * 31_744, bytes: 8192 };
      disks[0]?.fill(count, run.offset, run.offset + run.bytes);
      disks[1]?.fill(0, run.offset, run.offset + run.bytes);
      await courier.send(encodeBlocks(0, [run], Buffer.alloc(run.bytes, count)));
      await courier.send(encodeZeros(1, [run]));
      courier.endPoint(`new-${count}`);
      await courier.expect("pointKept");
      expected[`new-${count}`] = disks.map(hashDisk);
    }
    courier.close();
    await guest.store.use((store) => store.compact());
    await bench.stop();
    expect(await (await bench.start(config)).guests[0]?.store.use(hashPoints)).toEqual(expected);
    expect(readdirSync(join(guest.directory, "store/layers"))).toHaveLength(2 * (retained.length + 4));
  },
  180_000,
);
