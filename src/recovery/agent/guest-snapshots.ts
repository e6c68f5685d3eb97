/**
 * Snapshots of one guest on a node: lists them, performs the operator's task (recovery/core/plan/plan-snapshots.ts), and guards
 * the boot. Volumes are reachable only through a pod, so the step `Disks` uses a QEMU that no engine ever gets.
 */
import { join } from "node:path";
import { isFailbackSpec } from "../../api/failback-policy.ts";
import { type SideSnapshots, SNAPSHOT_MESSAGE_LENGTH_MAX } from "../../api/snapshot-schemas.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { EngineReport, FoundGuest, GuestAssignment } from "../../replication/core/assignment.ts";
import type { CourierReport, RecoverySpec } from "../../replication/core/journal/recovery-spec.ts";
import type { RestoreJob, SnapshotProgress, SnapshotTask } from "../../replication/core/journal/snapshot-task.ts";
import { SOURCE_SOCKET } from "../../replication/core/journal/source-port.ts";
import { volumeSetOf } from "../../replication/engine/volumes/record-reader.ts";
import { VaultReader } from "../client/vault-reader.ts";
import { encodeSnapshotList } from "../core/node/courier-status.ts";
import {
  applySyncReport,
  decideRestoreBoot,
  findTaskResult,
  isRestoreIncomplete,
  type RestoreRecord,
} from "../core/node/restore-state.ts";
import { readRestoreRecord, writeRestoreRecord } from "../courier/restore-record.ts";
import { CourierRunner } from "./courier-runner.ts";
import type { CourierEnvironment } from "./failback-supervisor.ts";
import { forbidRunning, watchForRun } from "./pod-hold.ts";
import { openPodVolumes } from "./pod-volumes.ts";
import { advanceVaultTask, describeTaskError } from "./vault-task.ts";

type Options = CourierEnvironment & {
  readonly recordPath: string;
  readonly readCourier: () => CourierReport | undefined;
  /** Stops the guest's own courier and drops its final point, which the task's point replaces. */
  readonly stopSending: () => void;
};

const LIST_INTERVAL_MS = 300_000;
const STOPPED_INTERVAL_MS = 30_000;
const LIST_RETRY_MS = 30_000;

const keyOf = (task: SnapshotTask | undefined): string => JSON.stringify([task?.id, task?.step]);

export class GuestSnapshots {
  readonly #options: Options;
  #assignment: GuestAssignment;
  #record: RestoreRecord;
  #list: Pick<SideSnapshots, "listedAt" | "items"> = {};
  #listDueAtMs = 0;
  #isQuerying = false;
  #progress: SnapshotProgress | undefined;
  /** Aborted when the task or its step changes. */
  #step = new AbortController();
  #courier: CourierRunner | undefined;
  #term = 0;
  /** The latest grant that the vault has accepted during the step `Disks`. */
  #deliveredGrant: string | undefined;

  constructor(assignment: GuestAssignment, options: Options) {
    this.#assignment = assignment;
    this.#options = options;
    this.#record = readRestoreRecord(options.recordPath);
  }

  get #task(): SnapshotTask | undefined {
    return this.#assignment.recovery?.snapshotTask;
  }

  /** The power cycle of a stopped VM; see recovery/vault/guests/planned-stop.ts. */
  get #stoppedIn(): number | undefined {
    const { power } = this.#assignment;
    return power?.state === "Off" ? power.cycle : undefined;
  }

  get #isIncomplete(): boolean {
    return isRestoreIncomplete(this.#record, this.#assignment.recovery);
  }

  get report(): SideSnapshots | undefined {
    const report = {
      ...this.#list,
      task: this.#task && this.#reportTask(this.#task),
      isIncomplete: this.#isIncomplete || undefined,
    };
    return Object.values(report).some((value) => value !== undefined) ? report : undefined;
  }

  #reportTask(task: SnapshotTask): SideSnapshots["task"] {
    const { id, step } = task;
    const progress = (step === "Disks" ? findTaskResult(this.#record, task) : undefined) ?? this.#progress;
    return progress && { ...progress, id, step, message: progress.message.slice(0, SNAPSHOT_MESSAGE_LENGTH_MAX) };
  }

  configure(assignment: GuestAssignment): void {
    const [before, next] = [this.#assignment.recovery, assignment.recovery];
    const isOtherVault = JSON.stringify(before?.vault) !== JSON.stringify(next?.vault);
    const previous = this.#task;
    this.#assignment = assignment;
    this.#list = isOtherVault ? {} : this.#list;
    if (isOtherVault || keyOf(previous) !== keyOf(this.#task)) {
      this.#step.abort();
      this.#step = new AbortController();
      this.#progress = undefined;
      this.#listDueAtMs = 0;
    } else if (previous?.grant !== this.#task?.grant) {
      this.#listDueAtMs = 0;
    }
  }

  onEngineReport(report: Partial<EngineReport>): void {
    this.#term = Math.max(this.#term, report.term ?? 0);
    this.#store(applySyncReport(this.#record, this.#assignment.recovery, report));
  }

  /** Like a resync, a failback replaces whatever a restore has left on the disks. */
  onFailbackComplete(): void {
    this.#store(applySyncReport(this.#record, this.#assignment.recovery, { state: "holding" }));
  }

  #store(record: RestoreRecord): void {
    if (record !== this.#record) {
      this.#record = record;
      try {
        writeRestoreRecord(this.#options.recordPath, record);
      } catch (error) {
        this.#options.log.error({ error }, "cannot record that the restored disks are complete");
      }
    }
  }

  /** Call every second. */
  tick(): void {
    const spec = this.#assignment.recovery;
    this.#courier?.check();
    if (this.#stoppedIn !== undefined) {
      this.#listDueAtMs = Math.min(this.#listDueAtMs, monotonicMs() + STOPPED_INTERVAL_MS);
    }
    const isDue = this.#findOpenTask() !== undefined || monotonicMs() >= this.#listDueAtMs;
    if (spec !== undefined && !isFailbackSpec(spec) && isDue && !this.#isQuerying) {
      void this.#query(spec);
    }
  }

  #findOpenTask(): SnapshotTask | undefined {
    return this.#task?.step === "Vault" && (this.#progress?.state ?? "Working") === "Working" ? this.#task : undefined;
  }

  async #query(spec: RecoverySpec): Promise<void> {
    const [task, { signal }] = [this.#findOpenTask(), this.#step];
    const point = task && this.#findRequestedPoint(task);
    this.#isQuerying = true;
    this.#listDueAtMs = monotonicMs() + LIST_INTERVAL_MS;
    const { list, progress } = await this.#callVault(spec, task, point).catch((error: unknown) => {
      this.#listDueAtMs = monotonicMs() + LIST_RETRY_MS;
      return { list: this.#list, progress: task && describeTaskError(error, task, point) };
    });
    this.#isQuerying = false;
    if (!signal.aborted) {
      this.#list = list;
      this.#progress = task === undefined ? this.#progress : progress;
      this.#options.onChanged(this.#assignment.guest);
    }
  }

  #findRequestedPoint({ id }: SnapshotTask): string | undefined {
    const { requestedPoint } = this.#options.readCourier() ?? {};
    return requestedPoint?.task === id ? requestedPoint.id : undefined;
  }

  async #callVault(
    spec: RecoverySpec,
    task: SnapshotTask | undefined,
    point: string | undefined,
  ): Promise<{ readonly list: SideSnapshots; readonly progress: SnapshotProgress | undefined }> {
    const credentials = await TlsCredentials.open(spec.tls);
    const vault = await VaultReader.open({ target: spec.vault, credentials }).finally(() => credentials.close());
    try {
      const progress = task && (await advanceVaultTask(vault, task, { spec, point, isIncomplete: this.#isIncomplete }));
      await this.#deliverGrant(vault, spec);
      return {
        list: encodeSnapshotList(await vault.requestSnapshots(spec.guest, undefined, this.#stoppedIn)),
        progress,
      };
    } finally {
      vault.close();
    }
  }

  /** The courier knows only the grant that it was started with, which expires during a long restore. */
  async #deliverGrant(vault: VaultReader, { guest }: RecoverySpec): Promise<void> {
    const { step, point, grant } = this.#task ?? {};
    if (step === "Disks" && grant !== undefined && grant !== this.#deliveredGrant) {
      await vault.requestRestore(guest, String(point), grant);
      this.#deliveredGrant = grant;
    }
  }

  /** Whether the next QEMU is for {@link useVolumes}. Throws a user-facing error if the disks must not boot. */
  needsVolumes(): boolean {
    const decision = decideRestoreBoot(this.#record, this.#assignment.recovery);
    if (decision === "refuse") {
      throw new Error(
        `the VM's disks on ${this.#options.node} hold an incomplete restore, so it cannot boot from them: ` +
          "restore a snapshot or recovery point with `kubectl twinrun restore`",
      );
    }
    return decision === "withhold";
  }

  get isRestoring(): boolean {
    return this.#task?.action === "Restore";
  }

  /** Performs the step `Disks`. Rejects when the step is over or `signal` is aborted, so that this QEMU is killed. */
  async useVolumes(qemu: FoundGuest, signal: AbortSignal, isReadOnly: boolean): Promise<never> {
    const { recovery: spec, disks, guest } = this.#assignment;
    const task = this.#task;
    const ended = AbortSignal.any([signal, this.#step.signal]);
    forbidRunning(qemu);
    // A restore may have replaced the task for which this QEMU was requested.
    if (spec !== undefined && task?.step === "Disks" && !(isReadOnly && this.isRestoring)) {
      const { close, inPod, ...volumes } = await openPodVolumes(qemu, disks);
      const { recordPath, stateDirectory } = this.#options;
      const replica = { guest, stateDirectory, volumeSet: volumeSetOf(this.#assignment), disks: inPod };
      const job = { ...volumes, task, term: this.#term, qemu, qmpPath: qemu.qmpPath, recordPath, replica };
      const courier = ended.aborted ? undefined : this.#startCourier(spec, job, ended);
      await watchForRun(qemu, ended);
      courier?.stop();
      close();
      this.#reloadRecord();
    }
    throw new Error("the pod was started for a restore or snapshot: recreating it");
  }

  #startCourier(spec: RecoverySpec, restoring: RestoreJob, ended: AbortSignal): CourierRunner {
    const { node, program, log, stopSending, onChanged } = this.#options;
    const { guest } = this.#assignment;
    const runDirectory = join(this.#options.runDirectory, guest);
    stopSending();
    const courier = new CourierRunner({
      config: { order: spec, node, sourceSocket: join(runDirectory, SOURCE_SOCKET), restoring },
      program: program(),
      runDirectory,
      log: log.child({ guest }),
      onSuperseded: () => undefined,
      onReport: () => undefined,
      onRestoreProgress: (progress) => {
        this.#listDueAtMs = progress.state === this.#progress?.state ? this.#listDueAtMs : 0;
        this.#progress = progress;
        this.#reloadRecord();
        onChanged(guest);
      },
    });
    // At once, because the next engine may request a boot before `useVolumes` continues.
    ended.addEventListener("abort", () => {
      courier.stop();
      this.#reloadRecord();
    });
    this.#courier = courier;
    return courier;
  }

  /** Reads what the restore courier has recorded. */
  #reloadRecord(): void {
    this.#record = readRestoreRecord(this.#options.recordPath);
  }

  close(): void {
    this.#step.abort();
  }
}
