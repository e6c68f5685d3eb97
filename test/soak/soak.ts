/**
 * Soak test: injects faults repeatedly, and checks for data loss after each.
 *
 * A round starts with all VMs protected, and injects one or two random faults at a random time, sometimes followed by
 * another during the resync. Then all VMs must be protected again in bounded time; both replicas must have every write
 * that a client saw confirmed; the clients, which never reconnect, must have seen no fault; the replicas' disks must
 * match, as must their memory, which is compared after each takeover and periodically; and no orphan process may remain.
 * A VM that is expected to pause must do so and report why. A VM may reboot only if its mode and the faults allow that
 * (targets.ts). The first violation ends the run, because later results would prove nothing.
 *
 * The seed determines the faults and their planned times, but not the host's timing.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import type { Cluster, GuestView, Takeover } from "../lab/cluster.ts";
import { type LatencyStats, summarizeLatencies } from "../lab/clients/latency-stats.ts";
import { waitForShimCheckpoints } from "../lab/checkpoint-path.ts";
import { compareDisks } from "../lab/disk-comparison.ts";
import { compareMemory } from "../lab/memory-comparison.ts";
import { otherHost, pairHosts, type PairHost } from "../lab/placement.ts";
import { duringCopy, findRound, FULL_SOAK, type Round, RoundPicker } from "./catalogue.ts";
import { countBootsOn, type SoakClients } from "./clients.ts";
import { type FaultName, sleepRandom, TargetGoneError, type FaultContext, type InjectedFault } from "./fault.ts";
import type { FaultyDisks } from "./faulty-disks.ts";
import { changeDurableCommits, changeMode } from "./faults.ts";
import type { FaultPair } from "./pairs.ts";
import { waitForOwner } from "./restarts.ts";
import { findSurvival, type Survival } from "./survival.ts";
import { chooseTarget, findRequiredDurability, listMayReboot, pairedFaults } from "./targets.ts";

export type RoundResult = {
  /** Sequence number of the round's last fault. */
  readonly number: number;
  readonly round: FaultName;
  /** The injected faults, in order; at least one. */
  readonly faults: readonly FaultName[];
  readonly guest: string;
  readonly says: string; // Description of the round.
  readonly atMs: number;
  readonly survival: Survival;
  readonly takeover: Takeover | undefined;
  readonly protectedAfterMs: number;
  /** Start of the comparisons, which pause the VMs. */
  readonly checkedAtMs: number;
};

export type Violation = { readonly afterKill: number; readonly what: string };

export type SoakOptions = {
  readonly cluster: Cluster;
  readonly disks: FaultyDisks;
  readonly clients: SoakClients;
  /** The number of faults for each mode that a VM has at the start. */
  readonly killsMax: number;
  readonly seed: number;
  /** If true, the shim must be taking the checkpoints before each memory comparison. */
  readonly expectsShimCheckpoints: boolean;
  /** Restricts the faults to these. The default is all. */
  readonly faults?: readonly FaultName[] | undefined;
  /** Exactly these rounds, in this order, instead of `killsMax` random faults. */
  readonly each?: readonly FaultName[] | undefined;
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
};

export type SoakOutcome = {
  readonly kills: readonly RoundResult[];
  readonly faultsCount: number;
  /** A fault counts for the mode of its VM, and for that of another VM whose protection it has interrupted. */
  readonly faultsByMode: Readonly<Record<AvailabilityMode, number>>;
  readonly violation: Violation | undefined;
  readonly disksComparedCount: number;
  readonly memoriesComparedCount: number;
  /** Duration of the pauses for memory comparisons. */
  readonly memoryComparisonMs: LatencyStats;
};

/** The faults of a round, before their outcome is known. */
type Injection = Pick<RoundResult, "faults" | "says" | "atMs"> & Partial<Pick<RoundResult, "survival">>;

/** Longer than the detection of a silent peer, and than the report of any change takes. */
const settleMs = 1000;
const protectTimeoutMs = 120_000;
const reportTimeoutMs = 60_000;
const bootTimeoutMs = 180_000;
const orphanTimeoutMs = 5_000;
const compareTimeoutMs = 10_000;
const compareAttemptsMax = 5;
const progressTimeoutMs = 30_000;
/** Rounds between memory comparisons when there is no takeover. */
const COMPARE_MEMORY_EVERY = 4;
/** Rounds after which the VMs exchange their modes, so that each kind of disk is used in both. */
const EXCHANGE_MODES_EVERY = 10;
/** In these of every twenty rounds, which span an exchange of modes, the last VM has no durable commits. */
const WITHOUT_DURABLE_COMMITS = { from: 5, to: 15, every: 2 * EXCHANGE_MODES_EVERY };

export class Soak {
  readonly #options: SoakOptions;
  readonly #random: Random;
  readonly #picker: RoundPicker;
  readonly #kills: RoundResult[] = [];
  #faultsCount = 0;
  readonly #faultsByMode = { FaultTolerant: 0, HighAvailability: 0 };
  /** The mode of each VM, unless a round requires the other. */
  readonly #modes: AvailabilityMode[];
  /** False if the run has turned the setting off, or has a release without it. */
  readonly #usesDurableCommits: boolean;
  #disksComparedCount = 0;
  readonly #memoryComparisonsMs: number[] = [];
  #current = "";

  constructor(options: SoakOptions) {
    this.#options = options;
    this.#modes = options.cluster.guests.map(({ name }) => options.cluster.modeOf(name));
    this.#usesDurableCommits = options.cluster.guests.every(({ name }) => options.cluster.hasDurableCommits(name));
    this.#random = new Random(options.seed);
    this.#picker = new RoundPicker(this.#random, options.faults, options.cluster.pairStore !== undefined);
  }

  async run(): Promise<SoakOutcome> {
    const { signal, log } = this.#options;
    let violation = await this.#check();
    while (violation === undefined && !this.#isComplete && !signal.aborted) {
      violation = await this.#runAndCheckRound();
    }
    if (violation !== undefined && !signal.aborted) {
      log(`VIOLATION after fault ${violation.afterKill}: ${violation.what}`);
    }
    return {
      kills: this.#kills,
      faultsCount: this.#faultsCount,
      faultsByMode: this.#faultsByMode,
      violation,
      disksComparedCount: this.#disksComparedCount,
      memoriesComparedCount: this.#memoryComparisonsMs.length,
      memoryComparisonMs: summarizeLatencies(this.#memoryComparisonsMs),
    };
  }

  get #isComplete(): boolean {
    const { each, faults, killsMax } = this.#options;
    const isFull = (each ?? faults) === undefined && killsMax >= FULL_SOAK.faultsCount;
    return this.#progress.done >= this.#progress.total && (!isFull || this.#kills.length >= FULL_SOAK.roundsCount);
  }

  /** Named rounds count one each, although a round may consist of several faults. */
  get #progress(): { readonly done: number; readonly total: number } {
    const { each, killsMax } = this.#options;
    return each === undefined
      ? { done: Math.min(...this.#modes.map((mode) => this.#faultsByMode[mode])), total: killsMax }
      : { done: this.#kills.length, total: each.length };
  }

  async #runAndCheckRound(): Promise<Violation | undefined> {
    await sleep(this.#random.between(0, 300));
    try {
      const runRound = await this.#runRound();
      this.#kills.push(runRound);
      this.#logRound(runRound);
      return await this.#check(runRound);
    } catch (cause) {
      return this.#buildViolation(`${this.#current}: ${cause instanceof Error ? cause.message : String(cause)}`);
    }
  }

  #buildViolation(what: string): Violation {
    return { afterKill: this.#faultsCount, what };
  }

  async #runRound(): Promise<RoundResult> {
    const { cluster, disks, clients } = this.#options;
    const random = this.#random;
    const named = this.#options.each?.[this.#kills.length];
    const drawn = named === undefined ? this.#picker.draw() : findRound(named);
    const isPossible = this.#usesDurableCommits || findRequiredDurability(drawn) !== true;
    const round = isPossible ? drawn : findRound("powerOffBothPeerFirst");
    const guest = await this.#prepareTarget(round);
    const target = `${guest}, ${cluster.modeOf(guest)}${cluster.hasDurableCommits(guest) ? "" : ", no durable commits"}`;
    this.#current = `${round.name} (${target})`;
    // A slow machine may have lost its protection by itself while we slept.
    const views = await cluster.waitUntilRedundant(protectTimeoutMs);
    const primary = present(views.find(({ name }) => name === guest)?.primary, `a primary of ${guest}`);
    const context = { cluster, disks, clients, guest, primary, random };
    const rebootsBefore = clients.countReboots(guest);
    clients.allowReboots(listMayReboot(round, context));
    const done = await this.#inject(round, context);
    this.#faultsCount += done.faults.length;
    // An agent's status is stale right after a fault.
    await sleep(settleMs);
    await cluster.waitUntilProtected(protectTimeoutMs);
    await clients.waitForProgress(progressTimeoutMs);
    clients.forbidReboots();
    const { atMs } = done;
    const affected = cluster.guests.filter(
      ({ name }) => name === guest || cluster.listTransitions(name, atMs).length > 0,
    );
    for (const mode of new Set(affected.map(({ name }) => cluster.modeOf(name)))) {
      this.#faultsByMode[mode] += done.faults.length;
    }
    const takeover = pairHosts
      .map((host) => cluster.findTakeover(host, guest, atMs))
      .find((found) => found !== undefined);
    return {
      number: this.#faultsCount,
      round: round.name,
      guest,
      survival: clients.countReboots(guest) > rebootsBefore ? "booted" : findSurvival(cluster, guest, atMs),
      ...done,
      says: `${done.says} (${target})`,
      takeover,
      protectedAfterMs: findProtectedAgain(cluster, atMs) - atMs,
      checkedAtMs: Date.now(),
    };
  }

  /** Chooses the round's VM, and gives every VM its mode and its setting of durable commits for the round. */
  async #prepareTarget(round: Round): Promise<string> {
    const { cluster, disks } = this.#options;
    this.#current = `a change of settings before ${round.name}`;
    if ((this.#kills.length + 1) % EXCHANGE_MODES_EVERY === 0) {
      this.#modes.reverse();
    }
    const candidates = cluster.guests.map(({ name }, index) => {
      const mode = present(this.#modes[index], "a mode");
      return { name, mode, faultsCount: this.#faultsByMode[mode] };
    });
    const target = chooseTarget(round, candidates, disks, this.#random);
    for (const { name, mode } of candidates) {
      await changeMode(cluster, name, name === target.name ? target.mode : mode);
      const required = name === target.name ? findRequiredDurability(round) : undefined;
      await changeDurableCommits(cluster, name, required ?? this.#plansDurableCommits(name));
    }
    return target.name;
  }

  #plansDurableCommits(guest: string): boolean {
    const { from, to, every } = WITHOUT_DURABLE_COMMITS;
    const place = this.#kills.length % every;
    const isExempt = guest === this.#options.cluster.guests.at(-1)?.name && place >= from && place < to;
    return this.#usesDurableCommits && !isExempt;
  }

  #inject(round: Round, context: FaultContext): Promise<Injection> {
    switch (round.tag) {
      case "single":
        return this.#runSingle(round, context);
      case "pair":
        return this.#runPair(round, context);
      case "standstill":
        return this.#runPausingPair(round, context);
      case "restart":
        return this.#runRestart(round, context);
    }
  }

  async #runSingle(
    { name, fault }: Extract<Round, { readonly tag: "single" }>,
    context: FaultContext,
  ): Promise<Injection> {
    const alsoDuringCopy = this.#options.each === undefined && this.#random.chance(0.2);
    const { atMs, heal } = await fault.inject(context);
    await this.#expectService(fault);
    if (heal !== undefined) {
      await sleepRandom(this.#random, fault.durationMs);
      await heal();
    }
    const more = alsoDuringCopy ? await this.#injectDuringCopy(context.guest) : [];
    return { faults: [name, ...more], says: fault.describe(context.primary), atMs };
  }

  async #runPair({ pair }: Extract<Round, { readonly tag: "pair" }>, context: FaultContext): Promise<Injection> {
    const { struck: injected, ...done } = await this.#injectBoth(pair, context);
    await this.#expectService(pair);
    await sleepRandom(this.#random);
    await this.#healInAnyOrder(injected);
    return done;
  }

  async #expectService({ mustServe }: { readonly mustServe?: true }): Promise<void> {
    if (mustServe === true) {
      await sleep(settleMs); // Clients report their earlier replies meanwhile.
      await this.#options.clients.waitForProgress(progressTimeoutMs);
    }
  }

  /** The VM must stay paused, with a reported problem, until one of the two faults is healed. */
  async #runPausingPair(
    { pair }: Extract<Round, { readonly tag: "standstill" }>,
    context: FaultContext,
  ): Promise<Injection> {
    const { cluster, clients } = this.#options;
    const { guest, primary } = context;
    const { struck: injected, ...done } = await this.#injectBoth(pair, context);
    await cluster.waitForProblem(pair.reportedBy(primary), guest, pair.problem, reportTimeoutMs);
    await clients.waitUntilStalled(guest, reportTimeoutMs);
    await this.#healInAnyOrder(injected);
    return { ...done, survival: "standstill" };
  }

  async #injectBoth(
    { first, second, whenAlone, onOther }: FaultPair,
    context: FaultContext,
  ): Promise<Injection & { readonly struck: readonly InjectedFault[] }> {
    const { guest, primary } = context;
    const where = onOther === true ? await this.#findOther(context) : context;
    const before = await pairedFaults[first].inject(context);
    if (whenAlone === true) {
      await this.#options.cluster.waitFor(
        `${guest} runs without a standby`,
        (views) => views.some(({ name, report }) => name === guest && /alone|syncing/.test(report?.state ?? "")),
        reportTimeoutMs,
      );
    }
    await sleep(this.#random.between(0, 300));
    const then = await injectIfPresent(() => pairedFaults[second].inject(where));
    const ofOther = onOther === true ? ` (${where.guest})` : "";
    const says = `${pairedFaults[first].describe(primary)}, and ${pairedFaults[second].describe(where.primary)}${ofOther}`;
    return then === undefined
      ? { faults: [first], says: `${says}, too late`, atMs: before.atMs, struck: [before] }
      : { faults: [first, second], says, atMs: before.atMs, struck: [before, then] };
  }

  /** Returns the context of another protected VM. */
  async #findOther(context: FaultContext): Promise<FaultContext> {
    const views = await this.#options.cluster.waitUntilProtected(protectTimeoutMs);
    const { name, primary } = present(
      views.find((view) => view.name !== context.guest),
      "another guest",
    );
    return { ...context, guest: name, primary: present(primary, `a primary of ${name}`) };
  }

  async #healInAnyOrder(injected: readonly InjectedFault[]): Promise<void> {
    const left = injected.filter(({ isHealedLast }) => isHealedLast !== true);
    while (left.length > 0) {
      const [next] = left.splice(this.#random.below(left.length), 1);
      if (next?.heal !== undefined) {
        await next.heal();
        await sleepRandom(this.#random);
      }
    }
    for (const { heal } of injected.filter(({ isHealedLast }) => isHealedLast === true)) {
      await heal?.();
    }
  }

  async #runRestart(
    { restart }: Extract<Round, { readonly tag: "restart" }>,
    context: FaultContext,
  ): Promise<Injection> {
    const { guest, primary } = context;
    const to = restart.bootsOn?.(primary);
    const bootsBefore = to === undefined ? 0 : this.#countBoots(guest, to);
    const { atMs, heal } = await restart.inject(context);
    await this.#waitForOutage(restart, context);
    await heal?.();
    if (to !== undefined) {
      await this.#waitForBoot(guest, to, bootsBefore);
    }
    return { faults: restart.faults, says: restart.describe(primary), atMs };
  }

  /** Waits until the fault has taken effect, so that healing cannot prevent the reboot. */
  async #waitForOutage(
    { reported, bootsOn, mode }: Extract<Round, { readonly tag: "restart" }>["restart"],
    context: FaultContext,
  ): Promise<void> {
    const { cluster, guest, primary } = context;
    if (reported !== undefined) {
      await cluster.waitForProblem(reported.by(primary), guest, reported.problem(primary), reportTimeoutMs);
    }
    if (bootsOn?.(primary) === otherHost(primary)) {
      await waitForOwner(context, otherHost(primary));
    } else if (mode === "HighAvailability") {
      await sleepRandom(this.#random);
    }
  }

  /** Counts a VM's completed boots on a host. */
  #countBoots(guest: string, host: PairHost): number {
    const placed = present(
      this.#options.cluster.guests.find(({ name }) => name === guest),
      guest,
    );
    return countBootsOn(placed, host);
  }

  async #waitForBoot(guest: string, host: PairHost, before: number): Promise<void> {
    await this.#options.cluster.waitFor(
      `${guest} boots on ${host}`,
      () => this.#countBoots(guest, host) > before,
      bootTimeoutMs,
    );
  }

  /** Injects a survivable fault once the resync has started. */
  async #injectDuringCopy(guest: string): Promise<readonly FaultName[]> {
    const { cluster, disks, clients, faults } = this.#options;
    const seen: GuestView[] = await cluster.waitFor(
      `${guest} is being copied, or protected again`,
      (views) => views.some(({ name, report }) => name === guest && isCopyingOrDone(report?.state)),
      protectTimeoutMs,
    );
    const view = present(
      seen.find(({ name }) => name === guest),
      guest,
    );
    const { primary } = view;
    const hasStandby = pairHosts.every((host) => (view.sides[host]?.qemu ?? null) !== null);
    if (primary === undefined || view.report?.state !== "syncing" || !hasStandby) {
      return [];
    }
    const allowed = duringCopy.filter(
      ({ name, fault }) =>
        (faults?.includes(name) ?? true) &&
        (fault.disk === undefined || disks.find(guest, fault.disk) !== undefined) &&
        isSpared(seen, view, fault.powersOff?.(primary)),
    );
    if (allowed.length === 0) {
      return [];
    }
    const round = present(allowed[this.#random.below(allowed.length)], "a fault");
    const { name, fault } = round;
    const context = { cluster, disks, clients, guest, primary, random: this.#random };
    clients.allowReboots(listMayReboot(round, context));
    this.#options.log(`     and during the copy: ${fault.describe(primary)}`);
    const injected = await injectIfPresent(() => fault.inject(context));
    if (injected?.heal !== undefined) {
      await sleepRandom(this.#random, fault.durationMs);
      await injected.heal();
    }
    return injected === undefined ? [] : [name];
  }

  /** Checks the invariants of protected VMs, at the start and after each round. */
  async #check(runRound?: RoundResult): Promise<Violation | undefined> {
    const { clients } = this.#options;
    const lost = await clients.listLostWrites();
    if (lost.length > 0) {
      return this.#buildViolation(lost.join("\n"));
    }
    const mustCompareMemory = runRound?.takeover !== undefined || this.#kills.length % COMPARE_MEMORY_EVERY === 0;
    const [unequalDisk, unequalMemory, orphans] = await Promise.all([
      this.#compareDisks(),
      mustCompareMemory ? this.#compareMemories() : undefined,
      this.#findOrphans(),
    ]);
    await clients.waitForProgress(progressTimeoutMs);
    const unequal = unequalDisk ?? unequalMemory;
    if (unequal !== undefined) {
      return this.#buildViolation(unequal);
    }
    return orphans.length > 0 ? this.#buildViolation(`orphan processes: ${orphans.join("; ")}`) : undefined;
  }

  async #compareMemories(): Promise<string | undefined> {
    const { cluster } = this.#options;
    const found = await Promise.all(
      cluster.guests
        .filter(({ name }) => cluster.modeOf(name) === "FaultTolerant")
        .map(async ({ name }) => {
          if (this.#options.expectsShimCheckpoints) {
            await waitForShimCheckpoints(cluster, name, protectTimeoutMs);
          }
          const { differing, ms } = await compareMemory(cluster, name);
          this.#memoryComparisonsMs.push(ms);
          const [first] = differing;
          return first === undefined
            ? undefined
            : `${name}: ${differing.length} pages of its memory differ, the first in ${first.block} at byte ${first.offset}`;
        }),
    );
    return found.find((unequal) => unequal !== undefined);
  }

  async #compareDisks(): Promise<string | undefined> {
    for (const { guest, id, images } of this.#options.disks.all) {
      const differingOffsets = await this.#compareDisk(guest, images.a, images.b);
      this.#disksComparedCount += 1;
      if (differingOffsets.length > 0) {
        return `${guest} ${id}: ${differingOffsets.length} blocks differ, the first at byte ${differingOffsets[0] ?? 0}`;
      }
    }
    return undefined;
  }

  /**
   * On a busy host a pair can lose its protection during a comparison, and its disks legitimately differ until the
   * resync ends.
   */
  async #compareDisk(guest: string, pathA: string, pathB: string): Promise<readonly number[]> {
    const { cluster } = this.#options;
    for (let attempt = 1; ; attempt += 1) {
      await cluster.waitUntilProtected(protectTimeoutMs);
      const sinceMs = Date.now();
      const { differingOffsets } = await compareDisks(pathA, pathB, compareTimeoutMs);
      const isDisturbed = cluster.listTransitions(guest, sinceMs).length > 0;
      if (differingOffsets.length === 0 || !isDisturbed || attempt === compareAttemptsMax) {
        return differingOffsets;
      }
    }
  }

  /** A process may be exiting or being replaced, so it counts as an orphan only if it persists. */
  async #findOrphans(): Promise<string[]> {
    const { cluster, disks } = this.#options;
    const deadlineMs = Date.now() + orphanTimeoutMs;
    for (;;) {
      const found = await Promise.all(pairHosts.map((host) => cluster.listOrphans(host)));
      const orphans = found.flat().filter((line) => !disks.pids.has(Number.parseInt(line, 10)));
      if (orphans.length === 0 || Date.now() > deadlineMs) {
        return orphans;
      }
      await sleep(200);
    }
  }

  #logRound({ says, survival, takeover, protectedAfterMs }: RoundResult): void {
    const { clients, log } = this.#options;
    const { done, total } = this.#progress;
    const width = String(total).length;
    const moved = takeover === undefined ? survival : `${survival}, takeover ${takeover.totalMs} ms`;
    const again =
      protectedAfterMs === 0
        ? "protected all the time"
        : `protected again after ${(protectedAfterMs / 1000).toFixed(1)} s`;
    log(`${String(done).padStart(width)}/${total} ${says}: ${moved}, ${again}, ${clients.repliesCount} replies`);
  }
}

/** Returns undefined if the fault's target is already gone. */
async function injectIfPresent(runAndCheckRound: () => Promise<InjectedFault>): Promise<InjectedFault | undefined> {
  try {
    return await runAndCheckRound();
  } catch (cause) {
    if (cause instanceof TargetGoneError) {
      return undefined;
    }
    throw cause;
  }
}

/** False if the fault would power off the host of another VM that has no standby, which could not survive that. */
function isSpared(seen: readonly GuestView[], view: GuestView, poweredOff: PairHost | undefined): boolean {
  return (
    poweredOff === undefined ||
    !seen.some((other) => other !== view && other.primary === poweredOff && !other.isProtected)
  );
}

/** Time at which the last VM was protected again, or the time of the fault if none lost its protection. */
function findProtectedAgain(cluster: Cluster, sinceMs: number): number {
  cluster.readTransitions();
  const times = pairHosts.flatMap((host) =>
    cluster.transitions[host].all
      .filter(({ to, atMs }) => to === "protected" && atMs > sinceMs)
      .map(({ atMs }) => atMs),
  );
  return Math.max(sinceMs, ...times);
}

const isCopyingOrDone = (state: string | undefined): boolean => state === "syncing" || state === "protected";
