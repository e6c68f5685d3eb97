/** Browser side of an export: stores the blocks that the server sends, and builds the file from them. */
import type { TransferBlockRequest, ExportRequest, ExportResult } from "../../api/transfer-protocol.ts";
import { assembleImage, encodeImageChunk, joinBlobs } from "../../../transfer/files/image-writing.ts";
import type { ImageFormat } from "../../../transfer/core/image-header.ts";
import { listOvaParts, type OvaDisk } from "../../../transfer/core/ova-writer.ts";
import { present } from "../../../lib/assert.ts";
import { startHash } from "../../../lib/sha.ts";
import { buildHashResponse, hashBlock, hashZeros } from "./block-hashes.ts";
import { BrowserStore, withTransferLock } from "./browser-store.ts";
import { TransferRun } from "./transfer-run.ts";

export type ExportFileFormat = ImageFormat | "ova";
export type ExportJob = {
  readonly id: string;
  readonly request: ExportRequest;
  readonly fileFormat: ExportFileFormat;
  readonly fileName: string;
};
export type ExportRun = TransferRun<ExportJob, Blob>;

const PART_BYTES = 4 * 2 ** 20;

/** Step 0 copies the disks, and step 1 builds the file. */
export function prepareExport(request: ExportRequest, fileFormat: ExportFileFormat, fileName: string): ExportRun {
  const { cluster, namespace, name } = request;
  const id = JSON.stringify(["export", cluster, namespace, name, fileName]);
  const format = fileFormat === "ova" ? "vmdk" : fileFormat;
  const work = async (run: ExportRun, signal: AbortSignal, store: BrowserStore): Promise<Blob> => {
    run.change({ step: 0 });
    await store.putRecord({
      id,
      tag: "export",
      cluster,
      says: `${namespace}/${name} as ${fileName}`,
      atMs: Date.now(),
    });
    const { disks, machine } = await run.copy<ExportResult>(
      () => ({ ...request, wasPaused: run.state.isPaused }),
      (blockRequest, content) => serveFromStore({ store, id, format }, blockRequest, content),
    );
    run.change({ phase: "running", step: 1, line: "", share: undefined });
    const images: OvaDisk<Blob>[] = [];
    for (const { disk, bytes } of disks) {
      const content = assembleImage(format, bytes, await store.listBlocks([id, disk, bytes]));
      const sum = fileFormat === "ova" ? await computeChecksum(run, disk, content, signal) : "";
      images.push({ content, sum, fileBytes: content.size, virtualBytes: bytes });
    }
    return fileFormat === "ova"
      ? joinBlobs(listOvaParts(machine, images, Date.now()))
      : present(images[0], "a disk").content;
  };
  return new TransferRun({ id, request, fileFormat, fileName }, (run, signal) =>
    withTransferLock(id, () => BrowserStore.use((store) => work(run, signal, store))),
  );
}

type StoreContext = { readonly store: BrowserStore; readonly id: string; readonly format: ImageFormat };

async function serveFromStore(
  { store, id, format }: StoreContext,
  blockRequest: TransferBlockRequest,
  content: Uint8Array,
): Promise<Uint8Array> {
  const { disk, offset } = blockRequest;
  if (blockRequest.tag === "hash") {
    return buildHashResponse(blockRequest, async (at) => (await store.findBlock([id, disk, at]))?.hash);
  }
  const hash = await hashBlock(content);
  const isZeros = hash.join() === (await hashZeros(content.length)).join();
  await store.putBlock(
    [id, disk, offset],
    isZeros ? undefined : { ...(await encodeImageChunk(format, offset, content)), hash },
  );
  return new Uint8Array(0);
}

/** Computes the SHA-256 of a disk's file for the manifest of an OVA. */
async function computeChecksum(run: ExportRun, disk: string, content: Blob, signal: AbortSignal): Promise<string> {
  const sha = startHash("sha256");
  for (let at = 0; at < content.size; at += PART_BYTES) {
    signal.throwIfAborted();
    run.change({
      line: `${disk}: ${Math.floor((100 * at) / content.size)}% of its checksum`,
      share: at / content.size,
    });
    sha.update(new Uint8Array(await content.slice(at, at + PART_BYTES).arrayBuffer()));
  }
  return sha.digest("hex");
}
