/**
 * Scenario of the two-host demo: a running guest gains a standby, then loses its QEMU, one link, its host and both
 * links. Clients see only short waits.
 *
 * Each step waits for its effect with a timeout, so a failure is reported at the step that caused it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import type { Cluster, GuestView, Takeover } from "../lab/cluster.ts";
import { runPgbench, waitForPostgres, type PgbenchResult } from "../lab/clients/pgbench.ts";
import { compareDisks } from "../lab/disk-comparison.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import {
  countFaults,
  countReplies,
  findLongestWait,
  startWitnesses,
  stopWitnesses,
  type Witness,
  type WitnessResult,
} from "../lab/load.ts";
import { otherHost, pairHosts, type PairHost, type PlacedGuest } from "../lab/placement.ts";
import { measureRedis, measureSynced, type WorkloadStats } from "../lab/workloads.ts";
import { formatGuestStatus, hostLabel, type Narrator } from "./narrator.ts";

export type Incident = {
  readonly what: string;
  readonly guest: string;
  readonly atMs: number;
  /** End of the period in which client waits are attributed to this incident. */
  readonly untilMs: number;
  readonly takeover: Takeover | undefined;
};

export type LoadStats = {
  readonly synced: WorkloadStats;
  readonly redis: WorkloadStats;
  readonly pgbench: PgbenchResult;
};

export type ScenarioResult = {
  readonly alone: LoadStats;
  readonly protected: LoadStats;
  readonly underFire: PgbenchResult;
  readonly incidents: readonly (Incident & { readonly clientWaitMs: number })[];
  readonly witnesses: readonly WitnessResult[];
  readonly added: readonly { readonly guest: string; readonly p50Ms: number; readonly p99Ms: number }[];
  readonly differingBlocks: readonly { readonly disk: string; readonly count: number }[];
};

export type ScenarioOptions = {
  readonly cluster: Cluster;
  readonly shop: PlacedGuest;
  readonly counter: PlacedGuest;
  readonly narrator: Narrator;
  readonly measureMs: number;
};

const copyTimeoutMs = 300_000;
const takeoverTimeoutMs = 30_000;
/** Timeout after which a client counts a reply as lost; far longer than any takeover. */
const stallMs = 60_000;

export class HostsScenario {
  readonly #cluster: Cluster;
  readonly #shop: PlacedGuest;
  readonly #counter: PlacedGuest;
  readonly #narrator: Narrator;
  readonly #measureMs: number;
  readonly #incidents: Incident[] = [];
  #witnesses: Witness[] = [];

  constructor(options: ScenarioOptions) {
    this.#cluster = options.cluster;
    this.#shop = options.shop;
    this.#counter = options.counter;
    this.#narrator = options.narrator;
    this.#measureMs = options.measureMs;
  }

  async run(): Promise<ScenarioResult> {
    const ticker = setInterval(() => {
      this.#tick().catch((cause: unknown) => {
        this.#narrator.warn(String(cause));
      });
    }, 2000);
    try {
      await this.#bootAlone();
      const alone = await this.#measure("running alone on A, unprotected");
      await this.#addStandby();
      const withProtection = await this.#measure("protected");
      const added = await this.#readAddedLatency();
      const underFire = await this.#loseQemu();
      await this.#loseOneLink();
      await this.#loseHost();
      await this.#loseBothLinks();
      return await this.#evaluate({ alone, protected: withProtection, underFire, added });
    } finally {
      clearInterval(ticker);
    }
  }

  async #bootAlone(): Promise<void> {
    this.#narrator.announce("Start host A and the quorum, and boot two VMs without a standby");
    this.#cluster.startQuorum();
    this.#cluster.startAgent("a");
    await Promise.all([this.#shop, this.#counter].map((guest) => waitForGuest(guest, 300_000)));
    await waitForPostgres(this.#cluster.lab, this.#shop.address, 300_000);
    this.#narrator.log("both VMs respond; clients connect once and never reconnect");
    const options = { connectionsCount: 4, thinkMs: 100, stallMs };
    this.#witnesses = [this.#shop, this.#counter].flatMap((guest) => startWitnesses(this.#cluster.lab, guest, options));
  }

  async #measure(how: string): Promise<LoadStats> {
    this.#narrator.announce(`Measuring while ${how}`);
    const { lab } = this.#cluster;
    const [shop, counter] = [this.#shop.address, this.#counter.address];
    const synced = await measureSynced(lab, counter, this.#measureMs, { firstConnection: 8, stallMs });
    this.#logLoad("synced request, 1 client", synced);
    const redis = await measureRedis(lab, shop, this.#measureMs, { connectionsCount: 50, stallMs });
    this.#logLoad("redis SET, 50 clients", redis);
    const pgbench = await this.#runPgbench(this.#measureMs / 1000);
    this.#logLoad("pgbench, 2 clients", { perSecond: pgbench.tps, latency: pgbench.latency });
    return { synced, redis, pgbench };
  }

  #logLoad(name: string, { perSecond, latency }: WorkloadStats): void {
    this.#narrator.log(
      `${name}: ${perSecond.toFixed(1)} /s, p50 ${latency.p50Ms.toFixed(1)} ms, p99 ${latency.p99Ms.toFixed(1)} ms`,
    );
  }

  #runPgbench(durationSeconds: number): Promise<PgbenchResult> {
    const seconds = Math.max(2, Math.round(durationSeconds));
    return runPgbench(this.#cluster.lab, { host: this.#shop.address, clientsCount: 2, durationSeconds: seconds });
  }

  async #addStandby(): Promise<void> {
    this.#narrator.announce("Host B joins: memory and disks are copied while the VMs run");
    this.#cluster.startAgent("b");
    await this.#untilProtected();
  }

  async #readAddedLatency(): Promise<ScenarioResult["added"]> {
    const views = await this.#cluster.readGuests();
    return views.map(({ name, report }) => {
      const { p50Ms, p99Ms } = present(report, `a report of ${name}`).addedLatency;
      return { guest: name, p50Ms, p99Ms };
    });
  }

  async #loseQemu(): Promise<PgbenchResult> {
    this.#narrator.announce("kill -9 of both VMs' QEMU on A, with pgbench running");
    const pgbench = this.#runPgbench(20);
    await sleep(4000);
    await this.#failPrimary("kill -9 of QEMU", "a", async () => {
      const kills = await Promise.all([this.#shop, this.#counter].map(({ name }) => this.#cluster.killQemu("a", name)));
      return Math.min(...kills);
    });
    const result = await pgbench;
    this.#narrator.log(
      `pgbench finished: ${result.transactionsCount} transactions, ${result.lostCount} lost, ` +
        `${result.failedCount} failed, sums ${result.sumsAgree ? "agree" : "DISAGREE"}`,
    );
    this.#narrator.announce("A's agent has started new standbys; they resync from B");
    await this.#untilProtected();
    return result;
  }

  async #loseOneLink(): Promise<void> {
    this.#narrator.announce("Cut the first replication link");
    this.#cluster.lab.cutLink("replication1");
    await sleep(4000);
    await this.#untilProtected();
    this.#cluster.lab.restoreLink("replication1");
    this.#narrator.log("link restored");
    await sleep(2000);
  }

  async #loseHost(): Promise<void> {
    this.#narrator.announce("Power off host B, which now runs both VMs");
    await this.#failPrimary("power off of the host", "b", () => this.#cluster.powerOff("b"));
    await sleep(3000);
    this.#narrator.announce("Power on host B, which becomes the standby");
    this.#cluster.powerOn("b");
    await this.#untilProtected();
  }

  async #loseBothLinks(): Promise<void> {
    this.#narrator.announce("Cut both replication links at once: the quorum decides which replica continues");
    const atMs = Date.now();
    this.#cluster.lab.cutLink("replication1");
    this.#cluster.lab.cutLink("replication2");
    await this.#cluster.waitFor(
      "every VM runs without a standby",
      (views) => views.every(({ report }) => report?.state === "alone"),
      takeoverTimeoutMs,
    );
    this.#recordIncident("cut of both links", atMs, []);
    await sleep(2000);
    this.#cluster.lab.restoreLink("replication1");
    this.#cluster.lab.restoreLink("replication2");
    this.#narrator.log("links restored");
    await this.#untilProtected();
  }

  /** Injects a fault on `host`, which runs all guests, and waits for the other host to take over. */
  async #failPrimary(what: string, host: PairHost, injectFault: () => Promise<number>): Promise<void> {
    const survivor = otherHost(host);
    const atMs = await injectFault();
    this.#narrator.log(`${what}: done`);
    const views = await this.#cluster.waitFor(
      `host ${hostLabel(survivor)} runs every VM`,
      (all) => all.every(({ primary }) => primary === survivor),
      takeoverTimeoutMs,
    );
    const takeovers = await Promise.all(
      views.map(async ({ name }) => [name, await this.#cluster.awaitTakeover(survivor, name, atMs, 5000)] as const),
    );
    for (const [name, takeover] of takeovers) {
      const message =
        takeover === undefined
          ? "took over (time not in the log)"
          : `runs on ${hostLabel(survivor)} after ${takeover.totalMs} ms (detected after ${takeover.detectionMs} ms), from epoch ${takeover.epoch}`;
      this.#narrator.log(`${name} ${message}`);
    }
    this.#recordIncident(what, atMs, takeovers);
  }

  #recordIncident(what: string, atMs: number, takeovers: readonly (readonly [string, Takeover | undefined])[]): void {
    const found = new Map(takeovers);
    for (const { name } of [this.#shop, this.#counter]) {
      this.#incidents.push({ what, guest: name, atMs, untilMs: Date.now() + 2000, takeover: found.get(name) });
    }
  }

  async #untilProtected(): Promise<void> {
    const startedAtMs = Date.now();
    await this.#cluster.waitUntilProtected(copyTimeoutMs);
    this.#narrator.log(`both VMs are protected (${((Date.now() - startedAtMs) / 1000).toFixed(1)} s)`);
  }

  async #evaluate(stats: Pick<ScenarioResult, "alone" | "protected" | "underFire" | "added">): Promise<ScenarioResult> {
    this.#narrator.announce("Stop the clients and verify all acknowledged data");
    const witnesses = await stopWitnesses(this.#witnesses);
    const differingBlocks = await this.#compareDisks();
    const incidents = this.#incidents.map((incident) => ({
      ...incident,
      clientWaitMs: findLongestWait(witnesses, incident.guest, incident.atMs, incident.untilMs),
    }));
    return { ...stats, incidents, witnesses, differingBlocks };
  }

  async #compareDisks(): Promise<ScenarioResult["differingBlocks"]> {
    const differing: { disk: string; count: number }[] = [];
    for (const guest of [this.#shop, this.#counter]) {
      for (const [index, { id }] of guest.specs.a.disks.entries()) {
        const paths = pairHosts.map((host) => present(guest.specs[host].disks[index], "the same disks").path);
        const comparison = await compareDisks(paths[0] ?? "", paths[1] ?? "", 20_000);
        this.#narrator.log(
          `${guest.name} ${id}: ${comparison.differingOffsets.length === 0 ? "equal on A and B" : "DIFFERS"}`,
        );
        differing.push({ disk: `${guest.name} ${id}`, count: comparison.differingOffsets.length });
      }
    }
    return differing;
  }

  async #tick(): Promise<void> {
    const views: GuestView[] = await this.#cluster.readGuests();
    for (const view of views.filter(({ sides }) => sides.a !== undefined || sides.b !== undefined)) {
      this.#narrator.log(`  ${formatGuestStatus(view)}`);
    }
    if (this.#witnesses.length > 0) {
      const faults = countFaults(this.#witnesses);
      const line = `  clients: ${countReplies(this.#witnesses)} replies, ${faults} faults`;
      if (faults === 0) {
        this.#narrator.log(line);
      } else {
        this.#narrator.warn(line);
      }
    }
  }
}
