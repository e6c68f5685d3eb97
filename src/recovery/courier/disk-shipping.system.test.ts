import { mkdtempSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { VaultDecoder } from "../core/wire/vault-decoder.ts";
import { HASH_BYTES, type VaultFrame } from "../core/wire/vault-wire.ts";
import { CourierFailure } from "./courier-failure.ts";
import { type DiskShipping, shipDisk } from "./disk-shipping.ts";
import { MARK_GRANULE_BYTES, type MarkedRun } from "./marked-runs.ts";
import { PointStream } from "./point-stream.ts";

const GIB = 1024 ** 3;
const bytes = 64 * GIB;
const all: MarkedRun = { first: 0, count: bytes / MARK_GRANULE_BYTES };

let directory: string;
let path: string;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-disk-"));
  path = join(directory, "disk");
  const file = await open(path, "w");
  await file.truncate(bytes);
  await file.write(Buffer.alloc(8192, "data"), 0, 8192, 40 * GIB + 4096);
  await file.close();
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

async function ship(difference: Partial<DiskShipping>): Promise<{ frames: readonly VaultFrame[]; doneBytes: number }> {
  const frames: VaultFrame[] = [];
  const decoder = new VaultDecoder("courier");
  let doneBytes = 0;
  const stream = new PointStream({
    send: async (parts) => {
      frames.push(...parts.flatMap((part) => decoder.push(part)));
    },
  });
  await shipDisk({
    disk: 0,
    source: { id: "root", bytes, path },
    runs: [all],
    stream,
    requestHashes: undefined,
    onDone: (done) => (doneBytes += done),
    ...difference,
  });
  return { frames, doneBytes };
}

const data = { tag: "blocks", disk: 0, runs: [{ offset: 40 * GIB + 4096, bytes: 8192 }] };

test("a hole is sent as zeros and not read, however large it is", async () => {
  const { frames, doneBytes } = await ship({});
  expect(doneBytes).toBe(bytes);
  expect(frames).toContainEqual(expect.objectContaining(data));
  const zeros = frames.flatMap((frame) => (frame.tag === "zeros" ? frame.runs : []));
  expect(zeros.reduce((sum, run) => sum + run.bytes, 0)).toBe(bytes - 8192);
});

test("only differences are sent: data to an empty vault, and also zeros to one that has data", async () => {
  const requests: MarkedRun[] = [];
  const respond = (byte: number) => async (run: MarkedRun) => {
    requests.push(run);
    return new Uint8Array(run.count * HASH_BYTES).fill(byte);
  };
  const empty = await ship({ requestHashes: respond(0) });
  expect(empty.frames.filter(({ tag }) => tag === "blocks")).toEqual([expect.objectContaining(data)]);
  expect(requests.reduce((sum, { count }) => sum + count, 0)).toBe(all.count);
  const zeros = empty.frames.flatMap((frame) => (frame.tag === "zeros" ? frame.runs : []));
  expect(zeros.reduce((sum, run) => sum + run.bytes, 0)).toBeLessThan(MARK_GRANULE_BYTES);
  const full = await ship({ runs: [{ first: 5, count: 2 }], requestHashes: respond(1) });
  expect(full.frames).toEqual([
    { tag: "zeros", disk: 0, runs: [{ offset: 5 * MARK_GRANULE_BYTES, bytes: 2 * MARK_GRANULE_BYTES }] },
  ]);
});

test("a disk that cannot be read is named, with the remedy", async () => {
  const shipped = ship({ source: { id: "root", bytes, path: `${path}.gone` } });
  await expect(shipped).rejects.toThrow(CourierFailure);
  await expect(shipped).rejects.toThrow(failureWith("DiskReadFailed", "root", "ENOENT"));
});
