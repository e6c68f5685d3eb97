/**
 * Periodic node-wide checks:
 *
 * - Uplinks: while one is down, guests switch over to peers whose uplinks work.
 * - Peers: a silent peer is a fault of every guest whose other side is there.
 * - Replication links: their bandwidth is divided among the node's guests.
 */
import { isTrue } from "../api/conditions.ts";
import type { FaultEvent } from "../cluster/core/faults/fault-log.ts";
import { planLinkShares } from "./core/link-shares.ts";
import { type PeerWatch, stepPeers } from "./core/peer-watch.ts";
import { type GuestOnUplink, planUplinkHandOver } from "./core/uplink-hand-over.ts";
import { stepUplinks, type UplinkWatch } from "./core/uplink-watch.ts";
import type { GuestAssignment } from "../replication/core/assignment.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { FaultRecorder } from "./fault-recorder.ts";
import type { GuestRunner } from "./guest-runner.ts";
import type { LinkMeter } from "./link-meter.ts";
import type { NodeHeartbeats } from "./node-heartbeat.ts";
import { readUplinks, type UplinkStatus } from "./uplinks.ts";

export type NodeWatchOptions = {
  readonly node: string;
  /** The default uplinks, used while no assignment names any. */
  readonly uplinks: readonly string[];
  /** A live view of the node's runners, by guest. */
  readonly runners: ReadonlyMap<string, GuestRunner>;
  /** Undefined if heartbeats are disabled; the peers' state is then unknown. */
  readonly heartbeats: NodeHeartbeats | undefined;
  readonly faults: FaultRecorder;
  readonly meter: LinkMeter;
  readonly log: Log;
};

const CHECK_UPLINKS_MS = 250;
const CHECK_PEERS_MS = 1_000;
const SHARE_LINKS_MS = 1_000;

export class NodeWatch {
  readonly #options: NodeWatchOptions;
  readonly #timers: NodeJS.Timeout[] = [];
  #uplinks: readonly UplinkStatus[] = [];
  #uplinkDownAtMs: number | undefined;
  #uplinkWatch: UplinkWatch = [];
  #peerWatch: PeerWatch = [];
  #peersCheckedAtMs = 0;
  /** Time of the last switchover request because of an uplink, by guest. */
  readonly #requestedAtMs = new Map<string, number>();

  constructor(options: NodeWatchOptions) {
    this.#options = options;
  }

  start(): void {
    this.#checkUplinks();
    this.#repeat(CHECK_UPLINKS_MS, () => this.#checkUplinks());
    this.#repeat(CHECK_PEERS_MS, () => this.#checkPeers());
    this.#repeat(SHARE_LINKS_MS, () => this.#shareLinks());
  }

  close(): void {
    this.#timers.forEach(clearInterval);
  }

  /** The state of the uplinks at the last check. */
  get uplinks(): readonly UplinkStatus[] {
    return this.#uplinks;
  }

  /** True while an uplink is down. */
  get isImpaired(): boolean {
    return this.#uplinkDownAtMs !== undefined;
  }

  /** The uplinks that assignments name override those of the agent's configuration. */
  listUplinks(): readonly string[] {
    const assigned = [...this.#options.runners.values()].flatMap(({ assignment }) => assignment.uplinks ?? []);
    return assigned.length === 0 ? this.#options.uplinks : [...new Set(assigned)];
  }

  #repeat(everyMs: number, check: () => void): void {
    this.#timers.push(setInterval(check, everyMs));
  }

  /** Records an event for every guest that it concerns. */
  #recordFault(event: FaultEvent, concerns: (assignment: GuestAssignment) => boolean): void {
    for (const { assignment } of this.#options.runners.values()) {
      if (concerns(assignment)) {
        this.#options.faults.record(assignment.guest, event);
      }
    }
  }

  #checkPeers(): void {
    const { node, heartbeats } = this.#options;
    const nowMs = monotonicMs();
    const isLate = nowMs - this.#peersCheckedAtMs > 2 * CHECK_PEERS_MS;
    this.#peersCheckedAtMs = nowMs;
    if (isLate) {
      return; // This process was stalled, and has not yet read the heartbeats that arrived meanwhile.
    }
    const { watch, events } = stepPeers(this.#peerWatch, heartbeats?.listPeers() ?? [], { node, nowMs });
    this.#peerWatch = watch;
    for (const { peer, event } of events) {
      this.#recordFault(event, ({ peerNode }) => peerNode === peer);
    }
  }

  #shareLinks(): void {
    const { node, meter } = this.#options;
    const runners = [...this.#options.runners.values()];
    const guests = runners.map(({ assignment, isLimitedToShare }) => ({
      assignment,
      isThrottled: isLimitedToShare,
      bytesPerSecond: meter.readDemand(assignment.guest),
    }));
    const shares = planLinkShares(guests, node);
    for (const runner of runners) {
      runner.setLinkShare(shares.get(runner.assignment.guest));
    }
  }

  #checkUplinks(): void {
    const names = this.listUplinks();
    if (names.length === 0 && this.#uplinks.length === 0) {
      return;
    }
    const { node, runners, heartbeats, log } = this.#options;
    const nowMs = monotonicMs();
    this.#uplinks = readUplinks(names);
    const { watch, events } = stepUplinks(this.#uplinkWatch, this.#uplinks, { node, nowMs });
    this.#uplinkWatch = watch;
    events.forEach((event) => this.#recordFault(event, () => true));
    const isUp = this.#uplinks.every(({ up }) => up);
    if (isUp === this.isImpaired) {
      this.#uplinkDownAtMs = isUp ? undefined : nowMs;
      log.warn({ uplinks: this.#uplinks }, isUp ? "every uplink is up again" : "an uplink is down");
      runners.forEach((runner) => runner.setHealth(!isUp));
    }
    if (heartbeats !== undefined) {
      heartbeats.ownUplinksUp = isUp;
    }
    const downForMs = this.#uplinkDownAtMs === undefined ? 0 : nowMs - this.#uplinkDownAtMs;
    const guests = [...runners.values()].map((runner) => this.#viewOnUplink(runner, nowMs));
    for (const guest of planUplinkHandOver({ downForMs, guests })) {
      this.#handOverForUplink(guest, nowMs);
    }
  }

  #viewOnUplink(runner: GuestRunner, nowMs: number): GuestOnUplink {
    const { guest, peerNode, report } = runner.readStatus();
    return {
      guest,
      isProtectedPrimary: report?.role === "primary" && isTrue(report.conditions, "InSync"),
      peerUplinksUp: this.#options.heartbeats?.readPeerUplinks(peerNode),
      sinceRequestMs: nowMs - (this.#requestedAtMs.get(guest) ?? -Infinity),
    };
  }

  #handOverForUplink(guest: string, nowMs: number): void {
    const { runners, log } = this.#options;
    this.#requestedAtMs.set(guest, nowMs);
    log.warn({ guest }, "switching the VM over because clients can reach it only through the peer");
    void runners
      .get(guest)
      ?.requestSwitchover()
      .then(({ accepted, message }) => {
        if (!accepted) {
          log.warn({ guest }, `the switchover was refused: ${message}`);
        }
      });
  }
}
