/**
 * Sweep of the files of VMs that are no longer assigned to this host. On Kubernetes each VM has a new name, so they would accumulate.
 *
 * It removes only what a VM can always do without: its run directory, which a reboot also empties, the log of its unsent writes,
 * which each engine starts again, and its verification schedule. Generations, replica records and recovery markers stay. They guard
 * volumes, which can outlive their VM, and an agent cannot prove that a volume is gone.
 */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { qemuEnvironment } from "../api/vmi-contract.ts";
import { listEnvironments } from "../platform/linux/linux-process.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { GuestAssignment } from "../replication/core/assignment.ts";
import { removeWriteLogs } from "../replication/engine/journal/write-log.ts";
import { REPLICA_SUFFIX } from "../replication/engine/volumes/record-reader.ts";

export type LeftoverSweepOptions = {
  readonly node: string;
  readonly runDirectory: string;
  readonly stateDirectory: string;
  /** Where VMs log their unsent writes, unless each assignment names a directory. */
  readonly recoveryDirectory: string | undefined;
  /** False while the assignments have an error, which may hide a VM. */
  readonly areAssignmentsValid: () => boolean;
  readonly log: Log;
  readonly nowMs?: () => number;
};

/** An assignment can vanish by mistake, as in a restore of the control plane. It is measured on a clock that cannot jump. */
export const UNASSIGNED_MS_MIN = 24 * 3_600_000;
const SWEEP_EVERY_MS = 3_600_000;

export class LeftoverSweep {
  readonly #options: LeftoverSweepOptions;
  /** Undefined until the first assignments have arrived. */
  #assigned: ReadonlySet<string> | undefined;
  /** Infinity once the VM's files are removed. */
  readonly #unassignedSinceMs = new Map<string, number>();
  readonly #recoveryDirectories = new Map<string, string>();
  readonly #timer = setInterval(() => void this.sweep(), SWEEP_EVERY_MS).unref();

  constructor(options: LeftoverSweepOptions) {
    this.#options = options;
  }

  setAssignments(assignments: readonly Pick<GuestAssignment, "guest" | "recovery">[]): void {
    this.#assigned = new Set(assignments.map(({ guest }) => guest));
    for (const { guest, recovery } of assignments) {
      this.#unassignedSinceMs.delete(guest);
      if (recovery !== undefined) {
        this.#recoveryDirectories.set(guest, recovery.directory);
      }
    }
  }

  /** Never rejects. The next sweep repeats what has failed. */
  async sweep(): Promise<void> {
    const { nowMs = monotonicMs, log } = this.#options;
    for (const guest of await this.#listGuests()) {
      if (this.#isUnassigned(guest)) {
        const sinceMs = this.#unassignedSinceMs.get(guest) ?? nowMs();
        this.#unassignedSinceMs.set(guest, sinceMs);
        if (nowMs() - sinceMs >= UNASSIGNED_MS_MIN && !hasProcess(guest)) {
          await this.#remove(guest).catch((error: unknown) => {
            log.warn({ error, guest }, "cannot remove the files of a VM that is no longer assigned to this node");
          });
        }
      }
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #isUnassigned(guest: string): boolean {
    return this.#assigned?.has(guest) === false && this.#options.areAssignmentsValid();
  }

  /** The other directories may be shared, so only a file that names a VM and this node shows that a name is a VM's. */
  async #listGuests(): Promise<ReadonlySet<string>> {
    const { stateDirectory, node } = this.#options;
    const lists = await Promise.all(
      ["generations", "verifications"].map((name) => listFiles(join(stateDirectory, name))),
    );
    const guests = lists.flat().flatMap((name) => (name.includes(`@${node}.`) ? name.split("@", 1) : []));
    return new Set(guests.filter((guest) => /^\w[\w.-]*$/.test(guest)));
  }

  async #remove(guest: string): Promise<void> {
    const { runDirectory, stateDirectory, node, log } = this.#options;
    const recoveryDirectory = this.#options.recoveryDirectory ?? this.#recoveryDirectories.get(guest);
    const own = join(runDirectory, guest);
    const hasVolume = (await listFiles(own)).some(
      (name) => name.endsWith(REPLICA_SUFFIX) || name.endsWith(".generation"),
    );
    const steps = [
      () => (hasVolume ? undefined : rm(own, { recursive: true, force: true })),
      () => (recoveryDirectory === undefined ? undefined : removeWriteLogs(join(recoveryDirectory, guest))),
      () => rm(join(stateDirectory, "verifications", `${guest}@${node}.json`), { force: true }),
    ];
    for (const step of steps) {
      if (!this.#isUnassigned(guest)) {
        return;
      }
      await step();
    }
    log.debug({ guest }, "removed the files of a VM that is no longer assigned to this node");
    this.#recoveryDirectories.delete(guest);
    this.#unassignedSinceMs.set(guest, Infinity);
  }
}

const listFiles = (directory: string): Promise<readonly string[]> =>
  readdir(directory, { recursive: true }).catch(() => []);

/** A QEMU in a pod continues without its assignment, and the next engine needs its run directory. */
const hasProcess = (guest: string): boolean =>
  listEnvironments((environment) => environment.includes(`${qemuEnvironment.guest}=${guest}`)).length > 0;
