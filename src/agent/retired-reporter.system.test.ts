import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { RetiredReport } from "../api/retired-volumes.ts";
import { encodeNotes, NOTES_ANNOTATION } from "../cluster/core/objects/guest-notes.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { GenerationStore } from "../replication/engine/disks/generation-store.ts";
import { RecordFiles } from "../replication/engine/volumes/record-files.ts";
import { volumeSetOf } from "../replication/engine/volumes/record-reader.ts";
import type { PairReporterOptions } from "./pair-reporter.ts";
import { type RetiredPair, RetiredReporter } from "./retired-reporter.ts";

const generation = {
  term: 1,
  isOwner: false,
  recordVersion: 3,
  termStartVersion: 1,
  syncedVersion: 3,
  overrideTerm: 0,
};
const report: RetiredReport = { node: "b", replica: "web-old", vmi: "run-1", generation };
const applyStatus = jest.fn<PairReporterOptions["applyStatus"]>();
let stateDirectory = "";

beforeEach(() => {
  stateDirectory = mkdtempSync(join(tmpdir(), "twinrun-retired-"));
  applyStatus.mockReset();
});
afterEach(() => rmSync(stateDirectory, { recursive: true }));

async function storeGeneration(instance: string): Promise<void> {
  const store = new GenerationStore({ guest: "web", node: "b", disks: [], stateDirectory }, silentLog);
  await store.load();
  store.volumeSet = volumeSetOf({ qemu: { tag: "pod", namespace: "shop", instance }, disks: [] });
  do {
    await store.store(generation);
  } while (!store.isDurable && store.problem === undefined);
}

function buildPair(vmi: string | undefined, retiredReport?: RetiredReport): RetiredPair {
  const volume = { claim: "system-old", namespace: "shop", uid: "1", disk: "system", node: "b", replica: "web-old" };
  const retired =
    vmi === undefined ? [] : [{ ...volume, reason: "Diverged" as const, review: { basis: generation, vmi } }];
  const annotations = { [NOTES_ANNOTATION]: encodeNotes({ first: "a", origin: "a", machine: {}, retired }, undefined) };
  return { metadata: { namespace: "twinrun", name: "web", annotations }, spec: { guest: "web" }, retiredReport };
}

/** Returns what is written for these versions of a pair. */
async function listWrites(...versions: readonly RetiredPair[]): Promise<readonly unknown[]> {
  let pairs: readonly RetiredPair[] = [];
  const reporter = new RetiredReporter({
    node: "b",
    stateDirectory,
    listPairs: () => pairs,
    applyStatus,
    log: silentLog,
  });
  for (const pair of versions) {
    pairs = [pair];
    await reporter.update();
  }
  return applyStatus.mock.calls.map(([{ status }]) => status.retired);
}

test("reports the stored generation once for each run of the VM, and then withdraws it", async () => {
  await storeGeneration("web-old");
  const versions = [
    buildPair("run-1"),
    buildPair("run-1", report),
    buildPair("run-2", report),
    buildPair(undefined, report),
    buildPair(undefined),
  ];
  expect(await listWrites(...versions)).toEqual([[report], [{ ...report, vmi: "run-2" }], []]);
});

test("reports nothing on a node that was reinstalled, or has had another replica since", async () => {
  expect(await listWrites(buildPair("run-1"))).toEqual([]);
  await storeGeneration("web-new");
  expect(await listWrites(buildPair("run-1"), buildPair("run-1", report))).toEqual([]);
});

test("reports the last serial of the replica's primary", async () => {
  await storeGeneration("web-old");
  const serial = { lineage: "1/0/a", serial: 7 };
  const provenance = { proof: "Compared", boot: "1", sharedSerial: 0, primary: serial } as const;
  const volumeSet = volumeSetOf({ qemu: { tag: "pod", namespace: "shop", instance: "web-old" }, disks: [] });
  const files = new RecordFiles({ guest: "web", node: "b", stateDirectory }, volumeSet);
  await files.write({ version: 1, guest: "web", node: "b", serial: 1, state: "Consistent", provenance }, []);
  expect(await listWrites(buildPair("run-1"))).toEqual([[{ ...report, serial }]]);
});

test("repeats a write that has failed", async () => {
  await storeGeneration("web-old");
  applyStatus.mockRejectedValueOnce(new Error("unavailable"));
  expect(await listWrites(buildPair("run-1"), buildPair("run-1"))).toEqual([[report], [report]]);
});
