/**
 * Creates the volumes of an import and fills them with raw disks.
 *
 * Each step resumes an earlier attempt: it finds the volume by its annotation, the pod by its name, and transferred
 * data by hashes. A complete volume is annotated and, because a guest may have written to it since, is left unchanged
 * without --overwrite.
 *
 * The volumes are plain claims, even with CDI. Its upload cannot resume and parses the image in the cluster, and
 * without a CSI driver it does not prepare a blank DataVolume while another pod has the claim.
 */
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { formatImageBytes } from "../core/image-limits.ts";
import { findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { readPath } from "../../lib/json-merge.ts";
import { type BlockSource, copyBlocks, type CopyProgress } from "./block-copy.ts";
import { decideCopy, type PlannedVolume } from "./import-plan.ts";
import { podNameOf, removeTransferPod, type TransferPod } from "./transfer-pod.ts";
import type { TransferSession } from "./transfer-session.ts";
import { transfer } from "./volume-transfer.ts";
import { IMPORT_ANNOTATION, IMPORTED_ANNOTATION } from "../../api/import-annotations.ts";

/** A disk of the import while it is sent. */
export type SentDisk = {
  readonly source: BlockSource;
  /** The blank disk of an OVF. */
  readonly isBlank: boolean;
  /** `isSent`: the volume has all of the disk, so that nothing needs to be kept for another attempt. */
  close(isSent: boolean): Promise<void>;
};

export type VolumeFillOptions = {
  readonly volumes: readonly PlannedVolume[];
  /** The image of the pods that hold the volumes. */
  readonly image: string;
  /** The node on which the volumes are provisioned. Undefined allows any node. */
  readonly node: string | undefined;
  readonly fieldManager: string;
  /** Called only for volumes that need a copy. */
  readonly openDisk: (index: number) => Promise<SentDisk>;
};

/** Throws Refused if one of the VM's objects exists. */
export async function assertNew(session: TransferSession, objects: readonly KubeObject[]): Promise<void> {
  for (const {
    kind,
    metadata: { namespace, name },
  } of objects) {
    const ref = { kind: kind === "VirtualMachine" ? kinds.virtualMachine : kinds.protectedVm, namespace, name };
    if ((await findObject(session, ref)) !== undefined) {
      throw new CliFailure(
        "Refused",
        `there is a ${kind} ${name} in namespace ${namespace ?? ""} already; give another --name`,
      );
    }
  }
}

/** Throws Refused if a volume is in use or does not belong to this import. */
export async function assertFillable(session: TransferSession, volumes: readonly PlannedVolume[]): Promise<void> {
  for (const volume of volumes) {
    await needsCopy(session, volume);
    await findOwnVolume(session, volume);
  }
}

/** Resolves when every volume holds its disk, and no pod holds a volume. */
export async function fillVolumes(session: TransferSession, options: VolumeFillOptions): Promise<void> {
  for (const [index, volume] of options.volumes.entries()) {
    if (!(await needsCopy(session, volume))) {
      session.terminal.log(
        `${volume.claim} was filled by an earlier import of this image: it is used as it is, with all that was written since ` +
          "(--overwrite writes the image over it)",
      );
      continue;
    }
    const disk = await options.openDisk(index);
    let isSent = false;
    try {
      await fillVolume(session, options, volume, disk);
      isSent = true;
    } finally {
      await disk.close(isSent);
    }
  }
}

async function fillVolume(
  session: TransferSession,
  { image, node, fieldManager }: VolumeFillOptions,
  volume: PlannedVolume,
  disk: SentDisk,
): Promise<void> {
  const { cluster, call, terminal } = session;
  const { metadata, ...claim } =
    (await findOwnVolume(session, volume)) ?? (await cluster.create(volume.object, { ...call, fieldManager }));
  const { namespace = "", name, uid } = metadata;
  const ref = {
    namespace,
    claim: volume.claim,
    isBlock: readPath(claim, "spec", "volumeMode") === "Block",
    firmware: volume.firmware,
  };
  const markImported = async (identity: string | null): Promise<void> => {
    const patch = { metadata: { uid, annotations: { [IMPORTED_ANNOTATION]: identity } } };
    await cluster.patch({ kind: kinds.claim, namespace, name }, patch, { ...call, fieldManager });
  };
  // Clear the annotation first, so that an interrupted write does not look complete.
  await markImported(null);
  let sent: CopyProgress;
  try {
    sent = await sendDisk(session, { volume: ref, access: "write", image, node }, disk, volume.bytes);
  } finally {
    await removeTransferPod(session, ref);
  }
  await markImported(volume.object.metadata.annotations?.[IMPORT_ANNOTATION] ?? null);
  terminal.log(
    `${volume.claim}: ${formatImageBytes(sent.allBytes)} are there, ${formatImageBytes(sent.sentBytes)} of them sent now`,
  );
}

async function needsCopy(session: TransferSession, volume: PlannedVolume): Promise<boolean> {
  const { namespace } = volume.object.metadata;
  const claim = await findObject(session, { kind: kinds.claim, namespace, name: volume.claim });
  const pods = await listObjects<PodView>(session, kinds.pod, { namespace });
  return decideCopy({
    volume,
    claim,
    isOverwriting: session.invocation.switches.has("overwrite"),
    pods: pods.filter(({ metadata }) => metadata.name !== podNameOf(volume.claim)),
  });
}

/** Finds the volume of an earlier import of the same image. Throws Refused if another volume has its name. */
async function findOwnVolume(
  session: TransferSession,
  { claim, object }: PlannedVolume,
): Promise<KubeObject | undefined> {
  const name = { namespace: object.metadata.namespace, name: claim };
  const kind = (await hasDataVolume(session, name)) ? kinds.dataVolume : kinds.claim;
  const found = await findObject(session, { kind: kinds.claim, ...name });
  const importId = found?.metadata.annotations?.[IMPORT_ANNOTATION];
  if (found !== undefined && importId !== object.metadata.annotations?.[IMPORT_ANNOTATION]) {
    const message =
      importId === undefined
        ? "was not created by an import"
        : "was created for another image, or this one has changed";
    throw new CliFailure(
      "Refused",
      `there is a volume ${claim} already, and it ${message}: give another --name, or delete it (${kind.plural}) if nobody needs it`,
    );
  }
  return found;
}

/** Earlier releases imported into DataVolumes. Throws Refused for an unfinished one, because CDI would overwrite the disk. */
async function hasDataVolume(session: TransferSession, name: Omit<ObjectRef, "kind">): Promise<boolean> {
  const found = await findObject(session, { kind: kinds.dataVolume, ...name }).catch((error: unknown) => {
    if (hasKubeCode(error, "Forbidden")) {
      return undefined; // A user who may not read DataVolumes has not imported into one.
    }
    throw error;
  });
  if (found !== undefined && readPath(found, "status", "phase") !== "Succeeded") {
    throw new CliFailure(
      "Refused",
      `there is an unfinished DataVolume ${name.name}: give another --name, or delete it (datavolumes) if nobody needs it`,
    );
  }
  return found !== undefined;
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
    // A volume that nobody has written to is blank already: there is no need to read terabytes of zeros.
    copy: (target, onProgress) =>
      isBlank && target.isEmpty
        ? target.flush().then(() => ({ doneBytes: bytes, allBytes: bytes, sentBytes: 0 }))
        : copyBlocks({ source, target, signal: session.signal, onProgress }),
  });
}
