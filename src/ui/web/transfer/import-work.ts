/** Browser side of an import: verifies the files' content, and serves the blocks of their disks to the server. */
import { type BlockQuestion, type ImportRequest, type ImportResult } from "../../api/transfer-protocol.ts";
import { ImageDisk } from "../../../transfer/files/image-disk.ts";
import { checkImages, describeDisk, explainFailure, type FoundDisk } from "../../../transfer/files/image-search.ts";
import { present } from "../../../lib/assert.ts";
import { answerHashes, hashBlock } from "./block-hashes.ts";
import { BrowserStore, type TransferNote, workAlone } from "./browser-store.ts";
import { type ChosenImages } from "./chosen-files.ts";
import { askUntilHeard } from "./transfer-socket.ts";
import { TransferRun } from "./transfer-run.ts";

export type ImportJob = { readonly request: ImportRequest; readonly images: ChosenImages; readonly note: TransferNote };
export type ImportRun = TransferRun<ImportJob, ImportResult>;

/** The same files have the same id, in any tab. */
export const findImportId = (cluster: string, { disks }: ChosenImages): string =>
  JSON.stringify(["import", cluster, ...disks.map(({ identity }) => identity)]);

/** Step 0 checks the files, and step 1 copies them. */
export function prepareImport(job: ImportJob): ImportRun {
  const { request, images, note } = job;
  const disks = new DiskAnswers(images);
  const work = async (run: ImportRun, signal: AbortSignal): Promise<ImportResult> => {
    if (run.state.step === 0) {
      await checkContent(run, images, signal);
      run.change({ step: 1, line: "", share: undefined });
    }
    // The record only saves retyping after a closed tab, so a browser without storage can still import.
    await BrowserStore.use((store) => store.putNote(note)).catch(() => undefined);
    return run.copy(
      () => ({ ...request, step: "copy" }),
      (question) => disks.answer(question),
    );
  };
  return new TransferRun(job, (run, signal) => workAlone(note.id, () => work(run, signal)));
}

async function checkContent(run: ImportRun, images: ChosenImages, signal: AbortSignal): Promise<void> {
  const checking = {
    signal,
    say: (line: string) => {
      run.say(line);
    },
    onShare: (name: string, share: number) => {
      run.change({ line: `${name}: ${Math.floor(100 * share)}% compared with its checksum`, share });
    },
  };
  const measure = async (disk: FoundDisk): Promise<number> => {
    run.change({ line: `${disk.name}: reading its tables`, share: undefined });
    return (await ImageDisk.open(images.files, disk)).measure(signal);
  };
  for (const disk of await checkImages(images, checking, measure)) {
    run.say(describeDisk(disk));
  }
}

/** Creates the ProtectedVM once the disks are imported. Throws a ServerRefusal. */
export async function protectImport({ request, images }: ImportJob): Promise<void> {
  const disks = new DiskAnswers(images);
  await askUntilHeard(
    { ...request, step: "protect", isOverwriting: false },
    { signal: new AbortController().signal, onNews: () => undefined, answer: (question) => disks.answer(question) },
  );
}

/**
 * The server requests the hashes of 24 blocks, and then the blocks that differ. The cache avoids decompressing them twice.
 */
const BLOCKS_KEPT = 24;

class DiskAnswers {
  readonly #images: ChosenImages;
  readonly #opened = new Map<string, ImageDisk>();
  readonly #blocks = new Map<string, Uint8Array>();
  /** After an interruption the disk is compared from the start. These hashes avoid rereading the file. */
  readonly #hashes = new Map<string, Uint8Array>();

  constructor(images: ChosenImages) {
    this.#images = images;
  }

  answer(question: BlockQuestion): Promise<Uint8Array> {
    const found = present(this.#images.disks[Number(question.disk)], "a disk of the import");
    return explainFailure(found.name, async () => {
      const disk = this.#opened.get(question.disk) ?? (await ImageDisk.open(this.#images.files, found));
      this.#opened.set(question.disk, disk);
      const keyOf = (at: number): string => `${question.disk} ${at}`;
      if (question.tag === "hash") {
        return answerHashes(question, (at, bytes) => this.#findHash(keyOf(at), () => disk.read(at, bytes)));
      }
      const bytes = question.tag === "read" ? question.bytes : 0;
      return (
        this.#blocks.get(keyOf(question.offset)) ?? (await disk.read(question.offset, bytes)) ?? new Uint8Array(bytes)
      );
    });
  }

  async #findHash(key: string, read: () => Promise<Uint8Array | undefined>): Promise<Uint8Array | undefined> {
    const content = this.#hashes.has(key) ? undefined : await read();
    if (content !== undefined) {
      this.#hashes.set(key, await hashBlock(content));
      this.#blocks.set(key, content);
      for (const old of [...this.#blocks.keys()].slice(0, -BLOCKS_KEPT)) {
        this.#blocks.delete(old);
      }
    }
    return this.#hashes.get(key);
  }
}
