/** What a snapshot request (recovery/core/plan/plan-snapshots.ts) needs from the other planners, according to the stored status. */
import type { GuestPairSpec } from "../../../api/guest-pair.ts";
import { chooseGrantExpiry, type RestoreTerms } from "../../../api/restore-grant.ts";
import type { SnapshotOperation } from "../../../api/snapshot-schemas.ts";
import { CHARACTERS_MAX } from "../../../lib/message-parsers.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { Observed } from "./plan-types.ts";
import type { ClusterObject } from "../objects/cluster-objects.ts";

type TaskFields = Pick<NonNullable<GuestPairSpec["recovery"]>, "snapshotTask" | "restoredTask">;
type VaultName = Pick<RestoreTerms, "uid" | "name">;

const findInPhase = (
  { previous }: Observed<"previous">,
  ...phases: readonly SnapshotOperation["phase"][]
): SnapshotOperation | undefined => {
  const operation = previous?.snapshots?.request;
  return operation !== undefined && phases.includes(operation.phase) ? operation : undefined;
};

export function findSnapshotHold(observed: Observed<"previous">): string | undefined {
  const operation = findInPhase(observed, "Stopping", "Finishing");
  return operation && `${operation.action === "Take" ? "for snapshot" : "for a restore to"} ${operation.target}`;
}

/** The owner needs a pod even if the VM is to be stopped. Its agent does not let that pod run the VM. */
export const needsOpenVolumes = (observed: Observed): boolean => findInPhase(observed, "Copying") !== undefined;

/** A phrase that follows "waiting for", so that the VM's conditions show why it is down. */
export function describeDiskCopy(observed: Observed<"previous">): string | undefined {
  const operation = findInPhase(observed, "Copying");
  return operation && `the ${operation.action === "Take" ? "snapshot" : "restore"}: ${operation.message}`;
}

export const isUsingDisks = (observed: Observed): boolean =>
  findSnapshotHold(observed) !== undefined || needsOpenVolumes(observed);

export function encodeTaskFields(observed: Observed, guest: VaultName): TaskFields {
  const operation = findInPhase(observed, "Pending", "Stopping", "Copying", "Finishing");
  return {
    snapshotTask: operation && encodeTask(operation, issueGrant(observed, guest, operation)),
    restoredTask: observed.previous?.snapshots?.restoredTask,
  };
}

function issueGrant(
  { signRestoreGrant, nowMs }: Observed<"nowMs" | "signRestoreGrant">,
  { uid, name }: VaultName,
  { action, point, requestedBy }: SnapshotOperation,
): string | undefined {
  const by = requestedBy?.slice(0, CHARACTERS_MAX);
  return action === "Restore" && point !== undefined
    ? signRestoreGrant?.({ uid, name, point, by, expiresAtMs: chooseGrantExpiry(nowMs) })
    : undefined;
}

function encodeTask(
  { task: id, action, target, phase, point, savedAs, isLastResort }: SnapshotOperation,
  grant: string | undefined,
): TaskFields["snapshotTask"] {
  if (action === "Copy") {
    return undefined;
  }
  const step = phase === "Pending" || phase === "Stopping" ? "Vault" : "Disks";
  return { id, action, target, step, ...omitUndefined({ point, savedAs, isLastResort, grant }) };
}

/** The names of the pod and the claim, in the operator's namespace, with which a disk is restored into a new claim. */
export const copyFillerPrefixOf = ({ guest }: Observed<"guest">): string => `copy-${guest}-`;

export const isCopyFiller = (observed: Observed, { namespace, name }: ClusterObject["metadata"]): boolean =>
  namespace === observed.settings.namespace && name.startsWith(copyFillerPrefixOf(observed));
