import { afterEach, expect, test } from "@jest/globals";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { filesOf } from "../../../platform/net/pki.ts";
import { TlsCredentials } from "../../../platform/net/tls.ts";
import { Throttle } from "../../../platform/telemetry/throttle.ts";
import { encodeBlocks, HASH_BYTES } from "../../core/wire/vault-wire.ts";
import { VaultLink } from "../../courier/vault-link.ts";

const site = { service: "site", name: "here" } as const;
const hello = helloOf("web", 2 ** 41);
let bench: VaultBench;

afterEach(() => bench.remove());

test("the hashes of empty parts are sent as runs of zeros", async () => {
  bench = await VaultBench.create([site]);
  await bench.start({ sites: { here: {} } });
  const peer = await bench.connect("site", "here");
  await peer.ask(hello, "welcome");
  peer.say({ tag: "hashesWanted", disk: 0, firstGranule: 0, count: 4096 });
  expect((await peer.hear())?.tag).toBe("zeros");
  peer.close();

  const credentials = await TlsCredentials.open(filesOf(bench.pki, site));
  const vault = { host: "127.0.0.1", port: bench.port };
  const link = await VaultLink.connect({
    vault,
    credentials,
    throttle: new Throttle(),
    signal: new AbortController().signal,
  });
  credentials.close();
  await link.handshake(hello);
  await link.send(encodeBlocks(0, [{ offset: 2 ** 40, bytes: 512 }], Buffer.alloc(512, 1)));
  const hashes = await link.requestHashes(0, { first: 2 ** 24 - 4096, count: 3 * 4096 });
  link.close();
  const filled = [...hashes].flatMap((byte, at) => (byte === 0 ? [] : [Math.floor(at / HASH_BYTES)]));
  expect([...new Set(filled)]).toEqual([4096]);
});
