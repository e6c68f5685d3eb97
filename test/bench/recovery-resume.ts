/**
 * Resumption of transfers after a WAN failure: the initial copy, and catching up after a six-hour outage. Write log,
 * courier and vault are real. The VM is simulated, and issues six hours of writes without delay.
 *
 * The data is incompressible, and the link fails after each quarter of it, so a transfer that restarted would never finish.
 */
import { randomBytes } from "node:crypto";
import { mkdtemp, open, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { RecoverySource } from "../../src/replication/engine/journal/recovery-source.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import type { RecoverySpec } from "../../src/replication/core/journal/recovery-spec.ts";
import { SOURCE_SOCKET } from "../../src/replication/core/journal/source-port.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { issueShared } from "../fixtures/replication/agent-host.ts";
import { CourierChild } from "../fixtures/recovery/courier-child.ts";
import { buildRecoveryOrder } from "../fixtures/replication/guest-assignment.ts";
import { FakeWan } from "../fixtures/recovery/fake-wan.ts";
import { readFullPoint, VaultProcess } from "../fixtures/recovery/vault-process.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { BenchResult } from "./row.ts";

const writeBytes = 64 * 1024;
const blocksCount = 8192;
const diskBytes = blocksCount * writeBytes;
/** With one write a second that is 1.3 GiB, more than the log takes. */
const outageSeconds = 6 * 3600;
/** Data that was buffered when the link failed is sent twice. */
const ratioMax = 1.25;
const timeoutMs = 600_000;

type Setup = {
  readonly path: string;
  readonly source: RecoverySource;
  readonly courier: CourierChild;
  readonly wan: FakeWan;
  readonly vault: VaultProcess;
};

export async function measureRecoveryResume(): Promise<BenchResult[]> {
  const directory = await mkdtemp(join(tmpdir(), "twinrun-resume-"));
  const path = join(directory, "root.raw");
  await writeFile(path, "");
  await truncate(path, diskBytes);
  const vault = await VaultProcess.start(directory);
  const wan = await FakeWan.open(vault.port);
  wan.setSilent(true);
  const tls = await issueShared("here", "site");
  const order = buildRecoveryOrder({
    vault: { host: "127.0.0.1", port: wan.port },
    tls,
    directory,
    objectiveSeconds: 5,
  });
  const source = openSource(order, path);
  const courier = new CourierChild({ order, node: "a", sourceSocket: join(directory, SOURCE_SOCKET) });
  try {
    const setup = { path, source, courier, wan, vault };
    const random = new Random(1);
    const wholeDisk = Array.from({ length: blocksCount }, (_, block) => block);
    const halfOfDisk = Array.from({ length: outageSeconds }, () => random.below(blocksCount / 2));
    return [
      await measureTransfer(setup, "the first copy", wholeDisk),
      await measureTransfer(setup, "catching up after six hours", halfOfDisk),
    ];
  } finally {
    await courier.kill();
    await Promise.all([source.close(), wan.close(), vault.close()]);
    await rm(directory, { recursive: true });
  }
}

/** The recording of a guest that runs without a standby. */
function openSource(order: RecoverySpec, path: string): RecoverySource {
  const source = new RecoverySource({
    guest: "web",
    runDirectory: order.directory,
    log: silentLog,
    term: () => 1,
    sendToPeer: () => false,
    requestFreeze: () => false,
    group: { sendToAgent: () => undefined, delayAcknowledgements: () => undefined },
    onSenderRoleChanged: () => undefined,
  });
  source.configure(order);
  source.setSide({ as: "primary", session: undefined, maySend: true });
  const disks = [{ id: "root", bytes: diskBytes, path }];
  source.openDisks({ disks, writer: "1/1", writerBefore: null, settle: () => Promise.resolve() });
  return source;
}

/** Writes these blocks while the link is down, then counts the bytes transferred until the next point. */
async function measureTransfer(setup: Setup, what: string, blocks: readonly number[]): Promise<BenchResult> {
  const { path, source, courier, wan } = setup;
  wan.setSilent(true);
  const file = await open(path, "r+");
  for (const block of blocks) {
    const data = randomBytes(writeBytes);
    await file.write(data, 0, writeBytes, block * writeBytes);
    source.writeDisk(0, block * writeBytes, data);
  }
  await file.close();
  const changedBytes = new Set(blocks).size * writeBytes;
  const [fromMs, bytesBefore] = [Date.now(), wan.transferredBytes];
  wan.setSilent(false);
  let connectionsCount = 0;
  while (courier.report?.points.some(({ at }) => Date.parse(at) >= fromMs) !== true) {
    assert(Date.now() < fromMs + timeoutMs, `${what} does not end`);
    if (!wan.willBreak) {
      wan.breakAfter("toVault", changedBytes / 4);
      connectionsCount += 1;
    }
    await sleep(20);
  }
  const detail = { lineBytes: wan.transferredBytes - bytesBefore, changedBytes, breaksCount: connectionsCount - 1 };
  await assertNewestIsDisk(setup);
  const ratio = round(detail.lineBytes / changedBytes);
  const name = `recovery points: bytes over a line that keeps breaking for each changed byte, ${what}`;
  return {
    row: { name, unit: "×", p50: ratio, target: `≤ ${ratioMax}`, met: ratio <= ratioMax, detail },
    samples: detail,
  };
}

async function assertNewestIsDisk({ vault, path }: Setup): Promise<void> {
  const [content] = await vault.read(async (reader) => {
    const guest = present((await reader.listGuests(null))[0], "the guest");
    return readFullPoint(reader, guest, present(guest.points[0], "a point").number);
  });
  assert(content?.equals(await readFile(path)) === true, "the newest point differs from the disk");
}
