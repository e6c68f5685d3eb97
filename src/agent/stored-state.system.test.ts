/**
 * Quorum stores and run directories that 0.1.0 wrote. The stores come from its quorum service, and the run directories
 * from its agents with a real VM after a failover; only the paths of the VM's files were shortened.
 */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { startEtcd } from "../../test/fixtures/quorum/etcd-members.ts";
import { AgentHost, until } from "../../test/fixtures/replication/agent-host.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import type { FoundGuest } from "../replication/core/assignment.ts";
import type { QuorumRecord } from "../replication/core/quorum-record.ts";
import { takeStandbyPosition } from "../replication/engine/guest/standby-position-file.ts";
import { VerificationWatch, type VerificationWatchOptions } from "../replication/engine/session/verification-watch.ts";
import { EtcdStore } from "../replication/quorum/etcd-store.ts";
import { FileStore } from "../replication/quorum/file-store.ts";
import type { RecordStore } from "../replication/quorum/record-store.ts";
import { FaultRecorder } from "./fault-recorder.ts";

type Files = Readonly<Record<string, string>>;

const stored = JSON.parse(
  gunzipSync(readFileSync(new URL("../../test/fixtures/replication/state-0.1.0.json.gz", import.meta.url))).toString(),
) as {
  readonly records: readonly QuorumRecord[];
  readonly fileStore: Files;
  readonly etcd: readonly object[];
  readonly runDirectories: { readonly standby: Files; readonly shutDown: Files };
};

const TIMEOUT_MS = 60_000;
let host: AgentHost;

beforeEach(async () => {
  host = await AgentHost.open("host-b");
}, TIMEOUT_MS);

afterEach(() => host.close(), TIMEOUT_MS);

function unpack(files: Files, directory: string): string {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  return directory;
}

async function expectRecords(store: RecordStore): Promise<void> {
  expect.assertions(6);
  try {
    for (const record of stored.records) {
      const found = await store.read(record.guest);
      expect(found?.record).toEqual(record);
      const next = { ...record, version: record.version + 1 };
      expect((await store.compareAndSet(record.guest, found?.revision, next)).tag).toBe("stored");
    }
  } finally {
    await store.close();
  }
}

test("a file store has all records, and accepts changes", async () => {
  await expectRecords(await FileStore.open(unpack(stored.fileStore, join(host.directory, "quorum"))));
});

test(
  "an etcd store has all records, and accepts changes",
  async () => {
    const etcd = await startEtcd(1);
    try {
      for (const entry of stored.etcd) {
        await (await fetch(`${etcd.urls.join()}/v3/kv/put`, { method: "POST", body: JSON.stringify(entry) })).text();
      }
      await expectRecords(new EtcdStore({ urls: etcd.urls, attemptTimeoutMs: TIMEOUT_MS, timeoutMs: TIMEOUT_MS }));
    } finally {
      await etcd.close();
    }
  },
  TIMEOUT_MS,
);

test("a standby's run directory has its faults and the checkpoint that its QEMU holds", () => {
  const files = stored.runDirectories.standby;
  const runDirectory = unpack(files, host.runDirectory);
  const recorder = new FaultRecorder({ node: "host-a", runDirectory, onChanged: () => undefined, log: silentLog });
  expect({ version: 1, records: recorder.read("web") }).toEqual(JSON.parse(files["web/faults.json"] ?? ""));
  const qemu = JSON.parse(files["web/qemu.json"] ?? "") as FoundGuest;
  expect(takeStandbyPosition(join(runDirectory, "web"), qemu)).toEqual({ session: "2.71b42f51e205.1", epoch: 42 });
});

test(
  "a VM that was shut down stays off, with its assignment and its last verification",
  async () => {
    const runDirectory = join(unpack(stored.runDirectories.shutDown, host.runDirectory), "web");
    const provenance = { verificationNeed: "none" };
    const options = { runDirectory, stateDirectory: host.directory, guest: "web", node: "host-b", provenance };
    const { report } = new VerificationWatch(options as VerificationWatchOptions);
    expect(report?.last).toMatchObject({ epoch: 42, comparedBytes: 270_995_456, differingBytes: 0 });
    await host.start();
    const status = await until("the agent has read the run directory", async () => {
      const found = await host.guest("web");
      return found?.supervision === "starting" ? undefined : found;
    });
    expect(status).toMatchObject({ supervision: "ended", peerNode: "host-a", disks: ["disk0"], qemu: null });
  },
  TIMEOUT_MS,
);
