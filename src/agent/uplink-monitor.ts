/**
 * Uplink monitor: while an uplink of a guest is down, the guest switches over to a peer where its uplinks work.
 *
 * Configured uplinks apply to every guest of the node. Without any, each guest has those of its own bridges.
 */
import { isTrue } from "../api/conditions.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { isUsableForPeer, needsUplinkHandOver } from "./core/uplink-hand-over.ts";
import { evaluateUplinks, stepUplinks, type UplinkHealth, type UplinkWatch } from "./core/uplink-watch.ts";
import { DerivedUplinks } from "./derived-uplinks.ts";
import type { FaultRecorder } from "./fault-recorder.ts";
import type { GuestRunner } from "./guest-runner.ts";
import { isFailureLocal } from "./net-interfaces.ts";
import type { NodeHeartbeats } from "./node-heartbeat.ts";
import { type GuestUplinks, readUplinks, type UplinkStatus } from "./uplinks.ts";

export type UplinkMonitorOptions = {
  readonly node: string;
  /** The agent's configured uplinks, used while no assignment names any. */
  readonly uplinks: readonly string[];
  readonly derivesUplinks: boolean;
  /** A live view of the node's runners, by guest. */
  readonly runners: ReadonlyMap<string, GuestRunner>;
  /** Undefined if heartbeats are disabled; the peers' state is then unknown. */
  readonly heartbeats: NodeHeartbeats | undefined;
  readonly faults: FaultRecorder;
  readonly onChanged: (guest: string) => void;
  readonly log: Log;
};

type WatchedGuest = {
  /** Undefined until its uplinks are known. */
  seen?: GuestUplinks;
  /** As last sent to the runner. */
  health?: UplinkHealth;
  watch: UplinkWatch;
  isUp: boolean;
  /** When `isUp` last changed. */
  sinceMs: number;
  /** The time of the last switchover request. */
  requestedAtMs: number;
};

const CHECK_MS = 250;

export class UplinkMonitor {
  readonly #options: UplinkMonitorOptions;
  readonly #derived = new DerivedUplinks();
  readonly #guests = new WeakMap<GuestRunner, WatchedGuest>();
  #uplinks: readonly UplinkStatus[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(options: UplinkMonitorOptions) {
    this.#options = options;
  }

  start(): void {
    this.#check();
    this.#timer = setInterval(() => this.#check(), CHECK_MS);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** The state of all uplinks at the last check. */
  get uplinks(): readonly UplinkStatus[] {
    return this.#uplinks;
  }

  read(guest: string): GuestUplinks | undefined {
    const runner = this.#options.runners.get(guest);
    return runner && this.#guests.get(runner)?.seen;
  }

  #check(): void {
    const { runners, uplinks, derivesUplinks, heartbeats } = this.#options;
    const nowMs = monotonicMs();
    const assigned = [...runners.values()].flatMap(({ assignment }) => assignment.uplinks ?? []);
    const configured = readUplinks(assigned.length === 0 ? uplinks : [...new Set(assigned)]);
    const isDerived = derivesUplinks && configured.length === 0;
    const pids = isDerived
      ? [...runners].map(([guest, runner]) => [guest, runner.readStatus().qemu?.pid] as const)
      : [];
    const derived = this.#derived.read(new Map(pids), nowMs);
    const all = [...configured, ...[...derived.values()].flatMap((each) => each.uplinks)];
    this.#uplinks = [...new Map(all.map((uplink) => [uplink.name, uplink])).values()];
    const unusable: string[] = [];
    for (const [guest, runner] of runners) {
      const seen = isDerived ? derived.get(guest) : { uplinks: configured };
      const watched = this.#guests.get(runner) ?? {
        watch: [],
        isUp: true,
        sinceMs: -Infinity,
        requestedAtMs: -Infinity,
      };
      this.#guests.set(runner, watched);
      if (seen !== undefined) {
        this.#updateHealth(runner, watched, seen);
        this.#record(runner, watched, seen, nowMs);
        this.#handOverIfNeeded(runner, watched, nowMs);
      }
      if (!isUsableForPeer(watched.isUp, nowMs - watched.sinceMs)) {
        unusable.push(guest);
      }
    }
    heartbeats?.setGuestsWithoutUplink(unusable);
  }

  #updateHealth(runner: GuestRunner, watched: WatchedGuest, { uplinks }: GuestUplinks): void {
    const health = evaluateUplinks(uplinks, () =>
      isFailureLocal(this.#derived.listPaths(runner.assignment.guest) ?? uplinks.map(({ name }) => [name])),
    );
    if (health !== (watched.health ?? "up")) {
      watched.health = health;
      runner.setHealth(health);
    }
  }

  #record(runner: GuestRunner, watched: WatchedGuest, seen: GuestUplinks, nowMs: number): void {
    const { node, faults, onChanged, log } = this.#options;
    const { guest } = runner.assignment;
    const { uplinks, problem } = seen;
    const { watch, events } = stepUplinks(watched.watch, uplinks, { node, nowMs });
    watched.watch = watch;
    events.forEach((event) => faults.record(guest, event));
    if (JSON.stringify(seen) === JSON.stringify(watched.seen)) {
      return;
    }
    watched.seen = seen;
    faults.retainLinks(guest, { uplinks: uplinks.map(({ name }) => name) });
    const isUp = uplinks.every(({ up }) => up);
    if (isUp !== watched.isUp) {
      watched.isUp = isUp;
      watched.sinceMs = nowMs;
      log.warn({ guest, uplinks }, isUp ? "every uplink is up again" : "an uplink is down");
    }
    if (problem !== undefined) {
      log.warn({ guest }, `cannot derive an uplink, because ${problem}: configure this node's uplinks`);
    }
    onChanged(guest);
  }

  #handOverIfNeeded(runner: GuestRunner, watched: WatchedGuest, nowMs: number): void {
    if (watched.isUp) {
      return;
    }
    const { heartbeats, log } = this.#options;
    const { guest, peerNode, report } = runner.readStatus();
    const isNeeded = needsUplinkHandOver({
      downForMs: nowMs - watched.sinceMs,
      isProtectedPrimary: report?.role === "primary" && isTrue(report.conditions, "InSync"),
      peerUplinksUp: heartbeats?.readPeerUplinks(peerNode, guest),
      sinceRequestMs: nowMs - watched.requestedAtMs,
    });
    if (isNeeded) {
      watched.requestedAtMs = nowMs;
      log.warn({ guest }, "switching the VM over because clients can reach it only through the peer");
      void runner.requestSwitchover().then(({ accepted, message }) => {
        if (!accepted) {
          log.warn({ guest }, `the switchover was refused: ${message}`);
        }
      });
    }
  }
}
