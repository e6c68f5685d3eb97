/**
 * Restore courier: saves the disks of a stopped guest as a snapshot and, for a restore, rolls them back to a point.
 *
 * The vault knows the blocks that differ between the two points, so only those are copied. A courier that finds a partial restore
 * compares hashes instead. It gives up only while the disks are untouched, so that the VM can run as it was.
 */
import { messageOf } from "../../lib/failure.ts";
import { type FirmwareImage, isFirmwareDisk, parseFirmwareImage } from "../../lib/firmware-image.ts";
import { openForReading } from "../../platform/memory/block-device.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import {
  findFirmwareFiles,
  type FirmwareState,
  readFirmwareFile,
  writeFirmwareState,
} from "../../platform/qemu/firmware-files.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { Throttle } from "../../platform/telemetry/throttle.ts";
import type { CourierConfig, FromCourier } from "../../replication/core/journal/recovery-spec.ts";
import type { RestoreJob, SnapshotProgress } from "../../replication/core/journal/snapshot-task.ts";
import type { LoggedDisk } from "../../replication/core/journal/source-port.ts";
import { captureFirmwareDisk } from "../../replication/engine/journal/firmware-disk.ts";
import { downloadFirmwareImage } from "../client/firmware-download.ts";
import { VaultReader, VaultReadFailure } from "../client/vault-reader.ts";
import { findTaskResult, isRestoreIncomplete, recordTaskResult } from "../core/node/restore-state.ts";
import { matchPointDisks, RestoreRefusal } from "../core/node/restored-disks.ts";
import type { RestorePoint, VaultSnapshots } from "../core/wire/vault-wire.ts";
import { decideRetryMs } from "./courier-failure.ts";
import { DiskFailback } from "./disk-failback.ts";
import { roundUpToSectors } from "./disk-shipping.ts";
import { readExtensionLimit } from "./image-extension.ts";
import { sendOfflinePoint } from "./offline-point.ts";
import { readRestoreRecord, writeRestoreRecord } from "./restore-record.ts";
import { checkVolumes, recordRestore } from "./volume-check.ts";
import { VaultLink } from "./vault-link.ts";
import { readFirmwareFlags } from "../../platform/qemu/firmware-flags.ts";

type Options = {
  readonly config: CourierConfig;
  readonly job: RestoreJob;
  readonly sendToAgent: (message: FromCourier) => void;
  readonly log: Log;
};

type Attempt = {
  readonly vault: VaultReader;
  readonly credentials: TlsCredentials;
  readonly disks: readonly LoggedDisk[];
};

/** Each changed report is a write to the API server. */
const REPORT_MS = 2_000;
/** About a minute, which outlasts a restart of the vault. */
const RETRIES_MAX = 8;

const formatPercent = (doneBytes: number, allBytes: number): string => `${Math.floor((100 * doneBytes) / allBytes)}%`;

export class RestoreCourier {
  readonly #options: Options;
  /** Never aborted: the agent kills this process. */
  readonly #signal = new AbortController().signal;
  #progress: SnapshotProgress = { state: "Working", message: "connecting to the vault" };
  #credentials: TlsCredentials | undefined;
  /** The id of the point that this courier has sent. */
  #base: string | undefined;
  #copier: DiskFailback | undefined;

  constructor(options: Options) {
    this.#options = options;
    setInterval(() => this.#report(), REPORT_MS);
  }

  /** Ignores the message: the VM is down, so no bandwidth limit applies. */
  onMessage(): void {
    return undefined;
  }

  async run(): Promise<void> {
    const {
      job: { task, recordPath },
      log,
    } = this.#options;
    const result = findTaskResult(readRestoreRecord(recordPath), task) ?? (await this.#retry());
    try {
      writeRestoreRecord(recordPath, recordTaskResult(readRestoreRecord(recordPath), task, result));
    } catch (error) {
      // A full state directory must not keep a VM down whose disks are untouched.
      if (readRestoreRecord(recordPath).isPartial) {
        throw error;
      }
    }
    log.info({ task: task.id, state: result.state }, result.message);
    this.#progress = result;
    this.#report();
  }

  #report(): void {
    this.#options.sendToAgent({ tag: "restoreProgress", progress: this.#progress });
  }

  #setMessage(message: string): void {
    this.#progress = { state: "Working", message };
  }

  get #isIncomplete(): boolean {
    return isRestoreIncomplete(readRestoreRecord(this.#options.job.recordPath), this.#options.config.order);
  }

  async #retry(): Promise<SnapshotProgress> {
    const { job, log } = this.#options;
    for (let failuresCount = 0; ; failuresCount += 1) {
      try {
        return await this.#attempt();
      } catch (error) {
        const mayGiveUp = job.task.action === "Take" || !this.#isIncomplete;
        if (mayGiveUp && (error instanceof RestoreRefusal || failuresCount >= RETRIES_MAX)) {
          return { state: "Failed", message: `the disks are unchanged: ${messageOf(error)}` };
        }
        log.warn({ error }, "cannot copy the VM's disks yet");
        this.#setMessage(`retrying: ${messageOf(error)}`);
        await sleep(decideRetryMs("VaultUnreachable", failuresCount, Math.random()), this.#signal);
      }
    }
  }

  async #attempt(): Promise<SnapshotProgress> {
    const { config, job } = this.#options;
    if (!this.#isIncomplete && job.task.isLastResort !== true) {
      await checkVolumes(config.node, job, this.#options.log);
    }
    const disks = await Promise.all(job.disks.map(measureDisk));
    const credentials = (this.#credentials ??= await TlsCredentials.open(config.order.tls));
    const vault = await VaultReader.open({ target: config.order.vault, credentials });
    try {
      const attempt = { vault, credentials, disks };
      return await (job.task.action === "Take" ? this.#take(attempt) : this.#restore(attempt));
    } finally {
      vault.close();
    }
  }

  async #take(attempt: Attempt): Promise<SnapshotProgress> {
    const { target } = this.#options.job.task;
    if (this.#isIncomplete) {
      throw new RestoreRefusal("they hold an incomplete restore: restore the VM first");
    }
    const point = await this.#save(attempt, target);
    return { state: "Done", message: `snapshot ${target} is point ${point ?? 0}`, point };
  }

  /** Returns the number of the task's snapshot. Incomplete disks are not sent, or they would be the newest point in a disaster. */
  async #save({ vault, credentials, disks }: Attempt, name: string): Promise<number | undefined> {
    const { config, job } = this.#options;
    const { guest, vault: target } = config.order;
    let list = await vault.requestSnapshots(guest).catch(ignoreNewGuest);
    if (!this.#isIncomplete) {
      const allBytes = disks.reduce((sum, { bytes }) => sum + bytes, 0);
      let doneBytes = 0;
      const onDone = (bytes: number): void => {
        doneBytes += bytes;
        this.#setMessage(`saving the disks as snapshot ${name} (${formatPercent(doneBytes, allBytes)})`);
      };
      const firmware = captureFirmwareDisk(() => readPodFirmware(job.qemu));
      const link = await VaultLink.connect({
        vault: target,
        credentials,
        throttle: new Throttle(),
        signal: this.#signal,
      });
      try {
        this.#base ??= await sendOfflinePoint(link, { config, job, disks, firmware, stored: list.disks, onDone });
      } finally {
        link.close();
      }
      this.#options.log.info({ comparedBytes: doneBytes }, "the vault has the present disks");
      list = await vault.requestSnapshots(guest, { tag: "add", name, task: job.task.id, point: this.#base });
    }
    return list.snapshots.find(({ task }) => task === job.task.id)?.point;
  }

  async #restore(attempt: Attempt): Promise<SnapshotProgress> {
    const { config, job } = this.#options;
    const { vault, credentials } = attempt;
    const { savedAs: name = "", target, point: number = target, grant } = job.task;
    const point = await vault.requestRestore(config.order.guest, String(number), grant);
    const limits = job.disks.map((disk, index) => ({
      id: disk.id,
      bytes: Math.max(attempt.disks[index]?.bytes ?? 0, readExtensionLimit(disk)),
    }));
    const { disks, remarks } = matchPointDisks(point.disks, limits, job.afresh);
    const savedAs = (await this.#save(attempt, name)) === undefined ? undefined : name;
    // Looked up first: for a QEMU that has exited meanwhile, no files would be found and none written.
    const firmwareFiles = findFirmwareFiles(job.qemu);
    const firmware = await this.#downloadFirmware(vault, point);
    writeRestoreRecord(job.recordPath, { isPartial: true });
    if (disks.some(({ id, bytes }) => attempt.disks.some((local) => local.id === id && local.bytes < bytes))) {
      this.#base = undefined; // It says nothing about the part by which an image is extended.
    }
    this.#copier ??= new DiskFailback({
      config,
      failback: { point, disks: job.disks, qmpPath: job.qmpPath },
      credentials,
      signal: this.#signal,
      onProgress: (doneBytes, allBytes) =>
        this.#setMessage(`restoring point ${point.number} (${formatPercent(doneBytes, allBytes)})`),
    });
    await this.#copier.rollBack(vault, point, disks, this.#base);
    await writeFirmwareState(firmwareFiles, firmware);
    await recordRestore(config.node, job, this.#copier.changed, job.task.isLastResort);
    const undo = savedAs === undefined ? [] : [`snapshot ${savedAs} has their previous state`];
    const message = [`the disks were restored to point ${point.number} of ${point.at}`, ...undo, ...remarks].join("; ");
    return { state: "Done", message, point: point.number, savedAs };
  }

  async #downloadFirmware(vault: VaultReader, { number, disks }: RestorePoint): Promise<FirmwareState> {
    const { config, job } = this.#options;
    const stored = disks.find(({ id }) => isFirmwareDisk(id));
    if (stored === undefined) {
      return {};
    }
    const part = { guest: config.order.guest.uid, point: number, disk: disks.indexOf(stored), bytes: stored.bytes };
    const image = parseFirmwareImage(await downloadFirmwareImage(vault, part));
    const present = readPodFirmware(job.qemu)?.variables;
    if (image.variables !== undefined && present !== undefined && image.variables.length !== present.length) {
      throw new RestoreRefusal("the point's UEFI variables are those of another firmware: restore a later point");
    }
    if (image.tpm !== undefined && findFirmwareFiles(job.qemu).tpm === undefined) {
      throw new RestoreRefusal("the point has a TPM, and the VM has none: add it, or restore a later point");
    }
    return image;
  }
}

/** A vault learns of a VM from its first point, which may be this one. */
function ignoreNewGuest(error: unknown): Pick<VaultSnapshots, "snapshots" | "disks"> {
  if (error instanceof VaultReadFailure && error.detail.code === "NotFound") {
    return { snapshots: [], disks: [] };
  }
  throw error;
}

/** Undefined for a VM without firmware state. */
function readPodFirmware(qemu: RestoreJob["qemu"]): FirmwareImage | undefined {
  const files = findFirmwareFiles(qemu);
  const [variables, tpm] = [files.variables, files.tpm].map((path) =>
    path === undefined ? undefined : readFirmwareFile(path),
  );
  const flags = readFirmwareFlags(qemu.pid);
  if (flags === undefined) {
    throw new Error("the VM's QEMU has exited");
  }
  return variables === undefined && tpm === undefined ? undefined : { ...flags, variables, tpm };
}

async function measureDisk({ id, path }: RestoreJob["disks"][number]): Promise<LoggedDisk> {
  const { file, bytes } = await openForReading(path);
  await file.close();
  return { id, path, bytes: roundUpToSectors(bytes) };
}
