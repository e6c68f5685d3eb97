/**
 * Stats collector for the layers below this node's guests (node-stats.ts). It combines engine reports, kernel stats of
 * the processes, and heartbeat round trips. A guest's files are opened on the first request for it.
 */
import type { NodeStats, SideStats } from "../api/node-stats.ts";
import type { EngineReport, GuestAssignment, Link } from "../../replication/core/assignment.ts";
import type { EngineTotals } from "../../replication/core/engine-totals.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { firstWithin } from "../../platform/telemetry/sleep.ts";
import { LayerMetrics } from "./layer-metrics.ts";
import { NodeLoad } from "./node-load.ts";
import { type SideProcessStats, SideProcesses } from "./side-processes.ts";

/** The subset of GuestRunner that the collector needs. */
export type MeasuredGuest = {
  readonly assignment: Pick<GuestAssignment, "peerNode" | "links">;
  /** Undefined while no engine runs, and until it has reported. */
  readonly engineView: EngineView | undefined;
  /** Resolves when the totals are fresh, or the engine has ended. */
  refreshTotals(): Promise<void>;
};
export type EngineView = { readonly pid: number; readonly report: EngineReport; readonly totals: EngineTotals };

export type LayerStatsOptions = {
  readonly node: string;
  readonly guests: ReadonlyMap<string, MeasuredGuest>;
  /** The recent round trip between the agents; undefined if the link is silent. */
  readonly readRttMs: (peer: string, link: Link) => number | undefined;
  readonly proc?: string;
  readonly sys?: string;
};

/** A slow engine or QEMU must not delay the stats of the others, so its last totals are used after this timeout. */
const ENGINE_TIMEOUT_MS = 500;

const isCopying = ({ state, resync }: EngineReport): boolean =>
  state === "syncing" || state === "receiving" || resync !== null;

export class LayerStats {
  readonly #options: LayerStatsOptions;
  readonly #proc: string;
  readonly #load: NodeLoad;
  readonly #metrics = new LayerMetrics();
  readonly #processes = new Map<string, { readonly instance: string; readonly files: SideProcesses }>();
  /** The last report of each engine that was in a full copy when it sent that report. */
  readonly #copying = new Map<string, EngineReport>();
  #copiedBytes = 0;

  constructor(options: LayerStatsOptions) {
    const { proc = "/proc", sys = "/sys" } = options;
    this.#options = options;
    this.#proc = proc;
    this.#load = new NodeLoad(proc, sys);
  }

  /** An engine reports at every change of state, so what it sent between two reports belongs to the state of the first. */
  reported(guest: string, report: EngineReport): void {
    const before = this.#copying.get(guest) ?? report;
    this.#copiedBytes += Math.max(0, report.checkpoint.sentBytes - before.checkpoint.sentBytes);
    if (isCopying(report)) {
      this.#copying.set(guest, report);
    } else {
      this.#copying.delete(guest);
    }
  }

  engineEnded(guest: string): void {
    this.#copying.delete(guest);
    this.#closeFiles(guest);
  }

  guestRemoved(guest: string): void {
    this.#metrics.forget(guest);
  }

  /** Resolves within about half a second, whatever the engines do. Names without an engine here are left out. */
  async read(names: readonly string[]): Promise<NodeStats> {
    const { node, guests } = this.#options;
    const requested = [...new Set(names)];
    const refreshed = requested.flatMap((name) => guests.get(name)?.refreshTotals() ?? []);
    await firstWithin(ENGINE_TIMEOUT_MS, [Promise.all(refreshed)]);
    const running = [...guests.values()].filter(({ engineView }) => {
      return engineView?.report.role === "primary" && engineView.totals.qemu !== undefined;
    });
    return {
      node,
      atMs: monotonicMs(),
      coresCount: this.#load.countCores(),
      pressure: this.#load.readPressure(),
      runningCount: running.length,
      resyncs: { count: this.#copying.size, sentBytes: this.#copiedBytes },
      guests: requested.flatMap((name) => this.#readSide(name) ?? []),
    };
  }

  /** Does not query the engines, so disk totals are up to five seconds old. */
  formatMetrics(): string {
    for (const [guest, { engineView }] of this.#options.guests) {
      if (engineView !== undefined) {
        const { instance, disks = [] } = engineView.totals;
        this.#metrics.record({ ...this.#readProcesses(guest, engineView), guest, instance, disks: [...disks] });
      }
    }
    return this.#metrics.format(this.#load.listRatios());
  }

  close(): void {
    this.#load.close();
    for (const guest of this.#processes.keys()) {
      this.#closeFiles(guest);
    }
  }

  #readSide(guest: string): SideStats | undefined {
    const { assignment, engineView } = this.#options.guests.get(guest) ?? {};
    if (assignment === undefined || engineView === undefined) {
      return undefined;
    }
    const { report, totals } = engineView;
    const { instance, disks, hold, packetsCount, checkpoints, balloon } = totals;
    const { memory, ...processes } = this.#readProcesses(guest, engineView);
    return {
      guest,
      instance,
      role: report.role,
      state: report.state,
      ...processes,
      disks: disks?.slice(),
      hold,
      packetsCount,
      checkpoints,
      links: assignment.links.map((link) => ({
        name: link.name,
        carriesData: report.links.some(({ name, carriesData }) => name === link.name && carriesData === true),
        rttMs: this.#options.readRttMs(assignment.peerNode, link),
      })),
      memory: memory && { ...memory, ...balloon },
    };
  }

  #readProcesses(guest: string, { pid, totals: { instance, qemu } }: EngineView): SideProcessStats {
    let known = this.#processes.get(guest);
    if (known?.instance !== instance) {
      known?.files.close();
      known = { instance, files: new SideProcesses(pid, qemu, this.#proc) };
      this.#processes.set(guest, known);
    }
    return known.files.read();
  }

  #closeFiles(guest: string): void {
    this.#processes.get(guest)?.files.close();
    this.#processes.delete(guest);
  }
}
