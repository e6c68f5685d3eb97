/**
 * Failback on a node: runs the courier that restores a guest's disks from the vault.
 *
 * The disks are restored before the guest boots, while nothing else uses them. In a cluster the volumes are only
 * reachable through a pod, so QEMU is started first and waits in prelaunch. Partially restored disks are marked
 * (failback-markers.ts) and are never booted, regardless of the spec or the vault's response.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { DiskAssignment, FoundGuest, GuestAssignment } from "../../replication/core/assignment.ts";
import type { CourierConfig, RecoverySpec, GuestLocation } from "../../replication/core/journal/recovery-spec.ts";
import type { MarkedFailbackSpec } from "../core/wire/failback-marker.ts";
import { CHANGED_BLOCKS_HEADER_FILE } from "../../replication/core/journal/source-port.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import { volumeSetOf } from "../../replication/engine/volumes/record-reader.ts";
import { CourierRunner } from "./courier-runner.ts";
import { forbidRunning, hasLeftPrelaunch, watchForRun } from "./pod-hold.ts";
import { openPodVolumes, type PodVolumes } from "./pod-volumes.ts";
import { FailbackMarkers } from "./failback-markers.ts";
import type { EngineProgram } from "../../platform/linux/helper-process.ts";
import { listAssignedFirmwareFiles } from "../../platform/qemu/firmware-files.ts";

export type CourierEnvironment = {
  readonly node: string;
  readonly runDirectory: string;
  readonly stateDirectory: string;
  /** Persistent directory on the node for failback markers; see failback-markers.ts. */
  readonly markerDirectory?: string | undefined;
  /** A courier is started like an engine, with main/courier.ts as its module. */
  readonly program: () => EngineProgram;
  readonly log: Log;
  /** Called when the report of the guest's courier changes or disappears. */
  readonly onChanged: (guest: string) => void;
};

type Options = CourierEnvironment & {
  readonly guests: ReadonlyMap<string, FailbackState>;
  readonly configOf: (guest: string, spec: RecoverySpec) => CourierConfig;
  /** The disks hold the point, and the vault has released the guest. */
  readonly onFailbackComplete: (guest: string) => void;
};

/** The state of a guest that is shared with the CourierSupervisor. */
export type FailbackState = {
  spec: RecoverySpec;
  disks: readonly DiskAssignment[];
  courier: CourierRunner | undefined;
  /** The guest's location in the vault's last response; undefined until the first one. */
  location: GuestLocation | null | undefined;
  /** Whether the last query to the vault succeeded. */
  isVaultReachable: boolean;
  /** Set while the guest's disks are being restored from the vault. */
  failback: ActiveFailback | undefined;
};

/** `isRestored` resolves with false if the vault cancels the failback. */
type ActiveFailback = {
  readonly courier: CourierRunner;
  readonly isRestored: Promise<boolean>;
  readonly end: (isRestored: boolean) => void;
};

type FailbackRequest = MarkedFailbackSpec &
  Partial<Pick<PodVolumes, "inPod">> & { readonly aborted?: Promise<unknown> };

export class FailbackSupervisor {
  readonly #options: Options;
  /** The disks of all guests of the node, with or without recovery points. */
  #disks = new Map<string, readonly DiskAssignment[]>();
  #origins = new Map<string, GuestAssignment["qemu"]>();
  readonly #markers: FailbackMarkers;
  /** The guests whose disks were last seen to be marked. */
  readonly #marked = new Set<string>();
  /** The guests of which this side is a standby in sync. */
  readonly #inSync = new Set<string>();

  constructor(options: Options) {
    this.#options = options;
    this.#markers = new FailbackMarkers(options.markerDirectory);
  }

  reconcile(assignments: readonly GuestAssignment[]): void {
    this.#disks = new Map(assignments.map(({ guest, disks }) => [guest, disks]));
    this.#origins = new Map(assignments.map(({ guest, qemu }) => [guest, qemu]));
  }

  isMarked(guest: string): boolean {
    return this.#marked.has(guest);
  }

  /** Reads the marker from disk, for {@link isMarked}. */
  async refreshMarker(guest: string): Promise<void> {
    const marker = await this.#markers.find(this.#withDisks(guest));
    if (marker === undefined) {
      this.#marked.delete(guest);
    } else {
      this.#marked.add(guest);
    }
  }

  /** An in-sync standby has copied its disks from the primary, so nothing remains of an interrupted failback. */
  recordSyncState(guest: string, isInSync: boolean): void {
    if (!isInSync) {
      this.#inSync.delete(guest);
    } else if (!this.#inSync.has(guest)) {
      this.#inSync.add(guest);
      this.#unmark(guest).catch((error: unknown) => {
        this.#options.log.error({ guest, error }, "cannot remove the marker of an interrupted failback");
      });
    }
  }

  /**
   * A failback is complete when the disks hold a full point and the vault has released the guest. Its marker is then removed.
   */
  async assertDisksConsistent(guest: string): Promise<void> {
    const marker = await this.#markers.find(this.#withDisks(guest));
    if (marker === undefined) {
      return;
    }
    const entry = this.#options.guests.get(guest);
    if (marker.isConsistent && entry?.location === null && entry.isVaultReachable) {
      return this.#unmark(guest);
    }
    throw new Error(
      `the VM's disks on ${this.#options.node} hold an incomplete failback, so it cannot boot from them: ` +
        "keep or re-enable its disaster recovery, and finish the failback with `twinrun vault failback` at the vault, or with " +
        "`kubectl twinrun recovery failback` in the cluster that runs the VM; " +
        `if the vault is lost, restore the disks and then delete ${marker.path} on that node`,
    );
  }

  async #unmark(guest: string): Promise<void> {
    await this.#markers.remove(this.#withDisks(guest));
    this.#marked.delete(guest);
  }

  #withDisks(guest: string): Pick<GuestAssignment, "guest" | "disks"> {
    return { guest, disks: this.#disks.get(guest) ?? [] };
  }

  async restorePodVolumes(
    guest: string,
    entry: FailbackState,
    { qemu, signal }: { readonly qemu: FoundGuest; readonly signal: AbortSignal },
  ): Promise<boolean> {
    forbidRunning(qemu);
    const { close, disks, inPod, afresh } = await openPodVolumes(qemu, entry.disks);
    const done = new AbortController();
    try {
      await this.#refuseIfRun(guest, await hasLeftPrelaunch(qemu));
      // The location may have changed while the pod was being created.
      const point = entry.location?.returnPoint;
      let isRestored = !signal.aborted && entry.location === null;
      if (!signal.aborted && point !== undefined) {
        const hasRun = watchForRun(qemu, AbortSignal.any([signal, done.signal]));
        const spec = { point, disks, afresh, qmpPath: qemu.qmpPath, firmware: { qemu } };
        isRestored = await this.restoreDisks(guest, entry, { ...spec, inPod, aborted: hasRun });
        done.abort();
        await this.#refuseIfRun(guest, await hasRun);
      }
      if (isRestored) {
        await this.assertDisksConsistent(guest);
      }
      return isRestored;
    } finally {
      done.abort();
      close();
    }
  }

  /** No engine tracked the writes of such a guest, so the next failback has to compare hashes. */
  async #refuseIfRun(guest: string, hasRun: boolean): Promise<void> {
    if (hasRun) {
      await rm(join(this.#options.runDirectory, guest, CHANGED_BLOCKS_HEADER_FILE), { force: true });
      throw new Error("the VM was resumed before its disks were restored: recreating its pod");
    }
  }

  /** Resolves with true when the disks hold the point and the vault has confirmed it. Aborts when `aborted` resolves. */
  async restoreDisks(
    guest: string,
    entry: FailbackState,
    { aborted, inPod, ...spec }: FailbackRequest,
  ): Promise<boolean> {
    removeFinalPoint(join(this.#options.runDirectory, guest));
    const markPath = await this.#markers.set(this.#withDisks(guest));
    this.#marked.add(guest);
    if (this.#options.guests.get(guest) !== entry) {
      return false;
    }
    const origin = this.#origins.get(guest);
    const local = origin?.tag === "local" ? { firmware: { files: listAssignedFirmwareFiles(origin) } } : {};
    const replica = origin && {
      guest,
      stateDirectory: this.#options.stateDirectory,
      volumeSet: volumeSetOf({ qemu: origin, disks: entry.disks }),
      disks: inPod ?? spec.disks,
    };
    const failback = (entry.failback ??= this.#startFailback(guest, entry, { ...spec, ...local, markPath, replica }));
    void aborted?.then(() => {
      if (entry.failback === failback) {
        failback.end(false);
      }
    });
    const isRestored = await failback.isRestored;
    if (isRestored) {
      entry.isVaultReachable = true;
      this.#options.onFailbackComplete(guest);
    }
    return isRestored;
  }

  #startFailback(guest: string, entry: FailbackState, failback: MarkedFailbackSpec): ActiveFailback {
    const { runDirectory, program, log, onChanged } = this.#options;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const end = (isRestored: boolean): void => {
      courier.stop();
      entry.failback = undefined;
      resolve(isRestored);
      onChanged(guest);
    };
    entry.courier?.stop();
    entry.courier = undefined;
    log.info(
      { guest, point: failback.point, afresh: failback.afresh },
      "starting failback: restoring the VM's disks to the vault's recovery point",
    );
    const courier = new CourierRunner({
      config: { ...this.#options.configOf(guest, entry.spec), returning: failback },
      program: program(),
      runDirectory: join(runDirectory, guest),
      log: log.child({ guest }),
      onSuperseded: () => undefined,
      onFailbackComplete: () => end(true),
      onReport: () => {
        onChanged(guest);
      },
    });
    return { courier, isRestored: promise, end };
  }
}
