/**
 * Guest runner: applies one guest's assignment on this node, and exchanges messages with its engine. engine-supervisor.ts runs the
 * engine process; its QEMU comes from guest-supply.ts, by way of boot-gate.ts.
 *
 * Invariants:
 * - An engine knows only disks that its QEMU has: while a QEMU lives, engines get the `qemu` and `disks` that it was
 *   started with, however the assignment has changed since. A QEMU that is started later gets those of its engine.
 * - No engine is given a QEMU while a failback is still copying its disks.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { nodeRecordPathOf, volumeSetOf } from "../replication/engine/volumes/record-reader.ts";
import { setTimeout as sleep } from "node:timers/promises";
import type { UplinkSources } from "../lib/uplink-sources.ts";
import { hasShareChanged } from "./core/link-shares.ts";
import type { PeerRoleReport } from "./core/rejoin.ts";
import { isIdleStandby, isInTransientState } from "./core/side-status-writes.ts";
import type { UplinkHealth } from "./core/uplink-watch.ts";
import {
  type AgentMessage,
  DISK_FAULTS_FILE,
  VERIFICATION_FILE,
  type EngineConfig,
  type EngineMessage,
  type EngineTransition,
  type GuestAssignment,
  type ForceOwnerRequest,
} from "../replication/core/assignment.ts";
import type { Fault } from "../replication/core/faults.ts";
import type { QuorumName } from "../replication/core/quorum-record.ts";
import type { GroupCutStep } from "../replication/core/journal/group-cut.ts";
import type { GuestLocation } from "../replication/core/journal/recovery-spec.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { BootGate } from "./boot-gate.ts";
import type { EngineProcess } from "./engine-process.ts";
import { type EngineStopOptions, planEngineReplacement } from "./engine-stop.ts";
import type { EngineView } from "../monitoring/agent/layer-stats.ts";
import { findFreezeTarget } from "../recovery/freeze/freeze-target.ts";
import { GuestFreezer } from "../recovery/freeze/guest-freezer.ts";
import { GuestSupply } from "./launch/guest-supply.ts";
import { GuestMigration } from "./guest-migration.ts";
import { removeStateFile } from "../platform/linux/state-file.ts";
import { shutDownGuest } from "../platform/qemu/host-shutdown.ts";
import { SwitchoverRequests } from "./switchover-requests.ts";
import type { Endpoint } from "../lib/endpoint.ts";
import type { GuestStatus } from "./guest-status.ts";
import type { GuestRunnerOptions } from "./guest-runner-options.ts";
import { encodeEngineConfig } from "./engine-config.ts";
import { EngineSupervisor } from "./engine-supervisor.ts";
import { SiteFailover } from "./site-failover.ts";
import type { TrialAssignment } from "./core/trial-pods.ts";
import { TrialChecker } from "./trial-checker.ts";
import { LivenessProber } from "./liveness-prober.ts";

export type SwitchoverResponse = { readonly accepted: boolean; readonly message: string };

const ORPHANED_MESSAGE =
  "the VM's GuestPair is gone while its output is buffered, so the VM runs but is unreachable; " +
  "protect it again, or delete its VirtualMachineInstance; to end protection cleanly, delete the ProtectedVM";

const ADOPT_RETRY_MS = 1_000;

export class GuestRunner {
  readonly #options: GuestRunnerOptions;
  readonly #log: Log;
  #assignment: TrialAssignment;
  readonly #supply: GuestSupply;
  readonly #gate: BootGate;
  readonly #freezer: GuestFreezer;
  readonly #migration: GuestMigration;
  readonly #supervisor: EngineSupervisor;
  readonly #siteFailover: SiteFailover;
  #uplinks: UplinkHealth = "up";
  #uplinkSources: UplinkSources | undefined;
  /** The link share last sent to the engine. */
  #linkShare: number | undefined;
  #quorum: readonly Endpoint[];
  readonly #switchovers = new SwitchoverRequests();
  readonly #trial = new TrialChecker({
    readPods: () => this.#assignment.trialPods,
    findQemu: async (pods) => this.#options.launcher.findTrial?.(this.#guest, pods),
    readEngine: () => this.#supervisor.engine,
    onChanged: () => this.#options.onChanged(),
  });
  readonly #liveness = new LivenessProber({
    read: () => ({ assignment: this.#assignment, qemu: this.#supply.found, supervisor: this.#supervisor }),
    onChanged: () => this.#options.onChanged(),
  });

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
      onInstanceChanged: () => this.restartEngine(this.#assignment),
      onError: (error) => {
        this.#supervisor.lastError = error;
      },
    });
    this.#gate = new BootGate({
      runDirectory: this.#runDirectory,
      supply: this.#supply,
      isCurrent: (engine) => engine === this.#supervisor.engine,
      hasRecovery: () => this.#assignment.recovery !== undefined,
      findOtherSite: options.findOtherSite,
      onChanged: options.onChanged,
    });
    this.#freezer = new GuestFreezer({
      runDirectory: this.#runDirectory,
      findTarget: () => findFreezeTarget(this.#supply.origin.qemu, this.#supply.found),
      onUpdate: (update) => this.#send({ tag: "freezeNews", news: update }),
      log: this.#log,
    });
    this.#migration = new GuestMigration({
      ...options.migration,
      program: options.program,
      supply: this.#supply,
      runDirectory: this.#runDirectory,
      config: () => this.#configOf(),
      log: this.#log,
      onChanged: () => this.#reconcileMigration(),
    });
    this.#supervisor = this.#createSupervisor();
    this.#siteFailover = new SiteFailover({
      runDirectory: this.#runDirectory,
      supervisor: this.#supervisor,
      supply: this.#supply,
      gate: this.#gate,
      log: this.#log,
      hasRecovery: () => this.#assignment.recovery !== undefined,
    });
  }

  #createSupervisor(): EngineSupervisor {
    return new EngineSupervisor({
      ...this.#options,
      runDirectory: this.#runDirectory,
      supply: this.#supply,
      migration: this.#migration,
      log: this.#log,
      assignment: () => this.#assignment,
      onStarted: (engine) => this.#configureEngine(engine),
      onEnded: (ended) => {
        this.#gate.onEngineExit();
        this.#freezer.thaw();
        this.#options.listener.engineEnded(this.#guest, ended);
        this.#switchovers.onEngineExit();
      },
      onFault: (fault) => this.#recordFault(fault),
    });
  }

  get assignment(): GuestAssignment {
    return this.#assignment;
  }

  /** Adopts a running QEMU, then starts the engine, unless the guest was shut down from inside. */
  async start(): Promise<void> {
    while (!(await this.#supply.adopt())) {
      await sleep(ADOPT_RETRY_MS);
      if (this.#supervisor.state !== "starting") {
        return;
      }
    }
    this.#freezer.thawLeftover();
    this.#siteFailover.scheduleUnblock();
    await this.#supply.discardOutdatedStandby();
    await this.#supervisor.start();
  }

  /** True if the guest is to continue unprotected; see replication/core/assignment.ts. */
  get #isReleasing(): boolean {
    return this.#assignment.isReleasing === true;
  }

  /** To be called when a new assignment differs from the previous one in whether the guest is to be released. */
  reconcileRelease(): void {
    if (this.#isReleasing) {
      this.#send({ tag: "release" });
    } else if (this.#supervisor.state === "released") {
      this.#supervisor.startReleased();
    } else if (this.#supervisor.engine !== undefined) {
      this.restartEngine(this.#assignment); // A release request cannot be withdrawn from an engine.
    }
  }

  /** Replaces the endpoints of the quorum; the quorum itself stays the same. */
  setQuorum(quorum: readonly Endpoint[]): void {
    this.#quorum = quorum;
    if (this.#assignment.quorums === undefined) {
      this.#send({ tag: "quorumChanged", quorum });
    }
  }

  setHealth(uplinks: UplinkHealth, sources = this.#uplinkSources): void {
    this.#uplinks = uplinks;
    this.#uplinkSources = sources;
    this.#send({ tag: "health", isImpaired: uplinks !== "up", isCutOff: uplinks === "down", sources });
  }

  /** Sets the engine's bandwidth limit; undefined means unlimited. */
  setLinkShare(bytesPerSecond: number | undefined): void {
    if (hasShareChanged(this.#linkShare, bytesPerSecond)) {
      this.#linkShare = bytesPerSecond;
      this.#send({ tag: "linkShared", bytesPerSecond: bytesPerSecond ?? null });
    }
  }

  /** True while the guest is throttled to its link share. */
  get isLimitedToShare(): boolean {
    return this.#supervisor.report?.linkShare?.isHeldTo === true;
  }

  /** Manual override that makes this side the owner. Returns false if no engine or migrator is there to request it. */
  force(override: ForceOwnerRequest): boolean {
    this.#log.warn({ override }, "a manual override makes this replica the owner of the VM");
    this.#send({ tag: "force", override });
    this.#migration.force(override);
    return this.#supervisor.engine !== undefined || this.#supervisor.state === "migrating";
  }

  /** Lets the primary overwrite this side. Returns false unless an override has retired it. */
  releaseVolumes(): boolean {
    const isRetired = this.#supervisor.report?.isRetired === true;
    if (isRetired) {
      this.#send({ tag: "releaseVolumes" });
    }
    return isRetired;
  }

  moveQuorum(to: QuorumName): void {
    this.#send({ tag: "moveQuorum", to });
  }

  /** Kills the guest's QEMU to simulate a fault, to which the engine reacts. Returns false if there is no QEMU. */
  failGuest(): boolean {
    return this.#supply.fail();
  }

  startEnded(isHere = false): SwitchoverResponse {
    return this.#supervisor.requestStart(isHere);
  }

  rejoin(peer: PeerRoleReport): void {
    this.#supervisor.rejoin(peer);
  }

  /** Applies changed settings to the running engine. */
  reconfigure(assignment: GuestAssignment): void {
    this.#assignment = assignment;
    const { mode, checkpoint, failover, fullResync, verify, recovery, diskSizes, claims, cd } = assignment;
    this.#send({ tag: "retuned", mode, checkpoint, failover, fullResync, verify, recovery, diskSizes, claims, cd });
    this.#supervisor.reconcilePower();
    this.#endWithdrawnStandby();
    this.#reconcileMigration();
  }

  /**
   * Ends a standby that has lost its pod (launcher-pods.ts), or a retired one that has a successor. That would otherwise stay for the
   * VM's grace period, and the operator would take its reports for the successor's.
   */
  #endWithdrawnStandby(): void {
    const { report } = this.#supervisor;
    const { launcherPods } = this.#assignment;
    const isSucceeded = launcherPods !== undefined && report?.isRetired === true && this.#supply.hasPendingChange;
    if ((launcherPods?.length === 0 || isSucceeded) && isIdleStandby(report) && !this.#supply.wasKilledOnRequest) {
      this.#supply.fail();
    }
  }

  /** Starts the engine once the migration allows it. An engine without a guest is stopped if a migration is requested later. */
  #reconcileMigration(): void {
    const hasGuest = this.#supply.found !== undefined && this.#supervisor.report?.role !== "standby";
    if (this.#supervisor.state === "migrating") {
      this.#supervisor.startEngine();
    } else if (
      this.#supervisor.engine !== undefined &&
      !hasGuest &&
      this.#migration.blocksEngine(this.#assignment.migration)
    ) {
      this.restartEngine(this.#assignment);
    }
  }

  setOtherSite(site: GuestLocation | null): void {
    this.#siteFailover.setOtherSite(site);
  }

  /** Sends the engine a step of a consistency group's recovery point. */
  cutWithGroup(step: GroupCutStep): void {
    this.#send({ tag: "groupCut", step });
  }

  /** Applies an assignment that takes effect at QEMU's next start. An engine that has no QEMU yet is replaced. */
  awaitNextStart(assignment: GuestAssignment): void {
    this.reconfigure(assignment);
    // A takeover has to end on the disks that hold the guest's copy.
    const isChangingRole = this.#supervisor.report !== undefined && isInTransientState(this.#supervisor.report);
    if (this.#supply.needsNewEngine && !isChangingRole) {
      this.restartEngine(assignment);
      return;
    }
    this.#log.warn({}, "the changed disks or QEMU arguments take effect at the next start of this VM's QEMU");
  }

  /** Applies an assignment that needs a new engine. QEMU keeps running. */
  restartEngine(assignment: GuestAssignment): void {
    this.#assignment = assignment;
    const state = this.#supervisor.report?.state;
    this.#log.info({ state }, "replacing the engine, because its assignment has changed");
    this.#supervisor.restart(planEngineReplacement(state, this.#uplinks === "down"));
    this.#supervisor.reconcilePower();
  }

  /** Requests a switchover and resolves with the engine's response. */
  requestSwitchover(): Promise<SwitchoverResponse> {
    if (this.#supervisor.engine === undefined) {
      return Promise.resolve({ accepted: false, message: `no engine runs for ${this.#guest}; see its status` });
    }
    return this.#switchovers.request(this.#supervisor.engine);
  }

  /**
   * Stops the engine, with a switchover if possible. A QEMU that keeps running, for example because its memory takes
   * too long to copy, is adopted by the next agent.
   *
   * If a successor is waiting, the guest stays here: after a switchover, the resync would have to wait for a new QEMU
   * on this node.
   */
  stop(timeoutMs: number, hasSuccessor = false): Promise<void> {
    const stays = hasSuccessor && this.#supervisor.report?.state === "protected";
    return this.#stop({ timeoutMs, guest: stays ? "stay" : "switchoverOrStay" });
  }

  /** Like {@link stop}, but a guest that could not move is then shut down. */
  async stopWithHost(timeoutMs: number): Promise<void> {
    await this.stop(timeoutMs);
    const { found } = this.#supply;
    if (found !== undefined) {
      await shutDownGuest(found.qmpPath, this.#log);
    }
  }

  #stop(stopOptions: EngineStopOptions): Promise<void> {
    this.#siteFailover.cancelUnblock();
    return this.#supervisor.stop({ ...stopOptions, isCutOff: this.#uplinks === "down" });
  }

  /**
   * Removes the guest from this node: switches over if possible, then stops the engine and QEMU. A QEMU in a pod is
   * left alone, because it belongs to the pod's owner and the GuestPair may be only temporarily invisible.
   */
  async remove(timeoutMs: number): Promise<void> {
    const { ownsGuests } = this.#options.launcher;
    const { outputMode, role } = this.#supervisor.report ?? {};
    const isOutputOpen = this.#supervisor.state === "released" || outputMode === "open";
    if (this.#supervisor.state === "migrating") {
      await this.#supervisor.finishMigration();
    }
    await this.#stop({ timeoutMs, guest: ownsGuests ? "switchover" : "untouched" });
    // If the guest comes back here later, this state would be out of date.
    this.#supervisor.removeEndedFile();
    removeStateFile(join(this.#runDirectory, DISK_FAULTS_FILE));
    removeStateFile(join(this.#runDirectory, VERIFICATION_FILE));
    await (ownsGuests ? this.#supply.kill() : this.#supply.discardStandby());
    if (this.#supply.found !== undefined && !isOutputOpen && role !== "standby") {
      this.#log.error({ pid: this.#supply.found.pid }, ORPHANED_MESSAGE);
    }
  }

  /** To be called when the launcher saw this guest's QEMU die. */
  guestDied(pid: number): void {
    if (this.#supply.recordExit(pid)) {
      this.#gate.onQemuExit();
      this.#send({ tag: "guestDied", pid });
    }
  }

  checkEngine(): void {
    this.#supervisor.checkEngine();
    void this.#trial.poll();
    void this.#liveness.poll();
  }

  /** The engine's latest report and totals; undefined until a running engine has reported. */
  get engineView(): EngineView | undefined {
    const { pid, totals } = this.#supervisor.engine ?? {};
    const report = this.#supervisor.report;
    return pid === undefined || totals === undefined || report === undefined ? undefined : { pid, report, totals };
  }

  /** Resolves when the totals are fresh, or the engine has ended; at once without an engine that has reported. */
  async refreshTotals(): Promise<void> {
    await (this.engineView === undefined ? undefined : this.#supervisor.engine?.refreshTotals());
  }

  readStatus(): GuestStatus {
    return {
      guest: this.#guest,
      mode: this.#assignment.mode,
      peerNode: this.#assignment.peerNode,
      disks: this.#assignment.disks.map(({ id }) => id),
      links: this.#assignment.links.map(({ name }) => name),
      supervision: this.#supervisor.state,
      ...this.#supervisor.powerStatus,
      enginePid: this.#supervisor.engine?.pid ?? null,
      engineRestartsCount: this.#supervisor.restartsCount,
      qemu: this.#supply.found ?? null,
      changePending: this.#supply.hasPendingChange,
      wantedShape: this.#supply.awaitedShape ?? null,
      trouble: this.#gate.refusal ?? this.#supervisor.lastError ?? null,
      report: this.#supervisor.report ?? null,
      hasReplicaRecord: this.#supervisor.report === undefined ? this.#hasReplicaRecord() : undefined,
      migration: this.#migration.readReport(this.#assignment.migration),
      trial: this.#trial.result,
      livenessFailure: this.#liveness.failure,
    };
  }

  #hasReplicaRecord(): boolean {
    const { node, stateDirectory } = this.#options.settings;
    return existsSync(nodeRecordPathOf({ guest: this.#guest, node, stateDirectory }, volumeSetOf(this.#assignment)));
  }

  get #guest(): string {
    return this.#assignment.guest;
  }

  get #runDirectory(): string {
    return join(this.#options.settings.runDirectory, this.#guest);
  }

  #configOf(): EngineConfig {
    const assignment = { ...this.#assignment, ...this.#supply.pinOrigin() };
    return encodeEngineConfig(assignment, { ...this.#options.settings, quorum: this.#quorum }, this.#runDirectory);
  }

  #configureEngine(engine: EngineProcess): void {
    engine.onMessage = (message) => {
      if (message.tag === "fault") {
        this.#recordFault(message);
      } else if (message.tag === "repaired") {
        this.#options.listener.repaired(this.#guest, message);
      } else {
        this.#onMessage(engine, message);
      }
    };
    engine.send({ tag: "configure", config: this.#configOf(), found: this.#supply.found ?? null });
    if (this.#isReleasing) {
      engine.send({ tag: "release" });
    }
    if (this.#uplinks !== "up" || this.#uplinkSources !== undefined) {
      this.setHealth(this.#uplinks);
    }
    if (this.#linkShare !== undefined) {
      engine.send({ tag: "linkShared", bytesPerSecond: this.#linkShare });
    }
    this.#siteFailover.notify(engine);
  }

  #send(message: AgentMessage): void {
    this.#supervisor.engine?.send(message);
  }

  #onMessage(engine: EngineProcess, message: Exclude<EngineMessage, { tag: "fault" | "repaired" | "totals" }>): void {
    switch (message.tag) {
      case "report":
        this.#supervisor.report = message.report;
        this.#endWithdrawnStandby();
        if (this.#siteFailover.beginFailback()) {
          return;
        }
        this.#supervisor.lastError = undefined;
        this.#options.listener.reported(this.#guest, message.report);
        this.#options.onChanged();
        break;
      case "transition":
        // The engine has logged it itself, at the moment it happened.
        this.#log.debug({ transition: message.transition }, "the engine's state changed");
        this.#options.listener.changed(this.#guest, message.transition);
        this.#thawAfterTakeover(message.transition);
        break;
      case "linkSuspected":
        this.#options.listener.linkSuspected();
        break;
      case "groupCutNews":
        this.#options.listener.groupCutUpdated(this.#guest, message.news);
        break;
      case "freezeWished":
        this.#freezer.request(message.wish);
        break;
      case "guestWanted":
        void this.#gate.provide(engine, message);
        break;
      case "killGuest":
        void this.#supply.kill((pid) => engine.send({ tag: "guestDied", pid }));
        break;
      case "switchoverAnswered":
        this.#switchovers.onResponse(message.requestId, message);
        break;
      case "candidateChecked":
        this.#trial.onResponse(message);
        break;
      case "exiting":
        this.#log.info({ reason: message.reason, says: message.message }, "the engine is exiting");
        break;
      default:
        // Ignored: during an upgrade the engine may be from another build.
        this.#log.error({ message: message satisfies never }, "unknown message from the engine");
    }
  }

  /** On Kubernetes the operator thaws the guest, because KubeVirt reports whether it is frozen (operator/core/replicas/thaw.ts). */
  #thawAfterTakeover({ from, to }: EngineTransition): void {
    const hasResumed = from === "activating" && to === "alone";
    const mayBeFrozen = this.#assignment.recovery?.consistency === "Application";
    if (hasResumed && mayBeFrozen && this.#options.launcher.ownsGuests) {
      this.#freezer.ensureThawed();
    }
  }

  #recordFault({ component, code, message, node }: Fault): void {
    const wasRequested = component === "qemu" && this.#supply.wasKilledOnRequest;
    if (!wasRequested) {
      this.#options.listener.faulted(this.#guest, { component, code, message, node });
    }
  }
}
