/**
 * Failback on a node: runs the courier that restores a guest's disks from the vault.
 *
 * The disks are restored before the guest boots, while nothing else uses them. In a cluster the volumes are only
 * reachable through a pod, so QEMU is started first and waits in prelaunch. Partially restored disks are marked
 * (return-marks.ts) and are never booted, regardless of the order or the vault's response.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { type DiskAssignment, type FoundGuest, type GuestAssignment } from "../../replication/core/assignment.ts";
import {
  type CourierConfig,
  type RecoveryOrder,
  type Whereabouts,
} from "../../replication/core/journal/recovery-order.ts";
import { type MarkedReturnOrder } from "../core/wire/return-mark.ts";
import { LACK_HEAD_FILE } from "../../replication/core/journal/source-port.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import { CourierRunner } from "./courier-runner.ts";
import { forbidRunning, hasLeftPrelaunch, watchForRun } from "./pod-hold.ts";
import { openPodVolumes } from "./pod-volumes.ts";
import { ReturnMarks } from "./return-marks.ts";
import { type EngineProgram } from "../../platform/linux/helper-process.ts";

export type CourierEnvironment = {
  readonly node: string;
  readonly runDirectory: string;
  /** Persistent directory on the node for failback markers; see return-marks.ts. */
  readonly markDirectory?: string | undefined;
  /** A courier is started like an engine, with main/courier.ts as its module. */
  readonly program: () => EngineProgram;
  readonly log: Log;
  /** Called when the report of the guest's courier changes or disappears. */
  readonly onChanged: (guest: string) => void;
};

type Options = CourierEnvironment & {
  readonly guests: ReadonlyMap<string, FailbackState>;
  readonly configOf: (guest: string, order: RecoveryOrder) => CourierConfig;
  /** The disks hold the point, and the vault has released the guest. */
  readonly onReturned: (guest: string) => void;
};

/** The state of a guest that is shared with the CourierSupervisor. */
export type FailbackState = {
  order: RecoveryOrder;
  disks: readonly DiskAssignment[];
  courier: CourierRunner | undefined;
  /** The guest's location in the vault's last response; undefined until the first one. */
  said: Whereabouts | null | undefined;
  /** Whether the last query to the vault succeeded. */
  isHeard: boolean;
  /** Set while the guest's disks are being restored from the vault. */
  returning: Returning | undefined;
};

/** `isBack` resolves with false if the vault cancels the failback. */
type Returning = {
  readonly courier: CourierRunner;
  readonly isBack: Promise<boolean>;
  readonly end: (isBack: boolean) => void;
};

export class FailbackSupervisor {
  readonly #options: Options;
  /** The disks of all guests of the node, with or without recovery points. */
  #disks = new Map<string, readonly DiskAssignment[]>();
  readonly #marks: ReturnMarks;
  /** The guests whose disks were last seen to be marked. */
  readonly #marked = new Set<string>();
  /** The guests of which this side is a standby in sync. */
  readonly #inSync = new Set<string>();

  constructor(options: Options) {
    this.#options = options;
    this.#marks = new ReturnMarks(options.markDirectory);
  }

  follow(assignments: readonly GuestAssignment[]): void {
    this.#disks = new Map(assignments.map(({ guest, disks }) => [guest, disks]));
  }

  isMarked(guest: string): boolean {
    return this.#marked.has(guest);
  }

  /** Reads the mark from disk, for {@link isMarked}. */
  async refreshMark(guest: string): Promise<void> {
    const mark = await this.#marks.find(this.#withDisks(guest));
    if (mark === undefined) {
      this.#marked.delete(guest);
    } else {
      this.#marked.add(guest);
    }
  }

  /** An in-sync standby has copied its disks from the primary, so nothing remains of an interrupted failback. */
  noteSync(guest: string, isInSync: boolean): void {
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
  async assertWhole(guest: string): Promise<void> {
    const mark = await this.#marks.find(this.#withDisks(guest));
    if (mark === undefined) {
      return;
    }
    const known = this.#options.guests.get(guest);
    if (mark.isWhole && known?.said === null && known.isHeard) {
      return this.#unmark(guest);
    }
    throw new Error(
      `the VM's disks on ${this.#options.node} hold an incomplete failback, so it cannot boot from them: ` +
        "keep or re-enable its disaster recovery, and finish the failback with `twinrun vault failback` at the vault, or with " +
        "`kubectl twinrun recovery failback` in the cluster that runs the VM; " +
        `if the vault is lost, restore the disks and then delete ${mark.path} on that node`,
    );
  }

  async #unmark(guest: string): Promise<void> {
    await this.#marks.remove(this.#withDisks(guest));
    this.#marked.delete(guest);
  }

  #withDisks(guest: string): Pick<GuestAssignment, "guest" | "disks"> {
    return { guest, disks: this.#disks.get(guest) ?? [] };
  }

  async bringBackToPod(
    guest: string,
    known: FailbackState,
    { qemu, signal }: { readonly qemu: FoundGuest; readonly signal: AbortSignal },
  ): Promise<boolean> {
    forbidRunning(qemu);
    const { close, ...volumes } = await openPodVolumes(qemu, known.disks);
    const over = new AbortController();
    try {
      await this.#refuseIfRun(guest, await hasLeftPrelaunch(qemu));
      // The location may have changed while the pod was being created.
      const point = known.said?.returnPoint;
      let isBack = !signal.aborted && known.said === null;
      if (!signal.aborted && point !== undefined) {
        const hasRun = watchForRun(qemu, AbortSignal.any([signal, over.signal]));
        const order = { point, ...volumes, qmpPath: qemu.qmpPath };
        isBack = await this.bringBack(guest, known, { ...order, giveUp: hasRun });
        over.abort();
        await this.#refuseIfRun(guest, await hasRun);
      }
      if (isBack) {
        await this.assertWhole(guest);
      }
      return isBack;
    } finally {
      over.abort();
      close();
    }
  }

  /** No engine tracked the writes of such a guest, so the next failback has to compare hashes. */
  async #refuseIfRun(guest: string, hasRun: boolean): Promise<void> {
    if (hasRun) {
      await rm(join(this.#options.runDirectory, guest, LACK_HEAD_FILE), { force: true });
      throw new Error("the VM was resumed before its disks were restored: recreating its pod");
    }
  }

  /** Resolves with true when the disks hold the point and the vault has confirmed it. Aborts when `giveUp` resolves. */
  async bringBack(
    guest: string,
    known: FailbackState,
    { giveUp, ...order }: MarkedReturnOrder & { readonly giveUp?: Promise<unknown> },
  ): Promise<boolean> {
    removeFinalPoint(join(this.#options.runDirectory, guest));
    const markPath = await this.#marks.set(this.#withDisks(guest));
    this.#marked.add(guest);
    if (this.#options.guests.get(guest) !== known) {
      return false;
    }
    const returning = (known.returning ??= this.#startReturn(guest, known, { ...order, markPath }));
    void giveUp?.then(() => {
      if (known.returning === returning) {
        returning.end(false);
      }
    });
    const isBack = await returning.isBack;
    if (isBack) {
      known.isHeard = true;
      this.#options.onReturned(guest);
    }
    return isBack;
  }

  #startReturn(guest: string, known: FailbackState, returning: MarkedReturnOrder): Returning {
    const { runDirectory, program, log, onChanged } = this.#options;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const end = (isBack: boolean): void => {
      courier.stop();
      known.returning = undefined;
      resolve(isBack);
      onChanged(guest);
    };
    known.courier?.stop();
    known.courier = undefined;
    log.info(
      { guest, point: returning.point, afresh: returning.afresh },
      "starting failback: restoring the VM's disks to the vault's recovery point",
    );
    const courier = new CourierRunner({
      config: { ...this.#options.configOf(guest, known.order), returning },
      program: program(),
      runDirectory: join(runDirectory, guest),
      log: log.child({ guest }),
      onSuperseded: () => undefined,
      onReturned: () => {
        end(true);
      },
      onReport: () => {
        onChanged(guest);
      },
    });
    return { courier, isBack: promise, end };
  }
}
