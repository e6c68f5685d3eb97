/** Warns of network storage, which both replicas depend on: it stalls when any of its servers fails. */
import type { Volume } from "../../../cluster/core/objects/cluster-objects.ts";
import { readObjects } from "../../../lib/json-merge.ts";
import type { GuestFacts } from "./facts.ts";
import { unknownFinding, type Finding, ok, warning } from "./findings.ts";

const CHECK = "VolumeLocality";

export function checkVolumeLocality({ boundVolumes = [] }: GuestFacts): readonly Finding[] {
  return boundVolumes.map(({ claim, volume }) => {
    if (volume.tag !== "known") {
      return unknownFinding(CHECK, volume, `PersistentVolume of ${claim}`);
    }
    return hasNodeAffinity(volume.value)
      ? ok(CHECK, `the volume of ${claim} has a node affinity`)
      : warning(
          CHECK,
          `the volume of ${claim} has no node affinity, so it is probably network storage: when any storage server fails, ` +
            "the VM waits for it (about 20 s on Ceph), and a failover does not help",
          "use node-local volumes for the VM and in spec.storage.second.storageClassName; Twinrun replicates the disks itself",
        );
  });
}

const hasNodeAffinity = ({ spec }: Volume): boolean =>
  readObjects(spec, "nodeAffinity", "required", "nodeSelectorTerms").length > 0;
