/** Request handler of an engine: turns the agent's messages into events, and retries those that have to wait for the quorum. */
import type { UplinkSources } from "../../lib/uplink-sources.ts";
import { isAnyUplinkDown } from "../../platform/linux/uplinks.ts";
import type { AgentMessage, ForceOwnerRequest, FoundGuest, PowerRequest } from "../core/assignment.ts";
import { mayServeResync } from "../core/dispute.ts";
import { findOverrideRefusal } from "../core/override-refusal.ts";
import type { ExitReason } from "../core/side-state.ts";
import { limitsOf } from "./session/heartbeats.ts";
import { roleOf, stateName } from "./guest/side-predicates.ts";
import { MirrorBlock } from "./disks/mirror-block.ts";
import type { EngineParts } from "./engine-parts.ts";
import type { GuestLifecycle } from "./guest-lifecycle.ts";
import { describeEngineState } from "../core/engine-states.ts";

type EngineControl = {
  readonly report: () => void;
  readonly end: (reason: ExitReason, message: string) => void;
};

export class AgentRequests {
  readonly #parts: EngineParts;
  readonly #lifecycle: GuestLifecycle;
  readonly #engine: EngineControl;
  readonly #mirrorBlock: MirrorBlock;
  #isReleasing = false;
  #isUnprotecting = false;
  #isDetaching = false;
  #isStopPending = false;
  #isNodeImpaired = false;
  #uplinkSources: UplinkSources | undefined;

  constructor(parts: EngineParts, lifecycle: GuestLifecycle, engine: EngineControl) {
    this.#parts = parts;
    this.#lifecycle = lifecycle;
    this.#engine = engine;
    this.#mirrorBlock = new MirrorBlock(parts);
  }

  /** True if the agent has stopped this engine without a switchover, so that no other engine follows. */
  get isDetaching(): boolean {
    return this.#isDetaching;
  }

  /** True if the protection is being removed. After any other release, a new engine continues it. */
  get isUnprotecting(): boolean {
    return this.#isUnprotecting;
  }

  get #canQuorumDecide(): boolean {
    return this.#parts.quorums.reachable && this.#parts.side.recordConflict === undefined;
  }

  receive(message: AgentMessage): void {
    switch (message.tag) {
      case "configure":
        return;
      case "guestFound":
        void this.#lifecycle.onGuestFound(message);
        return;
      case "guestFailed":
        this.#onGuestFailed(message.message);
        return;
      case "restorePending":
        this.#parts.post({ tag: "restorePending" });
        return;
      case "guestDied":
        this.#onQemuExited(message.pid);
        return;
      case "retuned":
        this.#reconfigure(message);
        return;
      case "quorumChanged":
        this.#parts.quorums.setEndpoints(message.quorum);
        return;
      case "moveQuorum":
        void this.#parts.quorum.move(message.to).then(this.#engine.report);
        return;
      case "superseded":
        this.#parts.otherSite.update(message);
        return;
      case "freezeNews":
        this.#onFreezeUpdate(message);
        return;
      case "groupCut":
        this.#parts.recovery.source.applyGroupStep(message.step);
        return;
      case "force":
      case "releaseVolumes":
        this.#applyManualDecision(message);
        return;
      case "coldStart":
        this.#parts.post({ tag: "coldStartAsked", request: message.request });
        return;
      case "health":
        this.#setUplinkHealth(message);
        return;
      case "linkShared":
        this.#setLinkShare(message.bytesPerSecond ?? undefined);
        return;
      case "switchover":
        this.#onSwitchoverRequested(message.requestId);
        return;
      case "checkCandidate":
        void this.#checkCandidate(message.qemu);
        return;
      case "totalsWanted":
        void this.#sendTotals();
        return;
      case "release":
        this.#onReleaseRequested();
        return;
      case "power":
        this.#setPower(message.power);
        return;
      case "keepGuest":
        this.#cancelSwitchoverAndRelease();
        return;
      case "stop":
        this.#onStopRequested(message.handOver);
        return;
    }
  }

  #onFreezeUpdate({ news }: Extract<AgentMessage, { tag: "freezeNews" }>): void {
    this.#parts.attached.primaryDisks?.drainRing(); // The frozen point has to include the VM's last writes.
    this.#parts.recovery.freeze.onAgentUpdate(news);
  }

  #onGuestFailed(reason: string): void {
    this.#parts.log.error({ reason }, "the VM could not be started");
    this.#parts.post({ tag: "guestFailed" });
  }

  #setUplinkHealth({ isImpaired, isCutOff = false, sources }: Extract<AgentMessage, { tag: "health" }>): void {
    this.#isNodeImpaired = isImpaired;
    this.#uplinkSources = sources;
    this.#parts.cutOffGuard.isCutOff = isCutOff;
    this.updateHealth();
  }

  #setLinkShare(bytesPerSecond: number | undefined): void {
    this.#parts.linkShare = bytesPerSecond;
    this.#parts.sessions.replication?.setLinkShare(bytesPerSecond);
  }

  #onReleaseRequested(): void {
    this.#isReleasing = true;
    this.#isUnprotecting = true;
    this.requestRelease();
  }

  #onQemuExited(pid: number): void {
    if (this.#parts.guest?.found.pid === pid) {
      this.#parts.watch.killQemu("the agent saw it exit");
    }
  }

  #applyManualDecision(message: Extract<AgentMessage, { tag: "force" | "releaseVolumes" }>): void {
    if (message.tag === "force") {
      this.#force(message.override);
    } else {
      this.#parts.log.warn({}, "a user has released this replica's retired volumes");
      this.#parts.post({ tag: "volumesReleased" });
    }
  }

  #force(override: ForceOwnerRequest): void {
    const { volumes, config, takeover, log } = this.#parts;
    const refusal =
      override.hasOtherVolumes === true ? undefined : findOverrideRefusal(volumes.content, config.peerNode);
    if (refusal === undefined) {
      void takeover.force(override);
    } else {
      log.error({ override }, `the override is refused: ${refusal}`);
    }
  }

  async #checkCandidate(qemu: FoundGuest): Promise<void> {
    const result = await this.#parts.loadCheck.checkCandidate(qemu);
    this.#parts.options.sendToAgent({ tag: "candidateChecked", pid: qemu.pid, ...result });
  }

  async #sendTotals(): Promise<void> {
    await this.#parts.totals.refresh();
    this.#parts.options.sendToAgent({ tag: "totals", totals: this.#parts.totals.read() });
  }

  #setPower(power: PowerRequest | undefined): void {
    this.#parts.config = { ...this.#parts.config, power };
    this.#parts.watch.updateShutdownFilter();
    this.enforcePowerOff();
  }

  /** Call repeatedly: a change of owner that the quorum may have granted is completed first, so that the owner's disks are whole. */
  enforcePowerOff(): void {
    const { config, machine, side, guest, watch, post } = this.#parts;
    if (config.power?.state !== "Off" || machine.isOver) {
      return;
    }
    if (stateName(side) === "handingOver") {
      post({ tag: "stayAsked" });
    } else if (roleOf(side) !== "primary" || ["coldWaiting", "booting"].includes(stateName(side))) {
      post({ tag: "stopAsked" });
    } else {
      // On SIGTERM QEMU ends its mirrors cleanly, so the final recovery point needs no comparison. The agent kills it later.
      watch.expectExit();
      guest?.process.sendSignal("SIGTERM");
      post({ tag: "guestShutDown" });
    }
  }

  #cancelSwitchoverAndRelease(): void {
    if (this.#parts.watch.isShuttingDown) {
      return;
    }
    this.#isReleasing = true;
    if (this.#canQuorumDecide) {
      this.#parts.post({ tag: "stayAsked" });
    }
  }

  #reconfigure(message: Extract<AgentMessage, { tag: "retuned" }>): void {
    const { mode, checkpoint, failover, fullResync, verify, recovery, diskSizes, claims, cd } = message;
    const settings = { mode, checkpoint, failover, fullResync, verify, recovery, diskSizes, claims, cd };
    this.#parts.config = { ...this.#parts.config, ...settings };
    this.#parts.recovery.configure(recovery);
    this.#parts.sessions.replication?.setContract(checkpoint);
    this.#parts.links.setLimits(limitsOf(this.#parts.timing, this.#parts.side));
    const isForPeer =
      roleOf(this.#parts.side) === "standby" || !mayServeResync(fullResync ?? "", this.#parts.config.node);
    if (this.#parts.resync.acceptFullResync(fullResync, isForPeer)) {
      this.#parts.log.info({}, "starting the requested full resync");
    }
    this.#parts.verification.request(verify, roleOf(this.#parts.side) === "standby");
    this.applyPendingChanges();
  }

  /**
   * Applies a longer detection timeout, a change of mode or of `durableCommits`, or a full resync, once the quorum is reachable. Each
   * may cost the guest its standby for a moment, and a healthy guest would pause if the quorum could not let it run alone.
   */
  applyPendingChanges(): void {
    if (roleOf(this.#parts.side) === "standby") {
      this.#parts.resync.dropRequest();
    }
    if (this.#parts.machine.isOver || !this.#canQuorumDecide) {
      return;
    }
    const { mode } = this.#parts.config;
    if (mode !== this.#parts.side.mode) {
      this.#parts.post({ tag: "modeAsked", mode });
    }
    if (this.#parts.resync.mustRestart || this.#parts.sessions.replication?.hasOutdatedGuarantee === true) {
      this.#parts.sessions.fail();
    }
    void this.#mirrorBlock.update();
  }

  /** Without a switchover QEMU is left as it is, because the guest has not been assigned elsewhere. */
  #onStopRequested(handOver: boolean): void {
    if (handOver && this.#parts.watch.isShuttingDown) {
      return; // This engine exits with the guest, and a guest that is switched over now would shut down on the other side, too.
    }
    if (handOver) {
      this.#isStopPending = true;
      this.#parts.post({ tag: "stopAsked" });
    } else if (!this.#parts.machine.isOver) {
      this.#isDetaching = true;
      this.#engine.end("stopped", "stopped on request, leaving the VM as it is");
    }
  }

  /**
   * Retries a stop that a standby deferred during a switchover. If it has become the primary, it switches the guest back.
   */
  retryStop(): void {
    const canStop = roleOf(this.#parts.side) === "standby" || stateName(this.#parts.side) === "protected";
    if (this.#isStopPending && canStop && !this.#isReleasing) {
      this.#parts.post({ tag: "stopAsked" });
    }
  }

  /**
   * Call it before a link is lost to host probes. They are faster than a busy agent, and a replica that has lost an uplink together
   * with the links must yield. The result counts until the next update.
   */
  checkUplinks(): void {
    this.updateHealth(this.#uplinkSources !== undefined && isAnyUplinkDown(this.#uplinkSources));
  }

  /** Reports health changes to the state machine. A failed disk counts until it is marked as repaired. */
  updateHealth(isUplinkDown = false): void {
    const isImpaired = isUplinkDown || this.#isNodeImpaired || this.#parts.disks.listFailed().length > 0;
    if (isImpaired !== this.#parts.side.isImpaired) {
      this.#parts.post({ tag: "healthChanged", isImpaired });
    }
  }

  /** Requests the release only while the quorum is reachable; otherwise the pair would split and rejoin repeatedly. */
  requestRelease(): void {
    if (this.#isReleasing && this.#canQuorumDecide) {
      this.#parts.post({ tag: "releaseAsked" });
    }
  }

  #onSwitchoverRequested(requestId: string): void {
    const refusal = this.#findSwitchoverBlocker();
    const response = { accepted: refusal === undefined, message: refusal ?? "switching over" };
    this.#parts.options.sendToAgent({ tag: "switchoverAnswered", requestId, ...response });
    if (response.accepted) {
      this.#parts.post({ tag: "switchoverAsked" });
    }
  }

  /**
   * Returns why a switchover is refused, or undefined. It needs the quorum, because the guest is paused until the
   * quorum has responded.
   */
  #findSwitchoverBlocker(): string | undefined {
    if (this.#parts.watch.isShuttingDown) {
      return "the VM is shutting down after a power button press, and will boot on the other replica";
    }
    if (stateName(this.#parts.side) !== "protected") {
      return `this replica is ${describeEngineState(stateName(this.#parts.side))}; a switchover needs a protected VM: wait until it is in sync`;
    }
    if (this.#parts.side.recordConflict !== undefined) {
      return "a switchover needs the quorum, which has lost the VM's record: see the condition QuorumReachable";
    }
    // A VM that its clients cannot reach here moves at once, as it would in a failover.
    if (this.#parts.provenance.verificationNeed === "required" && !this.#isNodeImpaired) {
      return "the standby's disks may be stale: try again once their verification has ended";
    }
    const { problem } = this.#parts.quorums;
    const { blocker } = this.#parts.otherSite;
    return problem === undefined ? blocker : `a switchover needs the quorum, which does not answer: ${problem}`;
  }
}
