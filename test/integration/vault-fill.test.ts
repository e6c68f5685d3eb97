/** The volume-filling pod's process against a real vault: the volume gets exactly the data that a courier sent. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { copyFileSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { filesOf } from "../../src/platform/net/pki.ts";
import { TlsCredentials } from "../../src/platform/net/tls.ts";
import { VaultReader } from "../../src/recovery/client/vault-reader.ts";
import { encodeBlocks, encodeZeros } from "../../src/recovery/core/wire/vault-wire.ts";
import { VaultBench } from "../fixtures/recovery/vault-bench.ts";
import { helloOf } from "../fixtures/recovery/vault-peer.ts";

const run = promisify(execFile);
const program = resolve(import.meta.dirname, "../../src/main/volume.ts");
const MIB = 2 ** 20;
const diskBytes = 96 * MIB;
const operator = { service: "operator", name: "twinrun" } as const;

let bench: VaultBench;
/** The disk's content at each point. */
const disks: Buffer[] = [];

beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }, operator]);
  await bench.start({ sites: { hamburg: {} }, operators: ["twinrun"] });
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("web", diskBytes), "welcome");
  const disk = Buffer.alloc(diskBytes);
  for (const [point, offset] of [0, 70 * MIB].entries()) {
    const data = randomBytes(MIB);
    data.copy(disk, offset);
    await courier.send(encodeBlocks(0, [{ offset, bytes: MIB }], data));
    if (point > 0) {
      disk.fill(0, 4096, 8192);
      await courier.send(encodeZeros(0, [{ offset: 4096, bytes: 4096 }]));
    }
    disks.push(Buffer.from(disk));
    courier.endPoint(`p${point}`);
    await courier.expect("pointKept");
  }
  courier.close();
  const tls = join(bench.directory, "tls");
  mkdirSync(tls);
  const { certPath, keyPath, caPath } = filesOf(bench.pki, operator);
  copyFileSync(certPath, join(tls, "tls.crt"));
  copyFileSync(keyPath, join(tls, "tls.key"));
  copyFileSync(caPath, join(tls, "ca.crt"));
});

afterAll(() => bench.remove());

const fill = (path: string, point: number): ReturnType<typeof run> =>
  run(process.execPath, [
    ...["--disable-warning=ExperimentalWarning", program, "fill", path],
    ...["--vault-host", "127.0.0.1", "--vault-port", String(bench.port), "--tls", join(bench.directory, "tls")],
    ...["--guest", "web", "--point", String(point), "--disk", "0", "--bytes", String(diskBytes)],
  ]);

test("each point matches the disk at that time, including holes, and progress is logged", async () => {
  for (const [index, disk] of disks.entries()) {
    const path = join(bench.directory, `disk-${index}.img`);
    const { stdout } = await fill(path, index + 1);
    expect(readFileSync(path).equals(disk)).toBe(true);
    expect(statSync(path).blocks * 512).toBeLessThan(8 * MIB);
    const lines = String(stdout).trim().split("\n");
    expect(lines).toEqual([0, 64 * MIB, diskBytes].map((filledBytes) => JSON.stringify({ filledBytes })));
  }
});

test("a point that the vault does not have ends the program with one line that names it", async () => {
  await expect(fill(join(bench.directory, "none.img"), 9)).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^.*\b9\b.*\n$/),
  });
});

test("the operator discovers the guest with its points, and starts it here", async () => {
  const credentials = await TlsCredentials.open(filesOf(bench.pki, operator));
  const reader = await VaultReader.open({ target: { host: "127.0.0.1", port: bench.port }, credentials });
  const [guest] = await reader.listGuests("shop/web");
  expect(guest).toMatchObject({ site: "hamburg", guest: { uid: "web" }, points: [{ number: 2 }, { number: 1 }] });
  expect(await reader.supersede({ guest: "web", by: "ann", reason: "fire" })).toBe(1);
  reader.close();
  credentials.close();
  const source = await bench.connect("site", "hamburg");
  const superseded = await source.ask(helloOf("web", diskBytes), "superseded");
  expect(superseded).toMatchObject({ generation: 1, reason: "fire" });
  source.close();
});
