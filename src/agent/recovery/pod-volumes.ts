/**
 * Opens the volumes of a pod whose QEMU has never run, so that a courier can bring them to a recovery point.
 *
 * The courier gets each as /proc/AGENT/fd/N. A return may take hours and opens a disk again and again. By then the pod's own path
 * could lead elsewhere, because the folder belongs to the guest's owner and the pid may be another process's.
 */
import { closeSync, constants, openSync, readlinkSync } from "node:fs";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { resolveInRoot } from "../../lib/rooted-path.ts";
import { type DiskAssignment, type FoundGuest } from "../../protocol/assignment.ts";
import { type PodReturnOrder } from "../../protocol/recovery/pod-return.ts";

export type PodVolumes = Omit<PodReturnOrder, "point"> & { readonly close: () => void };

/** An entry of QEMU's `query-block`. */
type BlockEntry = { readonly qdev?: string; readonly inserted?: { readonly file: string } };

const QUESTION = '{"execute":"qmp_capabilities"}\n{"execute":"query-block","id":"disks"}\n';
const MONITOR_TIMEOUT_MS = 30_000;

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
        const path = resolveInRoot(qemu.qemuRoot, findFile(entries, id, device), readLink);
        // Without O_NONBLOCK a pipe in the volume's place would stop the agent.
        const fd = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
        fds.push(fd);
        return { id, path: `/proc/${process.pid}/fd/${fd}` };
      });
    return { disks, afresh: ofPod.filter(({ isOfPod }) => isOfPod === true).map(({ id }) => id), close };
  } catch (error) {
    close();
    throw error;
  }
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
    for await (const line of createInterface({ input: socket })) {
      const answer = JSON.parse(line) as { readonly id?: string; readonly return?: readonly BlockEntry[] };
      if (answer.id === "disks") {
        return answer.return ?? [];
      }
    }
    throw new Error("QEMU ended before it said where its disks are");
  } finally {
    socket.destroy();
  }
}

function readLink(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}
