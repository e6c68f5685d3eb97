/**
 * Makes the volumes of an import and fills them with raw disks.
 *
 * Each step finds what an earlier attempt left: the volume (by its annotation), the pod that holds it, and in the volume whatever
 * had arrived (by hashes). A volume that holds all of its image is marked: a guest may have written to it since, so it is used as it
 * is unless --overwrite says otherwise.
 *
 * Why CDI only makes the volumes, where it is installed: its upload keeps nothing of one that broke off, and opens the image in the
 * cluster.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type ShownPod } from "../../cluster/core/objects/pod-views.ts";
import { writeBytes } from "../core/image-limits.ts";
import { findObject, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { type KubeObject } from "../../platform/kube/kube-object.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { readPath } from "../../lib/json-merge.ts";
import { type BlockSource, copyBlocks, type CopyProgress } from "./block-copy.ts";
import { decideCopy, IMPORT_ANNOTATION, IMPORTED_ANNOTATION, type PlannedVolume } from "./import-plan.ts";
import { podNameOf, removeTransferPod, type TransferPod } from "./transfer-pod.ts";
import { type TransferSession } from "./transfer-session.ts";
import { transfer } from "./volume-transfer.ts";

const VOLUME_MS_MAX = 10 * 60_000;
const LOOK_EVERY_MS = 500;

/** A disk of the import while it is sent. */
export type SentDisk = {
  readonly source: BlockSource;
  /** The blank disk of an OVF. */
  readonly isBlank: boolean;
  /** `isSent`: the volume has all of the disk, so that nothing needs to be kept for another attempt. */
  close(isSent: boolean): Promise<void>;
};

export type VolumeFilling = {
  readonly volumes: readonly PlannedVolume[];
  /** The image of the pods that hold the volumes. */
  readonly image: string;
  /** The node for which the volumes are made; any node without it. */
  readonly node: string | undefined;
  readonly fieldManager: string;
  /** Is called only for the volumes that lack their disk. */
  readonly openDisk: (index: number) => Promise<SentDisk>;
};

/** Throws Refused where the ProtectedVM exists. */
export async function assertNew(
  session: TransferSession,
  { metadata: { namespace, name } }: KubeObject,
): Promise<void> {
  const found = await findObject(session, { kind: kinds.protectedVm, namespace, name });
  if (found !== undefined) {
    throw new CliFailure(
      "Refused",
      `there is a ProtectedVM ${name} in namespace ${namespace ?? ""} already; give another --name`,
    );
  }
}

/** Throws Refused where a volume is in use, or is not of this import. */
export async function assertFillable(session: TransferSession, volumes: readonly PlannedVolume[]): Promise<void> {
  for (const volume of volumes) {
    await isToBeCopied(session, volume);
    await findOwnVolume(session, volume);
  }
}

/** Comes back when every volume holds its disk, and no pod holds a volume. */
export async function fillVolumes(session: TransferSession, filling: VolumeFilling): Promise<void> {
  for (const [index, volume] of filling.volumes.entries()) {
    if (!(await isToBeCopied(session, volume))) {
      session.terminal.say(
        `${volume.claim} was filled by an earlier import of this image: it is used as it is, with all that was written since ` +
          "(--overwrite writes the image over it)",
      );
      continue;
    }
    const disk = await filling.openDisk(index);
    let isSent = false;
    try {
      await fillVolume(session, filling, volume, disk);
      isSent = true;
    } finally {
      await disk.close(isSent);
    }
  }
}

async function fillVolume(
  session: TransferSession,
  { image, node, fieldManager }: VolumeFilling,
  volume: PlannedVolume,
  disk: SentDisk,
): Promise<void> {
  const { cluster, call, terminal } = session;
  if ((await findOwnVolume(session, volume)) === undefined) {
    await cluster.create(volume.object, { ...call, fieldManager });
  }
  const { metadata, ...claim } = await awaitClaim(session, volume);
  const { namespace = "", name, uid } = metadata;
  const ref = { namespace, claim: volume.claim, isBlock: readPath(claim, "spec", "volumeMode") === "Block" };
  const markImported = async (identity: string | null): Promise<void> => {
    const patch = { metadata: { uid, annotations: { [IMPORTED_ANNOTATION]: identity } } };
    await cluster.patch({ kind: kinds.claim, namespace, name }, patch, { ...call, fieldManager });
  };
  // The mark is off while the image is written, so that what is broken off is not taken for whole.
  await markImported(null);
  let sent: CopyProgress;
  try {
    sent = await sendDisk(session, { volume: ref, access: "write", image, node }, disk, volume.bytes);
  } finally {
    await removeTransferPod(session, ref);
  }
  await markImported(volume.object.metadata.annotations?.[IMPORT_ANNOTATION] ?? null);
  terminal.say(
    `${volume.claim}: ${writeBytes(sent.allBytes)} are there, ${writeBytes(sent.sentBytes)} of them sent now`,
  );
}

async function isToBeCopied(session: TransferSession, volume: PlannedVolume): Promise<boolean> {
  const { namespace } = volume.object.metadata;
  const claim = await findObject(session, { kind: kinds.claim, namespace, name: volume.claim });
  const pods = await listObjects<ShownPod>(session, kinds.pod, { namespace });
  return decideCopy({
    volume,
    claim,
    isOverwriting: session.invocation.switches.has("overwrite"),
    pods: pods.filter(({ metadata }) => metadata.name !== podNameOf(volume.claim)),
  });
}

/** The volume that an earlier import of the same image has made. Throws Refused where another volume has its name. */
async function findOwnVolume(
  session: TransferSession,
  { claim, object }: PlannedVolume,
): Promise<KubeObject | undefined> {
  const kind = object.kind === "DataVolume" ? kinds.dataVolume : kinds.claim;
  const found = await findObject(session, { kind, namespace: object.metadata.namespace, name: claim });
  const ofImport = found?.metadata.annotations?.[IMPORT_ANNOTATION];
  if (found !== undefined && ofImport !== object.metadata.annotations?.[IMPORT_ANNOTATION]) {
    const says =
      ofImport === undefined ? "was not made by an import" : "was made for another image, or this one has changed";
    throw new CliFailure(
      "Refused",
      `there is a volume ${claim} already, and it ${says}: give another --name, or delete it (${kind.plural}) if nobody needs it`,
    );
  }
  return found;
}

/** CDI makes the claim of a DataVolume. */
async function awaitClaim(session: TransferSession, { claim, object }: PlannedVolume): Promise<KubeObject> {
  const untilMs = performance.now() + VOLUME_MS_MAX;
  for (;;) {
    const found = await findObject(session, { kind: kinds.claim, namespace: object.metadata.namespace, name: claim });
    if (found !== undefined) {
      return found;
    }
    if (performance.now() > untilMs) {
      throw new CliFailure(
        "TimedOut",
        `CDI makes no claim for DataVolume ${claim}: kubectl describe datavolume ${claim} may say why`,
      );
    }
    session.terminal.showProgress(`waiting for the claim of DataVolume ${claim}`);
    await sleep(LOOK_EVERY_MS, undefined, { signal: session.signal });
  }
}

function sendDisk(
  session: TransferSession,
  pod: TransferPod,
  { source, isBlank }: SentDisk,
  bytes: number,
): Promise<CopyProgress> {
  return transfer(session, {
    pod,
    bytes,
    isReady: () => awaitDataVolume(session, pod),
    // A volume that nobody has written to is blank already: there is no need to read terabytes of zeros.
    copy: (target, onProgress) =>
      isBlank && target.isEmpty
        ? target.flush().then(() => ({ doneBytes: bytes, allBytes: bytes, sentBytes: 0 }))
        : copyBlocks({ source, target, signal: session.signal, onProgress }),
  });
}

/** CDI makes the disk in a volume that it has just made; only then may it be written to. */
async function awaitDataVolume(session: TransferSession, { volume: { namespace, claim } }: TransferPod): Promise<void> {
  const ref = { kind: kinds.dataVolume, namespace, name: claim };
  const untilMs = performance.now() + VOLUME_MS_MAX;
  for (;;) {
    const found = await findObject<KubeObject & { readonly status?: { readonly phase?: string } }>(session, ref).catch(
      (error: unknown) => {
        if (hasKubeCode(error, "Forbidden")) {
          return undefined; // A user who may not see DataVolumes made a plain claim.
        }
        throw error;
      },
    );
    const phase = found?.status?.phase ?? "";
    if (found === undefined || phase === "Succeeded") {
      return;
    }
    if (phase === "Failed" || performance.now() > untilMs) {
      throw new CliFailure(
        "Failed",
        `CDI does not make volume ${claim} (${phase}): kubectl describe datavolume ${claim} may say why`,
      );
    }
    session.terminal.showProgress(`waiting for CDI to make volume ${claim} (${phase})`);
    await sleep(LOOK_EVERY_MS, undefined, { signal: session.signal });
  }
}
