/**
 * The replica record in a snapshot, a restore or a failback, during which no engine sees the volumes. Lost volumes would become
 * the newest recovery point, and after a restore they would overwrite the replica that has the VM's last writes.
 */
import { findFirmwareFiles, type FirmwareFiles } from "../../platform/qemu/firmware-files.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { RestoreJob } from "../../replication/core/journal/snapshot-task.ts";
import { findEntry, hasOtherHistory } from "../../replication/core/replica-record.ts";
import { describeContent } from "../../replication/core/volume-loss.ts";
import { RecordFiles } from "../../replication/engine/volumes/record-files.ts";
import { inspectMarkedVolumes, recordRestoredVolumes } from "../../replication/engine/volumes/restored-volumes.ts";
import { type InspectionInput, inspectVolumes } from "../../replication/engine/volumes/volume-inspection.ts";
import { listFirmwareVolumes, type ReplicaVolume } from "../../replication/engine/volumes/volume-list.ts";
import { RestoreRefusal } from "../core/node/restored-disks.ts";
import type { ChangeSampler } from "./change-sampler.ts";

/** The firmware state is in the files of a pod's `qemu`, or in the `files` of a plain host. */
type Target = Pick<RestoreJob, "replica"> & { readonly qemu?: RestoreJob["qemu"]; readonly files?: FirmwareFiles };

/** Rejects with a RestoreRefusal unless the volumes hold the VM as it last ran here. */
export async function checkVolumes(node: string, job: RestoreJob, log: Log): Promise<void> {
  const { record, losses, onNode } = await inspectMarkedVolumes(await findVolumes(node, job), log);
  const content = describeContent({ record, losses, generation: undefined });
  if (content === undefined) {
    return; // They have data and no record, as before the first boot, and an engine would boot from them too.
  }
  const { state, message = "" } = content;
  if (state !== "Consistent") {
    throw new RestoreRefusal(
      `the replica on ${node} is ${state} (${message}): start the VM, and follow the advice in its conditions`,
    );
  }
  if (record?.generation !== undefined && hasOtherHistory(record, onNode)) {
    throw new RestoreRefusal(`the volumes on ${node} are not those on which the VM last ran there: start the VM first`);
  }
}

/**
 * Records what the volumes contain once the disks in `changed` were restored. Another disk that is lost stays lost, unless no
 * replica has it any more (`isLastResort`).
 */
export async function recordRestore(
  node: string,
  target: Target,
  changed: ReadonlyMap<string, ChangeSampler>,
  isLastResort = false,
): Promise<void> {
  const input = await findVolumes(node, target);
  const isUntouched = ({ kind, name }: ReplicaVolume): boolean => kind === "disk" && !changed.has(name);
  // An untouched disk without an entry may be a CD image that other VMs share.
  const volumes = input.volumes.filter(
    (each) => !isUntouched(each) || findEntry(input.onNode, each.name) !== undefined,
  );
  const found = await inspectVolumes({ ...input, volumes });
  const lost = volumes.filter((each) => isUntouched(each) && found.losses.has(each.name));
  await recordRestoredVolumes(input, found, { changed, rejected: isLastResort ? [] : lost.map(({ name }) => name) });
}

async function findVolumes(node: string, { replica, qemu, files: firmware = {} }: Target): Promise<InspectionInput> {
  const files = new RecordFiles({ ...replica, node }, replica.volumeSet);
  const volumes = [
    ...replica.disks.map(({ id, path }): ReplicaVolume => ({ name: id, path, kind: "disk" })),
    ...listFirmwareVolumes(qemu === undefined ? firmware : findFirmwareFiles(qemu), qemu),
  ];
  return { replica: { guest: replica.guest, node }, files, volumes, onNode: await files.readOnNode() };
}
