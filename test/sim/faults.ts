/**
 * Fault injection, following a plan drawn from the seed. Some plans wait for protection after each fault. A fault
 * occurs either at a given time, or just before or after a side runs a given effect. Every lasting fault heals, at the
 * latest when the plan ends.
 */
import type { Effect } from "../../src/replication/core/side-state.ts";
import type { SimHost } from "./host.ts";
import { type LinkName, LINKS, type NodeName, type LinkPath, peerOf } from "./network.ts";
import type { SimPairStore } from "./pair-store.ts";
import { SimWitness } from "./pair-witness.ts";
import type { World } from "./world.ts";

const PAIR_STORE_FAULTS = [
  "storeKilled",
  "storeFrozen",
  "storeRestarted",
  "storeDiskSlow",
  "witnessEmptied",
  "witnessChanged",
] as const;
type PairStoreFault = (typeof PAIR_STORE_FAULTS)[number];

export type FaultName = PairStoreFault | CommonFault;
type CommonFault =
  | "engineKilled"
  | "qemuKilled"
  | "agentKilled"
  | "powerLost"
  | "bothPowerLost"
  | "engineFrozen"
  | "linkCut"
  | "linkCutOneWay"
  | "allLinksCut"
  | "allLinksCutOneWay"
  | "linkSlow"
  | "linkLossy"
  | "connectionBroken"
  | "quorumDown"
  | "quorumSlow"
  | "quorumCut"
  | "quorumCutOneWay"
  | "clientCut"
  | "diskSlow"
  | "standbyDiskFailed"
  | "switchover"
  | "drained"
  | "impaired"
  | "quorumMoved"
  | "guestShutDown";

/** The relative probability of each fault. */
const WEIGHTS: readonly (readonly [FaultName, number])[] = [
  ["engineKilled", 14],
  ["qemuKilled", 12],
  ["agentKilled", 6],
  ["powerLost", 8],
  ["bothPowerLost", 2],
  ["engineFrozen", 6],
  ["linkCut", 6],
  ["linkCutOneWay", 6],
  ["allLinksCut", 12],
  ["allLinksCutOneWay", 10],
  ["linkSlow", 4],
  ["linkLossy", 4],
  ["connectionBroken", 6],
  ["quorumDown", 8],
  ["quorumSlow", 8],
  ["quorumCut", 10],
  ["quorumCutOneWay", 10],
  ["clientCut", 3],
  ["diskSlow", 6],
  ["standbyDiskFailed", 3],
  ["switchover", 8],
  ["drained", 3],
  ["impaired", 6],
  ["quorumMoved", 6],
  ["guestShutDown", 0.4],
];
const WEIGHT_SUM = WEIGHTS.reduce((sum, [, weight]) => sum + weight, 0);

/** The protocol steps at which a fault is most likely to expose a bug. */
const STEPS = [
  "declareInSync",
  "runAlone",
  "takeOver",
  "handOver",
  "create",
  "activate",
  "openOutput",
  "beginSync",
  "startEpochs",
  "captureFinal",
  "commitEpoch",
  "releaseOutput",
  "endSession",
  "beginReceiving",
  "readRecord",
  "startGuest",
  "killGuest",
  "pauseGuest",
  "resumeGuest",
  "openLinks",
  "closeLink",
  "exit",
] as const;

/** Faults that count as two: nothing here can help a client that is cut off from a host. */
const NOT_TOLERATED: ReadonlySet<FaultName> = new Set(["bothPowerLost", "guestShutDown", "clientCut"]);
const QUIET_PERIOD_MS = 1_000;
const WITNESS_CHECK_MS = 2_500;
const NEXT_WITNESS = { quorum: "s3", s3: "quorum", none: "none" } as const;

const isPairStoreFault = (fault: FaultName): fault is PairStoreFault =>
  PAIR_STORE_FAULTS.some((each) => each === fault);

/** A fault at a step of the protocol; `there` is the side that does not take the step. */
export type Trigger = {
  readonly step: string;
  readonly when: "before" | "after";
  readonly fault: FaultName;
  readonly at: "here" | "there";
  readonly delayMs: number;
  skips: number;
};

export class Faults {
  count = 0;
  /** Faults since the pair was last protected with everything healthy; undefined until it has been. */
  sinceProtected: number | undefined;
  readonly #world: World;
  readonly #pendingRepairs = new Set<() => void>();
  #triggers: Trigger[] = [];
  #isOver = false;
  #lastMs = -Infinity;
  #beforeLastMs = -Infinity;

  constructor(world: World) {
    this.#world = world;
  }

  /** Plans single or double faults that each hit a protected pair. */
  planWhenProtected(remaining: number): void {
    const { random, clock } = this.#world;
    clock.after(30 + random.below(400), () => {
      if (!this.#world.isProtected()) {
        this.planWhenProtected(remaining);
        return;
      }
      this.apply(this.#draw(), random.chance(0.5) ? "a" : "b");
      if (random.chance(0.3)) {
        clock.after(random.below(random.chance(0.5) ? 20 : 600), () => {
          this.apply(this.#draw(), random.chance(0.5) ? "a" : "b");
        });
      }
      if (remaining > 1) {
        this.planWhenProtected(remaining - 1);
      }
    });
  }

  /** Draws the plan for the time until `endMs`. */
  plan(startMs: number, endMs: number): void {
    const { random, clock } = this.#world;
    const count = 2 + random.below(random.chance(0.4) ? 30 : 8);
    let burstMs = startMs;
    for (let index = 0; index < count; index += 1) {
      const fault = this.#draw();
      if (random.chance(0.35)) {
        this.#drawTrigger(fault, startMs);
        continue;
      }
      // Faults are correlated: half of them closely follow another.
      const atMs = random.chance(0.5) ? burstMs + random.below(800) : startMs + random.below(endMs - startMs);
      burstMs = atMs;
      clock.after(Math.min(atMs, endMs) - clock.nowMs, () => {
        this.apply(fault, random.chance(0.5) ? "a" : "b");
      });
    }
  }

  #draw(): FaultName {
    const { pairStore, random } = this.#world;
    if (pairStore !== undefined && random.chance(0.2)) {
      return PAIR_STORE_FAULTS[random.below(PAIR_STORE_FAULTS.length)] ?? "storeKilled";
    }
    const fault = this.#drawCommon();
    return this.#mustSpareLink && fault.startsWith("allLinks") ? "powerLost" : fault;
  }

  /** Without a witness, the loss of all links causes split brain. */
  get #mustSpareLink(): boolean {
    return this.#world.pairStore?.witnesses.a.kind === "none";
  }

  #drawCommon(): FaultName {
    let at = this.#world.random.fraction() * WEIGHT_SUM;
    for (const [fault, weight] of WEIGHTS) {
      at -= weight;
      if (at < 0) {
        return fault;
      }
    }
    return "engineKilled";
  }

  arm(trigger: Trigger): void {
    this.#triggers.push(trigger);
  }

  #drawTrigger(fault: FaultName, startMs: number): void {
    const { random, clock } = this.#world;
    const trigger: Trigger = {
      step: STEPS[random.below(STEPS.length)] ?? "activate",
      when: random.chance(0.5) ? "before" : "after",
      fault,
      at: random.chance(0.5) ? "here" : "there",
      delayMs: random.chance(0.5) ? 0 : random.below(60),
      skips: random.chance(0.6) ? 0 : random.below(6),
    };
    clock.after(startMs * random.fraction() - clock.nowMs, () => {
      this.arm(trigger);
    });
  }

  /** A side is about to perform an effect, or just has. */
  onEffect(host: SimHost, effect: Effect, when: "before" | "after"): void {
    if (this.#triggers.length === 0 || this.#isOver) {
      return;
    }
    const step = effect.tag === "askQuorum" ? effect.request.change.tag : effect.tag;
    const due = this.#triggers.find((trigger) => trigger.step === step && trigger.when === when);
    if (due === undefined) {
      return;
    }
    if (due.skips > 0) {
      due.skips -= 1;
      return;
    }
    this.#triggers = this.#triggers.filter((trigger) => trigger !== due);
    const node = due.at === "here" ? host.node : host.node === "a" ? "b" : "a";
    if (due.delayMs === 0) {
      this.apply(due.fault, node);
    } else {
      this.#world.clock.after(due.delayMs, () => {
        this.apply(due.fault, node);
      });
    }
  }

  /** `givenMs` overrides the random duration of a lasting fault. */
  apply(fault: FaultName, node: NodeName, givenMs?: number): void {
    if (this.#isOver) {
      return;
    }
    this.count += 1;
    this.#recordFault(NOT_TOLERATED.has(fault) ? 2 : 1);
    const { random } = this.#world;
    const drawnMs = random.chance(0.5) ? 50 + random.below(900) : 500 + random.below(6_000);
    const durationMs = givenMs ?? drawnMs;
    this.#world.log(() => `FAULT ${fault} ${node}, for ${durationMs} ms if it lasts`);
    if (!isPairStoreFault(fault)) {
      this.#inject(fault, this.#world.hosts[node], durationMs);
    } else if (this.#world.pairStore !== undefined) {
      this.#injectIntoStore(this.#world.pairStore, fault, node, durationMs);
    }
  }

  /** True if exactly one fault has hit a protected pair since that time, with none in the second before and none that lasts. */
  hadSingleFaultSince(sinceMs: number): boolean {
    const { sinceProtected } = this;
    const isSingle = sinceProtected === 1 && this.#world.pairStore?.hasSlowDisk !== true;
    return isSingle && this.#lastMs >= sinceMs && this.#beforeLastMs < sinceMs - QUIET_PERIOD_MS;
  }

  #recordFault(weight: number): void {
    this.#beforeLastMs = this.#lastMs;
    this.#lastMs = this.#world.clock.nowMs;
    if (this.#pendingRepairs.size === 0 && this.#world.isProtected()) {
      this.sinceProtected = 0;
    }
    if (this.sinceProtected !== undefined) {
      this.sinceProtected += weight;
    }
  }

  #injectIntoStore(store: SimPairStore, fault: PairStoreFault, node: NodeName, durationMs: number): void {
    const process = store.findProcess(node);
    const { kind } = store.witnesses[node];
    switch (fault) {
      case "storeKilled":
        store.kill(node);
        this.#heal(durationMs, () => store.start(node));
        return;
      case "storeFrozen":
        process?.freeze();
        this.#heal(durationMs, () => process?.thaw());
        return;
      case "storeRestarted":
        store.restart(node);
        return;
      case "storeDiskSlow":
        // It is never healed, so the VM has to become protected again with this disk.
        store.slowDiskMs[node] = 200 + this.#world.random.below(1_300);
        return;
      case "witnessEmptied":
        store.witnesses[node].loseClaims();
        this.#heal(WITNESS_CHECK_MS, () => undefined); // The servers learn of it at their next check.
        return;
      case "witnessChanged":
        store.witnesses[node] = new SimWitness(this.#world, NEXT_WITNESS[kind]);
        store.restart(node);
        this.#heal(durationMs, () => {
          store.witnesses[peerOf(node)] = store.witnesses[node];
          store.restart(peerOf(node));
        });
        return;
    }
  }

  #inject(fault: CommonFault, host: SimHost, durationMs: number): void {
    const { random, quorum, hosts } = this.#world;
    const { engine, node } = host;
    switch (fault) {
      case "engineKilled":
        host.killEngine();
        return;
      case "qemuKilled":
        host.killGuest();
        return;
      case "agentKilled":
        host.killAgent();
        this.#heal(durationMs, () => {
          host.startAgent();
        });
        return;
      case "powerLost":
        this.#losePower(host, durationMs);
        return;
      case "bothPowerLost":
        this.#losePower(hosts.a, durationMs);
        this.#losePower(hosts.b, random.below(5_000));
        return;
      case "engineFrozen":
        engine?.freeze();
        this.#heal(durationMs, () => {
          engine?.thaw();
        });
        return;
      case "standbyDiskFailed":
        engine?.enter(() => {
          engine.failDisk();
        });
        return;
      case "switchover":
        this.#notify(host, "switchoverAsked");
        return;
      case "drained":
        host.drain(durationMs);
        return;
      case "impaired":
        this.#notifyHealth(host, true);
        this.#heal(durationMs, () => {
          this.#notifyHealth(host, false);
        });
        return;
      case "guestShutDown":
        this.#shutDown(host);
        return;
      case "linkCut":
        this.#set(this.#listPaths([this.#drawLink()], ["a", "b"]), { isCut: true }, durationMs);
        return;
      case "linkCutOneWay":
        this.#set(this.#listPaths([this.#drawLink()], [node]), { isCut: true }, durationMs);
        return;
      case "allLinksCut":
        this.#set(this.#listPaths(LINKS, ["a", "b"]), { isCut: true }, durationMs);
        return;
      case "allLinksCutOneWay":
        this.#set(this.#listPaths(LINKS, [node]), { isCut: true }, durationMs);
        return;
      case "linkSlow":
        this.#set(this.#listPaths([this.#drawLink()], ["a", "b"]), { slowMs: 20 + random.below(300) }, durationMs);
        return;
      case "linkLossy":
        this.#set(this.#listPaths([this.#drawLink()], ["a", "b"]), { loss: 0.3 * random.fraction() }, durationMs);
        return;
      case "connectionBroken":
        engine?.breakConnection(this.#drawLink());
        return;
      case "quorumMoved":
        quorum.move();
        return;
      case "quorumDown":
        this.#set([quorum], { isUp: false }, durationMs);
        return;
      case "quorumSlow":
        this.#set([quorum], { slowMs: 50 + random.below(2_500), duplicateChance: 0.5 }, durationMs);
        return;
      case "quorumCut":
        this.#set([host.quorumPath], { to: false, from: false }, durationMs);
        return;
      case "quorumCutOneWay":
        this.#set([host.quorumPath], random.chance(0.3) ? { to: false } : { from: false }, durationMs);
        return;
      case "clientCut":
        this.#set([host.clientPath], random.chance(0.5) ? { to: false } : { from: false }, durationMs);
        return;
      case "diskSlow":
        this.#set([host], { slowDiskMs: 5 + random.below(150) }, durationMs);
        return;
    }
  }

  #drawLink(): LinkName {
    return this.#mustSpareLink ? "one" : (LINKS[this.#world.random.below(LINKS.length)] ?? "one");
  }

  /** Lists link directions by sender. */
  #listPaths(links: readonly LinkName[], from: readonly NodeName[]): readonly LinkPath[] {
    return links.flatMap((link) => from.map((node) => this.#world.path(link, node)));
  }

  #losePower(host: SimHost, durationMs: number): void {
    if (host.isOn) {
      host.powerOff();
      this.#heal(300 + durationMs, () => {
        host.powerOn();
      });
    }
  }

  #shutDown(host: SimHost): void {
    const { engine, guest } = host;
    if (guest?.isRunning === true && engine !== undefined) {
      guest.stop();
      this.#notify(host, "guestShutDown");
    }
  }

  #notify(host: SimHost, tag: "switchoverAsked" | "guestShutDown"): void {
    const { engine } = host;
    engine?.enter(() => {
      engine.post({ tag });
    });
  }

  #notifyHealth({ engine }: SimHost, isImpaired: boolean): void {
    engine?.enter(() => {
      engine.post({ tag: "healthChanged", isImpaired });
    });
  }

  #set<Target extends object>(targets: readonly Target[], change: Partial<Target>, durationMs: number): void {
    for (const target of targets) {
      Object.assign(target, change);
    }
    this.#heal(durationMs, () => {
      for (const target of targets) {
        Object.assign(target, healthyValuesOf(change));
      }
    });
  }

  #heal(afterMs: number, heal: () => void): void {
    this.#pendingRepairs.add(heal);
    this.#world.clock.after(afterMs, () => {
      if (this.#pendingRepairs.delete(heal)) {
        heal();
      }
    });
  }

  /** Heals all faults and stops injecting new ones. */
  end(): void {
    this.#isOver = true;
    this.#triggers = [];
    for (const heal of this.#pendingRepairs) {
      heal();
    }
    this.#pendingRepairs.clear();
  }
}

const HEALTHY: Readonly<Record<string, unknown>> = {
  isCut: false,
  slowMs: 0,
  loss: 0.002,
  isUp: true,
  duplicateChance: 0.03,
  to: true,
  from: true,
  slowDiskMs: 0,
};

function healthyValuesOf(change: object): object {
  return Object.fromEntries(Object.keys(change).map((key) => [key, HEALTHY[key]]));
}
