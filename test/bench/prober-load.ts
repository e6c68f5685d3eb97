/**
 * `node prober-load.ts WARM_MS MEASURE_MS`, in a network namespace of its own that has the addresses of the fake VMs: runs one
 * real prober for each protocol, polls them as the operator does, and prints what they cost as JSON.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseProbeResults, PROBER_PORT } from "../../src/monitoring/api/prober-protocol.ts";
import { ROUND_MS } from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { ensureCaDirectory, issueCertificate } from "../../src/platform/net/pki.ts";
import { KeepAliveClient } from "../../src/monitoring/operator/prober-client.ts";
import { TlsCredentials } from "../../src/platform/net/tls.ts";
import { encodePostgresMessage } from "../../src/monitoring/prober/postgres-messages.ts";
import {
  createScriptedServer,
  listenAsGuest,
  fakePostgresResponse,
  POSTGRES_READY,
} from "../fixtures/monitoring/fake-services.ts";
import { MONITORED_COUNT, type ProberCost } from "./monitoring-cost.ts";
import { readMebibytes, readThreadsMs } from "./cpu-time.ts";

const page = `HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 1024\r\n\r\n${"x".repeat(1024)}`;
const rows = ["T", "D", "C"].map((type) => encodePostgresMessage(type, Buffer.alloc(16)));
const result = Buffer.concat([...rows, POSTGRES_READY]);
const protocols = [
  { name: "http", probe: { http: {} }, answer: () => page },
  { name: "tcp", probe: { tcp: { send: "ping", expect: "pong" } }, answer: () => "pong\n" },
  {
    name: "postgres",
    probe: { postgres: { credentialsSecretRef: { name: "probe" } } },
    answer: (turn: number) => fakePostgresResponse(turn, result),
  },
];

const [warmMs = 0, measureMs = 0] = process.argv.slice(2).map(Number);
const directory = mkdtempSync(join(tmpdir(), "twinrun-prober-bench-"));
const children: ChildProcess[] = [];

/** Real VMs respond at different times, and each response wakes the prober. Simultaneous responses would be cheaper. */
function respondLater(socket: Socket, respond: Buffer | string): void {
  setTimeout(() => socket.write(respond), 2 + Math.random() * 48);
}

async function startProber(port: number, name: string): Promise<number> {
  const { certPath, keyPath, caPath } = await issueCertificate(directory, { identity: { service: "prober", name } });
  const flags = ["--listen", `127.0.0.1:${port}`, "--cert", certPath, "--key", keyPath, "--ca", caPath];
  const program = join(import.meta.dirname, "../../src/main/prober.ts");
  // Node gets the flag that it has in the pod of a prober.
  const child = spawn(process.execPath, ["--max-semi-space-size=1", program, ...flags, "--credentials", directory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  children.push(child);
  await once(child.stdout, "data", { signal: AbortSignal.timeout(120_000) });
  return present(child.pid, "the prober's process");
}

async function measure(
  protocol: (typeof protocols)[number],
  port: number,
  credentials: TlsCredentials,
): Promise<ProberCost> {
  const responder = createScriptedServer((socket, _request, turn) => {
    respondLater(socket, protocol.answer(turn));
  });
  const service = await listenAsGuest(responder, "0.0.0.0");
  const pid = await startProber(port, protocol.name);
  const probe = { name: "probe", port: service.port, ...protocol.probe };
  const targets = Array.from({ length: MONITORED_COUNT }, (_, at) => ({
    id: `guest-${at}`,
    address: `10.99.0.${at + 1}`,
    probe,
  }));
  const request = { targets, paths: ["10.99.0.101", "10.99.0.102"] };
  const endpoint = { host: "127.0.0.1", port };
  const client = new KeepAliveClient({ endpoint, credentials, expected: { service: "prober" }, timeoutMs: 30_000 });
  const pollFor = async (durationMs: number): Promise<number> => {
    let samplesCount = 0;
    for (let waitedMs = 0; waitedMs < durationMs; waitedMs += ROUND_MS) {
      await sleep(ROUND_MS);
      const results = parseProbeResults(await client.post("/round", request), "the prober's answer");
      const samples = results.targets.flatMap((target) => target.samples);
      const failure = samples.find((sample) => sample.failure !== undefined)?.failure;
      assert(failure === undefined, `a probe has failed: ${failure?.message}`);
      samplesCount += samples.length;
    }
    return samplesCount;
  };
  await client.post("/round", request);
  await pollFor(warmMs);
  const [fromMs, usedMs] = [performance.now(), readThreadsMs(pid)];
  const samplesCount = await pollFor(measureMs);
  const elapsedMs = performance.now() - fromMs;
  assert(samplesCount > (0.8 * MONITORED_COUNT * elapsedMs) / 1000, `only ${samplesCount} requests were made`);
  return {
    protocol: protocol.name,
    percent: (100 * (readThreadsMs(pid) - usedMs)) / elapsedMs,
    residentMebibytes: readMebibytes(pid, "VmRSS"),
    anonymousMebibytes: readMebibytes(pid, "RssAnon"),
    samplesCount,
  };
}

try {
  assert(
    !execFileSync("ip", ["link"], { encoding: "utf8" }).includes("UP"),
    "this needs a network namespace of its own",
  );
  execFileSync("ip", ["-batch", "-"], { input: "link set lo up\naddress add 10.99.0.1/24 dev lo\n" });
  mkdirSync(join(directory, "probe"));
  writeFileSync(join(directory, "probe/username"), "probe");
  writeFileSync(join(directory, "probe/password"), "unused");
  await ensureCaDirectory(directory);
  const operator = await issueCertificate(directory, { identity: { service: "operator", name: "bench" } });
  const credentials = await TlsCredentials.open(operator);
  const costs = await Promise.all(
    protocols.map((protocol, at) => measure(protocol, PROBER_PORT + 10 + at, credentials)),
  );
  process.stdout.write(JSON.stringify(costs));
} finally {
  children.forEach((child) => child.kill());
  rmSync(directory, { recursive: true });
}
process.exit(0);
