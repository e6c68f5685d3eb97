/** Lookups in the retired volumes of a ProtectedVM's status, for the CLI, the console and exports. */
import type { RetiredVolume } from "../../../api/retired-volumes.ts";
import type { ProtectedVmView } from "./vm-views.ts";

export const listRetired = ({ status }: ProtectedVmView): readonly RetiredVolume[] => status?.retiredVolumes ?? [];

export const findRetired = (vm: ProtectedVmView, claim: string): RetiredVolume | undefined =>
  listRetired(vm).find((volume) => volume.claim === claim);

/** The volumes of a replaced standby are deleted automatically once its successor is in sync. */
export const needsDecision = ({ reason }: RetiredVolume): boolean => reason !== "Replaced";

export function formatUnknownRetired(vm: ProtectedVmView, claim: string): string {
  const claims = listRetired(vm).map((volume) => volume.claim);
  return `${vm.metadata.name} has no retired volume ${claim}; it has ${claims.length === 0 ? "none" : claims.join(", ")}`;
}

/** The volumes that were retired together with this one, including itself. */
export const listRetiredWith = (vm: ProtectedVmView, volume: RetiredVolume): readonly RetiredVolume[] =>
  volume.replica === undefined || volume.reason === "Detached"
    ? [volume]
    : listRetired(vm).filter(
        ({ replica, namespace, reason }) =>
          replica === volume.replica && namespace === volume.namespace && reason !== "Detached",
      );
