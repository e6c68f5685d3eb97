/**
 * Both hosts lose power with their caches while PostgreSQL commits, and only the standby returns. The WAL and the tables are on
 * different disks. TWINRUN_BLACKOUTS sets the number of rounds of each test.
 */
import { expect, test } from "@jest/globals";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../../src/lib/assert.ts";
import { startClient } from "../../lab/clients/client-process.ts";
import { waitForPostgres } from "../../lab/clients/pgbench.ts";
import { hasProblem } from "../../lab/cluster.ts";
import { readyLine } from "../../lab/guest-health.ts";
import { runCommand } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { otherHost, type PairHost } from "../../lab/placement.ts";
import { forceOwnerOnHost, releaseOnHost, volumesRetired } from "../../lab/quorum-store.ts";
import { cutPowerOfBoth } from "../blackout.ts";
import { runGuestScenario, type Scenario, waitForPrimary, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";

const ROUNDS_COUNT = Number(process.env["TWINRUN_BLACKOUTS"] ?? 1);
assert(Number.isInteger(ROUNDS_COUNT) && ROUNDS_COUNT > 0, "TWINRUN_BLACKOUTS must be a positive whole number");
const CONNECTIONS_COUNT = 4;
const COMMITS_MIN = 20;
const WAL_PATH = "/var/lib/postgresql/15/main/pg_wal";

const initScript = [
  "/usr/local/sbin/lab-network.sh",
  "ip link set lo up",
  `mount /dev/vdb ${WAL_PATH} || exit`,
  "install -d -o postgres /run/postgresql /dev/shm",
  `echo ${readyLine}`,
  "exec setpriv --reuid postgres --regid postgres --init-groups /usr/lib/postgresql/15/bin/postgres -D /etc/postgresql/15/main",
].join("; ");

/** Each raises an error or returns a row if it finds damage. */
const AMCHECK = [
  `select from pg_class, bt_index_parent_check(oid, heapallindexed => true) checked
   where relkind = 'i' and relnamespace = 'public'::regnamespace and checked::text <> ''`,
  `select relname, damage.* from pg_class, verify_heapam(oid) damage where relkind in ('r', 't')`,
];
/** Every transaction of pgbench adds the same amount to all four. */
const DISTINCT_SUMS = `select count(*) from (
  select sum(abalance) from pgbench_accounts union select sum(tbalance) from pgbench_tellers
  union select sum(bbalance) from pgbench_branches union select coalesce(sum(delta), 0) from pgbench_history) sums`;

const urlOf = ({ guest }: Scenario): string => `postgresql://lab@${guest.address}/lab?sslmode=disable`;

async function query(scenario: Scenario, ...statements: readonly string[]): Promise<string> {
  const commands = statements.flatMap((statement) => ["-c", statement]);
  return (
    await scenario.lab.execute("c", ["psql", "-qAt", "-v", "ON_ERROR_STOP=1", urlOf(scenario), ...commands])
  ).trim();
}

/** Copies the WAL of the VM's image to a file system on its second disk, which the VM mounts over the original. */
function moveWal({ lab, guest }: Scenario): void {
  const [root = "", wal = ""] = guest.specs.a.disks.map(({ path }) => path);
  runCommand(["debugfs", "-R", `rdump ${WAL_PATH} ${lab.diskDirectory("q")}`, root]);
  const copy = join(lab.diskDirectory("q"), "pg_wal");
  const { uid, gid } = statSync(copy);
  runCommand(["mkfs.ext4", "-q", "-b", "4096", "-E", `root_owner=${uid}:${gid},lazy_itable_init=0`, "-d", copy, wal]);
}

/** Returns the number of confirmed rows of each connection. Checkpoints make the database write and flush its tables too. */
async function commitUntilBlackout(scenario: Scenario, standby: PairHost, round: number): Promise<readonly number[]> {
  const { lab, cluster, guest } = scenario;
  const firstConnection = round * CONNECTIONS_COUNT;
  const ledger = startClient(lab, "ledger", {
    host: guest.address,
    connectionsCount: CONNECTIONS_COUNT,
    firstConnection,
  });
  const others = [
    ["pgbench", "--no-vacuum", "--protocol=prepared", "--time=3600", urlOf(scenario)],
    ["bash", "-c", 'exec psql "$0" <<< "checkpoint \\watch 0.5"', urlOf(scenario)],
  ].map((command) => lab.spawn("c", command, { stdio: "ignore" }));
  const hasCommits = (): boolean =>
    ledger.progress.acknowledged.filter((count) => count >= COMMITS_MIN).length === CONNECTIONS_COUNT;
  await cluster.waitFor("commits on every connection", hasCommits, waitTimeoutMs);
  await sleep(2000 * Math.random());
  expect(await cluster.readGuest(guest.name)).toMatchObject({ primary: otherHost(standby), isProtected: true });
  expect(others.map(({ exitCode }) => exitCode)).toEqual([null, null]);
  // The roles change in every round, so this gives each host both cases.
  await cutPowerOfBoth(scenario, standby, Math.floor(round / 2) % 2);
  others.forEach((client) => client.kill("SIGKILL"));
  const { acknowledged, faults } = await ledger.stop("abandon");
  expect(faults.filter(({ kind }) => kind !== "broken")).toEqual([]);
  return acknowledged;
}

async function bootAlone(scenario: Scenario, host: PairHost): Promise<void> {
  const { lab, cluster, guest } = scenario;
  cluster.powerOn(host);
  if (!cluster.hasDurableCommits(guest.name)) {
    await cluster.waitFor("its engine runs", ([view]) => view?.sides[host]?.report?.state === "waiting", waitTimeoutMs);
    await forceOwnerOnHost(cluster, host, guest.name, waitTimeoutMs);
  }
  await waitForPrimary(scenario, host);
  await waitForPostgres(lab, guest.address, waitTimeoutMs).catch((cause: unknown) => {
    const lines = readFileSync(guest.specs[host].serialLog, "latin1").split("\n");
    const log = lines
      .filter((line) => !line.startsWith("["))
      .slice(-20)
      .join("\n"); // Without the kernel's.
    throw new Error(`the database has not recovered:\n${log}`, { cause });
  });
}

/** Returns the number of rows of each connection so far, which must be numbered without a gap. */
async function checkDatabase(scenario: Scenario, connectionsCount: number): Promise<number[]> {
  const rows = `select count(number), coalesce(max(number), 0) from generate_series(0, ${connectionsCount - 1}) id
    left join ledger on connection = id group by id order by id`;
  const [damage, sumsCount, ...lines] = (
    await query(scenario, ...AMCHECK, "select 'no damage'", DISTINCT_SUMS, rows)
  ).split("\n");
  expect([damage, sumsCount]).toEqual(["no damage", "1"]);
  const counts = lines.map((line) => Number.parseInt(line));
  expect(lines).toEqual(counts.map((count) => `${count}|${count}`));
  return counts;
}

async function protectAgain(scenario: Scenario, primary: PairHost): Promise<void> {
  const { cluster, guest } = scenario;
  cluster.powerOn(otherHost(primary));
  const [view] = await cluster.waitFor(
    "the other replica is in sync or retired",
    ([now]) => now?.isProtected === true || hasProblem(now?.sides[primary], volumesRetired),
    waitTimeoutMs,
  );
  if (!present(view, "the VM").isProtected) {
    expect(cluster.hasDurableCommits(guest.name)).toBe(false);
    await releaseOnHost(cluster, otherHost(primary), guest.name, waitTimeoutMs);
  }
  await waitUntilOn(scenario, primary);
}

async function runRounds(scenario: Scenario): Promise<void> {
  const { lab, cluster, guest } = scenario;
  await waitForPostgres(lab, guest.address, waitTimeoutMs);
  await query(
    scenario,
    "create extension amcheck",
    "alter system set recovery_init_sync_method = syncfs", // A sync of each file takes long under emulation.
    "alter system set jit = off",
    "checkpoint",
  );
  /** What clients have seen: confirmed commits, and the rows of earlier rounds. */
  let seen: readonly number[] = [];
  for (let round = 0; round < ROUNDS_COUNT; round += 1) {
    const [standby, startedAtMs] = [round % 2 === 0 ? "b" : "a", Date.now()] as const;
    await (round === 0 ? undefined : protectAgain(scenario, otherHost(standby)));
    const confirmed = await commitUntilBlackout(scenario, standby, round);
    await bootAlone(scenario, standby);
    const expected = [...seen, ...confirmed];
    const counts = await checkDatabase(scenario, expected.length);
    const lostCount = expected.reduce((sum, count, index) => sum + Math.max(0, count - (counts[index] ?? 0)), 0);
    const seconds = Math.round((Date.now() - startedAtMs) / 1000);
    process.stderr.write(`blackout ${round + 1}: ${confirmed.join(" + ")} commits, ${lostCount} lost, ${seconds} s\n`);
    expect(counts.slice(0, seen.length)).toEqual(seen);
    expect(cluster.hasDurableCommits(guest.name) ? lostCount : 0).toBe(0);
    seen = counts;
  }
}

test.each([
  ["FaultTolerant", "with durable commits boots by itself, and has every confirmed transaction", true],
  ["HighAvailability", "with durable commits boots by itself, and has every confirmed transaction", true],
  ["FaultTolerant", "without durable commits recovers after an override", false],
  ["HighAvailability", "without durable commits recovers after an override", false],
] as const)(
  "PostgreSQL in %s %s",
  async (mode, _, durableCommits) => {
    const image = await provideImage("debian", () => undefined);
    const options = { memoryMiB: 256, directDisk: true, initScript };
    const hardware = { kind: "debian", image, disksCount: 2, blockDisks: [1], options } as const;
    const checkpoint = { durableCommits };
    await runGuestScenario({ ...hardware, mode, checkpoint, volatileCaches: true, prepare: moveWal }, runRounds);
  },
  (2 + 2 * ROUNDS_COUNT) * waitTimeoutMs,
);
