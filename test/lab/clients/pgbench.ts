/**
 * pgbench runner for the client host. Verifies that no transaction was lost or executed twice.
 *
 * Every transaction inserts one row into pgbench_history and adds the same amount to an account, a teller and a branch. So after
 * a run the history has exactly as many new rows as pgbench counted transactions, and the four sums are equal.
 */
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Lab } from "../hosts.ts";
import { round, summarizeLatencies, type LatencyStats } from "./latency-stats.ts";

export type PgbenchOptions = {
  readonly host: string;
  readonly clientsCount: number;
  readonly durationSeconds: number;
  /** Target transactions per second, using prepared statements. Default: unlimited. */
  readonly rate?: number | undefined;
  /** Custom transaction script, which must add one row to pgbench_history. */
  readonly scriptPath?: string | undefined;
  readonly onProgress?: (progress: PgbenchProgress) => void;
};

export type PgbenchProgress = { readonly elapsedSeconds: number; readonly tps: number; readonly latencyMs: number };

export type PgbenchResult = {
  readonly clientsCount: number;
  readonly transactionsCount: number;
  readonly failedCount: number;
  readonly tps: number;
  readonly latency: LatencyStats;
  readonly samplesMs: readonly number[];
  /** Committed transactions missing from the database; negative if there are extra ones. */
  readonly lostCount: number;
  /** True if the sums of accounts, tellers, branches and history match. */
  readonly sumsAgree: boolean;
};

/** Timeout of one readiness query. */
const readinessTimeoutSeconds = 60;
/** A new connection to a protected guest took 26 s where two labs shared two cores; only one that hangs takes this long. */
const queryTimeoutSeconds = 300;

const connection = (host: string): string[] => ["-h", host, "-U", "lab"];

export async function runPgbench(lab: Pick<Lab, "spawn" | "execute">, options: PgbenchOptions): Promise<PgbenchResult> {
  const { host, clientsCount, durationSeconds, rate, scriptPath } = options;
  await waitForPostgres(lab, host, 120_000);
  const before = await countHistory(lab, host);
  const logs = mkdtempSync(join(tmpdir(), "twinrun-pgbench-"));
  try {
    const output = await runToEnd(lab, options, [
      ...["pgbench", ...connection(host), "--no-vacuum", "--client", String(clientsCount)],
      ...(rate === undefined ? [] : ["--rate", String(rate), "--protocol", "prepared"]),
      ...(scriptPath === undefined ? [] : ["--file", scriptPath]),
      ...["--time", String(durationSeconds), "--progress", "1", "--log", `--log-prefix=${join(logs, "log")}`, "lab"],
    ]);
    const transactionsCount = parseNumber(output, /transactions actually processed: (\d+)/);
    const after = await countHistory(lab, host);
    const samplesMs = readSamples(logs);
    return {
      clientsCount,
      transactionsCount,
      failedCount: parseNumber(output, /failed transactions: (\d+)/),
      // pgbench omits tps if no transaction completed.
      tps: transactionsCount === 0 ? 0 : round(parseNumber(output, /tps = ([0-9.]+) \(without initial/)),
      latency: summarizeLatencies(samplesMs),
      samplesMs,
      lostCount: before + transactionsCount - after,
      sumsAgree: await haveEqualSums(lab, host),
    };
  } finally {
    rmSync(logs, { recursive: true, force: true });
  }
}

/** Waits until the server answers queries. */
export async function waitForPostgres(
  lab: Pick<Lab, "spawn" | "execute">,
  host: string,
  timeoutMs: number,
): Promise<void> {
  const deadlineMs = Date.now() + timeoutMs;
  for (;;) {
    try {
      await query(lab, host, "select 1", readinessTimeoutSeconds);
      return;
    } catch (cause) {
      if (Date.now() > deadlineMs) {
        throw new Error(`PostgreSQL on ${host} does not answer within ${timeoutMs} ms`, { cause });
      }
      await new Promise((resolve) => setTimeout(resolve, 300));
    }
  }
}

async function countHistory(lab: Pick<Lab, "spawn" | "execute">, host: string): Promise<number> {
  return Number(await query(lab, host, "select count(*) from pgbench_history"));
}

async function haveEqualSums(lab: Pick<Lab, "spawn" | "execute">, host: string): Promise<boolean> {
  const sums = await query(
    lab,
    host,
    "select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers), " +
      "(select sum(bbalance) from pgbench_branches), (select coalesce(sum(delta), 0) from pgbench_history)",
  );
  return new Set(sums.split("|")).size === 1;
}

async function query(
  lab: Pick<Lab, "spawn" | "execute">,
  host: string,
  sql: string,
  timeoutSeconds = queryTimeoutSeconds,
): Promise<string> {
  const command = ["psql", ...connection(host), "-d", "lab", "--no-align", "--tuples-only", "--command", sql];
  return (await lab.execute("c", ["timeout", String(timeoutSeconds), ...command])).trim();
}

function runToEnd(
  lab: Pick<Lab, "spawn" | "execute">,
  { onProgress }: PgbenchOptions,
  command: readonly string[],
): Promise<string> {
  const child = lab.spawn("c", command);
  let output = "";
  let stderr = "";
  child.stdout?.setEncoding("utf8").on("data", (text: string) => (output += text));
  child.stderr?.setEncoding("utf8").on("data", (text: string) => {
    stderr += text;
    const line = /progress: ([0-9.]+) s, ([0-9.]+) tps, lat ([0-9.]+) ms/.exec(text);
    if (line !== null) {
      onProgress?.({ elapsedSeconds: Number(line[1]), tps: Number(line[2]), latencyMs: Number(line[3]) });
    }
  });
  return new Promise((resolve, reject) => {
    child.on("error", reject).on("close", (status, signal) => {
      if (status === 0) {
        resolve(output);
      } else {
        reject(new Error(`pgbench exited with ${signal ?? String(status)}:\n${stderr.slice(-2000)}`));
      }
    });
  });
}

function parseNumber(output: string, pattern: RegExp): number {
  const value = pattern.exec(output)?.[1];
  if (value === undefined) {
    throw new Error(`pgbench output does not match ${String(pattern)}:\n${output}`);
  }
  return Number(value);
}

/** Per-transaction log: client, number, latency in µs, script, seconds, µs. */
function readSamples(directory: string): number[] {
  return readdirSync(directory).flatMap((name) =>
    readFileSync(join(directory, name), "utf8")
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => Number(line.split(" ")[2]) / 1000),
  );
}
