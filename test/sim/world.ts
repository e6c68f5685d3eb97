/**
 * One simulated pair, its quorum and its client, from a seed: same seed, same run.
 *
 *   start -> faults -> everything healed -> protection and replies are back, within LIVENESS_MS
 */
import { step } from "../../src/replication/core/side.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import type { WitnessKind } from "../../src/replication/core/pair-store-report.ts";
import type { QuorumRecord, QuorumRequest } from "../../src/replication/core/quorum-record.ts";
import { planTiming, type Timing } from "../../src/replication/core/timing.ts";
import { Random } from "../../src/lib/random.ts";
import { Checks, type Counts } from "./checks.ts";
import { SimClient } from "./client.ts";
import { Clock } from "./clock.ts";
import { Faults } from "./faults.ts";
import type { Packet } from "./guest.ts";
import { SimHost } from "./host.ts";
import { type LinkName, type NodeName, LinkPath } from "./network.ts";
import { SimPairStore } from "./pair-store.ts";
import { productionRules, SimQuorum } from "./quorum.ts";

export const GUEST = "web";
/** The deadline for recovery after the last fault. */
export const LIVENESS_MS = 60_000;
const SETTLED_MS = 200;

/**
 * The code under test; a test may put a broken one in its place. A standby with durable commits sends the messages of `afterSync`
 * only once its flushes have completed.
 */
export const PRODUCTION = { ...productionRules, step, afterSync: ["ack", "resumed"] };
export type Rules = typeof PRODUCTION;

export type WorldOptions = {
  readonly rules?: Rules;
  /** Receives human-readable log lines. */
  readonly log?: (line: string) => void;
  readonly recordsTraces?: boolean;
  readonly mode?: AvailabilityMode;
  /** On by default, as in the product. */
  readonly durableCommits?: boolean;
  /** The records are in a pair store with this kind of witness. */
  readonly witness?: WitnessKind | undefined;
  /** Changes the mode at random intervals. */
  readonly changesMode?: boolean;
  /** A fault plan that replaces the random one. */
  readonly plan?: (world: World) => void;
  /** Runs the world itself, instead of a plan. The faults are over when it returns. */
  readonly script?: (world: World) => Promise<void>;
  /** Overrides of the random healing time and round-trip time. */
  readonly healedMs?: number;
  readonly roundTripMs?: number;
  /** Selects the default timeout, with or without host probes. Otherwise most seeds with that timeout have them. */
  readonly probesHosts?: boolean;
};

export type Outcome = Readonly<Counts> & {
  readonly seed: number;
  readonly virtualMs: number;
  readonly events: number;
  readonly faults: number;
  readonly replies: number;
  readonly outageMs: number;
  /** From the end of the faults to protection; undefined when the guest has shut itself down. */
  readonly recoveredMs: number | undefined;
  readonly violation: string | undefined;
  readonly traces: Readonly<Record<NodeName, string>>;
};

export class World {
  readonly seed: number;
  readonly rules: Rules;
  readonly clock = new Clock();
  readonly random: Random;
  readonly timing: Timing;
  readonly probesHosts: boolean;
  readonly recordsTraces: boolean;
  readonly checks: Checks;
  readonly quorum: SimQuorum;
  readonly pairStore: SimPairStore | undefined;
  readonly hosts: Readonly<Record<NodeName, SimHost>>;
  readonly client: SimClient;
  readonly faults: Faults;
  /** The mode in the current assignments. */
  mode: AvailabilityMode;
  readonly hasDurableCommits: boolean;
  /** True if one fault may cost the guest its memory. */
  readonly mayLoseMemory: boolean;
  readonly #changesMode: boolean;
  readonly #paths: Readonly<Record<string, LinkPath>>;
  readonly #plan: ((world: World) => void) | undefined;
  readonly #script: WorldOptions["script"];
  readonly #log: ((line: string) => void) | undefined;
  readonly #healedMs: number | undefined;
  #ids = 0;
  #events = 0;

  constructor(seed: number, options: WorldOptions = {}) {
    const {
      rules = PRODUCTION,
      log,
      recordsTraces = false,
      plan,
      mode = "FaultTolerant",
      changesMode = false,
    } = options;
    this.mode = mode;
    this.hasDurableCommits = options.durableCommits ?? true;
    this.#changesMode = changesMode;
    this.mayLoseMemory = changesMode || mode === "HighAvailability";
    this.seed = seed;
    this.rules = rules;
    this.random = new Random(seed);
    ({ timing: this.timing, probesHosts: this.probesHosts } = drawDetection(this, options));
    this.recordsTraces = recordsTraces;
    this.#log = log;
    this.#script = options.script;
    this.#plan = options.script === undefined ? plan : () => undefined;
    this.checks = new Checks(this);
    this.quorum = new SimQuorum(this);
    this.pairStore = options.witness && new SimPairStore(this, options.witness);
    this.hosts = { a: new SimHost(this, "a"), b: new SimHost(this, "b") };
    this.client = new SimClient(this);
    this.faults = new Faults(this);
    this.#healedMs = options.healedMs;
    const drawnMs = this.random.chance(0.7) ? 0 : 5 * this.random.fraction();
    const propagationMs = options.roundTripMs === undefined ? drawnMs : options.roundTripMs / 2;
    const path = (): LinkPath => new LinkPath(propagationMs);
    this.#paths = { "one.a": path(), "one.b": path(), "two.a": path(), "two.b": path() };
  }

  nextId(): number {
    this.#ids += 1;
    return this.#ids;
  }

  /** One direction of a link, by the node that sends. */
  path(link: LinkName, from: NodeName): LinkPath {
    return this.#paths[`${link}.${from}`] ?? this.checks.fail(`no link ${link}`);
  }

  log(line: () => string): void {
    this.#log?.(`${(this.clock.nowMs / 1000).toFixed(4)} ${line()}`);
  }

  onRecordChange(record: QuorumRecord, request: QuorumRequest): void {
    const { version, term, owner, peerState } = record;
    this.log(() => `quorum: ${request.requestId} granted: version ${version}, term ${term}, ${owner}, ${peerState}`);
    this.checks.checkRecord(record);
    if (request.change.tag === "handOver") {
      this.checks.counts.switchovers += 1;
    }
  }

  expose(host: SimHost, packet: Packet): void {
    if (host.node === this.checks.staleNode) {
      return;
    }
    this.checks.checkExposed(host, packet);
    this.client.deliver(host.node, packet);
  }

  async run(): Promise<Outcome> {
    const { clock, random } = this;
    let recoveredMs: number | undefined;
    let violation: string | undefined;
    this.#startHosts();
    this.client.start();
    if (this.#changesMode) {
      this.#changeModeLater();
    }
    const startMs = random.chance(0.25) ? random.below(1_500) : 1_500 + random.below(1_500);
    const drawnMs = startMs + 1_500 + random.below(random.chance(0.3) ? 20_000 : 6_000);
    const endMs = this.#healedMs ?? drawnMs;
    if (this.#plan !== undefined) {
      this.#plan(this);
    } else if (random.chance(0.4)) {
      this.faults.planWhenProtected(12);
    } else {
      this.faults.plan(startMs, endMs);
    }
    try {
      await (this.#script?.(this) ?? this.runUntil(endMs, () => false));
      this.faults.end();
      this.log(() => "all faults are healed");
      recoveredMs = await this.#runToProtection(this.#script === undefined ? endMs : clock.nowMs);
    } catch (error) {
      violation = error instanceof Error ? (error.stack ?? error.message) : String(error);
      this.log(() => `VIOLATION ${error instanceof Error ? error.message : String(error)}`);
    }
    const { a, b } = this.hosts;
    return {
      ...this.checks.counts,
      seed: this.seed,
      virtualMs: clock.nowMs,
      events: this.#events,
      faults: this.faults.count,
      replies: this.client.repliesCount,
      outageMs: this.client.outageMs,
      recoveredMs,
      violation,
      traces: { a: (a.trace ?? []).join(""), b: (b.trace ?? []).join("") },
    };
  }

  #startHosts(): void {
    for (const host of [this.hosts.a, this.hosts.b]) {
      this.clock.after(this.random.below(300), () => {
        host.startAgent();
      });
      this.pairStore?.start(host.node);
    }
  }

  /** Each side learns of the change at a different time. */
  #changeModeLater(): void {
    this.clock.after(2_000 + this.random.below(6_000), () => {
      this.mode = this.mode === "FaultTolerant" ? "HighAvailability" : "FaultTolerant";
      this.log(() => `the mode becomes ${this.mode}`);
      for (const host of [this.hosts.a, this.hosts.b]) {
        this.clock.after(this.random.below(300), () => {
          host.engine?.enter(() => host.engine?.reconcileMode());
        });
      }
      this.#changeModeLater();
    });
  }

  async #runToProtection(healedMs: number): Promise<number | undefined> {
    let protectedMs: number | undefined;
    let repliesBefore = 0;
    await this.runUntil(healedMs + LIVENESS_MS, () => {
      if (this.#isShutDown()) {
        return true;
      }
      if (!this.isProtected()) {
        protectedMs = undefined;
        return false;
      }
      if (protectedMs === undefined) {
        protectedMs = this.clock.nowMs;
        repliesBefore = this.client.repliesCount;
      }
      return this.clock.nowMs - protectedMs >= SETTLED_MS && this.client.repliesCount > repliesBefore;
    });
    if (this.#isShutDown()) {
      return undefined;
    }
    if (protectedMs === undefined || this.clock.nowMs >= healedMs + LIVENESS_MS) {
      const { a, b } = this.hosts;
      const states = `a is ${a.engine?.state ?? "down"}, b is ${b.engine?.state ?? "down"}`;
      const replies = `${this.client.repliesCount} replies`;
      this.checks.fail(`no protection ${LIVENESS_MS} ms after the last fault: ${states}, ${replies}`);
    }
    return protectedMs - healedMs;
  }

  isProtected(): boolean {
    const { a, b } = this.hosts;
    const states = [a.engine?.state, b.engine?.state];
    const haveGuests = a.guest?.isAlive === true && b.guest?.isAlive === true;
    const isInSync = haveGuests && states.includes("protected") && states.includes("holding");
    return isInSync && this.pairStore?.isRedundant !== false;
  }

  /** The guest shut itself down on one side, and the other must not resume it. */
  #isShutDown(): boolean {
    const { a, b } = this.hosts;
    return a.isShutDown || b.isShutDown;
  }

  async runUntil(untilMs: number, isOver: () => boolean): Promise<void> {
    while (this.clock.nowMs < untilMs && !isOver()) {
      if (!this.clock.step()) {
        this.checks.fail("nothing is left to happen");
      }
      this.#events += 1;
      await flushMicrotasks();
      this.checks.afterEvent();
    }
  }
}

function drawDetection({ random, seed }: World, { probesHosts }: WorldOptions): Pick<World, "timing" | "probesHosts"> {
  return probesHosts !== undefined || random.chance(0.7)
    ? { timing: planTiming(), probesHosts: probesHosts ?? seed % 4 !== 0 }
    : { timing: planTiming(200 + random.below(2_000)), probesHosts: false };
}

/** Resolves after all pending microtasks, so that an event's consequences happen at its virtual time. */
const flushMicrotasks = (): Promise<void> =>
  new Promise((resolve) => {
    process.nextTick(resolve);
  });
