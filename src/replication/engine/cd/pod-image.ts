/**
 * Reads a claim's image through the CD pod (operator/core/cd/cd-pod.ts). It is that pod's standard input, so its user may read it.
 *
 * No call on the claim's file system is synchronous. An ISO is often on a file server, whose failure must not stop this engine.
 */
import { open, readFile } from "node:fs/promises";
import { listProcesses, parsePodUid } from "../../../platform/linux/linux-process.ts";
import { O_PATH } from "../../../platform/linux/pinned-path.ts";
import { isOpenIn } from "../../../platform/linux/pod-descriptors.ts";
import { allocateAligned, type OpenedDisk, openForReading } from "../../../platform/memory/block-device.ts";
import type { CdSource } from "./cd-store.ts";

const READ_BYTES = 256 * 1024;
/** Where the first volume descriptor of ISO 9660 or UDF has its identifier. */
const IDENTIFIER_OFFSET = 32_769;

/** Yields the newest first. */
export async function* listPodProcesses(pod: string): AsyncIterable<number> {
  for (const pid of listProcesses().toReversed()) {
    if (parsePodUid(await readFile(`/proc/${pid}/cgroup`, "utf8").catch(() => "")) === pod) {
      yield pid;
    }
  }
}

/** Undefined unless the process has a file or block device open as its standard input. */
async function openInput(pid: number): Promise<OpenedDisk | undefined> {
  await using pin = await open(`/proc/${pid}/fd/0`, O_PATH).catch(() => undefined); // The process may have ended.
  if (pin === undefined) {
    return undefined;
  }
  const [path, stats] = [`/proc/self/fd/${pin.fd}`, await pin.stat()];
  return (stats.isFile() || stats.isBlockDevice()) && isOpenIn(pid, path) ? await openForReading(path) : undefined;
}

/** Passes the image to `use`, unless no process has opened it yet. Rejects if it is no CD, like a volume that was never filled. */
export async function usePodImage(
  pids: AsyncIterable<number> | Iterable<number>,
  use: (source: CdSource) => Promise<void>,
): Promise<void> {
  for await (const pid of pids) {
    const opened = await openInput(pid);
    if (opened !== undefined) {
      return useImage(opened, use);
    }
  }
}

async function useImage(opened: OpenedDisk, use: (source: CdSource) => Promise<void>): Promise<void> {
  await using file = opened.file;
  const buffer = allocateAligned(READ_BYTES);
  const read = async (offset: number): Promise<Buffer> =>
    buffer.subarray(0, (await file.read(buffer, 0, READ_BYTES, offset)).bytesRead);
  if (!["CD001", "BEA01"].includes((await read(0)).toString("latin1", IDENTIFIER_OFFSET, IDENTIFIER_OFFSET + 5))) {
    throw new Error("the claim has no CD or DVD image; upload one with kubectl twinrun import");
  }
  await use({ bytes: opened.bytes, read });
}
