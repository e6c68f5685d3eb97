/** Doctor's check of retired volumes that wait for a user's decision. */
import { formatReleaseCommand } from "../../../api/retired-volumes.ts";
import { listRetired, needsDecision } from "../../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { explainRetired } from "../../core/retired-table.ts";
import { type Finding, warning } from "./findings.ts";

export function checkRetiredVolumes(vm: ProtectedVmView): readonly Finding[] {
  const { name, namespace = "default" } = vm.metadata;
  return listRetired(vm)
    .filter(needsDecision)
    .map((volume) =>
      warning(
        "RetiredVolume",
        explainRetired(volume),
        `export it if you need its data (kubectl twinrun export ${name} -n ${namespace} --retired ${volume.claim} -f FILE), ` +
          `then run: ${formatReleaseCommand(vm.metadata, [volume.claim])}`,
      ),
    );
}
