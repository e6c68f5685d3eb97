/** Volumes are filled from a vault in memory, over real TLS. */
import { randomBytes } from "node:crypto";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import { ScriptedVault, type VaultScript } from "../../../test/fixtures/recovery/scripted-vault.ts";
import { issueCertificate } from "../../platform/net/pki.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader } from "./vault-reader.ts";
import { encodeVaultMessage, encodeZeros } from "../core/wire/vault-wire.ts";
import { fillFromPoint, type PointFillOptions } from "./point-fill.ts";

const MIB = 2 ** 20;
const bytes = 5 * MIB + 512;
const disk = Buffer.alloc(bytes);
randomBytes(MIB).copy(disk, 512);
randomBytes(MIB).copy(disk, bytes - MIB);

let directory: string;
let path: string;
let vault: ScriptedVault;
let credentials: TlsCredentials;
const script: { -readonly [Key in keyof VaultScript]: VaultScript[Key] } = { guests: [], disks: [disk] };

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-fill-"));
  path = join(directory, "disk.img");
  delete script.respond;
  vault = await ScriptedVault.start(join(directory, "pki"), script);
  const identity = { service: "operator", name: "twinrun" } as const;
  credentials = await TlsCredentials.open(await issueCertificate(join(directory, "pki"), { identity }));
});

afterEach(async () => {
  credentials.close();
  await vault.stop();
  rmSync(directory, { recursive: true, force: true });
});

const errors: string[] = [];

function fill(change: Partial<PointFillOptions> = {}): Promise<void> {
  errors.length = 0;
  return fillFromPoint({
    path,
    disk: { guest: "1", point: 7, disk: 0, bytes },
    connect: () =>
      VaultReader.open({ target: { host: "127.0.0.1", port: vault.port }, credentials, idleTimeoutMs: 2_000 }),
    onProgress: () => undefined,
    onError: ({ message }) => errors.push(message),
    partBytes: MIB,
    retryDelayMs: 1,
    ...change,
  });
}

const listOffsets = (): readonly number[] =>
  vault.requests.flatMap(({ request }) => (request.tag === "readWanted" ? [request.offset / MIB] : []));

test("the file matches the disk, stays sparse, and no temporary files remain", async () => {
  const progress: number[] = [];
  await fill({ onProgress: (filledBytes) => progress.push(filledBytes) });
  expect(readFileSync(path).equals(disk)).toBe(true);
  expect(statSync(path).blocks * 512).toBeLessThan(3 * MIB);
  expect(readdirSync(directory).sort()).toEqual(["disk.img", "pki"]);
  expect(progress).toEqual([0, 1, 2, 3, 4, 5].map((count) => count * MIB).concat(bytes));
  expect(vault.requests[0]?.from).toBe("twinrun://operator/twinrun");
  const requests = vault.requests.length;
  await fill();
  expect(vault.requests.length).toBe(requests);
});

test("a part is requested again if the vault disconnects, stalls or sends too little", async () => {
  const faults = [
    undefined,
    [],
    [encodeZeros(0, [{ offset: 2 * MIB, bytes: 512 }]), encodeVaultMessage({ tag: "readEnd" })],
  ];
  script.respond = (request, usual) =>
    request.tag === "readWanted" && request.offset === 2 * MIB && faults.length > 0 ? faults.shift() : usual;
  await fill();
  expect(listOffsets()).toEqual([0, 1, 2, 2, 2, 2, 3, 4, 5]);
  expect(errors).toEqual([textWith(), textWith("2 s"), textWith("512", "1048576")]);
  expect(readFileSync(path).equals(disk)).toBe(true);
});

test("a restarted process resumes at the saved position", async () => {
  const stop = new Error("killed");
  script.respond = (request, usual) => (request.tag === "readWanted" && request.offset === 3 * MIB ? undefined : usual);
  const dies = (): never => {
    throw stop;
  };
  await expect(fill({ onError: dies })).rejects.toBe(stop);
  expect(existsSync(path)).toBe(false);
  delete script.respond;
  vault.requests.length = 0;
  await fill();
  expect(listOffsets()).toEqual([3, 4, 5]);
  expect(readFileSync(path).equals(disk)).toBe(true);
});

test("a partial file of another point is not reused", async () => {
  writeFileSync(`${path}.part`, Buffer.alloc(bytes, 1));
  writeFileSync(`${path}.position`, JSON.stringify({ guest: "1", point: 6, disk: 0, bytes, filledBytes: 4 * MIB }));
  await fill();
  expect(readFileSync(path).equals(disk)).toBe(true);
});

test("a saved position whose file is gone is not applied to a new file", async () => {
  writeFileSync(`${path}.position`, JSON.stringify({ guest: "1", point: 7, disk: 0, bytes, filledBytes: 4 * MIB }));
  const stop = new Error("killed");
  const dies = (): never => {
    throw stop;
  };
  script.respond = () => undefined;
  await expect(fill({ onError: dies })).rejects.toBe(stop);
  delete script.respond;
  await fill();
  expect(readFileSync(path).equals(disk)).toBe(true);
});

test("a permanent error is reported immediately", async () => {
  await expect(fill({ disk: { guest: "1", point: 7, disk: 3, bytes } })).rejects.toThrow(failureWith("NotFound", "3"));
  await expect(fill({ disk: { guest: "1", point: 7, disk: 0, bytes: 2 ** 52 } })).rejects.toThrow(
    failureWith("VolumeTooSmall", String(2 ** 52), varying(/\d+/g)),
  );
  expect(errors).toEqual([]);
});

test("fails with the last error if the vault stays unreachable", async () => {
  await vault.stop();
  await expect(fill()).rejects.toThrow(failureWith("VaultGone", "10"));
});
