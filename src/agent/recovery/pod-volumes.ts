/**
 * Opens the volumes of a pod whose QEMU has never run, so that a courier can bring them to a recovery point.
 *
 * The courier gets each as /proc/AGENT/fd/N. A return may take hours and opens a disk again and again. By then the pod's own path
 * could lead elsewhere, because the folder belongs to the guest's owner and the pid may be another process's.
 *
 * The courier writes as root, and all that the pod says may be a lie. So a volume has to be something that its QEMU has open.
 */
import { closeSync, constants, fstatSync, openSync, readlinkSync, statSync } from "node:fs";
import { connect } from "node:net";
import { resolveInRoot } from "../../lib/rooted-path.ts";
import { type DiskAssignment, type FoundGuest } from "../../protocol/assignment.ts";
import { type PodReturnOrder } from "../../protocol/recovery/pod-return.ts";
import { isAlive } from "../linux-process.ts";
import { listDescriptors, readLinkText } from "./open-files.ts";

export type PodVolumes = Omit<PodReturnOrder, "point"> & { readonly close: () => void };

/** An entry of QEMU's `query-block`. */
type BlockEntry = { readonly qdev?: string; readonly inserted?: { readonly file: string } };
type Answer = { readonly id?: string; readonly return?: readonly BlockEntry[] };

const QUESTION = '{"execute":"qmp_capabilities"}\n{"execute":"query-block","id":"disks"}\n';
const MONITOR_TIMEOUT_MS = 30_000;
/** The answer takes a few KiB for each disk. */
const HEARD_MAX = 4 * 1024 * 1024;
/** Refers to a file without opening it, so that neither a pipe nor a device in the volume's place notices anything. */
const O_PATH = 0o10_000_000;

/** Rejects with a sentence for people if a volume cannot be opened. */
export async function openPodVolumes(qemu: FoundGuest, assigned: readonly DiskAssignment[]): Promise<PodVolumes> {
  const entries = await askForDisks(qemu.qmpPath);
  const ofPod = assigned.flatMap((disk) => ("device" in disk ? [disk] : []));
  const fds: number[] = [];
  const close = (): void => {
    for (const fd of fds.splice(0)) {
      closeSync(fd);
    }
  };
  try {
    const disks = ofPod
      .filter(({ isOfPod }) => isOfPod !== true)
      .map(({ id, device }) => {
        const path = resolveInRoot(qemu.qemuRoot, findFile(entries, id, device), readLinkText);
        const fd = openSync(path, O_PATH | constants.O_NOFOLLOW);
        fds.push(fd);
        if (!isDiskOf(qemu, fd)) {
          throw new Error(`disk ${id} is no file and no block device that the guest's QEMU has open: delete its pod`);
        }
        return { id, path: `/proc/${process.pid}/fd/${fd}` };
      });
    return { disks, afresh: ofPod.filter(({ isOfPod }) => isOfPod === true).map(({ id }) => id), close };
  } catch (error) {
    close();
    throw error;
  }
}

function isDiskOf(qemu: FoundGuest, fd: number): boolean {
  const own = fstatSync(fd, { bigint: true });
  const isOpen = listDescriptors(qemu.pid, readlinkSync(`/proc/self/fd/${fd}`))
    .map((path) => statSync(path, { bigint: true, throwIfNoEntry: false }))
    .some((theirs) => theirs?.dev === own.dev && theirs.ino === own.ino);
  return (own.isFile() || own.isBlockDevice()) && isOpen && isAlive(qemu);
}

/** QEMU names a device /machine/peripheral/NAME, a virtio one with /virtio-backend behind it, and a file with options as JSON. */
function findFile(entries: readonly BlockEntry[], id: string, device: string): string {
  const entry = entries.find(({ qdev = "" }) => `/${qdev.replace(/\/virtio-backend$/, "")}`.endsWith(`/${device}`));
  const given = entry?.inserted?.file ?? "";
  const path = given.startsWith("json:") ? findInOptions(JSON.parse(given.slice("json:".length)) as Options) : given;
  if (!path.startsWith("/")) {
    throw new Error(`disk ${id} is no file and no block device in the guest's pod: give the guest a raw volume for it`);
  }
  return path;
}

type Options = { readonly filename?: string; readonly file?: Options };

const findInOptions = ({ filename, file }: Options): string =>
  filename ?? (file === undefined ? "" : findInOptions(file));

async function askForDisks(qmpPath: string): Promise<readonly BlockEntry[]> {
  const socket = connect({ path: qmpPath, signal: AbortSignal.timeout(MONITOR_TIMEOUT_MS) });
  try {
    socket.write(QUESTION);
    let [rest, heardCount] = ["", 0];
    for await (const chunk of socket.setEncoding("utf8") as AsyncIterable<string>) {
      heardCount += chunk.length;
      if (heardCount > HEARD_MAX) {
        throw new Error("QEMU says too much when it is asked where its disks are: delete the guest's pod");
      }
      const lines = (rest + chunk).split("\n");
      rest = lines.pop() ?? "";
      const answer = lines.map((line) => JSON.parse(line) as Answer).find(({ id }) => id === "disks");
      if (answer !== undefined) {
        return answer.return ?? [];
      }
    }
    throw new Error("QEMU ended before it said where its disks are");
  } finally {
    socket.destroy();
  }
}
