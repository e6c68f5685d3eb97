/** Reads a claim's image through the CD pod (operator/core/cd/cd-pod.ts). The pod has it open, so its user may read it. */
import { readFile } from "node:fs/promises";
import { CD_POD_PATHS } from "../../../api/cd-drive.ts";
import { listProcesses, parsePodUid } from "../../../platform/linux/linux-process.ts";
import { isOpenDisk } from "../../../platform/linux/pod-descriptors.ts";
import { allocateAligned, openForReading } from "../../../platform/memory/block-device.ts";
import type { CdSource } from "./cd-store.ts";

const READ_BYTES = 256 * 1024;
/** Where the first volume descriptor of ISO 9660 or UDF has its identifier. */
const IDENTIFIER_OFFSET = 32_769;

async function findImagePath(pod: string): Promise<string | undefined> {
  for (const pid of listProcesses().toReversed()) {
    const cgroups = await readFile(`/proc/${pid}/cgroup`, "utf8").catch(() => "");
    const paths = parsePodUid(cgroups) === pod ? Object.values(CD_POD_PATHS) : [];
    const found = paths.map((path) => `/proc/${pid}/root${path}`).find(isOpenDisk);
    if (found !== undefined) {
      return found;
    }
  }
  return undefined;
}

/** Passes the image to `use`, unless the pod has not opened it yet. Rejects if it is no CD, like a volume that was never filled. */
export async function usePodImage(pod: string, use: (source: CdSource) => Promise<void>): Promise<void> {
  const path = await findImagePath(pod);
  if (path === undefined) {
    return;
  }
  const opened = await openForReading(path);
  await using file = opened.file;
  const buffer = allocateAligned(READ_BYTES);
  const read = async (offset: number): Promise<Buffer> =>
    buffer.subarray(0, (await file.read(buffer, 0, READ_BYTES, offset)).bytesRead);
  if (!["CD001", "BEA01"].includes((await read(0)).toString("latin1", IDENTIFIER_OFFSET, IDENTIFIER_OFFSET + 5))) {
    throw new Error("the claim has no CD or DVD image; upload one with kubectl twinrun import");
  }
  await use({ bytes: opened.bytes, read });
}
