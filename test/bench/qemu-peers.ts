/** What stock QEMU does between the same hosts, over TLS with the engines' cipher: a synchronous disk mirror, and a migration. */
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { listGuestArguments, qemuBinary } from "../lab/guests.ts";
import { addressOf, type Lab } from "../lab/hosts.ts";
import type { PairHost, PlacedGuest } from "../lab/placement.ts";
import { encodeWaitingMonitor } from "../fixtures/qemu-monitor.ts";

export const PEER_NAME = "peer";
const PORT = 7900;
const START_MS = 30_000;
const peerHost = addressOf("b", "replication1");

export type StockQemu = { readonly qemu: ChildProcess; readonly monitor: QmpClient };

function encodeCredentials(lab: Lab, endpoint: "client" | "server"): string {
  const directory = lab.diskDirectory("q");
  const priority = "NORMAL:-CIPHER-ALL:+AES-128-GCM";
  writeFileSync(join(directory, "keys.psk"), `qemu:${key}\n`);
  return `tls-creds-psk,id=tls,endpoint=${endpoint},dir=${directory},priority=${priority}`;
}

const key = randomBytes(32).toString("hex");

/** For commands and arguments that Twinrun does not use. */
const execute = ({ monitor }: StockQemu, command: string, args: object): Promise<unknown> =>
  monitor.execute(command as "stop", args as Record<string, never>);

export async function startStockQemu(
  lab: Lab,
  guest: PlacedGuest,
  host: PairHost,
  environment: Readonly<Record<string, string>> = {},
): Promise<StockQemu> {
  const path = join(lab.runDirectory(host), `${guest.name}.qmp`);
  const command = [
    ...[qemuBinary, ...listGuestArguments(guest.specs[host]), "-qmp", encodeWaitingMonitor(path)],
    ...["-object", encodeCredentials(lab, host === "a" ? "client" : "server")],
    ...(host === "a" ? [] : ["-incoming", "defer"]),
  ];
  const qemu = lab.spawn(host, command, { stdio: ["ignore", "ignore", "inherit"], environment });
  return { qemu, monitor: await connectWithRetry(path, { withinMs: START_MS }) };
}

export async function stopStockQemu({ qemu, monitor }: StockQemu): Promise<void> {
  const ended = once(qemu, "exit");
  monitor.close();
  qemu.kill("SIGKILL");
  await ended;
}

/** Mirrors the second disk of a guest on host A to qemu-nbd on host B. Each write waits for it, but no flush reaches it. */
export async function startMirror(lab: Lab, guest: PlacedGuest, source: StockQemu): Promise<void> {
  const { path } = present(guest.specs.b.disks[1], "a disk");
  const tls = ["--object", encodeCredentials(lab, "server"), "--tls-creds", "tls"];
  await lab.execute("b", [
    ...["sh", "-c", 'exec "$@" >/dev/null 2>&1', "-"],
    ...["qemu-nbd", "--fork", "--persistent", ...tls, "-f", "raw", "-b", peerHost, "-p", String(PORT), path],
  ]);
  const server = { type: "inet", host: peerHost, port: String(PORT) };
  await execute(source, "blockdev-add", { "node-name": "target", driver: "nbd", server, "tls-creds": "tls" });
  const job = { "job-id": "mirror", device: "disk1", target: "target", sync: "none", "copy-mode": "write-blocking" };
  await execute(source, "blockdev-mirror", job);
}

/** Migrates a guest from host A to host B, and returns the rate in MiB/s. */
export async function measureMigrationRate(source: StockQemu, target: StockQemu): Promise<number> {
  const uri = `tcp:${peerHost}:${PORT}`;
  await execute(target, "migrate-set-parameters", { "tls-creds": "tls" });
  await execute(target, "migrate-incoming", { uri });
  await execute(source, "migrate-set-parameters", { "tls-creds": "tls", "max-bandwidth": 2 ** 40 });
  await execute(source, "migrate", { uri });
  for (;;) {
    await sleep(100);
    const progress = (await execute(source, "query-migrate", {})) as Progress;
    assert(progress.status !== "failed", `the migration has failed: ${JSON.stringify(progress)}`);
    if (progress.status === "completed") {
      return progress.ram.transferred / 2 ** 20 / (progress["total-time"] / 1000);
    }
  }
}

type Progress = { readonly status: string; readonly "total-time": number; readonly ram: { transferred: number } };
