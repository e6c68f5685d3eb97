/** Deterministic names for the objects of a recovery. */
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import { restoredStateClaimOf } from "../../../cluster/core/objects/persistent-state.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { sha256 } from "../../../lib/sha.ts";
import type { ClusterObject, ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { toDiskNames } from "./recovered-machine.ts";

/** On claims and the VirtualMachine of a recovery: which point of which guest is in them, and for which ProtectedVM. */
export const RECOVERED_ANNOTATION = "twinrun.dev/recovered-from";

/** The label of a test's pod, by which its NetworkPolicy finds it. */
export const TEST_LABEL = "twinrun.dev/recovery-test";

export type RecoveryDisk = RecoveryStatus["disks"][number];

/** Names the claims in the guest's namespace. A name collision is detected through the recovery annotation. */
export function toClaimNames({ name }: Pick<GuestIdentity, "name">, disks: readonly string[]): readonly string[] {
  return toDiskNames(disks).map((disk) =>
    isFirmwareDisk(disk) ? restoredStateClaimOf(name) : `${name.slice(0, 60)}-${disk}`,
  );
}

/**
 * Names the temporary claim and the pod that fills it, in the installation's namespace, which has the vault credentials.
 */
export const fillerOf = ({ guest }: GuestIdentity, namespace: string, { claim }: RecoveryDisk): ObjectName => ({
  namespace,
  name: `recovery-${guest}-${sha256(claim).slice(0, 8)}`,
});

export const encodeOrigin = (
  { uid: protectedVmUid }: GuestIdentity,
  { uid, point }: Pick<RecoveryStatus, "uid" | "point">,
): string => `${uid}/${point} for ${protectedVmUid}`;

export const belongsToRecovery = (object: Pick<ClusterObject, "metadata"> | undefined, origin: string): boolean =>
  object?.metadata.annotations?.[RECOVERED_ANNOTATION] === origin;
