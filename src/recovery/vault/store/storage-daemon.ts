/**
 * The qemu-storage-daemon of one store: it opens layers, exports them by NBD, cuts and merges.
 *
 * A layer FILE.qcow2 is a node `layer-FILE`. Paths are relative to the store's folder, in which the daemon runs.
 *
 * Why a merge stops before its end: `block-commit` writes the base's name into the layer above, and only afterwards what it
 * still has in memory of the base's own tables. Killed in between it damages every newer point (QEMU 7.2 and 10.0), so the base
 * is flushed first: by opening it anew with the options that it has, because a flush through an export is refused where the
 * disk has grown since.
 *
 * Why a merge is started at a filter above that layer: a job blocks the node that it is started at, and a cut has to be
 * possible meanwhile.
 *
 * Why requests wait while a merge rearranges the layers: QEMU 7.2 now and then fails a write that meets the end of a merge.
 */
import { type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { type QmpClient, type QmpEvent } from "../../../platform/qemu/qmp-client.ts";
import { PATIENT, socketPath, startDaemon, type StartedDaemon } from "./daemon-start.ts";
import { syncPath } from "./durable-files.ts";
import { type LayerMerge } from "./layer-chains.ts";
import { KEY_ID, nameBacking } from "./layer-file.ts";
import { NbdClient, type NbdView } from "./nbd-client.ts";
import { RequestGate } from "./request-gate.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const NBD_SOCKET = "nbd.sock";
const THROTTLE_GROUP = "no-limit";
const MERGE = "merge";
/**
 * By default QEMU caches up to 32 MiB of each layer's tables, and the daemon does not give that back. One MiB covers 4 GiB of a
 * disk, which is plenty for couriers, merges and readers: they go through a disk in its order. The entries are whole tables,
 * because each changed entry that leaves the cache may cost a flush.
 */
const LAYER_CACHE = { "l2-cache-size": 1024 * 1024, "l2-cache-entry-size": 64 * 1024 } as const;

/** The steps of a cut and a merge, in order. A kill after any of them must leave all points whole. */
export type StoreStep =
  | "layersMade"
  | "cut"
  | "pointKept"
  | "pointsExpired"
  | "layersMerged"
  | "layerRenamed"
  | "pointMoved"
  | "layersRemoved";
/** For tests that kill at a step. */
export type PassStep = (step: StoreStep) => Promise<void>;

export type LayerOpening = {
  readonly backing: string | null;
  readonly isWritable: boolean;
  /** The path of a file that is not one of the store's own layers. */
  readonly path?: string | undefined;
};
export type DiskCut = { readonly open: string; readonly next: string };

export class StorageDaemon {
  readonly #process: ChildProcess;
  readonly #directory: string;
  /** The store's open folder. Sockets are reached through its descriptor, because their paths could be too long. */
  readonly #folder: FileHandle;
  readonly #isEncrypted: boolean;
  readonly #qmp: QmpClient;
  readonly #watches = new Set<Watch>();
  readonly #gate = new RequestGate();

  private constructor(
    { process, folder, qmp }: StartedDaemon,
    { directory, isEncrypted }: { readonly directory: string; readonly isEncrypted: boolean },
  ) {
    this.#process = process;
    this.#folder = folder;
    this.#qmp = qmp;
    this.#directory = directory;
    this.#isEncrypted = isEncrypted;
    qmp.onEvent((event) => {
      this.#tell((isIt) => isIt(event));
    });
    void qmp.closed.then(() => {
      this.#tell(() => true);
    });
  }

  static async start(directory: string, keyFile: string | undefined): Promise<StorageDaemon> {
    const started = await startDaemon(directory, keyFile);
    const daemon = new StorageDaemon(started, { directory, isEncrypted: keyFile !== undefined });
    try {
      const addr = { type: "unix", data: { path: NBD_SOCKET } } as const;
      await started.qmp.execute("nbd-server-start", { addr, "max-connections": 0 }, PATIENT);
      await started.qmp.execute("object-add", { "qom-type": "throttle-group", id: THROTTLE_GROUP }, PATIENT);
      return daemon;
    } catch (error) {
      await daemon.stop();
      throw error;
    }
  }

  async openLayer(file: string, opening: LayerOpening): Promise<void> {
    const filename = opening.path ?? `layers/${file}`;
    await this.#qmp.execute(
      "blockdev-add",
      {
        ...this.#describe(file, opening),
        file: { "node-name": fileNodeOf(file), driver: "file", filename, discard: "unmap" },
      },
      PATIENT,
    );
  }

  async closeLayer(file: string): Promise<void> {
    await this.#qmp.execute("blockdev-del", { "node-name": nodeOf(file) }, PATIENT);
  }

  async resizeLayer(file: string, bytes: number): Promise<void> {
    await this.#qmp.execute("block_resize", { "node-name": nodeOf(file), size: bytes }, PATIENT);
  }

  /** An export of the open layer stays that of the open layer, whichever that is. */
  async exportLayer(file: string, name: string, isWritable: boolean, view: NbdView = "layers"): Promise<NbdClient> {
    const options = { writable: isWritable, "allocation-depth": true };
    await this.#qmp.execute(
      "block-export-add",
      { id: name, type: "nbd", "node-name": nodeOf(file), name, ...options },
      PATIENT,
    );
    return NbdClient.connect(socketPath(this.#folder, NBD_SOCKET), name, view, this.#gate);
  }

  /** Resolves when the layer is free again. */
  async endExport(name: string, client: NbdClient): Promise<void> {
    client.close();
    const gone = this.#awaitEvent(({ event, data }) => event === "BLOCK_EXPORT_DELETED" && data["id"] === name);
    await this.#qmp.execute("block-export-del", { id: name, mode: "hard" }, PATIENT);
    await gone;
  }

  /** All disks go on in their next layers from the same instant. */
  async cut(disks: readonly DiskCut[]): Promise<void> {
    const actions = disks.map((disk) => ({
      type: "blockdev-snapshot" as const,
      data: { node: nodeOf(disk.open), overlay: nodeOf(disk.next) },
    }));
    await this.#qmp.execute("transaction", { actions }, PATIENT);
  }

  /** Merges layers; when it has resolved, nothing needs the merged ones any more. Only one merge may run at a time. */
  async merge({ base, below, merged, top, above }: LayerMerge, passStep: PassStep): Promise<void> {
    await this.#qmp.execute(
      "blockdev-add",
      {
        "node-name": MERGE,
        driver: "throttle",
        "throttle-group": THROTTLE_GROUP,
        file: nodeOf(above),
        "read-only": true,
      },
      PATIENT,
    );
    try {
      const job = {
        "job-id": MERGE,
        device: MERGE,
        "top-node": nodeOf(top),
        "base-node": nodeOf(base),
        "backing-file": nameBacking(base, this.#isEncrypted),
        "auto-finalize": false,
        "auto-dismiss": false,
      } as const;
      await this.#gate.whileClosed(() => this.#qmp.execute("block-commit", job, PATIENT));
      await this.#finishMerge(base, below, passStep);
    } finally {
      await this.#qmp.execute("blockdev-del", { "node-name": MERGE }, PATIENT);
    }
    await syncPath(join(this.#directory, "layers", above));
    await passStep("layerRenamed");
    for (const file of merged.toReversed()) {
      await this.closeLayer(file);
    }
  }

  /** Makes the merge under way, if any, fail and leave its layers as they were. One that is about to end completes. */
  async cancelMerge(): Promise<void> {
    const cancel = async (): Promise<void> => {
      await this.#qmp.execute("block-job-cancel", { device: MERGE, force: true }, PATIENT);
      await this.#awaitJob(["concluded"]);
    };
    await this.#gate.whileClosed(cancel).catch(() => undefined);
  }

  async #finishMerge(base: string, below: string | null, passStep: PassStep): Promise<void> {
    try {
      await this.#awaitJob(["pending"]);
      const options = { ...this.#describe(base, { backing: below, isWritable: true }), file: fileNodeOf(base) };
      await this.#gate.whileClosed(() => this.#qmp.execute("blockdev-reopen", { options: [options] }, PATIENT));
      await syncPath(join(this.#directory, "layers", base));
      await passStep("layersMerged");
      await this.#gate.whileClosed(async () => {
        await this.#qmp.execute("job-finalize", { id: MERGE }, PATIENT);
        await this.#awaitJob(["concluded"]);
      });
    } finally {
      await this.#dismissMerge();
    }
  }

  /** Writes what it still has in memory, and ends. A merge under way is given up, and nothing is lost by that. */
  async stop(): Promise<void> {
    if (this.#qmp.isOpen) {
      await this.#qmp.execute("quit", {}, PATIENT).catch(() => undefined); // It may be gone before it answers.
    }
    if (this.#process.exitCode === null && this.#process.signalCode === null) {
      await once(this.#process, "exit");
    }
    this.#qmp.close();
    await this.#folder.close();
  }

  #describe(
    file: string,
    { backing, isWritable }: LayerOpening,
  ): { readonly "node-name": string; readonly driver: string } {
    const options = {
      "node-name": nodeOf(file),
      driver: "qcow2",
      backing: backing === null ? null : nodeOf(backing),
      "read-only": !isWritable,
      discard: "unmap",
      ...LAYER_CACHE,
      ...(this.#isEncrypted ? { encrypt: { format: "luks", "key-secret": KEY_ID } } : {}),
    };
    return options;
  }

  /** Throws why the job failed, if it did. */
  async #awaitJob(statuses: readonly string[]): Promise<void> {
    for (;;) {
      const changed = this.#awaitEvent(({ event, data }) => event === "JOB_STATUS_CHANGE" && data["id"] === MERGE);
      const job = (await this.#qmp.execute("query-jobs", {}, PATIENT)).find(({ id }) => id === MERGE);
      if (job === undefined || job.error !== undefined) {
        throw new VaultStoreFailure("StoreBroken", `layers were not merged: ${job?.error ?? "the job is gone"}`);
      }
      if (statuses.includes(job.status)) {
        return;
      }
      await changed;
    }
  }

  async #dismissMerge(): Promise<void> {
    const job = (await this.#qmp.execute("query-jobs", {}, PATIENT)).find(({ id }) => id === MERGE);
    if (job !== undefined && job.status !== "concluded") {
      await this.cancelMerge();
      await this.#awaitJob(["concluded"]).catch(() => undefined);
    }
    if (job !== undefined) {
      await this.#qmp.execute("job-dismiss", { id: MERGE }, PATIENT);
    }
  }

  /** Also resolves when the daemon ends; the next command then says so. */
  #awaitEvent(isIt: Watch["isIt"]): Promise<void> {
    return new Promise((resolve) => {
      this.#watches.add({ isIt, resolve });
    });
  }

  #tell(isMeant: (isIt: Watch["isIt"]) => boolean): void {
    for (const watch of this.#watches) {
      if (isMeant(watch.isIt)) {
        this.#watches.delete(watch);
        watch.resolve();
      }
    }
  }
}

type Watch = { readonly isIt: (event: QmpEvent) => boolean; readonly resolve: () => void };

const nodeOf = (file: string): string => `layer-${file.replace(".qcow2", "")}`;
const fileNodeOf = (file: string): string => `file-${file.replace(".qcow2", "")}`;
