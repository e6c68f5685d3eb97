/**
 * Simulated engine process. All decision logic is production code from src/replication/engine: the state machine loop,
 * timers, heartbeats, sessions, quorum requests, the output lease and the takeover. QEMU and its disks (guest.ts,
 * attached-guest.ts), copies and epochs (replication.ts) and the network (links.ts) are fakes.
 */
import { GuestOutput } from "../../src/replication/engine/guest/guest-output.ts";
import { linkOf } from "../../src/replication/engine/guest/side-predicates.ts";
import { MachineTimers } from "../../src/replication/engine/machine-timers.ts";
import { QuorumRequests } from "../../src/replication/engine/quorum-requests.ts";
import { limitsOf } from "../../src/replication/engine/session/heartbeats.ts";
import { ResyncWatch } from "../../src/replication/engine/session/resync-progress.ts";
import { Sessions } from "../../src/replication/engine/session/sessions.ts";
import { SideMachine, type AppliedStep } from "../../src/replication/engine/side-machine.ts";
import { GuestTakeover } from "../../src/replication/engine/takeover.ts";
import { decideProbeRole, type ProbeLimit, type StoreKind } from "../../src/replication/core/host-probe.ts";
import type { StandbyPosition, MachineLayout, Message } from "../../src/replication/core/messages.ts";
import {
  type Effect,
  type ExitReason,
  type FoundGuestState,
  runEffect,
  type EffectHandlers,
  type Side,
  type SideEvent,
} from "../../src/replication/core/side-state.ts";
import { type Log, silentLog } from "../../src/platform/telemetry/log.ts";
import type { SimGuest } from "./guest.ts";
import { SimAttachedGuest } from "./attached-guest.ts";
import type { SimHost } from "./host.ts";
import { SimLinks } from "./links.ts";
import { type Endpoint, type LinkName, peerOf } from "./network.ts";
import { SimProcess } from "./process.ts";
import type { SimReception, SimReplication } from "./replication.ts";
import { SimSessionEnds } from "./session-ends.ts";
import { GUEST, type World } from "./world.ts";

const LAYOUT: MachineLayout = {
  qemuVersion: "10.0.0",
  machine: "q35",
  ramBlocks: [{ name: "pc.ram", bytes: 28_672 }],
  disks: [{ id: "root", bytes: 20_480 }],
  devices: [],
};
const EXIT_FLUSH_MS = 50;

export class SimEngine {
  readonly nonce: string;
  readonly startedMs: number;
  readonly #world: World;
  readonly #host: SimHost;
  readonly #process: SimProcess;
  readonly #attached: SimAttachedGuest;
  readonly #links: SimLinks;
  readonly #output: GuestOutput;
  readonly #sessions: Sessions<SimReplication, SimReception>;
  readonly #quorum: QuorumRequests;
  readonly #takeover: GuestTakeover<SimReception>;
  readonly #timers: MachineTimers;
  readonly #machine: SideMachine;
  #requestedRole: "primary" | "standby" | undefined;

  constructor(world: World, host: SimHost) {
    this.#world = world;
    this.#host = host;
    this.startedMs = world.clock.nowMs;
    this.nonce = `${host.node}${world.nextId()}`;
    const process = new SimProcess(world.clock, host.clockRate);
    this.#process = process;
    this.#attached = new SimAttachedGuest(world, host, process);
    this.#links = this.#createLinks();
    this.#output = new GuestOutput(
      () => this.#attached.guest,
      () => world.timing.leaseMs,
    );
    const common = { log: this.#openLog(), problems: new Map<string, string>(), post: this.post, side: this.#readSide };
    this.#sessions = new Sessions({
      ...common,
      resync: new ResyncWatch(undefined),
      endpoints: new SimSessionEnds({ world, host, process }, this.#attached, this.#links),
    });
    const quorumClient = world.quorum.openClient(host, process);
    this.#quorum = new QuorumRequests({
      ...common,
      guest: GUEST,
      peerNode: peerOf(host.node),
      quorums: quorumClient,
      storeGeneration: (generation) => {
        host.generation = generation;
        return Promise.resolve();
      },
    });
    this.#takeover = this.#createTakeover(common.log);
    this.#timers = this.#createTimers();
    this.#machine = this.#createMachine();
  }

  readonly #readSide = (): Side => this.#machine.side;

  /** The caller continues after a violation, but the run still ends. */
  readonly post = (event: SideEvent): void => {
    if (!this.#process.isDead) {
      this.#world.checks.guard(() => {
        this.#machine.post(event);
      });
    }
  };

  get side(): Side {
    return this.#machine.side;
  }

  get state(): string {
    return this.side.state.tag;
  }

  get probeLimit(): ProbeLimit {
    return this.#links.prober.limit;
  }

  #readStoreKind(): StoreKind {
    const witness = this.#world.pairStore?.witnesses[this.#host.node];
    if (witness === undefined) {
      return "shared";
    }
    return witness.kind === "none" ? "pairWithoutWitness" : "pair";
  }

  get acceptsLinks(): boolean {
    return !this.#process.isDead && this.#links.isListening;
  }

  #createLinks(): SimLinks {
    return new SimLinks({
      world: this.#world,
      node: this.#host.node,
      process: this.#process,
      probes: {
        agentId: this.#host.bootsCount,
        role: () => decideProbeRole({ probeHosts: this.#world.probesHosts }, this.side),
        readStore: () => this.#readStoreKind(),
      },
      onUp: (link) => {
        this.post({ tag: "linkUp", link });
      },
      onDown: (link, by) => {
        this.#timers.recordLinkLost(by);
        this.post({ tag: "linkDown", link, by });
      },
      onEchoed: (sinceMs, leaseMs) => {
        this.#output.renewLease(sinceMs, leaseMs);
      },
      onMessage: (link, message) => {
        this.post({ tag: "received", link, message });
      },
      onData: (link, data) => {
        const { replication, reception } = this.#sessions;
        if (linkOf(this.side) === link && replication === undefined) {
          reception?.take(data);
        }
      },
    });
  }

  #createTakeover(log: Log): GuestTakeover<SimReception> {
    return new GuestTakeover({
      attached: this.#attached,
      quorum: this.#quorum,
      log,
      time: this.#process.time,
      post: this.post,
      disks: {
        blocker: undefined,
        backoffMs: 0,
        markRepaired: ignore,
        acceptDataLoss: ignore,
        recordStandbyFaults: ignore,
      },
      storeBootable: () => Promise.resolve(true),
      received: () => this.#sessions.lastReception,
      flushGeneration: () => Promise.resolve(),
      onActivated: () => {
        this.#sessions.endReception();
      },
      isOver: () => this.#machine.isOver,
      restartEngine: (message) => {
        this.#exit("restart", message);
      },
    });
  }

  #createTimers(): MachineTimers {
    return new MachineTimers({
      time: this.#process.time,
      side: this.#readSide,
      post: this.post,
      timing: () => this.#world.timing,
      countAttempt: () => this.#quorum.countAttempt(),
      peerSilentMs: () => this.#links.sinceLastSeenMs,
      grantedMs: () => this.#links.grantedMs,
      isLeased: () => this.#sessions.lastReception?.isBootOnly ?? false,
      waitsSinceMs: () => this.#sessions.replication?.waitsSinceMs,
    });
  }

  #createMachine(): SideMachine {
    const { node, trace } = this.#host;
    const { rules, clock, mode } = this.#world;
    const handlers = this.#createHandlers();
    return new SideMachine({
      start: { guest: GUEST, node, peer: peerOf(node), createsRecord: node === "a", mode, nonce: this.nonce },
      step: rules.step,
      perform: (effect) => {
        if (!this.#process.isDead) {
          this.#runWithFaults(handlers, effect);
        }
      },
      onDecided: (transition) => {
        this.#onDecided(transition);
      },
      onPerformed: ({ before, side }) => {
        if (before.state.tag !== side.state.tag) {
          this.#links.setLimits(limitsOf(this.#world.timing, side));
        }
      },
      trace: trace && { write: (line) => trace.push(line), nowMs: () => clock.nowMs },
    });
  }

  #checkContent(): void {
    const { node, content } = this.#host;
    this.#world.checks.expect(content === "Consistent", `${node} runs the guest on volumes that are ${content}`);
  }

  #checkBoot({ record }: Side): void {
    this.#checkContent();
    const { guest } = this.#attached;
    if (guest !== undefined) {
      guest.term = record?.term ?? 0;
      this.#world.checks.checkStart(this.#host, guest, "boot");
    }
  }

  #onDecided({ before, side, event }: AppliedStep): void {
    const { node } = this.#host;
    if (side.generation !== before.generation) {
      this.#host.generation = side.generation;
    }
    const isBoot = side.state.tag === "alone" && ["coldWaiting", "booting"].includes(before.state.tag);
    if (isBoot) {
      this.#checkBoot(side);
    }
    if (side.state.tag === "receiving" || isBoot) {
      this.#host.stoppedTerm = undefined;
    }
    this.#recordDeclaration(side, event);
    if (side.state.tag === "receiving" || side.state.tag === "holding") {
      this.#host.content = side.state.tag === "holding" ? "Consistent" : "Inconsistent";
    }
    if (before.state.tag !== side.state.tag) {
      this.#world.log(() => `${node}: ${before.state.tag} -> ${side.state.tag} (${formatEvent(event)})`);
    }
    this.#world.checks.checkStep(node, before, side, event);
  }

  /** See replication/engine/volume-guard.ts. */
  #recordDeclaration({ state }: Side, event: SideEvent): void {
    const message = this.#world.hasDurableCommits && event.tag === "received" ? event.message : undefined;
    if (message?.tag === "inSync" && state.tag === "holding" && message.session === state.session) {
      this.#host.durableSince = { term: state.term, version: message.version };
    } else if (state.tag === "receiving" || (state.tag === "ended" && state.reason === "ended")) {
      this.#host.durableSince = undefined;
    }
  }

  #send(link: string, message: Message): void {
    const { hasDurableCommits, rules } = this.#world;
    const send = (): void => this.#process.enter(() => this.#links.send(link, message));
    if (hasDurableCommits && rules.afterSync.includes(message.tag)) {
      // An epoch is acknowledged before the effect that commits it.
      queueMicrotask(() => this.#host.afterFlushes(send));
    } else {
      this.#links.send(link, message);
    }
  }

  /** Before or after any effect the process may die. */
  #runWithFaults(handlers: EffectHandlers, effect: Effect): void {
    this.#world.faults.onEffect(this.#host, effect, "before");
    if (!this.#process.isDead) {
      runEffect(handlers, effect);
      this.#world.faults.onEffect(this.#host, effect, "after");
    }
  }

  #createHandlers(): EffectHandlers {
    return {
      ...this.#timers.performers,
      ...this.#quorum.performers,
      ...this.#output.performers,
      ...this.#sessions.performers,
      ...this.#takeover.performers,
      checkLoad: ({ session }) => {
        this.#process.time.after(1 + this.#world.random.below(300), () => {
          this.post({ tag: "loadChecked", session, problem: null });
        });
      },
      activate: (effect) => {
        this.#attached.grant(effect);
        this.#takeover.performers.activate(effect);
      },
      openLinks: ({ as }) => {
        this.#links.setLimits(limitsOf(this.#world.timing, this.side));
        this.#links.open(as);
      },
      closeLink: ({ link }) => {
        this.#links.closeLink(link);
      },
      send: ({ link, message }) => this.#send(link, message),
      reportRefusal: ({ code }) => {
        this.#world.log(() => `${this.#host.node}: refused ${code}`);
      },
      startGuest: ({ as }) => {
        this.#startGuest(as);
      },
      killGuest: () => {
        this.#host.killGuest();
      },
      pauseGuest: () => this.#attached.guest?.stop(),
      resumeGuest: () => {
        this.#checkContent();
        this.#attached.guest?.resume();
      },
      announceGuest: ignore, // Simulated clients reach the guest wherever it is.
      exit: ({ reason, message }) => {
        this.#exit(reason, message);
      },
    };
  }

  // The process.

  start(): void {
    this.#process.time.after(5 + this.#world.random.below(60), () => {
      this.#tick();
      const { generation, coldStart } = this.#host;
      if (coldStart !== undefined) {
        this.post({ tag: "coldStartAsked", request: coldStart });
      }
      const { guest } = this.#attached;
      // A QEMU that has never run is replaced.
      if (guest?.isAlive !== true || (guest.startedAs === "primary" && guest.term === 0)) {
        this.#attached.guest = undefined;
        this.post({ tag: "started", found: "none", shape: null, generation });
        return;
      }
      if (guest.mode === "leased") {
        guest.setMode("held");
      }
      const found: FoundGuestState = guest.isIncoming ? "incoming" : "running";
      if (guest.mode === "open" && found === "running") {
        this.#world.log(() => `${this.#host.node}: found its guest with open output`);
      }
      this.post({ tag: "started", found, shape: LAYOUT, generation });
    });
  }

  #tick(): void {
    this.#process.time.after(1_000, () => {
      this.#quorum.tick();
      this.#tick();
    });
  }

  /** Makes this side the owner by a manual override. */
  force(): void {
    void this.#takeover.force({ who: "admin", why: "the quorum was lost", at: "now", term: 0 });
  }

  /** Lets the primary overwrite this side after an override. */
  releaseVolumes(): void {
    this.post({ tag: "volumesReleased" });
  }

  /** Runs `work` unless this process is dead; not before it thaws. */
  enter(work: () => void): void {
    this.#process.enter(work);
  }

  freeze(): void {
    this.#process.freeze();
  }

  thaw(): void {
    this.#process.thaw();
  }

  /** kill -9: the kernel closes its connections. */
  kill(): void {
    this.#terminate(true);
  }

  losePower(): void {
    this.#terminate(false);
  }

  #terminate(hasPower: boolean): void {
    this.#process.kill();
    const waitMs = Math.ceil(this.#world.timing.leaseMs / 1_000) * 1_000;
    this.#attached.guest?.loseWatcher(this.#sessions.replication?.takePendingWrites() ?? [], waitMs);
    this.#host.dropWrites();
    this.#links.terminate(hasPower);
  }

  #exit(reason: ExitReason, message: string): void {
    this.#machine.end();
    this.#world.log(() => `${this.#host.node}: exits, ${reason}: ${message}`);
    this.#timers.stopAll();
    if (this.#attached.guest?.mode === "leased") {
      this.#output.hold(); // Must precede the completion of writes that the standby may not have.
    }
    this.#sessions.replication?.end(0);
    this.#links.close();
    this.#process.time.after(EXIT_FLUSH_MS, () => {
      this.kill();
      this.#host.onEngineExit(this, reason);
    });
  }

  #openLog(): Log {
    const write = (_: object, message: string): void => {
      this.#world.log(() => `${this.#host.node}: ${message}`);
    };
    return { ...silentLog, info: write, warn: write, error: write };
  }

  // Events from the agent, the host and the network.

  /** The assignment has changed. */
  reconcileMode(): void {
    const { mode } = this.#world;
    if (mode !== this.side.mode) {
      this.post({ tag: "modeAsked", mode });
    }
  }

  /** Reuses a QEMU that has been waiting since its start. */
  #startGuest(as: "primary" | "standby"): void {
    const { guest, isWaiting } = this.#attached;
    if (as === "standby" && isWaiting && guest !== undefined) {
      const holds = this.#host.takeSavedPosition(guest);
      this.#process.time.after(1 + this.#world.random.below(20), () => {
        this.#notifyGuestReady(guest, holds);
      });
      return;
    }
    this.#requestedRole = as;
    this.#releaseGuest();
    this.#host.provideGuest(this, as);
  }

  #notifyGuestReady(guest: SimGuest, holds: StandbyPosition | null): void {
    const { content, stoppedTerm, durableSince } = this.#host;
    guest.setMode("held");
    const isUnbootable = !guest.isIncoming && content !== "Consistent";
    this.post({ tag: "volumesChecked", isUnbootable, isLost: content === "Empty" });
    this.post({ tag: "guestReady", shape: LAYOUT, holds, stoppedTerm, durableSince });
  }

  /** Attaches the requested QEMU. */
  attachGuest(guest: SimGuest): void {
    if (this.#requestedRole === undefined) {
      return;
    }
    this.#requestedRole = undefined;
    this.#attached.guest = guest;
    this.#notifyGuestReady(guest, null);
  }

  onGuestDeath(guest: SimGuest): void {
    if (this.#attached.guest === guest) {
      this.post({ tag: "guestDied" });
    }
  }

  #releaseGuest(): void {
    this.#sessions.endAll();
    this.#host.dropWrites();
    const { guest } = this.#attached;
    this.#attached.guest = undefined;
    guest?.kill();
  }

  /** Accepts an incoming connection. */
  acceptLink(link: LinkName, endpoint: Endpoint): void {
    this.#links.accept(link, endpoint);
  }

  /** A connection breaks, and both ends see it. */
  breakConnection(link: LinkName): void {
    this.#links.find(link)?.abandon("closed");
  }

  /** The standby's disk fails. */
  failDisk(): void {
    this.#sessions.reception?.fail("the disk is full");
  }
}

const ignore = (): void => undefined;

function formatEvent(event: SideEvent): string {
  switch (event.tag) {
    case "quorumAnswered":
      return `quorum: ${event.outcome.tag}`;
    case "received":
      return `${event.link}: ${event.message.tag}`;
    case "timerFired":
      return `timer ${event.timer}`;
    case "linkUp":
      return `${event.link} up`;
    case "linkDown":
      return `${event.link} down, ${event.by}`;
    case "recordRead":
      return `record ${event.record?.owner ?? "none"} ${event.record?.peerState ?? ""}`;
    default:
      return event.tag;
  }
}
