/** Requests to take, delete or restore a snapshot: a named recovery point that the vault retains until it is deleted. */
import type { SnapshotOperation, SnapshotsStatus } from "./snapshot-schemas.ts";

/** ProtectedVM annotation: a {@link SnapshotRequest} as JSON. The operator moves it to `status.snapshots.request`. */
export const SNAPSHOT_REQUEST_ANNOTATION = "twinrun.dev/snapshot-request";

export type SnapshotRequest = Pick<SnapshotOperation, "id" | "action" | "target" | "claim" | "disk"> & {
  /** See {@link encodeRequestBasis}. */
  readonly basis: string;
  /** The user name as the API server knows it. Plugins before 0.3.0 leave it out. */
  readonly who?: string | undefined;
};

/** Begins with `who`, which is what the API server compares: it cannot read JSON (the chart's policies/snapshot-requests.yaml). */
export const encodeSnapshotRequest = ({ who, id, action, target, basis, claim, disk }: SnapshotRequest): string =>
  JSON.stringify({ who, id, action, target, basis, claim, disk });

/** False if the name is not the one that the API server has checked: JSON could have it in another place, or twice. */
export const isRequesterChecked = (text: string, { who }: SnapshotRequest): boolean =>
  who === undefined || text.startsWith(`{"who":${JSON.stringify(who)},`);

type Status = { readonly snapshots?: SnapshotsStatus | undefined } | undefined;

/** Binds a request to one object and to the request before it, so that a backup or a GitOps tool cannot replay a restore. */
export const encodeRequestBasis = (uid: string | undefined, status: Status): string =>
  `${uid ?? ""}/${status?.snapshots?.request?.id ?? ""}`;

export const isOperationActive = (operation: SnapshotOperation | undefined): boolean =>
  operation !== undefined && operation.phase !== "Succeeded" && operation.phase !== "Failed";

/** Whether a restore, or a snapshot of a stopped VM, needs the VM's disks to stay as they are. */
export function isRestoring(status: Status): boolean {
  const operation = status?.snapshots?.request;
  return isOperationActive(operation) && (operation?.action === "Restore" || operation?.phase !== "Pending");
}

/**
 * Only a restore may interrupt another request. That is the way out of a restore whose point turns out to be damaged. A
 * copy into a claim may take hours, and must not delay a rollback.
 */
export function findRequestConflict(status: Status, action: SnapshotRequest["action"]): string | undefined {
  const active = status?.snapshots?.request;
  if (active === undefined || !isOperationActive(active)) {
    return undefined;
  }
  return action === "Restore" && (active.action === "Restore" || active.action === "Copy")
    ? undefined
    : `the request to ${active.action.toLowerCase()} ${active.target} is still in progress: wait until it ends`;
}
