/**
 * Keeps one guest's engine running; its QEMU comes from guest-supply.ts, by way of boot-gate.ts.
 *
 *   starting --engine up--> running --engine ended--> waiting --backoff over--> running
 *                              |                                                  |
 *                              +-- guest shut itself down --> ended --start()-----+
 *                              +-- released --> released --release called off-----+
 *                              +-- stop(), remove() --> stopped
 *
 * A guest that is protected while it runs is `migrating` in place of `running`, until its migration lets an engine start.
 *
 * Invariants:
 * - At most one engine of the guest at any time.
 * - An engine knows only disks that its QEMU has: while a QEMU lives, engines get the `qemu` and `disks` that it was
 *   started with, however the assignment has changed since. A QEMU that is started later gets those of its engine.
 * - No engine is told of a QEMU whose disks are still coming back from another site.
 * - A guest whose engine says `fenced` or `ended` has no QEMU afterwards, whatever the engine managed to say before.
 * - `ended` and `released` outlive the agent (the files `ended.json` and `released.json` in the guest's run directory), not
 *   the host. A released guest's QEMU is nobody's business here, whatever becomes of it.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { decideRestart, freshHistory } from "../replication/core/engine-restart.ts";
import { isOtherShare } from "./core/link-shares.ts";
import { isToRejoin, type PeerWord, type SideRest } from "./core/rejoin.ts";
import { isPassing } from "./core/side-status.ts";
import { messageOf } from "../lib/failure.ts";
import {
  type AgentMessage,
  DISK_FAULTS_FILE,
  VERIFICATION_FILE,
  type EngineConfig,
  type EngineMessage,
  type EngineReport,
  type EngineTransition,
  type FoundGuest,
  type GuestAssignment,
  type GuestShape,
  type OverrideOrder,
} from "../replication/core/assignment.ts";
import { type Fault, type Repair } from "../replication/core/faults.ts";
import { type MigrationReport } from "../replication/core/migration-order.ts";
import { type QuorumSeat } from "../replication/core/quorum-record.ts";
import { type GroupCutUpdate, type GroupCutStep } from "../replication/core/journal/group-cut.ts";
import { type CourierReport, type Whereabouts } from "../replication/core/journal/recovery-order.ts";
import { OTHER_SITE_FILE } from "../replication/core/journal/other-site-file.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { BootGate } from "./boot-gate.ts";
import { type EngineEnded, EngineProcess, forkEngine } from "./engine-process.ts";
import { stopEngine, type StopOrder } from "./engine-stop.ts";
import { type EngineView } from "../monitoring/agent/layer-stats.ts";
import { findFreezeTarget } from "../recovery/freeze/freeze-target.ts";
import { GuestFreezer } from "../recovery/freeze/guest-freezer.ts";
import { type GuestLauncher } from "./launch/guest-launcher.ts";
import { GuestSupply } from "./launch/guest-supply.ts";
import { type GuestTraffic } from "./link-meter.ts";
import { GuestMigration, type MigrationMeans } from "./guest-migration.ts";
import { type BootObstacle } from "../recovery/agent/courier-supervisor.ts";
import { type SpareEngines } from "./spare-engines.ts";
import { keepStateFile, readStateFile, removeStateFile } from "../platform/linux/state-file.ts";
import { SwitchoverRequests } from "./switchover-requests.ts";
import { type Endpoint, type TlsFiles } from "../lib/endpoint.ts";
import { type EngineProgram } from "../platform/linux/helper-process.ts";
import { isFromFuture } from "../lib/elapsed.ts";

/** What every guest of this node shares. */
export type NodeSettings = {
  readonly node: string;
  readonly runDirectory: string;
  readonly stateDirectory: string;
  readonly quorum: readonly Endpoint[];
  readonly tls: TlsFiles;
  readonly traceDirectory?: string | undefined;
};

/** Hears what happens to a guest, for the metrics and the log. */
export interface GuestListener {
  reported(guest: string, report: EngineReport): void;
  changed(guest: string, transition: EngineTransition): void;
  engineEnded(guest: string, ended: EngineEnded): void;
  groupCutNews(guest: string, news: GroupCutUpdate): void;
  faulted(guest: string, fault: Fault): void;
  repaired(guest: string, repair: Repair): void;
}

export type GuestRunnerOptions = {
  readonly settings: NodeSettings;
  readonly program: EngineProgram;
  readonly spares?: SpareEngines | undefined;
  readonly launcher: GuestLauncher;
  readonly migration: MigrationMeans;
  readonly listener: GuestListener;
  readonly log: Log;
  /** Something in the status has changed. */
  readonly onChanged: () => void;
  /**
   * Asked before the guest is booted: the site that runs it by now, as far as anybody can tell within a moment. Rejects with a
   * sentence for people if the disks here must not be booted.
   */
  readonly findOtherSite: () => Promise<BootObstacle | undefined>;
};

export type Supervision =
  "starting" | "migrating" | "running" | "waiting" | "ended" | "released" | "stopping" | "stopped";

export type GuestStatus = {
  readonly guest: string;
  readonly mode: string;
  readonly peerNode: string;
  /** The names of the guest's disks and links, as the assignment gives them. */
  readonly disks: readonly string[];
  readonly links: readonly string[];
  readonly supervision: Supervision;
  readonly enginePid: number | null;
  readonly engineRestartsCount: number;
  readonly qemu: FoundGuest | null;
  /** The assignment asks for other disks or QEMU arguments than the running QEMU has; it gets them at its next start. */
  readonly changePending: boolean;
  /** The shape of a QEMU that others are to start, for as long as it is waited for. */
  readonly wantedShape: GuestShape | null;
  /** What went wrong last, as a sentence; cleared by the next engine that lives. */
  readonly trouble: string | null;
  /** Null while no engine runs: an old report is no news. */
  readonly report: EngineReport | null;
  /** Set while the assignment orders a migration. */
  readonly migration?: MigrationReport | undefined;
  /** Round trips on the links to the peer in the last minute. The agent measures and adds them. */
  readonly roundTrips?:
    readonly { readonly link: string; readonly p50Ms: number; readonly p99Ms: number }[] | undefined;
  /** What the guest's engine puts on the links. The agent adds it. */
  readonly traffic?: GuestTraffic | undefined;
  /** The report of the courier that sends the guest's recovery points from here. The agent adds it. */
  readonly recovery?: CourierReport | undefined;
};

export type SwitchoverAnswer = { readonly accepted: boolean; readonly message: string };

const LEFT_HELD =
  "the guest's pair is gone while its output is held: it runs on, but nothing of it can be seen; " +
  "protect it again, or delete its VirtualMachineInstance; to end protection in order delete the ProtectedVM";

const ADOPT_RETRY_MS = 1_000;
const FORK_RETRY_MS = 5_000;
/** An engine reports at least every 5 s. One that is silent for this long hangs. */
const ENGINE_SILENCE_MS_MAX = 30_000;
/** An agent's first assignments may be those that it kept. For this long they may lack `recovery` without freeing the guest. */
const AWAIT_RECOVERY_MS = 30_000;

export class GuestRunner {
  readonly #options: GuestRunnerOptions;
  readonly #log: Log;
  #assignment: GuestAssignment;
  #supervision: Supervision = "starting";
  #engine: EngineProcess | undefined;
  readonly #supply: GuestSupply;
  readonly #gate: BootGate;
  readonly #freezer: GuestFreezer;
  readonly #migration: GuestMigration;
  #isImpaired = false;
  /** The share of the links that the engine was last told. */
  #linkShare: number | undefined;
  /** What the engine was last told about another site that runs the guest; undefined until the agent knows. */
  #superseded: Extract<AgentMessage, { tag: "superseded" }> | undefined;
  /** The guest is to return from another site. The side that ran it here last boots it, and its disks come back before that. */
  #isToReturn = false;
  #quorum: readonly Endpoint[];
  #report: EngineReport | undefined;
  #trouble: string | undefined;
  #history = freshHistory;
  #restartsCount = 0;
  #restartTimer: NodeJS.Timeout | undefined;
  #restartAtOnce = false;
  #freeingTimer: NodeJS.Timeout | undefined;
  readonly #switchovers = new SwitchoverRequests();
  readonly #whenEngineEnded = new Set<() => void>();

  constructor(assignment: GuestAssignment, options: GuestRunnerOptions) {
    this.#assignment = assignment;
    this.#options = options;
    this.#quorum = options.settings.quorum;
    this.#log = options.log.child({ guest: assignment.guest });
    this.#supply = new GuestSupply({
      launcher: options.launcher,
      assignment: () => this.#assignment,
      runDirectory: this.#runDirectory,
      log: this.#log,
      onChanged: options.onChanged,
      onTrouble: (trouble) => {
        this.#trouble = trouble;
      },
    });
    this.#gate = new BootGate({
      supply: this.#supply,
      isCurrent: (engine) => engine === this.#engine,
      hasRecovery: () => this.#assignment.recovery !== undefined,
      findOtherSite: options.findOtherSite,
      onChanged: options.onChanged,
    });
    this.#freezer = new GuestFreezer({
      runDirectory: this.#runDirectory,
      findTarget: () => findFreezeTarget(this.#supply.origin.qemu, this.#supply.found),
      onNews: (news) => {
        this.#send({ tag: "freezeNews", news });
      },
      log: this.#log,
    });
    this.#migration = new GuestMigration({
      ...options.migration,
      program: options.program,
      supply: this.#supply,
      runDirectory: this.#runDirectory,
      config: () => this.#configOf(),
      log: this.#log,
      onChanged: () => {
        this.#followMigration();
      },
    });
  }

  get assignment(): GuestAssignment {
    return this.#assignment;
  }

  /** Adopts what runs, then starts the engine, unless the guest was shut down from inside. */
  async start(): Promise<void> {
    while (!(await this.#supply.adopt())) {
      await sleep(ADOPT_RETRY_MS);
      if (this.#supervision !== "starting") {
        return;
      }
    }
    this.#freezer.thawLeftover();
    this.#planFreeing();
    await this.#supply.renewWaiting();
    if (existsSync(this.#endedPath)) {
      this.#supervision = "ended";
      await this.#supply.kill();
    } else if (this.#isReleasing && existsSync(this.#releasedPath)) {
      this.#supervision = "released";
    } else if (this.#supervision === "starting") {
      removeStateFile(this.#releasedPath);
      this.#startEngine();
    }
    this.#options.onChanged();
  }

  /** A guest that stood still for another site may have lost its `recovery` while no agent ran. Then no vault will ever free it. */
  #planFreeing(): void {
    if (this.#assignment.recovery !== undefined || !existsSync(join(this.#runDirectory, OTHER_SITE_FILE))) {
      return;
    }
    this.#freeingTimer = setTimeout(() => {
      if (this.#assignment.recovery === undefined && this.#superseded === undefined) {
        this.#log.warn({}, "the guest stood still for another site, but has no recovery any more: it may run here");
        this.setOtherSite(null);
      }
    }, AWAIT_RECOVERY_MS).unref();
  }

  /** Whether the guest is to run on unprotected; see replication/core/assignment.ts. */
  get #isReleasing(): boolean {
    return this.#assignment.isReleasing === true;
  }

  /** To be called when a new assignment differs from the previous one in whether the guest is to be released. */
  followRelease(): void {
    if (this.#isReleasing) {
      this.#send({ tag: "release" });
    } else if (this.#supervision === "released") {
      removeStateFile(this.#releasedPath);
      this.#startEngine();
    } else if (this.#engine !== undefined) {
      this.restartEngine(this.#assignment); // An engine does not forget that it was asked.
    }
  }

  /** Replaces the endpoints of the quorum; the quorum itself stays the same. */
  setQuorum(quorum: readonly Endpoint[]): void {
    this.#quorum = quorum;
    if (this.#assignment.quorums === undefined) {
      this.#send({ tag: "quorumChanged", quorum });
    }
  }

  /** Whether this node has what a guest needs, as far as the agent can see. */
  setHealth(isImpaired: boolean): void {
    this.#isImpaired = isImpaired;
    this.#send({ tag: "health", isImpaired });
  }

  /** What the engine may put on the links, in bytes a second; undefined: as much as they carry. */
  setLinkShare(bytesPerSecond: number | undefined): void {
    if (isOtherShare(this.#linkShare, bytesPerSecond)) {
      this.#linkShare = bytesPerSecond;
      this.#send({ tag: "linkShared", bytesPerSecond: bytesPerSecond ?? null });
    }
  }

  /** Whether the guest changes more than its share of the links carries. */
  get isLimitedToShare(): boolean {
    return this.#report?.linkShare?.isHeldTo === true;
  }

  /** A person makes this side the owner. False when no engine is there to ask for it. */
  force(override: OverrideOrder): boolean {
    this.#log.warn({ override }, "a person makes this side the owner of the guest");
    this.#send({ tag: "force", override });
    this.#migration.force(override);
    return this.#engine !== undefined || this.#supervision === "migrating";
  }

  /** The other quorum of the guest is to be in force. */
  moveQuorum(to: QuorumSeat): void {
    this.#send({ tag: "moveQuorum", to });
  }

  /** Kills the guest's QEMU as a fault would: whatever follows is the engine's affair. False when there is none. */
  failGuest(): boolean {
    return this.#supply.fail();
  }

  /** Starts a guest that had shut itself down. Without effect on any other. */
  startEnded(): SwitchoverAnswer {
    if (this.#supervision !== "ended") {
      return { accepted: false, message: `${this.#guest} has not shut itself down; there is nothing to start` };
    }
    removeStateFile(this.#endedPath);
    this.#startEngine();
    return { accepted: true, message: `starting ${this.#guest}` };
  }

  /** Ends the rest of a side whose peer runs the guest again without it. Without effect on any other. */
  rejoin(peer: PeerWord): void {
    // The file of an earlier release has neither time nor term.
    const rest = (readStateFile(this.#endedPath) ?? {}) as Partial<SideRest>;
    const { at = "", term = 0 } = rest;
    if (isFromFuture(Date.parse(at), Date.now())) {
      // No report of the peer would be later than that time.
      keepStateFile(this.#endedPath, { ...rest, at: new Date().toISOString() }, this.#log);
    }
    if (this.#supervision === "ended" && isToRejoin({ at, term }, peer)) {
      this.#log.warn({ peer: peer.node }, "the guest runs again at the other side; this side becomes its standby");
      this.startEnded();
    }
  }

  /** Takes a changed contract or detection time over into the running engine. */
  retune(assignment: GuestAssignment): void {
    this.#assignment = assignment;
    const { mode, checkpoint, failover, fullResync, verify, recovery } = assignment;
    this.#send({ tag: "retuned", mode, checkpoint, failover, fullResync, verify, recovery });
    this.#followMigration();
  }

  /** Starts the engine once the migration lets it. An engine that has no guest makes room for a migration that is ordered late. */
  #followMigration(): void {
    const hasGuest = this.#supply.found !== undefined && this.#report?.role !== "standby";
    if (this.#supervision === "migrating") {
      this.#startEngine();
    } else if (this.#engine !== undefined && !hasGuest && this.#migration.isOrdered(this.#assignment.migration)) {
      this.restartEngine(this.#assignment);
    }
  }

  /** Another site runs the guest by now; null: it does not, or not any more. */
  setOtherSite(site: Whereabouts | null): void {
    const move = site?.isPlanned === true ? site.at : undefined;
    this.#superseded = { tag: "superseded", by: site?.by ?? null, reason: site?.reason ?? "", move };
    this.#isToReturn = site?.returnPoint !== undefined;
    if (!this.#beginReturn()) {
      this.#send(this.#superseded);
    }
  }

  /**
   * What is left here of the guest has stood still since it went: its QEMU goes, and the next engine has nothing but the disks, so it
   * asks for a boot. The other side keeps to what it was told until the guest is back, so it cannot take over what it has of it.
   */
  #beginReturn(): boolean {
    if (!this.#isToReturn || (!this.#gate.isBooting && this.#report?.role !== "primary")) {
      return false;
    }
    this.#isToReturn = false;
    this.#superseded = { tag: "superseded", by: null, reason: "" };
    if (!this.#gate.isBooting) {
      this.#log.warn({}, "the guest returns from another site: what is left of it here makes room");
      this.restartEngine(this.#assignment);
      void this.#supply.kill();
    }
    return true;
  }

  /** What the engine has to do for recovery points of the guest's group. */
  cutWithGroup(step: GroupCutStep): void {
    this.#send({ tag: "groupCut", step });
  }

  /** Takes an assignment over that waits for the next start of QEMU. An engine that has no QEMU yet makes room for another. */
  awaitNextStart(assignment: GuestAssignment): void {
    this.retune(assignment);
    // A takeover has to end on the disks that hold the guest's copy.
    const isChangingRole = this.#report !== undefined && isPassing(this.#report);
    if (this.#supply.needsNewEngine && !isChangingRole) {
      this.restartEngine(assignment);
      return;
    }
    this.#log.warn(
      {},
      "the changed disks or QEMU arguments take effect when this guest's QEMU is started the next time",
    );
  }

  /** Takes an assignment over that needs a new engine; QEMU runs on. */
  restartEngine(assignment: GuestAssignment): void {
    this.#assignment = assignment;
    this.#restartAtOnce = this.#engine !== undefined;
    this.#engine?.kill();
    if (this.#supervision === "migrating") {
      this.#startEngine();
    }
  }

  /** Asks the engine for a planned hand-over; resolves with what it says. */
  requestSwitchover(): Promise<SwitchoverAnswer> {
    if (this.#engine === undefined) {
      return Promise.resolve({ accepted: false, message: `no engine runs for ${this.#guest}; see its status` });
    }
    return this.#switchovers.ask(this.#engine);
  }

  /**
   * The engine hands over if it can, and leaves. What it leaves running stays for the next agent to adopt, a guest whose memory takes
   * longer to copy among it.
   *
   * If a successor waits, the guest stays here: after a hand-over its next copy would have to wait for a new QEMU on this node.
   */
  stop(timeoutMs: number, hasSuccessor = false): Promise<void> {
    const stays = hasSuccessor && this.#report?.state === "protected";
    return this.#stop({ timeoutMs, guest: stays ? "stays" : "movesInTime" });
  }

  async #stop(order: StopOrder): Promise<void> {
    clearTimeout(this.#restartTimer);
    clearTimeout(this.#freeingTimer);
    this.#supervision = "stopping";
    this.#supply.cancel();
    await this.#migration.stop(order.timeoutMs);
    const engine = this.#engine;
    if (engine !== undefined) {
      const ended = new Promise<void>((resolve) => this.#whenEngineEnded.add(resolve));
      await stopEngine(engine, ended, order, this.#log);
    }
    await this.#supply.settled;
    this.#supervision = "stopped";
  }

  /**
   * This node has nothing to do with the guest any more: hand over if possible, then no engine and no QEMU. A QEMU that others
   * started stays as it is: it is theirs to end, and the pair may only have been out of sight.
   */
  async remove(timeoutMs: number): Promise<void> {
    const { ownsGuests } = this.#options.launcher;
    const { outputMode, role } = this.#report ?? {};
    const isSeen = this.#supervision === "released" || outputMode === "open";
    if (this.#supervision === "migrating") {
      this.#supervision = "stopping";
      await this.#migration.finish();
    }
    await this.#stop({ timeoutMs, guest: ownsGuests ? "moves" : "untouched" });
    // If the guest comes back here later, this state would be out of date.
    removeStateFile(this.#endedPath);
    removeStateFile(join(this.#runDirectory, DISK_FAULTS_FILE));
    removeStateFile(join(this.#runDirectory, VERIFICATION_FILE));
    if (ownsGuests) {
      await this.#supply.kill();
    } else if (this.#supply.found !== undefined && !isSeen && role !== "standby") {
      this.#log.error({ pid: this.#supply.found.pid }, LEFT_HELD);
    }
  }

  /** To be called when the launcher saw this guest's QEMU die. */
  guestDied(pid: number): void {
    if (this.#supply.noteDeath(pid)) {
      this.#gate.noteQemuDeath();
      this.#send({ tag: "guestDied", pid });
    }
  }

  /** To be called every few seconds: an engine that hangs neither ends nor speaks. */
  checkEngine(): void {
    this.#migration.check();
    if (this.#engine !== undefined && this.#engine.silentMs > ENGINE_SILENCE_MS_MAX) {
      this.#log.error({ silentMs: this.#engine.silentMs, pid: this.#engine.pid }, "the engine hangs; killing it");
      this.#engine.kill();
    }
  }

  /** What the engine told last; undefined while none runs, and until it has reported. */
  get engineView(): EngineView | undefined {
    const { pid, totals } = this.#engine ?? {};
    const report = this.#report;
    return pid === undefined || totals === undefined || report === undefined ? undefined : { pid, report, totals };
  }

  /** Resolves when the totals are fresh, or the engine has ended; at once without an engine that has reported. */
  async refreshTotals(): Promise<void> {
    await (this.engineView === undefined ? undefined : this.#engine?.refreshTotals());
  }

  readStatus(): GuestStatus {
    return {
      guest: this.#guest,
      mode: this.#assignment.mode,
      peerNode: this.#assignment.peerNode,
      disks: this.#assignment.disks.map(({ id }) => id),
      links: this.#assignment.links.map(({ name }) => name),
      supervision: this.#supervision,
      enginePid: this.#engine?.pid ?? null,
      engineRestartsCount: this.#restartsCount,
      qemu: this.#supply.found ?? null,
      changePending: this.#supply.hasPendingChange,
      wantedShape: this.#supply.awaited ?? null,
      trouble: this.#gate.refusal ?? this.#trouble ?? null,
      report: this.#report ?? null,
      migration: this.#migration.readReport(this.#assignment.migration),
    };
  }

  get #guest(): string {
    return this.#assignment.guest;
  }

  get #runDirectory(): string {
    return join(this.#options.settings.runDirectory, this.#guest);
  }

  get #endedPath(): string {
    return join(this.#runDirectory, "ended.json");
  }

  get #releasedPath(): string {
    return join(this.#runDirectory, "released.json");
  }

  #configOf(): EngineConfig {
    const { node, tls, stateDirectory, traceDirectory } = this.#options.settings;
    return {
      ...this.#assignment,
      ...this.#supply.pinOrigin(),
      node,
      quorum: this.#assignment.quorums?.preferred ?? this.#quorum,
      tls,
      runDirectory: this.#runDirectory,
      stateDirectory,
      traceFile: traceDirectory === undefined ? "" : join(traceDirectory, `${this.#guest}.${node}.jsonl`),
    };
  }

  #startEngine(): void {
    if (this.#migration.follow(this.#assignment.migration)) {
      this.#supervision = "migrating";
      this.#options.onChanged();
      return;
    }
    this.#supervision = "running";
    try {
      const { spares, program } = this.#options;
      const child = spares?.take(this.#runDirectory) ?? forkEngine(program, this.#runDirectory);
      this.#superviseEngine(new EngineProcess(child));
    } catch (error) {
      // The host has no memory for another process.
      this.#trouble = messageOf(error);
      this.#log.error({ error }, "cannot start an engine");
      this.#scheduleRestart(FORK_RETRY_MS);
    }
    this.#options.onChanged();
  }

  #superviseEngine(engine: EngineProcess): void {
    this.#engine = engine;
    engine.onMessage = (message) => {
      if (message.tag === "fault") {
        this.#noteFault(message);
      } else if (message.tag === "repaired") {
        this.#options.listener.repaired(this.#guest, message);
      } else {
        this.#take(engine, message);
      }
    };
    engine.onEnded = (ended) => {
      this.#takeEnd(ended);
    };
    this.#log.info({ pid: engine.pid }, "started an engine");
    engine.send({
      tag: "configure",
      config: this.#configOf(),
      found: this.#supply.found ?? null,
    });
    if (this.#isReleasing) {
      engine.send({ tag: "release" });
    }
    if (this.#isImpaired) {
      engine.send({ tag: "health", isImpaired: true });
    }
    if (this.#linkShare !== undefined) {
      engine.send({ tag: "linkShared", bytesPerSecond: this.#linkShare });
    }
    if (this.#superseded !== undefined) {
      engine.send(this.#superseded);
    }
  }

  #send(message: AgentMessage): void {
    this.#engine?.send(message);
  }

  #take(engine: EngineProcess, message: Exclude<EngineMessage, { tag: "fault" | "repaired" | "totals" }>): void {
    switch (message.tag) {
      case "report":
        this.#report = message.report;
        if (this.#beginReturn()) {
          return;
        }
        this.#trouble = undefined;
        this.#options.listener.reported(this.#guest, message.report);
        this.#options.onChanged();
        break;
      case "transition":
        // The engine has logged it itself, at the moment it happened.
        this.#log.debug({ transition: message.transition }, "the engine's state changed");
        this.#options.listener.changed(this.#guest, message.transition);
        this.#thawTakenOver(message.transition);
        break;
      case "groupCutNews":
        this.#options.listener.groupCutNews(this.#guest, message.news);
        break;
      case "freezeWished":
        this.#freezer.follow(message.wish);
        break;
      case "guestWanted":
        void this.#gate.provide(engine, message);
        break;
      case "killGuest":
        void this.#supply.kill((pid) => {
          engine.send({ tag: "guestDied", pid });
        });
        break;
      case "switchoverAnswered":
        this.#switchovers.noteAnswer(message.requestId, message);
        break;
      case "exiting":
        this.#log.info({ reason: message.reason, says: message.message }, "the engine leaves");
        break;
      default:
        // An engine of another build than the agent's, in the moment of an upgrade: nothing to obey.
        this.#log.error({ message: message satisfies never }, "the engine said what this agent does not know");
    }
  }

  /** Under Kubernetes the operator does it, which knows from KubeVirt whether the guest is frozen (cluster/core/sides/thaw.ts). */
  #thawTakenOver({ from, to }: EngineTransition): void {
    const hasGoneOn = from === "activating" && to === "alone";
    const mayBeFrozen = this.#assignment.recovery?.consistency === "Application";
    if (hasGoneOn && mayBeFrozen && this.#options.launcher.ownsGuests) {
      this.#freezer.thawFound();
    }
  }

  #noteFault({ component, code, message, node }: Fault): void {
    const isAsked = component === "qemu" && this.#supply.wasFailed;
    if (!isAsked) {
      this.#options.listener.faulted(this.#guest, { component, code, message, node });
    }
  }

  #takeEnd(ended: EngineEnded): void {
    this.#keepRest(ended);
    this.#engine = undefined;
    this.#report = undefined;
    this.#gate.noteEngineEnd();
    this.#freezer.thaw();
    this.#options.listener.engineEnded(this.#guest, ended);
    this.#switchovers.noteEngineEnd();
    if (!this.#restartAtOnce) {
      this.#noteEnd(ended);
    }
    if (ended.reason === "fenced" || ended.reason === "ended") {
      void this.#supply.kill();
    }
    if (this.#supervision === "running") {
      this.#planNext(ended);
    }
    for (const resolve of this.#whenEngineEnded) {
      resolve();
    }
    this.#whenEngineEnded.clear();
    this.#options.onChanged();
  }

  /** Also while the agent stops: the next agent must not boot a guest that switched itself off meanwhile. */
  #keepRest({ reason, message }: EngineEnded): void {
    if (reason === "ended") {
      const rest: SideRest = { at: new Date().toISOString(), term: this.#report?.term ?? 0 };
      keepStateFile(this.#endedPath, { version: 1, message, ...rest }, this.#log);
    } else if (reason === "released" && !this.#restartAtOnce) {
      keepStateFile(this.#releasedPath, { version: 1, message }, this.#log);
    }
  }

  #noteEnd({ reason, message, livedMs }: EngineEnded): void {
    if (reason === undefined && this.#supervision === "running") {
      this.#noteFault({ component: "engine", code: "EngineFailed", message });
    }
    if (reason === undefined || reason === "failed") {
      this.#trouble = message;
      this.#log.error({ reason, livedMs }, message);
    }
  }

  #planNext(ended: EngineEnded): void {
    // A new engine would boot a guest that switched itself off just before its engine was to be replaced.
    const isAtOnce = this.#restartAtOnce && ended.reason !== "ended";
    this.#restartAtOnce = false;
    if (isAtOnce) {
      this.#scheduleRestart(0);
      return;
    }
    const decision = decideRestart(ended, this.#history);
    if (decision.tag === "rest") {
      this.#supervision = ended.reason === "released" ? "released" : "ended";
      return;
    }
    this.#history = decision.history;
    this.#scheduleRestart(decision.afterMs);
  }

  #scheduleRestart(afterMs: number): void {
    this.#supervision = "waiting";
    this.#restartTimer = setTimeout(() => {
      // The start waits for pending work on QEMU, so that the new engine is told of the QEMU that really exists.
      void this.#supply.renewWaiting().then(() => {
        if (this.#supervision === "waiting") {
          this.#restartsCount += 1;
          this.#startEngine();
        }
      });
    }, afterMs);
  }
}
