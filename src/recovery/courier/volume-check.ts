/**
 * Checks a pod's volumes against their record before a snapshot or restore, because no engine sees that pod. Lost volumes would
 * become the newest recovery point, and after a restore they would overwrite the replica that has the VM's last writes.
 */
import { FIRMWARE_PARTS, findFirmwareFiles } from "../../platform/qemu/firmware-files.ts";
import type { RestoreJob } from "../../replication/core/journal/snapshot-task.ts";
import { hasOtherHistory } from "../../replication/core/replica-record.ts";
import { describeContent, FIRMWARE_VOLUMES } from "../../replication/core/volume-loss.ts";
import { RecordFiles } from "../../replication/engine/volumes/record-files.ts";
import { inspectVolumes } from "../../replication/engine/volumes/volume-inspection.ts";
import type { ReplicaVolume } from "../../replication/engine/volumes/volume-list.ts";
import { RestoreRefusal } from "../core/node/restored-disks.ts";

/** Rejects with a RestoreRefusal unless the volumes hold the VM as it last ran here. */
export async function checkVolumes(node: string, job: RestoreJob): Promise<void> {
  const replica = { ...job.replica, node };
  const files = new RecordFiles(replica, replica.volumeSet);
  if (await files.isRestored()) {
    return;
  }
  const onNode = await files.readOnNode();
  const { record, losses } = await inspectVolumes({ replica, files, volumes: listVolumes(job), onNode });
  const { state = "Consistent", message = "" } = describeContent({ record, losses, generation: undefined }) ?? {};
  if (state !== "Consistent") {
    throw new RestoreRefusal(
      `the replica on ${node} is ${state} (${message}): start the VM, and follow the advice in its conditions`,
    );
  }
  if (record?.generation !== undefined && hasOtherHistory(record, onNode)) {
    throw new RestoreRefusal(`the volumes on ${node} are not those on which the VM last ran there: start the VM first`);
  }
}

function listVolumes({ replica, qemu }: RestoreJob): readonly ReplicaVolume[] {
  const firmware = findFirmwareFiles(qemu);
  return [
    ...replica.disks.map(({ id, path }): ReplicaVolume => ({ name: id, path, kind: "disk" })),
    ...FIRMWARE_PARTS.flatMap((kind): ReplicaVolume[] => {
      const path = firmware[kind];
      return path === undefined ? [] : [{ name: FIRMWARE_VOLUMES[kind], path, kind }];
    }),
  ];
}
