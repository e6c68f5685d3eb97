/**
 * Verification of a standby under load. It is identical to the primary, and external changes to its memory and disk are
 * detected exactly. Memory is repaired, and a disk stays as it is.
 */
import { expect, test } from "@jest/globals";
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import type { VerificationOutcome } from "../../src/replication/core/assignment.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import type { GuestView } from "../lab/cluster.ts";
import { nodeName } from "../lab/lab-certificates.ts";
import type { PairHost } from "../lab/placement.ts";
import { waitTimeoutMs, type Scenario, expectUnnoticed } from "./guest-scenario.ts";
import { type Pair, sharePair } from "./shared-pair.ts";
import { countShimCheckpoints, waitForShimCheckpoints } from "../lab/checkpoint-path.ts";

const withPair = sharePair({});

const PAGE_BYTES = 4096;
const GRANULE_BYTES = 64 * 1024;

test.each<{ readonly mode: AvailabilityMode; readonly hasMemory: boolean }>([
  { mode: "FaultTolerant", hasMemory: true },
  { mode: "HighAvailability", hasMemory: false },
])(
  "a standby of $mode is equal, and only its memory is repaired where it was changed",
  async ({ mode, hasMemory }) => {
    await withPair(
      (scenario) =>
        expectUnnoticed(scenario, async () => {
          const { standby } = scenario;
          const sinceMs = Date.now();
          const { specs } = scenario.guest;
          const equal = { differingBytes: 0, leftBytes: 0, unknownBytes: 0 };
          const first = await verify(scenario, `first-${mode}`);
          expect(first).toMatchObject(equal);
          expect(first.isLoadChecked ?? false).toBe(hasMemory);
          expect(first.comparedBytes).toBeGreaterThan((hasMemory ? 250 : 120) * 2 ** 20);

          if (hasMemory) {
            const pages = await findIdlePages(scenario, 3);
            const memory = await findMemory(scenario, standby);
            pages.forEach((page) => {
              changeByte(memory, page * PAGE_BYTES + 7);
            });
          }
          expect(await verify(scenario, `second-${mode}`)).toMatchObject({
            differingBytes: hasMemory ? 3 * PAGE_BYTES : 0,
            leftBytes: 0,
            unknownBytes: 0,
          });

          const { cluster, guest, primary } = scenario;
          const disk = present(specs[standby].disks[0], "a disk");
          changeByte(disk.path, 100 * 2 ** 20 + 5);
          expect(await verify(scenario, `damaged-${mode}`)).toMatchObject({
            differingBytes: GRANULE_BYTES,
            leftBytes: GRANULE_BYTES,
          });
          const names = [`${GRANULE_BYTES / 1024} KiB of disk ${disk.id} from byte ${100 * 2 ** 20}`];
          await cluster.waitForProblem(
            primary,
            guest.name,
            { type: "DisksHealthy", reason: "DisksDiffer", names },
            waitTimeoutMs,
          );
          expect(readFaults(scenario, sinceMs)).toEqual(hasMemory ? [`memory of ${nodeName(standby)} InService`] : []);

          // This restores the byte only if the verification has left it alone.
          changeByte(disk.path, 100 * 2 ** 20 + 5);
          expect(await verify(scenario, `third-${mode}`)).toMatchObject(equal);
          expect((await cluster.readGuest(guest.name)).report?.content?.isDisputed).toBeUndefined();
        }),
      { mode },
    );
  },
  waitTimeoutMs,
);

const countPauses = (view: GuestView | undefined): number => view?.report?.checkpoint.phases.pause?.count ?? 0;

async function verify({ cluster, guest }: Scenario, requestId: string): Promise<VerificationOutcome> {
  const isCheckpointed = cluster.modeOf(guest.name) === "FaultTolerant";
  if (isCheckpointed) {
    await waitForShimCheckpoints(cluster, guest.name, waitTimeoutMs);
  }
  const before = await cluster.readGuest(guest.name);
  cluster.reassign(guest.name, { checkpoint: {}, verify: requestId });
  const [view] = await cluster.waitFor(
    `the ${requestId} verification has ended`,
    ([now]) => [now?.report?.verification?.last?.asked, now?.report?.verification?.refusal?.asked].includes(requestId),
    waitTimeoutMs / 2,
  );
  if (isCheckpointed) {
    // The engine itself copies an epoch that repairs pages, or one that is unexpectedly large.
    const encodedCount = countShimCheckpoints(view?.report) - countShimCheckpoints(before.report);
    expect(encodedCount).toBeGreaterThan((countPauses(view) - countPauses(before)) / 2);
  }
  return present(view?.report?.verification?.last, "what it found");
}

/** The file behind the guest's memory on `host`. */
async function findMemory({ cluster, guest }: Scenario, host: PairHost): Promise<string> {
  const { qemu } = present((await cluster.readGuest(guest.name)).sides[host], "a side");
  const files = `/proc/${present(qemu, "a QEMU").pid}/fd`;
  const name = readdirSync(files).find((each) => readlinkSync(join(files, each)).includes("memory-backend-memfd"));
  return join(files, present(name, "memory of the guest"));
}

/** Finds non-empty pages that the guest does not write, so that replication does not repair them first. */
async function findIdlePages(scenario: Pair, count: number): Promise<readonly number[]> {
  const memory = await findMemory(scenario, scenario.primary);
  const first = readAll(memory);
  await sleep(3_000);
  const second = readAll(memory);
  const pages: number[] = [];
  for (let page = 0; pages.length < count; page += 1000) {
    const at = page * PAGE_BYTES;
    expect(at).toBeLessThan(first.length);
    const content = first.subarray(at, at + PAGE_BYTES);
    if (content.some((byte) => byte !== 0) && content.equals(second.subarray(at, at + PAGE_BYTES))) {
      pages.push(page);
    }
  }
  return pages;
}

function readAll(path: string): Buffer {
  const bytes = Buffer.alloc(128 * 2 ** 20);
  const file = openSync(path, "r");
  readSync(file, bytes, 0, bytes.length, 0);
  closeSync(file);
  return bytes;
}

function changeByte(path: string, offset: number): void {
  const file = openSync(path, "r+");
  const byte = Buffer.alloc(1);
  readSync(file, byte, 0, 1, offset);
  byte.writeUInt8(byte.readUInt8(0) ^ 1);
  writeSync(file, byte, 0, 1, offset);
  closeSync(file);
}

/** Reads the standby's faults as recorded by the primary's agent. */
function readFaults({ lab, guest, primary }: Pair, sinceMs: number): readonly string[] {
  const text = readFileSync(join(lab.runDirectory(primary), guest.name, "faults.json"), "utf8");
  const { records } = JSON.parse(text) as {
    readonly records: readonly {
      readonly node: string;
      readonly component: string;
      readonly code: string;
      readonly state: string;
      readonly lastAt: string;
    }[];
  };
  return records
    .filter(({ code, lastAt }) => code === "StandbyDiffers" && Date.parse(lastAt) >= sinceMs)
    .map(({ node, component, state }) => `${component} of ${node} ${state}`)
    .sort();
}
