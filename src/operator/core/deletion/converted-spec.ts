/** The spec of the VirtualMachine that replaces a guest from a template (converted-vm.ts), with its hardware and identity. */
import { type Json, mergeJson, readObjects, readText } from "../../../lib/json-merge.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import { claimNameOf, type GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import type { PairSide } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { encodeFirmware, encodeNetworks } from "../../../cluster/core/guest/replica-template.ts";
import { readTemplateSpec } from "../../../cluster/core/guest/resized-spec.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import { listSideVolumes } from "../../../cluster/core/guest/side-volumes.ts";

type ConvertedSpec = { readonly spec: Json; readonly claims: string[] };

/** The operator creates the VirtualMachine with its own permissions, so a template must not set Twinrun's keys through it. */
const omitReserved = (entries: Json): Json =>
  Object.fromEntries(Object.entries(entries).filter(([name]) => !name.startsWith("twinrun.dev/")));

/**
 * `side` is undefined for a guest that was never placed. Presets are replaced by the settings that they gave the guest, because
 * they may have changed since.
 */
export function encodeConvertedSpec(
  observed: Observed,
  source: GuestSource,
  side: PairSide | undefined,
): ConvertedSpec {
  const identity = identifyGuest(observed);
  const existing = side === undefined ? [] : listExistingVolumes(observed, source, side);
  const volumes = readObjects(source.spec, "volumes").map(
    (volume) => existing.find((each) => readItemName(each) === readItemName(volume)) ?? volume,
  );
  // KubeVirt creates the volumes that the guest has not needed yet.
  const dataVolumeTemplates = source.dataVolumeTemplates.filter((template) =>
    volumes.some((each) => !existing.includes(each) && claimNameOf(each) === readText(template, "metadata", "name")),
  );
  const { interfaces, networks } = encodeNetworks(source.spec, identity, { isInOwnNamespace: true, mode: "Sidecar" });
  const domain = { firmware: encodeFirmware(source, identity.uid), devices: { interfaces } };
  const { instancetype, preference } = (source.expansion === undefined && readTemplateSpec(observed)) || {};
  const template = {
    metadata: { labels: omitReserved(source.labels), annotations: omitReserved(source.annotations) },
    spec: mergeJson(source.spec, { domain, networks, volumes }),
  };
  return {
    spec: mergeJson({ runStrategy: "Halted", dataVolumeTemplates, template }, { instancetype, preference }),
    claims: existing.flatMap((volume) => claimNameOf(volume) ?? []),
  };
}

/** The volumes of a VMI spec that name the claims of `side`. */
export function listExistingVolumes(observed: Observed, source: GuestSource, side: PairSide): readonly Json[] {
  return listSideVolumes(source, side, side.vmiName.namespace).flatMap(({ volume: name, claim }): readonly Json[] => {
    const found = observed.findDataVolume(claim) ?? observed.findClaim(claim);
    if (found === undefined || isTerminating(found)) {
      return [];
    }
    return found.kind === "DataVolume"
      ? [{ name, dataVolume: { name: claim.name } }]
      : [{ name, persistentVolumeClaim: { claimName: claim.name } }];
  });
}
