/**
 * The engine of one guest on one node: carries out what the protocol machine (replication/core/side.ts) decides.
 *
 * Everything that happens becomes an event of the machine, one at a time; its effects are performed in order before the next
 * event. Nothing here decides who may run or what may leave. A failure that is not expected ends the process: its agent starts
 * another, and what the guest sends stays held meanwhile.
 */
import { createWriteStream, type WriteStream } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../lib/failure.ts";
import {
  type AgentMessage,
  type EngineConfig,
  type EngineMessage,
  type EngineReport,
  type FoundGuest,
  type OutputMode,
} from "../core/assignment.ts";
import { type Holding, type Message } from "../core/messages.ts";
import { withoutGeneration } from "../core/revision.ts";
import { isPrimary } from "../core/side.ts";
import {
  type ExitReason,
  type FoundGuestState,
  perform,
  type Performers,
  type Side,
  type SideEvent,
} from "../core/side-state.ts";
import { planTiming, type Timing } from "../core/timing.ts";
import { readStartTime } from "../../platform/memory/guest-process.ts";
import { releaseOwnMemory } from "../../platform/memory/own-memory.ts";
import { QuorumSeats } from "../quorum/client/quorum-seats.ts";
import { type TlsCredentials } from "../../platform/net/tls.ts";
import { monotonicMs, processTime } from "../../platform/telemetry/clock.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { GenerationStore } from "./disks/generation-store.ts";
import { DiskHealth } from "./guest/disk-health.ts";
import { EngineRecovery } from "./engine-recovery.ts";
import { FailPoints } from "./fail-point.ts";
import { DelayedAcknowledgements } from "./delayed-acknowledgements.ts";
import { FaultReporter } from "./guest/fault-reporter.ts";
import { Figures } from "./session/checkpoint-stats.ts";
import { openSampleLog } from "./session/sample-log.ts";
import { type Guest } from "./guest/guest.ts";
import { GuestOutput } from "./guest/guest-output.ts";
import { GuestWatch } from "./guest/guest-watch.ts";
import { AttachedGuest } from "./guest/attached-guest.ts";
import { limitsOf } from "./session/heartbeats.ts";
import { Links } from "./session/links.ts";
import { MachineTimers } from "./machine-timers.ts";
import { OtherSite } from "./other-site.ts";
import { PrimaryStall } from "./guest/primary-stall.ts";
import { StandbyHealth } from "./guest/standby-health.ts";
import { Problems } from "./guest/problems.ts";
import { QuorumRequests } from "./quorum-requests.ts";
import { ResyncWatch } from "./session/resync-progress.ts";
import { type EngineSnapshot, figuresOf, planReport } from "./session/report.ts";
import { deliver, HostSessionEnds } from "./session/session-ends.ts";
import { Sessions } from "./session/sessions.ts";
import { SideMachine, type Taken } from "./side-machine.ts";
import { GuestTakeover } from "./takeover.ts";
import { TotalsReader } from "./totals-reader.ts";
import { VerificationWatch } from "./session/verification-watch.ts";
import {
  isAwaitingStandby,
  isTakingOver,
  linkOf,
  mayGoOnElsewhere,
  mayRunAlone,
  roleOf,
  sessionOf,
  stateName,
} from "./guest/side-predicates.ts";

export type EngineOptions = {
  readonly config: EngineConfig;
  readonly found: FoundGuest | null;
  readonly credentials: TlsCredentials;
  readonly nonce: string;
  readonly log: Log;
  readonly sendToAgent: (message: EngineMessage) => void;
  readonly exit: () => void;
};

const REPORT_MS = 1_000;
/** How often a standby's disks are made durable. A takeover does not need it; it leaves less to be written in one go. */
const SYNC_MS = 5_000;
/**
 * How long after a copy this process gives memory back. It does so once, when the pair has settled, because that costs
 * milliseconds.
 */
const TIDY_AFTER_MS = 3_000;
/**
 * How often a guest without a standby is announced. The network card of a new standby's pod has the guest's address before QEMU has
 * it, and draws the traffic of a silent guest there.
 */
const ANNOUNCE_MS = 5_000;
const LAST_WORDS_MS = 50;

export class Engine {
  readonly #options: EngineOptions;
  readonly #log: Log;
  /** The configuration as the agent told it last. */
  #config: EngineConfig;
  /** The guest's share of the links, in bytes a second; undefined when it may use all that they carry. */
  #linkShare: number | undefined;
  readonly #figures: Figures;
  readonly #failPoints: FailPoints;
  readonly #problems: Problems;
  readonly #teller: FaultReporter;
  readonly #disks: DiskHealth;
  readonly #generations: GenerationStore;
  readonly #attached: AttachedGuest;
  readonly #watch: GuestWatch;
  readonly #stall: PrimaryStall;
  readonly #standbyHealth: StandbyHealth;
  readonly #totals: TotalsReader;
  readonly #output: GuestOutput;
  readonly #links: Links;
  readonly #recovery: EngineRecovery;
  readonly #acknowledgements = new DelayedAcknowledgements();
  readonly #resync: ResyncWatch;
  readonly #ends: HostSessionEnds;
  readonly #sessions: Sessions;
  readonly #verification: VerificationWatch;
  readonly #seats: QuorumSeats;
  readonly #quorum: QuorumRequests;
  readonly #otherSite: OtherSite;
  readonly #takeover: GuestTakeover;
  readonly #timers: MachineTimers;
  readonly #trace: WriteStream | undefined;
  readonly #machine: SideMachine;
  #isWantedAs: "primary" | "standby" | undefined;
  #isReleasing = false;
  #isLeaving = false;
  #isToStop = false;
  #isNodeImpaired = false;
  #tidying: NodeJS.Timeout | undefined;
  readonly #intervals: NodeJS.Timeout[] = [];

  constructor(options: EngineOptions) {
    const { config, credentials, nonce, log } = options;
    this.#options = options;
    this.#config = config;
    this.#log = log;
    this.#figures = new Figures(openSampleLog(config.guest, config.node));
    this.#failPoints = new FailPoints(config.runDirectory);
    this.#problems = new Problems(log);
    this.#teller = new FaultReporter(options.sendToAgent);
    this.#disks = this.#planDisks();
    this.#generations = new GenerationStore(config, log);
    this.#attached = this.#planAttached();
    this.#watch = this.#planWatch();
    this.#stall = this.#planStall();
    this.#standbyHealth = this.#planStandbyHealth();
    this.#totals = this.#planTotals();
    this.#output = new GuestOutput(
      () => this.#guest?.gate,
      () => this.#timing.leaseMs,
    );
    this.#links = this.#planLinks();
    this.#recovery = this.#planRecovery();
    this.#resync = new ResyncWatch(config.fullResync);
    this.#ends = this.#planEnds();
    const common = { log, problems: this.#problems, post: this.#post };
    this.#sessions = new Sessions({ ...common, ends: this.#ends, resync: this.#resync, side: this.#readSide });
    this.#verification = this.#planVerification();
    this.#seats = QuorumSeats.open(config, credentials, nonce);
    const { guest, peerNode } = config;
    this.#quorum = new QuorumRequests({
      ...common,
      guest,
      peerNode,
      seats: this.#seats,
      side: this.#readSide,
      storeGeneration: (generation) => this.#generations.store(generation),
    });
    this.#otherSite = this.#planOtherSite();
    this.#takeover = this.#planTakeover();
    this.#timers = this.#planTimers();
    this.#trace = config.traceFile === "" ? undefined : createWriteStream(config.traceFile, { flags: "a" });
    this.#machine = this.#planMachine();
  }

  // How the engine's parts are built and connected.

  readonly #readSide = (): Side => this.#machine.side;

  readonly #post = (event: SideEvent): void => {
    this.#machine.post(event);
  };

  readonly #leaveToNext = (message: string): void => {
    this.#end("restart", message);
  };

  readonly #sendInSession = (message: Message): void => {
    this.#links.send(linkOf(this.#side) ?? "", message);
  };

  readonly #isOver = (): boolean => this.#machine.isOver;

  get #side(): Side {
    return this.#machine.side;
  }

  get #guest(): Guest | undefined {
    return this.#attached.guest;
  }

  get #canQuorumDecide(): boolean {
    return this.#seats.reachable && this.#side.recordConflict === undefined;
  }

  get #timing(): Timing {
    return planTiming(this.#config.failover.detectionTimeoutMs);
  }

  #planDisks(): DiskHealth {
    return new DiskHealth({
      runDirectory: this.#config.runDirectory,
      log: this.#log,
      teller: this.#teller,
      mayRun: () => mayRunAlone(this.#side) && this.#otherSite.obstacle === undefined,
      complete: () => this.#attached.makeDurable({ isRetry: true }),
      onChanged: () => {
        this.#noteHealth();
      },
      onGoesOn: () => {
        this.#problems.delete("guest");
        this.#noteHealth();
        for (const { id } of this.#attached.primaryDisks?.sizes ?? []) {
          this.#teller.tellRepaired({ component: `disk/${id}` });
        }
      },
    });
  }

  #planAttached(): AttachedGuest {
    return new AttachedGuest({
      config: this.#config,
      log: this.#log,
      problems: this.#problems,
      onDeath: (why) => {
        this.#watch.noteQemuLost(why);
      },
      onEvent: (event) => {
        this.#watch.take(event);
      },
      onRuns: () => {
        this.#disks.forgetPace();
        this.#recovery.watchWrites();
      },
      onMirrorLost: () => {
        this.#sessions.fail();
        this.#recovery.whenMirrorLost();
      },
      leaseMs: () => this.#timing.leaseMs,
    });
  }

  #planWatch(): GuestWatch {
    return new GuestWatch({
      log: this.#log,
      problems: this.#problems,
      teller: this.#teller,
      disks: this.#disks,
      side: this.#readSide,
      isOver: this.#isOver,
      post: this.#post,
      leaveToNext: this.#leaveToNext,
      onTrouble: this.#report,
      guest: () => this.#guest,
    });
  }

  #planStall(): PrimaryStall {
    return new PrimaryStall({
      time: processTime,
      side: this.#readSide,
      send: this.#sendInSession,
      peerRevision: () => this.#links.peerRevision ?? 0,
      pingQemu: () => this.#attached.pingQemu(),
    });
  }

  #planStandbyHealth(): StandbyHealth {
    return new StandbyHealth({
      attached: this.#attached,
      side: this.#readSide,
      send: this.#sendInSession,
      onQemuHangs: (why) => {
        this.#watch.noteQemuLost(why);
      },
    });
  }

  #planTotals(): TotalsReader {
    return new TotalsReader({
      nonce: this.#options.nonce,
      attached: this.#attached,
      figures: this.#figures,
      log: this.#log,
      tickMs: REPORT_MS,
      onLook: (requests) => {
        this.#disks.look(this.#attached.standbyDisks, requests);
        void this.#watch.lookAtDevices();
      },
    });
  }

  #planLinks(): Links {
    const { links, port, peerNode } = this.#config;
    return new Links({
      links,
      port,
      peerNode,
      credentials: this.#options.credentials,
      onUp: (link) => {
        this.#problems.delete(link);
        this.#post({ tag: "linkUp", link });
      },
      onDown: (link, by) => {
        this.#timers.noteLinkLost(by);
        this.#post({ tag: "linkDown", link, by });
      },
      onEchoed: (sinceMs) => {
        this.#output.renewLease(sinceMs);
      },
      onMessage: (link, message) => {
        if (message.tag === "welcome" && this.#otherSite.isMoving) {
          return; // A guest that leaves takes no standby any more.
        }
        this.#problems.noteReceived(message);
        this.#stall.receive(message);
        this.#standbyHealth.receive(message);
        if (message.tag === "hello") {
          this.#ends.noteHello(message.shape);
        }
        this.#post({ tag: "received", link, message });
      },
      onData: (link, frame) => {
        if (linkOf(this.#side) === link) {
          deliver(frame, this.#sessions, this.#recovery);
        }
      },
      onProblem: (link, failure) => {
        this.#problems.set(link ?? "listener", failure.message);
        this.#log.debug({ link, error: failure }, "a replication link has a problem");
      },
      onHeard: () => {
        // A side that is about to run the guest keeps the packets that come in now.
        if (!isTakingOver(this.#side)) {
          this.#guest?.discardInput();
        }
      },
    });
  }

  #planRecovery(): EngineRecovery {
    return new EngineRecovery({
      config: this.#config,
      log: this.#log,
      attached: this.#attached,
      links: this.#links,
      side: this.#readSide,
      isOver: this.#isOver,
      onDutyChanged: this.#report,
      onFreezeWished: (wish) => {
        this.#options.sendToAgent({ tag: "freezeWished", wish });
      },
      group: {
        tellAgent: (news) => {
          this.#options.sendToAgent({ tag: "groupCutNews", news });
        },
        delayAcknowledgements: this.#acknowledgements.delay,
      },
      movedFor: () => this.#otherSite.movedFor,
    });
  }

  #planEnds(): HostSessionEnds {
    return new HostSessionEnds({
      log: this.#log,
      attached: this.#attached,
      links: this.#links,
      disks: this.#disks,
      problems: this.#problems,
      figures: this.#figures,
      recovery: this.#recovery.source,
      stall: this.#stall,
      side: this.#readSide,
      onTrouble: this.#report,
      contract: () => this.#config.checkpoint,
      linkShare: () => this.#linkShare,
      onGuestFailed: (why) => {
        this.#watch.noteUnanswered(why);
      },
      keepsDevices: (guest) => this.#watch.keepsDevices(guest),
    });
  }

  #planVerification(): VerificationWatch {
    const { guest, peerNode, runDirectory, verify } = this.#config;
    return new VerificationWatch({
      guest,
      peerNode,
      runDirectory,
      asked: verify,
      log: this.#log,
      teller: this.#teller,
      onNews: this.#report,
      onDiskFailed: (disk, message) => {
        this.#disks.note(disk, { message, isFull: false });
      },
    });
  }

  #planOtherSite(): OtherSite {
    return new OtherSite({
      runDirectory: this.#config.runDirectory,
      log: this.#log,
      problems: this.#problems,
      output: this.#output,
      onStill: (isStill) => {
        this.#recovery.source.noteStill(isStill);
      },
      leavePair: () => {
        this.#leavePair();
      },
      watch: this.#watch,
      quorum: this.#quorum,
      side: this.#readSide,
      post: this.#post,
      onTrouble: this.#report,
      leaveToNext: this.#leaveToNext,
    });
  }

  /**
   * Ends the session for a move. A standby tells its primary that it cannot follow; the primary then goes on alone, and
   * is asked for the guest's last point.
   */
  #leavePair(): void {
    const session = sessionOf(this.#side);
    if (roleOf(this.#side) === "standby" && session !== undefined) {
      this.#post({ tag: "applyFailed", session, reason: "the guest moves to another site" });
    } else {
      this.#sessions.fail();
    }
  }

  #planTakeover(): GuestTakeover {
    return new GuestTakeover({
      attached: this.#attached,
      disks: this.#disks,
      quorum: this.#otherSite.quorum,
      watch: this.#watch,
      log: this.#log,
      time: processTime,
      post: this.#post,
      isOver: this.#isOver,
      leaveToNext: this.#leaveToNext,
      received: () => this.#sessions.lastReception,
      flushGeneration: () => this.#generations.flush(),
      onActivated: () => {
        this.#sessions.endReception();
      },
    });
  }

  #planTimers(): MachineTimers {
    return new MachineTimers({
      time: processTime,
      side: this.#readSide,
      post: this.#post,
      timing: () => this.#timing,
      countAttempt: () => this.#quorum.countAttempt(),
      heardForMs: () => this.#links.heardForMs,
      isLeased: () => this.#sessions.lastReception?.isBootOnly ?? false,
      waitsSinceMs: () => this.#sessions.replication?.waitsSinceMs,
    });
  }

  #planMachine(): SideMachine {
    const { guest, node, peerNode, firstPrimary, mode } = this.#config;
    const trace = this.#trace;
    const performers = this.#listPerformers();
    return new SideMachine({
      start: { guest, node, peer: peerNode, createsRecord: firstPrimary === node, mode, nonce: this.#options.nonce },
      perform: (effect) => {
        this.#failPoints.pass(effect.tag, this.#killGuestNow);
        perform(performers, effect);
      },
      onDecided: ({ before, side }) => {
        if (side.generation !== before.generation) {
          void this.#generations.store(side.generation);
        }
      },
      onPerformed: (taken) => {
        this.#whenPerformed(taken);
      },
      trace: trace && { write: (line) => trace.write(line), nowMs: Date.now },
    });
  }

  /** Who performs which effect of the machine. */
  #listPerformers(): Performers {
    return {
      ...this.#timers.performers,
      ...this.#quorum.performers,
      ...this.#output.performers,
      ...this.#otherSite.performers,
      ...this.#sessions.performers,
      ...this.#takeover.performers,
      openLinks: ({ as }) => {
        this.#openLinks(as);
      },
      closeLink: ({ link }) => {
        this.#links.closeLink(link);
      },
      send: ({ link, message }) => {
        this.#send(link, message);
      },
      reportRefusal: ({ code, message }) => {
        this.#problems.noteRefusal(code, message);
      },
      startGuest: ({ as }) => {
        void this.#startGuest(as);
      },
      killGuest: () => {
        this.#watch.expectEnd();
        this.#killGuestNow();
        this.#options.sendToAgent({ tag: "killGuest" });
      },
      pauseGuest: () => {
        void this.#watch.pause("begin");
      },
      resumeGuest: () => {
        if (this.#mustStandStill()) {
          this.#otherSite.keepStill();
        } else {
          void this.#watch.pause("end");
        }
      },
      announceGuest: this.#announceGuest,
      exit: ({ reason, message }) => {
        this.#end(reason, message);
      },
    };
  }

  #send(link: string, message: Message): void {
    this.#problems.noteSent(message);
    if (message.tag === "ack") {
      this.#standbyHealth.acknowledge(() => {
        this.#acknowledgements.pass(() => {
          this.#links.send(link, message);
        });
      });
    } else if (message.tag === "hello") {
      this.#links.send(link, { ...message, shape: this.#attached.completeLayout(message.shape) });
    } else if (message.tag === "inSync" && !this.#generations.isDurable) {
      this.#links.send(link, withoutGeneration(message));
    } else {
      this.#links.send(link, message);
    }
  }

  readonly #announceGuest = (): void => {
    this.#guest?.announce().catch((error: unknown) => {
      this.#log.warn({ error }, "the guest could not be announced");
    });
  };

  readonly #killGuestNow = (): void => {
    this.#guest?.process.sendSignal("SIGKILL");
  };

  // The start, and messages from the agent.

  async start(): Promise<void> {
    this.#recovery.follow(this.#config.recovery);
    this.#intervals.push(
      setInterval(() => {
        this.#attached.standbyDisks.forEach((disk) => {
          disk.checkStall(monotonicMs());
        });
        this.#standbyHealth.tick();
        this.#quorum.tick();
        void this.#generations.flush();
        this.#sessions.observe();
        this.#followWishes();
        this.#verification.look({
          state: stateName(this.#side),
          replication: this.#sessions.replication,
          revision: this.#links.connection(linkOf(this.#side) ?? "")?.revision,
          every: this.#config.checkpoint.verifyEvery,
        });
        this.#totals.tick(this.#report);
        this.#askRelease(); // The quorum may be back, and an idle guest of HighAvailability causes no event.
      }, REPORT_MS),
    );
    this.#intervals.push(
      setInterval(() => {
        this.#syncDisks();
      }, SYNC_MS),
      setInterval(() => {
        if (isAwaitingStandby(this.#side) && this.#otherSite.obstacle === undefined) {
          this.#announceGuest();
        }
      }, ANNOUNCE_MS),
    );
    const { found } = this.#options;
    const [loaded] = await Promise.allSettled([this.#generations.load()]);
    let state: FoundGuestState = "none";
    if (found !== null) {
      try {
        state = await this.#attach(found);
      } catch (error) {
        if (!(await this.#mayReplace(found, error))) {
          return;
        }
      }
    }
    // Disks of an unknown generation are neither booted nor overwritten. A VM that runs on them is not interrupted.
    if (loaded.status === "rejected" && state !== "running") {
      this.#end("failed", messageOf(loaded.reason));
      return;
    }
    const generation = loaded.status === "fulfilled" ? loaded.value : undefined;
    this.#post({ tag: "started", found: state, shape: this.#attached.layout(), generation });
  }

  /**
   * A QEMU that the engine cannot attach to (no shim, another engine's, hung) is replaced when it is dead or the guest belongs
   * elsewhere. If it may be the running guest itself it is left alone, and the error is the agent's to show.
   */
  async #mayReplace(found: FoundGuest, error: unknown): Promise<boolean> {
    const why = messageOf(error);
    this.#log.warn({ error }, "the engine cannot attach to the QEMU that was found");
    await this.#releaseGuestParts();
    const reading = await this.#seats.read(this.#config.guest);
    const owner = reading.tag === "read" ? reading.record?.owner : this.#config.node;
    if (readStartTime(found.pid) !== found.startTime || (owner !== undefined && owner !== this.#config.node)) {
      return true;
    }
    this.#end("failed", `the running guest cannot be protected: ${why}`);
    return false;
  }

  takeAgentMessage(message: AgentMessage): void {
    switch (message.tag) {
      case "configure":
        return;
      case "guestFound":
        void this.#whenGuestFound(message);
        return;
      case "guestFailed":
        this.#log.error({ reason: message.message }, "the guest could not be started");
        this.#post({ tag: "guestFailed" });
        return;
      case "guestDied":
        if (this.#guest?.found.pid === message.pid) {
          this.#watch.giveUp("the agent saw it end");
        }
        return;
      case "retuned":
        this.#retune(message);
        return;
      case "quorumChanged":
        this.#seats.setEndpoints(message.quorum);
        return;
      case "moveQuorum":
        void this.#quorum.move(message.to).then(this.#report);
        return;
      case "superseded":
        this.#otherSite.take(message);
        return;
      case "freezeNews":
        this.#recovery.freeze.takeNews(message.news);
        return;
      case "groupCut":
        this.#recovery.source.followGroup(message.step);
        return;
      case "force":
        void this.#takeover.force(message.override);
        return;
      case "health":
        this.#isNodeImpaired = message.isImpaired;
        this.#noteHealth();
        return;
      case "linkShared":
        this.#linkShare = message.bytesPerSecond ?? undefined;
        this.#sessions.replication?.setLinkShare(this.#linkShare);
        return;
      case "switchover":
        this.#whenSwitchoverAsked(message.requestId);
        return;
      case "totalsWanted":
        void this.#totals.refresh().then(() => {
          this.#options.sendToAgent({ tag: "totals", totals: this.#totals.read() });
        });
        return;
      case "release":
        this.#isReleasing = true;
        this.#askRelease();
        return;
      case "keepGuest":
        this.#keepGuest();
        return;
      case "stop":
        this.#whenStopAsked(message.handOver);
        return;
    }
  }

  #keepGuest(): void {
    if (this.#watch.isShuttingDown) {
      return;
    }
    this.#isReleasing = true;
    if (this.#canQuorumDecide) {
      this.#post({ tag: "stayAsked" });
    }
  }

  #retune(message: Extract<AgentMessage, { tag: "retuned" }>): void {
    const { mode, checkpoint, failover, fullResync, verify, recovery } = message;
    this.#config = { ...this.#config, mode, checkpoint, failover, fullResync, verify, recovery };
    this.#recovery.follow(recovery);
    this.#sessions.replication?.setContract(checkpoint);
    this.#links.setLimits(limitsOf(this.#timing, this.#side));
    if (this.#resync.isAskedAnew(fullResync, roleOf(this.#side) === "standby")) {
      this.#log.info({}, "everything is copied to the standby once more, as asked");
    }
    this.#verification.hear(verify, roleOf(this.#side) === "standby");
    this.#followWishes();
  }

  /**
   * Applies a change of mode or a full resync once the quorum is reachable. Either may cost the guest its standby for a
   * moment, and a healthy guest would stand still if the quorum could not let it run alone.
   */
  #followWishes(): void {
    if (this.#machine.isOver || !this.#canQuorumDecide) {
      return;
    }
    const { mode } = this.#config;
    if (mode !== this.#side.mode) {
      this.#post({ tag: "modeAsked", mode });
    }
    if (this.#resync.mustBeginAnew) {
      this.#sessions.fail();
    }
  }

  /** Without a hand-over QEMU stays as it is: nobody has said that the guest belongs elsewhere. */
  #whenStopAsked(handOver: boolean): void {
    if (handOver && this.#watch.isShuttingDown) {
      return; // This engine ends with the guest, and a copy made now would shut down at the other side, too.
    }
    if (handOver) {
      this.#isToStop = true;
      this.#post({ tag: "stopAsked" });
    } else if (!this.#machine.isOver) {
      this.#isLeaving = true;
      this.#end("stopped", "asked to leave the guest as it is");
    }
  }

  /** A standby that was about to get the guest has not left. It does so if it stays a standby, and else hands the guest back. */
  #askStopAgain(): void {
    const mayGo = roleOf(this.#side) === "standby" || stateName(this.#side) === "protected";
    if (this.#isToStop && mayGo && !this.#isReleasing) {
      this.#post({ tag: "stopAsked" });
    }
  }

  /** A disk that failed once is not trusted any more by this engine. */
  #noteHealth(): void {
    const isImpaired = this.#isNodeImpaired || this.#disks.listFailed().length > 0;
    if (isImpaired !== this.#side.isImpaired) {
      this.#post({ tag: "healthChanged", isImpaired });
    }
  }

  /**
   * Asks for the release only while the quorum is reachable; otherwise the pair would split and rejoin over and over.
   */
  #askRelease(): void {
    if (this.#isReleasing && this.#canQuorumDecide) {
      this.#post({ tag: "releaseAsked" });
    }
  }

  #whenSwitchoverAsked(requestId: string): void {
    const refusal = this.#whyNoSwitchover();
    const answer = { accepted: refusal === undefined, message: refusal ?? "handing over" };
    this.#options.sendToAgent({ tag: "switchoverAnswered", requestId, ...answer });
    if (answer.accepted) {
      this.#post({ tag: "switchoverAsked" });
    }
  }

  /**
   * Returns why a switchover is refused, or undefined. It needs the quorum, because the guest stands still until the
   * quorum has answered.
   */
  #whyNoSwitchover(): string | undefined {
    if (this.#watch.isShuttingDown) {
      return "the guest shuts down, for its power button was pressed, and boots at the other side";
    }
    if (stateName(this.#side) !== "protected") {
      return `this side is ${stateName(this.#side)}; a switchover needs a protected guest: wait until it is in sync`;
    }
    if (this.#side.recordConflict !== undefined) {
      return "a switchover needs the quorum, which has lost the VM's record: see the condition QuorumReachable";
    }
    const { problem } = this.#seats;
    const { obstacle } = this.#otherSite;
    return problem === undefined ? obstacle : `a switchover needs the quorum, which does not answer: ${problem}`;
  }

  // What follows from the machine's decisions.

  #whenPerformed({ before, event }: Taken): void {
    this.#failPoints.pass(event.tag, this.#killGuestNow);
    this.#recovery.followSide(before);
    const { recordConflict, generation } = this.#side;
    if (recordConflict !== undefined && before.recordConflict === undefined) {
      this.#log.error({ recordConflict, generation }, "the quorum's record is behind the disks of this replica");
    }
    if (generation?.overrideTerm !== before.generation?.overrideTerm) {
      this.#problems.delete("generation");
    }
    const hasChanged = stateName(before) !== stateName(this.#side);
    if (hasChanged) {
      this.#whenStateChanged(before, event);
      this.#askStopAgain();
    }
    if (event.tag !== "releaseAsked" || hasChanged) {
      this.#askRelease();
    }
  }

  #whenStateChanged(before: Side, event: SideEvent): void {
    const { epoch, record } = this.#side;
    const role = roleOf(this.#side);
    const transition = {
      role,
      from: stateName(before),
      to: stateName(this.#side),
      term: record?.term ?? 0,
      epoch,
      cause: event.tag,
    };
    this.#log.info(transition, `${transition.from} -> ${transition.to} (${event.tag})`);
    this.#options.sendToAgent({ tag: "transition", transition });
    this.#links.setLimits(limitsOf(this.#timing, this.#side));
    this.#guest?.setButtonOnly(mayGoOnElsewhere(this.#side));
    this.#report();
    if (transition.to === "protected") {
      this.#problems.delete("standby");
      if (this.#disks.isStopped) {
        this.#watch.giveUp("its disk has failed, and now another side can go on");
        return;
      }
    }
    if (transition.to === "holding" || transition.to === "alone") {
      this.#recovery.noteUnseenWrites();
    }
    if (transition.to === "protected" || transition.to === "holding") {
      this.#disks.heal();
      clearTimeout(this.#tidying);
      this.#tidying = setTimeout(releaseOwnMemory, TIDY_AFTER_MS).unref();
    }
  }

  /** A guest with an obstacle runs on, unprotected; no standby is asked for. */
  #openLinks(as: "dial" | "listen"): void {
    this.#links.setLimits(limitsOf(this.#timing, this.#side));
    const obstacle = (as === "dial" ? this.#disks.obstacle : undefined) ?? this.#guest?.obstacles[0];
    if (obstacle === undefined) {
      this.#links.open(as);
      return;
    }
    this.#problems.set("guest", obstacle);
    this.#log.error({ obstacle, obstacles: this.#guest?.obstacles }, "the guest cannot be protected");
  }

  #syncDisks(): void {
    for (const disk of this.#attached.standbyDisks) {
      disk.sync().catch((error: unknown) => {
        const session = sessionOf(this.#side);
        if (session !== undefined) {
          this.#post({ tag: "applyFailed", session, reason: messageOf(error) });
        }
      });
    }
  }

  // The guest.

  async #startGuest(as: "primary" | "standby"): Promise<void> {
    if (as === "standby" && (await this.#takeOverWaiting())) {
      return;
    }
    this.#isWantedAs = as;
    await this.#releaseGuest();
    if (as === "primary" && this.#mustStandStill()) {
      this.#post({ tag: "guestFailed" });
      return;
    }
    if (as === "standby") {
      await sleep(this.#disks.restMs);
    }
    this.#options.sendToAgent({ tag: "guestWanted", as, fresh: true });
  }

  /** Reuses the waiting QEMU of an earlier engine if it is as good as a new one. Returns whether it did. */
  async #takeOverWaiting(): Promise<boolean> {
    if (this.#disks.listFailed().length > 0 || !this.#attached.isAsNew) {
      return false;
    }
    try {
      const holds = await this.#attached.takeHolding();
      this.#log.info({ holds }, "the QEMU that waits already will do");
      this.#tellGuestReady(holds);
      return true;
    } catch (error) {
      this.#log.warn({ error }, "the QEMU that waits already has to make room for a new one");
      return false;
    }
  }

  /** Whether the disks here, or another site, keep the guest from running; people are told why. */
  #mustStandStill(): boolean {
    const { obstacle } = this.#disks;
    if (obstacle !== undefined) {
      this.#problems.set("guest", obstacle);
    }
    return obstacle !== undefined || this.#otherSite.obstacle !== undefined;
  }

  async #whenGuestFound(found: FoundGuest): Promise<void> {
    if (this.#isWantedAs === undefined) {
      return;
    }
    this.#isWantedAs = undefined;
    try {
      await this.#attach(found);
      this.#tellGuestReady(null);
    } catch (error) {
      this.#log.error({ error }, "the engine cannot attach to the QEMU that was started");
      this.#problems.set("guest", messageOf(error));
      this.#post({ tag: "guestFailed" });
    }
  }

  #tellGuestReady(holds: Holding | null): void {
    this.#guest?.gate?.setMode("held");
    const layout = this.#attached.layout();
    if (layout !== null) {
      this.#post({ tag: "guestReady", shape: layout, holds });
    }
  }

  #attach(found: FoundGuest): Promise<FoundGuestState> {
    this.#watch.begin();
    return this.#attached.attach(found);
  }

  async #releaseGuest(): Promise<void> {
    const guest = this.#guest;
    await this.#releaseGuestParts();
    guest?.process.sendSignal("SIGKILL");
    await guest?.close();
  }

  async #releaseGuestParts(): Promise<void> {
    this.#sessions.endAll();
    this.#disks.endStop();
    await this.#attached.letGo();
  }

  // The end, and reports.

  #end(reason: ExitReason, message: string): void {
    this.#machine.end();
    this.#attached.end();
    this.#log.info({ reason }, message);
    this.#disks.endStop();
    this.#disks.noteStandbyDisks(this.#attached.standbyDisks);
    this.#intervals.forEach((interval) => {
      clearInterval(interval);
    });
    this.#totals.close();
    this.#timers.stopAll();
    if (this.#guest?.gate?.mode === "leased") {
      this.#output.hold(); // Output must be held before writes that the standby may lack are answered.
    }
    this.#sessions.replication?.end(0);
    this.#report();
    // If no engine follows this one, QEMU must be left as if none had ever attached.
    const isLast = reason === "released" || this.#isLeaving;
    if (reason === "released") {
      this.#links.close(); // The standby announces the guest when its links end, which has to be while QEMU here still does.
    }
    if (reason !== "ended") {
      void this.#recovery.close();
    }
    const seenOut = reason === "ended" ? this.#recovery.seeGuestOut() : Promise.resolve();
    void (isLast ? this.#attached.letBe() : seenOut).finally(() => {
      this.#options.sendToAgent({ tag: "exiting", reason, message });
      // The last messages to the peer, such as that the guest died, need a moment to leave.
      this.#links.close();
      setTimeout(() => {
        this.#trace?.end();
        this.#seats.close();
        this.#options.exit();
      }, LAST_WORDS_MS);
    });
  }

  readonly #report = (): void => {
    this.#options.sendToAgent({ tag: "report", report: this.report(), totals: this.#totals.read() });
  };

  /** Why the quorum does not answer, or answers and cannot decide. */
  get #quorumProblem(): string | undefined {
    return this.#seats.problem ?? (this.#side.ask === null ? undefined : this.#quorum.undecidedWhy);
  }

  report(): EngineReport {
    const { gate, tracker = "none", trackersPassedOver } = this.#guest ?? {};
    this.#problems.noteOwnCertificate(this.#options.credentials, this.#config.node);
    this.#problems.noteClock(this.#guest?.clockProblem);
    const snapshot: EngineSnapshot = {
      side: this.#side,
      role: roleOf(this.#side),
      state: stateName(this.#side),
      guestState: this.#guest?.pause.guestState,
      nowMs: monotonicMs(),
      figures: this.#figures,
      contract: this.#config.checkpoint,
      linkShare: this.#linkShare,
      ...figuresOf(this.#sessions.replication),
      syncPercent: this.#resync.percent,
      disks: this.#attached.primaryDisks?.progress() ?? [],
      resync: this.#resync.progress,
      heldPacketsCount: gate?.heldPackets ?? 0,
      outputMode: (gate?.mode ?? (this.#guest === undefined ? "closed" : "open")) satisfies OutputMode,
      tracker,
      trackersPassedOver,
      links: this.#links.figures().map((link) => ({ ...link, carriesData: link.name === linkOf(this.#side) })),
      peerRevision: this.#links.peerRevision,
      quorums: this.#seats.figures(),
      quorumProblem: this.#quorumProblem,
      isInCluster: this.#config.qemu.tag === "pod",
      generationProblem: this.#generations.problem,
      takeoversCount: this.#takeover.count,
      verification: isPrimary(this.#side) ? this.#verification.report : undefined,
      recovery: this.#recovery.report,
      problems: this.#problems,
      diskFaults: this.#disks.listFailed(),
      slowDisks: [...this.#stall.listProblems(), ...this.#disks.listSlow()],
    };
    return planReport(snapshot);
  }
}
