/**
 * The mirror jobs by which the source's QEMU copies its disks to the target. They work in the background: no write
 * waits for the link.
 */
import type { Socket } from "node:net";
import type { LibvirtMonitor } from "../../platform/qemu/libvirt-monitor.ts";
import type { MachineDisk } from "../../platform/qemu/machine.ts";
import type { QmpEvent } from "../../platform/qemu/qmp-client.ts";
import { acceptOnce, joinSockets } from "./relay.ts";
import { MIRROR_PREFIX, type SourceQemu } from "./source-qemu.ts";

/** `name` is the disk's device, by which the target knows it. */
export type OutgoingDisk = MachineDisk & { readonly name: string };

export type DiskMirrorsOptions = {
  readonly qemu: SourceQemu;
  readonly monitor: LibvirtMonitor;
  readonly disks: readonly OutgoingDisk[];
  /** Opens a connection to the disks of the target. */
  readonly connect: () => Promise<Socket>;
  /** Ends all connections. */
  readonly signal: AbortSignal;
};

export type MirrorProgress = {
  readonly totalBytes: number;
  /** Bytes not yet at the target. A disk whose mirror has not started counts in full. */
  readonly backlogBytes: number;
  readonly sentBytes: number;
  /** Whether all mirrors that were started have caught up once. */
  readonly isReady: boolean;
  /** Whether a mirror still zeroes its target, for which QEMU reports no progress. */
  readonly isZeroing: boolean;
};

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

export class DiskMirrors {
  readonly #options: DiskMirrorsOptions;
  /** Resolves for each mirror that was started when it has completed. */
  readonly #completed = new Map<string, PromiseWithResolvers<void>>();
  #isCompleting = false;

  constructor(options: DiskMirrorsOptions) {
    this.#options = options;
  }

  /** `bytesPerSecond` 0 is no limit. */
  async start(disk: OutgoingDisk, bytesPerSecond: number): Promise<void> {
    const { qemu, monitor, connect, signal } = this.#options;
    const name = this.#nameOf(disk);
    const socket = qemu.prepareSocketPath(`${name}.sock`);
    const remote = await connect();
    await acceptOnce(socket.own, signal, (local) => joinSockets(local, remote));
    const server = { type: "unix", path: socket.inQemu };
    const options = { server, export: disk.name, discard: "unmap", "detect-zeroes": "unmap", "reconnect-delay": 0 };
    await monitor.execute("blockdev-add", { driver: "nbd", "node-name": name, ...options });
    this.#completed.set(name, Promise.withResolvers());
    const speed = Math.ceil(bytesPerSecond);
    await monitor.execute("blockdev-mirror", { "job-id": name, device: disk.node, target: name, sync: "full", speed });
  }

  async removeRateLimits(): Promise<void> {
    for (const device of this.#completed.keys()) {
      await this.#options.monitor.execute("block-job-set-speed", { device, speed: 0 });
    }
  }

  async readProgress(): Promise<MirrorProgress> {
    const { monitor, disks } = this.#options;
    const jobs = (await monitor.execute("query-block-jobs", {})).filter(({ device }) => this.#completed.has(device));
    const counted = jobs.filter(({ len, ready }) => ready || len > 0);
    const uncounted = disks.filter((disk) => !counted.some(({ device }) => device === this.#nameOf(disk)));
    return {
      totalBytes: sum(disks.map(({ bytes }) => bytes)),
      backlogBytes: sum([...counted.map(({ len, offset }) => len - offset), ...uncounted.map(({ bytes }) => bytes)]),
      sentBytes: sum(jobs.map(({ offset }) => offset)),
      isReady: jobs.length === this.#completed.size && jobs.every(({ ready }) => ready),
      isZeroing: counted.length < jobs.length,
    };
  }

  /** For a paused guest: resolves when the target has all of its disks, and never if a mirror fails. */
  async complete(): Promise<void> {
    this.#isCompleting = true;
    // Cancelling a mirror that is ready completes it, and leaves the guest on its own disk.
    await Promise.all(
      [...this.#completed].flatMap(([device, { promise }]) => [
        this.#options.monitor.execute("block-job-cancel", { device }),
        promise,
      ]),
    );
  }

  /** Handles a QMP event. Returns the error if a mirror has failed. */
  onEvent({ event, data: { device, error } }: QmpEvent): string | undefined {
    const completed = typeof device === "string" ? this.#completed.get(device) : undefined;
    if (completed === undefined || !["BLOCK_JOB_COMPLETED", "BLOCK_JOB_CANCELLED"].includes(event)) {
      return undefined;
    }
    if (event === "BLOCK_JOB_COMPLETED" && error === undefined && this.#isCompleting) {
      completed.resolve();
      return undefined;
    }
    return typeof error === "string" ? error : "it was cancelled";
  }

  #nameOf(disk: OutgoingDisk): string {
    return `${MIRROR_PREFIX}${this.#options.disks.indexOf(disk)}`;
  }
}
