/**
 * Disk health of this side: failed disks (disk-faults.ts), a guest that is paused by one (io-error-retry.ts), and slow
 * disks (disk-latency-monitor.ts).
 */
import { ANY_VM, formatForceOwnerCommand } from "../../../api/remedies.ts";
import type { GuestEvent } from "../../../platform/qemu/guest-events.ts";
import { readRequestTotals, type RequestTotals } from "../../../platform/qemu/request-totals.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { type DiskFault, DiskFaults, type NewDiskFault, formatDiskFault } from "../disks/disk-faults.ts";
import { IoErrorRetry } from "../disks/io-error-retry.ts";
import { DiskLatencyMonitor } from "../disks/disk-latency-monitor.ts";
import type { FaultReporter } from "./fault-reporter.ts";
import type { Guest } from "./guest.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";
import { hasSamePathSuffix, listBlockingFiles } from "../disks/stuck-requests.ts";

export type DiskHealthOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  readonly faultReporter: FaultReporter;
  /** True if nothing but its disk keeps this side's guest from running. */
  readonly mayRun: () => boolean;
  /** Called when a disk has failed, or when all faults are repaired. */
  readonly onChanged: () => void;
  /** Called when the guest runs again after a disk error. */
  readonly onResumed: () => void;
};

/** The totals of a disk, with its id in the assignment. */
export type GuestDiskTotals = RequestTotals & { readonly id: string };

const INCOMPLETE_DISKS_MESSAGE =
  "the VM cannot run because its disks on this node are missing acknowledged writes; choose the node whose disks it " +
  `continues from: ${formatForceOwnerCommand(ANY_VM, "NODE")}`;

/** A disk as QEMU names it. */
type QemuDisk = Parameters<Guest["findDisk"]>[0];

/** Returns the disk's id in the assignment, or QEMU's name for a disk that is not in it. */
const diskIdOf = (guest: Guest, disk: QemuDisk): string => guest.findDisk(disk)?.id ?? (disk.device || disk.node) ?? "";

export class DiskHealth {
  readonly #options: DiskHealthOptions;
  readonly #faults: DiskFaults;
  readonly #retry: IoErrorRetry;
  readonly #monitor = this.#createLatencyMonitor();
  #isDataLossAccepted = false;

  constructor(options: DiskHealthOptions) {
    const { runDirectory, log, mayRun, onResumed } = options;
    this.#options = options;
    this.#faults = new DiskFaults(runDirectory, log);
    this.#retry = new IoErrorRetry({ faults: this.#faults, log, mayRun, onRecovered: onResumed });
  }

  /** Disks that have failed and were not repaired since. */
  listFailed(): readonly DiskFault[] {
    return this.#faults.list();
  }

  /** Returns a user-facing message for each slow disk. */
  listSlow(): readonly string[] {
    return this.#monitor.listSlow();
  }

  /** The remaining backoff before the disks are retried. */
  get backoffMs(): number {
    return this.#faults.backoffMs;
  }

  /** True while the guest is paused by a failed disk. */
  get isStopped(): boolean {
    return this.#retry.isStopped;
  }

  /** The reason why no guest may run on these disks, with the fix; otherwise undefined. */
  get blocker(): string | undefined {
    return this.#faults.isIncomplete ? INCOMPLETE_DISKS_MESSAGE : undefined;
  }

  /** Manual override: the guest may run from these disks even if they are missing writes. */
  acceptDataLoss(): void {
    this.#isDataLossAccepted = true;
    this.markRepaired();
  }

  recordFault(id: string, fault: NewDiskFault): void {
    const { message, isFull } = fault;
    this.#faults.record(id, fault);
    this.#options.faultReporter.report({ component: `disk/${id}`, code: isFull ? "DiskFull" : "DiskFailed", message });
    this.#options.log.error({ disk: id }, message);
    this.#options.onChanged();
  }

  /** Records each failed standby disk as incomplete, because it has missed writes. */
  recordStandbyFaults(disks: readonly Pick<StandbyDisk, "id" | "failure">[]): void {
    for (const { id, failure } of this.#isDataLossAccepted ? [] : disks) {
      if (failure !== undefined) {
        const { message, detail } = failure;
        this.recordFault(id, { message, isFull: detail.errno === "ENOSPC", isIncomplete: true });
      }
    }
  }

  /** Records a disk failure that QEMU has reported, and returns the user-facing message. */
  recordIoError(event: Extract<GuestEvent, { tag: "diskFailed" }>, guest: Guest | undefined): string {
    const { id, path } = guest?.findDisk(event) ?? { id: event.device, path: event.device };
    const remedy = event.noSpace ? "is full: enlarge the volume or free some space" : "must be repaired or replaced";
    const message = formatDiskFault(id, `${event.operation} failed: ${event.reason}; ${path} ${remedy}`);
    this.recordFault(id, { message, isFull: event.noSpace });
    return message;
  }

  /** Records the disk on which QEMU hangs as failed, and returns the user-facing message; undefined if none is found. */
  recordHungDisk(guest: Guest | undefined): string | undefined {
    const blockingFiles = guest === undefined ? [] : listBlockingFiles(guest.found.pid);
    const disk = guest?.disks.find(({ path }) => blockingFiles.some((file) => hasSamePathSuffix(path, file)));
    if (disk === undefined) {
      return undefined;
    }
    const message = formatDiskFault(disk.id, `a request does not complete; ${disk.path} must be repaired or replaced`);
    this.recordFault(disk.id, { message, isFull: false });
    return message;
  }

  /** Records that every disk works again. */
  markRepaired(): void {
    this.#faults.markRepaired();
    this.#options.onChanged();
  }

  /**
   * Retries a stopped guest that no standby could take over, until its disk works. `disk` is the one on which QEMU
   * stopped it.
   */
  startRetries(guest: Guest, disk: QemuDisk): void {
    const readCompletedCounts = async (): Promise<ReadonlyMap<string, number>> => {
      const totals = await readRequestTotals(guest.qmp);
      return new Map(totals.map((each) => [diskIdOf(guest, each), each.completedCount]));
    };
    this.#retry.start({ qmp: guest.qmp, pause: guest.pause, readCompletedCounts }, diskIdOf(guest, disk));
  }

  /** Stops the retries, because the guest is gone or continues elsewhere. */
  stopRetries(): void {
    this.#retry.stop();
  }

  /** Resets the latency baselines, because a standby's write pattern differs from a guest's. */
  resetLatency(): void {
    this.#monitor.reset();
  }

  /** Samples how long requests took since the last call. `requests` are those of a guest that runs on this side's disks. */
  sample(standbyDisks: readonly StandbyDisk[], requests: readonly GuestDiskTotals[]): void {
    this.#faults.save();
    for (const disk of standbyDisks) {
      this.#monitor.record(disk.id, disk.takeSample());
    }
    for (const { id, count, totalMs } of requests) {
      this.#monitor.recordTotals(id, { count, totalMs });
    }
  }

  #createLatencyMonitor(): DiskLatencyMonitor {
    const monitor = new DiskLatencyMonitor();
    monitor.onChanged = (id, isSlow) => {
      const slow = { component: `disk/${id}`, code: "DiskSlow" } as const;
      if (isSlow) {
        this.#options.faultReporter.report({
          ...slow,
          message: "requests take far longer than is usual for this disk",
        });
      } else {
        this.#options.faultReporter.reportRepaired(slow);
      }
    };
    return monitor;
  }
}
