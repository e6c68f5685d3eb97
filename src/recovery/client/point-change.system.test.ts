/**
 * A planned move to a cluster with a real vault: the volume is filled while the guest runs, then updated to its final point.
 */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf, type VaultPeer } from "../../../test/fixtures/recovery/vault-peer.ts";
import { filesOf } from "../../platform/net/pki.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader } from "./vault-reader.ts";
import { encodeBlocks, encodeZeros } from "../core/wire/vault-wire.ts";
import { updateToPoint } from "./point-change.ts";
import { fillFromPoint, type PointFillOptions } from "./point-fill.ts";

jest.setTimeout(120_000);

const MIB = 2 ** 20;
const bytes = 4 * MIB;
const operator = { service: "operator", name: "twinrun" } as const;

let bench: VaultBench;
let credentials: TlsCredentials;
beforeAll(async () => {
  bench = await VaultBench.create([operator, { service: "site", name: "hamburg" }]);
  await bench.start({ sites: { hamburg: {} }, operators: [operator.name] });
  credentials = await TlsCredentials.open(filesOf(bench.pki, operator));
});
afterAll(async () => {
  credentials.close();
  await bench.remove();
});

const connect = (): Promise<VaultReader> =>
  VaultReader.open({ target: { host: "127.0.0.1", port: bench.port }, credentials });
const fillOptionsOf = (point: number): PointFillOptions => ({
  path: join(bench.directory, "disk.img"),
  disk: { guest: "web", point, disk: 0, bytes },
  connect,
  onProgress: () => undefined,
  onError: () => undefined,
});

async function sendPoint(courier: VaultPeer, id: string, lastOf?: string): Promise<void> {
  courier.endPoint(id, lastOf === undefined ? {} : { lastOf });
  await courier.expect("pointKept");
}

test("what a guest wrote after its volume was filled follows when it has stopped", async () => {
  const disk = randomBytes(bytes);
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("web", bytes), "welcome");
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes }], disk));
  await sendPoint(courier, "first");
  await fillFromPoint(fillOptionsOf(1));

  const reader = await connect();
  const moving = reader.supersede({ guest: "web", by: "ann", reason: "repair", isPlanned: true });
  const { elsewhere } = await courier.expect("site");
  await courier.send(encodeBlocks(0, [{ offset: MIB, bytes: 512 }], Buffer.alloc(512, 7)));
  await courier.send(encodeZeros(0, [{ offset: 2 * MIB, bytes: MIB }]));
  disk.fill(7, MIB, MIB + 512).fill(0, 2 * MIB, 3 * MIB);
  await sendPoint(courier, "last", elsewhere?.at);
  expect(await moving).toBe(1);
  expect(await courier.expect("superseded")).toMatchObject({ isPlanned: true });
  expect(await reader.supersede({ guest: "web", by: "ann", reason: "repair", isPlanned: true })).toBe(1);
  reader.close();

  await updateToPoint(fillOptionsOf(2), 1);
  expect(readFileSync(fillOptionsOf(2).path).equals(disk)).toBe(true);
  // The changes since a merged point are unknown.
  await updateToPoint(fillOptionsOf(1), 99);
  await updateToPoint(fillOptionsOf(2), 99);
  expect(readFileSync(fillOptionsOf(2).path).equals(disk)).toBe(true);
});
