/**
 * Raw conversion: replaces a device's non-raw image with a raw one, so that the disk's bytes are the bytes of one file.
 *
 * QEMU side: a node `twinrun-raw-N` over a file that the caller has created, empty and of the disk's size; a job of the same
 * name while the content is copied. N is the disk's index, because node names are limited to 31 characters.
 * The previous image stays open but unused, and libvirt still owns it.
 *
 * Contract:
 * - copyToRawNode resolves when the device reads and writes the raw image, with everything that the old one held. When it
 *   throws the device is unchanged. The VM must be paused: QEMU 7.2 dies when the volume of the raw image fills up
 *   while a guest writes through an iothread.
 * - swapRawNode gives the device the raw image as it is. Only for a QEMU that waits for a state: its nodes are inactive, and
 *   what they hold comes from elsewhere. QEMU rereads the image's size when it is started.
 * - removeRawNode removes what a caller that died has left of N, as long as no device uses it.
 *
 * Tried with QEMU 7.2 and 10.0, with virtio, SCSI and SATA disks, and virtio with an iothread.
 */
import { Failure } from "../../lib/failure.ts";
import type { QmpClient } from "./qmp-client.ts";
import { QmpFailure } from "./qmp-failure.ts";

export type RawNode = {
  /** The disk's index in the list of disks. */
  readonly index: number;
  /** The path of the empty file, as QEMU sees it. */
  readonly path: string;
  /** Bypasses the page cache. Should match the current image. */
  readonly isDirect: boolean;
};

export class RawNodeFailure extends Failure<{ readonly code: "NotMadeRaw"; readonly reason: string }> {}

const PREFIX = "twinrun-raw-";
const PROGRESS_MS = 1_000;

const nameOf = (index: number): string => `${PREFIX}${index}`;

export async function addRawNode(qmp: QmpClient, { index, path, isDirect }: RawNode): Promise<void> {
  const shared = { discard: "unmap", cache: { direct: isDirect } };
  await qmp.execute("blockdev-add", {
    "node-name": nameOf(index),
    driver: "raw",
    ...shared,
    file: { driver: "file", filename: path, ...shared },
  });
}

/** Copies the content of `node` to the raw node, then pivots the device to it. */
export async function copyToRawNode(
  qmp: QmpClient,
  { index, node }: { readonly index: number; readonly node: string },
  onProgress: (percent: number) => void,
): Promise<void> {
  const job = nameOf(index);
  const end = watchEnd(qmp, job);
  const progressTimer = setInterval(() => void readProgress(qmp, job).then(onProgress, () => undefined), PROGRESS_MS);
  try {
    await qmp.execute("blockdev-mirror", {
      "job-id": job,
      device: node,
      target: job,
      sync: "full",
      "on-source-error": "report",
      "on-target-error": "report",
    });
    await end.done;
  } finally {
    clearInterval(progressTimer);
    end.cancel();
  }
}

/** `device` is the id that the device was given. */
export async function swapRawNode(
  qmp: QmpClient,
  { index, device }: { readonly index: number; readonly device: string },
): Promise<void> {
  await qmp.execute("qom-set", { path: `/machine/peripheral/${device}`, property: "drive", value: nameOf(index) });
}

export async function removeRawNode(qmp: QmpClient, index: number): Promise<void> {
  const name = nameOf(index);
  const end = watchEnd(qmp, name);
  try {
    if ((await qmp.execute("query-block-jobs", {})).some(({ device }) => device === name)) {
      await qmp.execute("block-job-cancel", { device: name, force: true });
      await end.done.catch(() => undefined);
    }
    const nodes = await qmp.execute("query-named-block-nodes", { flat: true });
    if (nodes.some((each) => each["node-name"] === name)) {
      await qmp.execute("blockdev-del", { "node-name": name });
    }
  } finally {
    end.cancel();
  }
}

async function readProgress(qmp: QmpClient, job: string): Promise<number> {
  const found = (await qmp.execute("query-block-jobs", {})).find(({ device }) => device === job);
  return found === undefined || found.len === 0 ? 0 : Math.floor((found.offset / found.len) * 100);
}

type JobWatch = { readonly done: Promise<void>; readonly cancel: () => void };

/** Completes the job when it is ready, and settles when QEMU has removed it. */
function watchEnd(qmp: QmpClient, job: string): JobWatch {
  let cancel = (): void => undefined;
  const done = new Promise<void>((resolve, reject) => {
    let reason: string | undefined = "the copy was cancelled";
    cancel = qmp.onEvent(({ event, data }) => {
      if (event === "BLOCK_JOB_READY" && data["device"] === job) {
        qmp.execute("job-complete", { id: job }).catch(reject);
      } else if (event === "BLOCK_JOB_COMPLETED" && data["device"] === job) {
        reason = typeof data["error"] === "string" ? data["error"] : undefined;
      } else if (event === "JOB_STATUS_CHANGE" && data["id"] === job && data["status"] === "null") {
        if (reason === undefined) {
          resolve();
        } else {
          reject(new RawNodeFailure({ code: "NotMadeRaw", reason }, `the copy to a raw image failed: ${reason}`));
        }
      }
    });
    void qmp.closed.then((closeReason) => reject(QmpFailure.closed("blockdev-mirror", closeReason)));
  });
  done.catch(() => undefined); // If QEMU refuses the command itself, nobody waits for `done`.
  return { done, cancel };
}
