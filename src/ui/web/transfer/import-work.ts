/** Browser side of an import: verifies the files' content, and serves the blocks of their disks to the server. */
import type { TransferBlockRequest, ImportRequest, ImportResult } from "../../api/transfer-protocol.ts";
import { ImageDisk } from "../../../transfer/files/image-disk.ts";
import { checkImages, describeDisk, explainFailure, type FoundDisk } from "../../../transfer/files/image-search.ts";
import { present } from "../../../lib/assert.ts";
import { buildHashResponse, hashBlock } from "./block-hashes.ts";
import { BrowserStore, type TransferRecord, withTransferLock } from "./browser-store.ts";
import type { ChosenImages } from "./chosen-files.ts";
import { requestUntilDelivered } from "./transfer-socket.ts";
import { TransferRun } from "./transfer-run.ts";

export type ImportJob = {
  readonly request: ImportRequest;
  readonly images: ChosenImages;
  readonly record: TransferRecord;
};
export type ImportRun = TransferRun<ImportJob, ImportResult>;

/** The same files have the same id, in any tab. */
export const findImportId = (cluster: string, { disks }: ChosenImages): string =>
  JSON.stringify(["import", cluster, ...disks.map(({ identity }) => identity)]);

/** Step 0 checks the files, and step 1 copies them. */
export function prepareImport(job: ImportJob): ImportRun {
  const { request, images, record } = job;
  const disks = new DiskBlockServer(images);
  const work = async (run: ImportRun, signal: AbortSignal): Promise<ImportResult> => {
    if (run.state.step === 0) {
      await checkContent(run, images, signal);
      run.change({ step: 1, line: "", share: undefined });
    }
    // The record only saves retyping after a closed tab, so a browser without storage can still import.
    await BrowserStore.use((store) => store.putRecord(record)).catch(() => undefined);
    return run.copy(
      () => ({ ...request, step: "copy" }),
      (blockRequest) => disks.respond(blockRequest),
    );
  };
  return new TransferRun(job, (run, signal) => withTransferLock(record.id, () => work(run, signal)));
}

async function checkContent(run: ImportRun, images: ChosenImages, signal: AbortSignal): Promise<void> {
  const checking = {
    signal,
    print: (line: string) => {
      run.log(line);
    },
    onProgress: (name: string, share: number) => {
      run.change({ line: `${name}: ${Math.floor(100 * share)}% compared with its checksum`, share });
    },
  };
  const measure = async (disk: FoundDisk): Promise<number> => {
    run.change({ line: `${disk.name}: reading its tables`, share: undefined });
    return (await ImageDisk.open(images.files, disk)).measure(signal);
  };
  for (const disk of await checkImages(images, checking, measure)) {
    run.log(describeDisk(disk));
  }
}

/** Creates the ProtectedVM once the disks are imported. Throws a ServerRefusal. */
export async function protectImport({ request, images }: ImportJob): Promise<void> {
  const disks = new DiskBlockServer(images);
  await requestUntilDelivered(
    { ...request, step: "protect", isOverwriting: false },
    {
      signal: new AbortController().signal,
      onUpdate: () => undefined,
      respond: (blockRequest) => disks.respond(blockRequest),
    },
  );
}

/**
 * The server requests the hashes of 24 blocks, and then the blocks that differ. The cache avoids decompressing them twice.
 */
const CACHED_BLOCKS_MAX = 24;

class DiskBlockServer {
  readonly #images: ChosenImages;
  readonly #opened = new Map<string, ImageDisk>();
  readonly #blocks = new Map<string, Uint8Array>();
  /** After an interruption the disk is compared from the start. These hashes avoid rereading the file. */
  readonly #hashes = new Map<string, Uint8Array>();

  constructor(images: ChosenImages) {
    this.#images = images;
  }

  respond(blockRequest: TransferBlockRequest): Promise<Uint8Array> {
    const found = present(this.#images.disks[Number(blockRequest.disk)], "a disk of the import");
    return explainFailure(found.name, async () => {
      const disk = this.#opened.get(blockRequest.disk) ?? (await ImageDisk.open(this.#images.files, found));
      this.#opened.set(blockRequest.disk, disk);
      const keyOf = (at: number): string => `${blockRequest.disk} ${at}`;
      if (blockRequest.tag === "hash") {
        return buildHashResponse(blockRequest, (at, bytes) => this.#findHash(keyOf(at), () => disk.read(at, bytes)));
      }
      const bytes = blockRequest.tag === "read" ? blockRequest.bytes : 0;
      return (
        this.#blocks.get(keyOf(blockRequest.offset)) ??
        (await disk.read(blockRequest.offset, bytes)) ??
        new Uint8Array(bytes)
      );
    });
  }

  async #findHash(key: string, read: () => Promise<Uint8Array | undefined>): Promise<Uint8Array | undefined> {
    const content = this.#hashes.has(key) ? undefined : await read();
    if (content !== undefined) {
      this.#hashes.set(key, await hashBlock(content));
      this.#blocks.set(key, content);
      for (const old of [...this.#blocks.keys()].slice(0, -CACHED_BLOCKS_MAX)) {
        this.#blocks.delete(old);
      }
    }
    return this.#hashes.get(key);
  }
}
