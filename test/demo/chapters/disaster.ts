/**
 * `make demo CHAPTER=disaster`: a two-host site loses power, and its database is recovered at a second site from the
 * latest recovery point. The client's commit log shows how many seconds of work were lost. The first site then
 * restarts, leaves the guest paused, and gets it back through an incremental failback.
 */
import type { ChildProcess } from "node:child_process";
import { statSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { formatSize } from "../../../src/lib/size.ts";
import type { ControlResults } from "../../../src/recovery/vault/cli/control-messages.ts";
import type { PlannedMove } from "../../../src/recovery/vault/guests/guest-history.ts";
import type { CommitCount } from "../../lab/clients/committer.ts";
import { type Cluster, createCluster, type GuestView } from "../../lab/cluster.ts";
import { type RemoteVault, openSecondSite, configureRecovery } from "../../lab/remote-vault.ts";
import { type Lab, withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { pairHosts, placeGuest, type PlacedGuest } from "../../lab/placement.ts";
import { type Check, createAbortedCheck, concludeDemo, concludeOnSignal } from "../checks.ts";
import { Narrator } from "../narrator.ts";

const objectiveSeconds = 15;
const timeoutMs = 300_000;
const committer = join(import.meta.dirname, "../../lab/clients/committer.ts");
const narrator = new Narrator();
const log = (line: string): void => {
  narrator.log(line);
};

/** Client-side log of committed transactions. */
class CommitLog {
  readonly #child: ChildProcess;
  readonly #committedAtMs: number[] = [];

  constructor(lab: Lab, { address }: PlacedGuest) {
    this.#child = lab.spawn("c", [process.execPath, committer, "commit", address], {
      stdio: ["ignore", "pipe", "ignore"],
    });
    createInterface({ input: this.#child.stdout ?? process.stdin }).on("line", (line) => {
      this.#committedAtMs.push(Number(line.split(" ")[1]));
    });
  }

  get count(): number {
    return this.#committedAtMs.length;
  }

  /** Seconds between the last recovered commit and the last acknowledged one. */
  lostSeconds(recoveredCount: number): number {
    const [last = 0, left = 0] = [this.#committedAtMs.at(-1), this.#committedAtMs[recoveredCount - 1]];
    return (last - left) / 1000;
  }

  stop(): void {
    this.#child.kill("SIGKILL");
  }
}

async function runDemo(lab: Lab): Promise<readonly Check[]> {
  const image = await provideImage("debian", log);
  const shop = placeGuest(lab, { name: "shop", kind: "debian", image, index: 0 }, "a");
  const cluster = await createCluster(lab, { guests: [shop], firstPrimary: "a" });
  try {
    return await runScenario(lab, cluster, shop);
  } catch (cause) {
    return [createAbortedCheck(narrator.step, cause)];
  }
}

async function runScenario(lab: Lab, cluster: Cluster, shop: PlacedGuest): Promise<readonly Check[]> {
  narrator.announce("Start a database on two hosts, and a client that commits continuously");
  cluster.start();
  const client = new CommitLog(lab, shop);
  await until("the first commits", () => client.count > 20);
  await cluster.waitUntilProtected(timeoutMs);

  narrator.announce(`Send recovery points to a remote vault, with an RPO of ${objectiveSeconds} s`);
  const vault = await openSecondSite(lab, shop);
  configureRecovery(lab, shop.name, { vault, objectiveSeconds });
  await cluster.waitFor("three points", ([view]) => newestPointOf(view) >= 3, timeoutMs);
  await runVaultCommand(vault, "points", shop.name);

  narrator.announce("Test that the latest recovery point boots, in an isolated network");
  await runVaultCommand(vault, "test", shop.name);

  narrator.announce("Power off the entire first site");
  await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
  client.stop();
  log(`${client.count} transactions were committed`);

  narrator.announce("Start the VM at the second site from the latest recovery point");
  const offAtMs = Date.now();
  await runVaultCommand(vault, "start", shop.name, "--reason", "power loss", "--yes", "--force-owner");
  const { count, isWhole } = await countCommits(lab, shop);
  const recoverySeconds = (Date.now() - offAtMs) / 1000;
  const lostSeconds = client.lostSeconds(count);
  log(`the database responds after ${recoverySeconds.toFixed(0)} s, most of it boot time`);

  narrator.announce("Power on the first site");
  pairHosts.forEach((host) => {
    cluster.powerOn(host);
  });
  const [view] = await cluster.waitFor(
    "the first site is superseded",
    ([seen]) => findSupersededMessage(seen) !== undefined,
    timeoutMs,
  );
  log(findSupersededMessage(view) ?? "");

  narrator.announce("Fail back to the first site, copying only the changes");
  await addCommits(lab, shop);
  const before = await countCommits(lab, shop);
  await runVaultCommand(vault, "failback", shop.name, "--yes", "--force");
  const after = await countCommits(lab, shop, "c");
  const { bytes, durationSeconds } = await readFailback(vault);
  const diskBytes = statSync(present(shop.specs.a.disks[0], "a disk").path).size;

  narrator.announce("The vault's report lists the test, the recovery and the failback");
  await runVaultCommand(vault, "report", "-o", "csv");

  narrator.table("Recovery results", [
    ["transactions committed / recovered", `${client.count} / ${count}`],
    ["work lost", `${lostSeconds.toFixed(1)} s`],
    ["time until the database responded", `${recoverySeconds.toFixed(0)} s`],
    ["transferred for failback / disk size", `${formatSize(bytes)} / ${formatSize(diskBytes)}`],
    ["failback, from VM shutdown to VM start", `${durationSeconds.toFixed(0)} s`],
  ]);
  return [
    {
      description: "the recovered transactions are contiguous from the first",
      isMet: isWhole && count > 0 && count <= client.count + 1,
      observed: `${count} of ${client.count}`,
    },
    {
      description: `no more than ${objectiveSeconds} s of work are lost`,
      isMet: lostSeconds <= objectiveSeconds,
      observed: `${lostSeconds.toFixed(1)} s`,
    },
    {
      description: "failback preserves all transactions from the second site",
      isMet: after.isWhole && after.count === before.count && before.count > count,
      observed: `${after.count} of ${before.count} transactions`,
    },
    {
      description: "failback transfers at most a tenth of the disk",
      isMet: bytes <= diskBytes / 10,
      observed: formatSize(bytes),
    },
  ];
}

async function runVaultCommand(vault: RemoteVault, ...args: readonly string[]): Promise<void> {
  log(`$ twinrun vault ${args.join(" ")}`);
  const output = await vault.runCommand(...args);
  output.trim().split(/\r?\n/).forEach(log);
}

/** Counts the commits from a client at the second site (q) or the first (c). */
async function countCommits(lab: Lab, { address }: PlacedGuest, host: "q" | "c" = "q"): Promise<CommitCount> {
  return JSON.parse(await lab.execute(host, [process.execPath, committer, "count", address])) as CommitCount;
}

/** Commits more transactions at the second site. */
async function addCommits(lab: Lab, { address }: PlacedGuest): Promise<void> {
  await lab.execute("q", [process.execPath, committer, "add", address]);
}

async function readFailback(vault: RemoteVault): Promise<PlannedMove> {
  const [row] = JSON.parse(await vault.runCommand("report", "-o", "json")) as ControlResults["report"];
  return present(
    row?.moves.find(({ tag }) => tag === "returned"),
    "a failback in the vault's report",
  );
}

const newestPointOf = (view: GuestView | undefined): number =>
  Math.max(0, ...pairHosts.map((host) => view?.sides[host]?.recovery?.points[0]?.number ?? 0));

/** Finds the first site's condition message for a guest that runs elsewhere. */
function findSupersededMessage(view: GuestView | undefined): string | undefined {
  const conditions = pairHosts.flatMap((host) => view?.sides[host]?.report?.conditions ?? []);
  return conditions.find(({ message }) => message.includes("runs at another site"))?.message;
}

async function until(what: string, condition: () => boolean): Promise<void> {
  const deadlineMs = Date.now() + timeoutMs;
  while (!condition()) {
    if (Date.now() > deadlineMs) {
      throw new Error(`${what}: timed out after ${timeoutMs / 1000} s`);
    }
    await sleep(100);
  }
}

concludeOnSignal(narrator);
process.exitCode = concludeDemo(narrator, await withLab({ log }, runDemo));
