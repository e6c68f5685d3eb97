/**
 * The qemu-storage-daemon of one store: it opens layers, exports them by NBD, and rearranges them.
 *
 * A layer FILE.qcow2 is a node `layer-FILE`. Paths are relative to the store's directory, in which the daemon runs.
 *
 * Requests wait while layers are rearranged, because QEMU 7.2 sometimes fails a write that meets such a change.
 */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import type { FileHandle } from "node:fs/promises";
import { createConnection } from "node:net";
import { join } from "node:path";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { NbdClient } from "../../../platform/qemu/nbd-client.ts";
import type { QmpClient, QmpEvent } from "../../../platform/qemu/qmp-client.ts";
import type { ChainMap } from "./chain-map.ts";
import { NO_QMP_TIMEOUT, socketPath, startDaemon, type StartedDaemon } from "./daemon-start.ts";
import type { LayerMerge } from "./layer-chains.ts";
import { LayerClient } from "./layer-client.ts";
import { KEY_ID, formatBackingName } from "./layer-file.ts";
import { TABLE_SLICE_BYTES } from "./layer-tables.ts";
import { RequestGate } from "./request-gate.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const NBD_SOCKET = "nbd.sock";
const THROTTLE_GROUP = "no-limit";
const FILTER = "relink";
/**
 * By default QEMU caches up to 32 MiB of each layer's tables, and the daemon does not give that back. One MiB covers 4 GiB of a
 * disk, which is plenty for couriers, merges and readers: they go through a disk in its order.
 */
const LAYER_CACHE = { "l2-cache-size": 1024 * 1024, "l2-cache-entry-size": TABLE_SLICE_BYTES } as const;
/** In a layer, this stores zeros in the tables alone. In its file, it makes holes of the unused slices of a table. */
const SPARSE = { discard: "unmap", "detect-zeroes": "unmap" } as const;

/** The steps of a snapshot and a merge, in order. A kill after any of them must leave all points intact. */
export type StoreStep =
  | "layersCreated"
  | "snapshotTaken"
  | "pointCommitted"
  | "pointsExpired"
  | "layersMerged"
  | "layerRenamed"
  | "pointMoved"
  | "layersRemoved";
/** Hook for tests that kill at a step. */
export type StoreStepHook = (step: StoreStep) => Promise<void>;

export type LayerOpenOptions = {
  readonly backing: string | null;
  readonly isWritable: boolean;
  /** QEMU never syncs the file; see `markVolatile` in layer-file.ts. */
  readonly isVolatile?: boolean | undefined;
  /** The path of a file that is not one of the store's own layers. */
  readonly path?: string | undefined;
};
export type LayerSnapshot = { readonly open: string; readonly next: string };

export class StorageDaemon {
  readonly #process: ChildProcess;
  readonly #directory: string;
  /** The store's open directory. Sockets are reached through its descriptor, because their paths could be too long. */
  readonly #directoryHandle: FileHandle;
  readonly #isEncrypted: boolean;
  readonly #qmp: QmpClient;
  readonly #watches = new Set<Watch>();
  readonly #gate = new RequestGate();

  private constructor(
    { process, directoryHandle, qmp }: StartedDaemon,
    { directory, isEncrypted }: { readonly directory: string; readonly isEncrypted: boolean },
  ) {
    this.#process = process;
    this.#directoryHandle = directoryHandle;
    this.#qmp = qmp;
    this.#directory = directory;
    this.#isEncrypted = isEncrypted;
    qmp.onEvent((event) => this.#resolveWatches((matches) => matches(event)));
    void qmp.closed.then(() => this.#resolveWatches(() => true));
  }

  static async start(directory: string, keyFile: string | undefined): Promise<StorageDaemon> {
    const started = await startDaemon(directory, keyFile);
    const daemon = new StorageDaemon(started, { directory, isEncrypted: keyFile !== undefined });
    try {
      const addr = { type: "unix", data: { path: NBD_SOCKET } } as const;
      await started.qmp.execute("nbd-server-start", { addr, "max-connections": 0 }, NO_QMP_TIMEOUT);
      await started.qmp.execute("object-add", { "qom-type": "throttle-group", id: THROTTLE_GROUP }, NO_QMP_TIMEOUT);
      return daemon;
    } catch (error) {
      await daemon.stop();
      throw error;
    }
  }

  async openLayer(file: string, openOptions: LayerOpenOptions): Promise<void> {
    await this.#qmp.execute("blockdev-add", this.#describe(file, openOptions), NO_QMP_TIMEOUT);
  }

  async reopenLayer(file: string, openOptions: LayerOpenOptions): Promise<void> {
    await this.#gate.whileClosed(() => this.#reopen(file, openOptions));
  }

  async closeLayer(file: string): Promise<void> {
    await this.#qmp.execute("blockdev-del", { "node-name": nodeOf(file) }, NO_QMP_TIMEOUT);
  }

  async resizeLayer(file: string, bytes: number): Promise<void> {
    await this.#qmp.execute("block_resize", { "node-name": nodeOf(file), size: bytes }, NO_QMP_TIMEOUT);
  }

  /** QEMU refuses to resize a backing file, so the layer above is detached meanwhile. Its header does not change. */
  async resizeBacking(file: string, above: string, bytes: number): Promise<void> {
    await this.#gate.whileClosed(async () => {
      await this.#reopen(above, { backing: null, isWritable: false });
      await this.resizeLayer(file, bytes).finally(() =>
        this.orAbort(() => this.#reopen(above, { backing: file, isWritable: false })),
      );
    });
  }

  /** An export of the open layer follows it across snapshots. */
  async exportLayer(file: string, name: string, isWritable: boolean, map?: ChainMap): Promise<LayerClient> {
    await this.#qmp.execute(
      "block-export-add",
      { id: name, type: "nbd", "node-name": nodeOf(file), name, writable: isWritable },
      NO_QMP_TIMEOUT,
    );
    const socket = createConnection({ path: socketPath(this.#directoryHandle, NBD_SOCKET) });
    return new LayerClient(await NbdClient.open(socket, { name, server: "the storage daemon" }), this.#gate, map);
  }

  /** Resolves when the layer is free again. */
  async endExport(name: string, client: LayerClient): Promise<void> {
    client.close();
    const deleted = this.#awaitEvent(({ event, data }) => event === "BLOCK_EXPORT_DELETED" && data["id"] === name);
    await this.#qmp.execute("block-export-del", { id: name, mode: "hard" }, NO_QMP_TIMEOUT);
    await deleted;
  }

  /** Atomically switches all disks to their next layers. */
  async snapshot(disks: readonly LayerSnapshot[]): Promise<void> {
    const actions = disks.map((disk) => ({
      type: "blockdev-snapshot" as const,
      data: { node: nodeOf(disk.open), overlay: nodeOf(disk.next) },
    }));
    await this.#qmp.execute("transaction", { actions }, NO_QMP_TIMEOUT);
  }

  /** Makes `base` the backing file of `above`, and closes the layers between them. `base` must be synced. */
  async relink({ base, merged, above }: LayerMerge, onStep: StoreStepHook): Promise<void> {
    await this.orAbort(async () => {
      await this.#gate.whileClosed(async () => {
        await this.#reopen(above, { backing: base, isWritable: false });
        // The command needs the top of a chain, which a snapshot may replace at any time. A filter is a top that stays.
        const filter = { driver: "throttle", "throttle-group": THROTTLE_GROUP, file: nodeOf(above), "read-only": true };
        await this.#qmp.execute("blockdev-add", { "node-name": FILTER, ...filter }, NO_QMP_TIMEOUT);
        const change = { "image-node-name": nodeOf(above), "backing-file": formatBackingName(base, this.#isEncrypted) };
        await this.#qmp.execute("change-backing-file", { device: FILTER, ...change }, NO_QMP_TIMEOUT);
        await this.#qmp.execute("blockdev-del", { "node-name": FILTER }, NO_QMP_TIMEOUT);
      });
      await syncPath(join(this.#directory, "layers", above));
      await onStep("layerRenamed");
      for (const file of merged.toReversed()) {
        await this.closeLayer(file);
      }
    });
  }

  /** For a change that cannot be undone halfway: a failure kills the daemon, and the store recovers as after a crash. */
  async orAbort(change: () => Promise<void>): Promise<void> {
    try {
      await change();
    } catch (error) {
      this.#process.kill("SIGKILL");
      await this.#qmp.closed;
      const problem = `the store failed: ${String(error)}; check its volume, then open the store again`;
      throw new VaultStoreFailure("StoreBroken", problem, error);
    }
  }

  /** Flushes the daemon's caches and waits for it to exit. */
  async stop(): Promise<void> {
    if (this.#qmp.isOpen) {
      await this.#qmp.execute("quit", {}, NO_QMP_TIMEOUT).catch(() => undefined); // It may exit before it responds.
    }
    if (this.#process.exitCode === null && this.#process.signalCode === null) {
      await once(this.#process, "exit");
    }
    this.#qmp.close();
    await this.#directoryHandle.close();
  }

  async #reopen(file: string, openOptions: LayerOpenOptions): Promise<void> {
    await this.#qmp.execute("blockdev-reopen", { options: [this.#describe(file, openOptions)] }, NO_QMP_TIMEOUT);
  }

  #describe(
    file: string,
    { backing, isWritable, isVolatile = false, path = `layers/${file}` }: LayerOpenOptions,
  ): { readonly "node-name": string; readonly driver: string } {
    const options = {
      "node-name": nodeOf(file),
      driver: "qcow2",
      backing: backing === null ? null : nodeOf(backing),
      "read-only": !isWritable,
      cache: { "no-flush": isVolatile },
      file: { "node-name": fileNodeOf(file), driver: "file", filename: path, ...SPARSE },
      ...SPARSE,
      ...LAYER_CACHE,
      ...(this.#isEncrypted ? { encrypt: { format: "luks", "key-secret": KEY_ID } } : {}),
    };
    return options;
  }

  /** Also resolves when the daemon exits; the next command then fails. */
  #awaitEvent(matches: Watch["matches"]): Promise<void> {
    return new Promise((resolve) => {
      this.#watches.add({ matches, resolve });
    });
  }

  #resolveWatches(shouldResolve: (matches: Watch["matches"]) => boolean): void {
    for (const watch of this.#watches) {
      if (shouldResolve(watch.matches)) {
        this.#watches.delete(watch);
        watch.resolve();
      }
    }
  }
}

type Watch = { readonly matches: (event: QmpEvent) => boolean; readonly resolve: () => void };

const nodeOf = (file: string): string => `layer-${file.replace(".qcow2", "")}`;
const fileNodeOf = (file: string): string => `file-${file.replace(".qcow2", "")}`;
