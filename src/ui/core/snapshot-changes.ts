/** Snapshot and restore requests: preconditions, confirmation prompts and progress. `id` is unique, such as a timestamp. */
import {
  encodeRequestBasis,
  encodeSnapshotRequest,
  findRequestConflict,
  SNAPSHOT_REQUEST_ANNOTATION,
  type SnapshotRequest,
} from "../../api/snapshot-request.ts";
import type { ListedSnapshot } from "../../api/snapshot-schemas.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatSnapshotName, isPointNumber, isSnapshotName, SNAPSHOT_NAME_HINT } from "../../lib/snapshot-names.ts";
import { explainContents } from "./content-text.ts";
import type { GuestChange } from "./guest-changes.ts";
import type { WaitStep } from "./requests.ts";
import { isClaimName } from "../../api/hardware-limits.ts";

/** `patchBy` names the requester, whom a client looks up only when it sends the request. */
export type SnapshotOffer = Omit<GuestChange, "patch"> & {
  readonly patchBy: (who: string | undefined) => GuestChange["patch"];
};

export const defaultSnapshotName = (nowMs: number): string => formatSnapshotName("snapshot", nowMs);

export const listSnapshots = ({ status }: ProtectedVmView): readonly ListedSnapshot[] => status?.snapshots?.items ?? [];

const findSnapshot = (vm: ProtectedVmView, name: string): ListedSnapshot | undefined =>
  listSnapshots(vm).find((each) => each.name === name);

const findMissing = (vm: ProtectedVmView, name: string): string | undefined =>
  findSnapshot(vm, name) === undefined
    ? `${vm.metadata.name} has no snapshot ${name}; list them with: kubectl twinrun snapshot ${vm.metadata.name} --list`
    : undefined;

export function offerSnapshot(vm: ProtectedVmView, name: string, id: string): SnapshotOffer {
  const duplicate = findSnapshot(vm, name) && `snapshot ${name} already exists: delete it, or choose another name`;
  const problem = isSnapshotName(name) ? duplicate : `the name of a snapshot must have ${SNAPSHOT_NAME_HINT}`;
  return offer(vm, { id, action: "Take", target: name }, problem, {
    explains: [
      "The vault stores the disks as they are now, until you delete the snapshot. The VM is not restarted.",
      ...(vm.spec?.disasterRecovery === undefined
        ? ["The first snapshot copies all disks. From then on the VM sends its changes to the vault."]
        : []),
    ],
    asks: `Take a snapshot of ${vm.metadata.name}?`,
  });
}

export const offerSnapshotDeletion = (vm: ProtectedVmView, name: string, id: string): SnapshotOffer =>
  offer(vm, { id, action: "Delete", target: name }, findMissing(vm, name), {
    explains: ["The name is removed now. After seven days the recovery point expires like any other."],
    asks: `Delete snapshot ${name} of ${vm.metadata.name}?`,
  });

/** `target` is the name of a snapshot or the number of a point. The status lists only some points, so the vault checks a number. */
export function offerRestore(vm: ProtectedVmView, target: string, id: string): SnapshotOffer {
  const { name } = vm.metadata;
  const isPoint = isPointNumber(target);
  const found =
    findSnapshot(vm, target) ?? vm.status?.disasterRecovery?.points?.find(({ number }) => String(number) === target);
  const source = `${isPoint ? "recovery point" : "snapshot"} ${target}`;
  return offer(vm, { id, action: "Restore", target }, isPoint ? undefined : findMissing(vm, target), {
    explains: [
      `The disks of ${name} are rolled back to ${source}${found === undefined ? "" : ` of ${found.at}`}.`,
      "A running VM is shut down and boots again. Its clients lose their connections.",
      "The present disks are saved as a snapshot first, so you can undo the restore.",
      ...explainContents(vm),
    ],
    asks: `Restore ${name} to ${source}?`,
    word: name,
  });
}

type CopyTarget = Pick<SnapshotRequest, "target" | "disk"> & { readonly claim: string };

/** Restores one disk into a new claim. Without `disk` it is the VM's first. */
export function offerClaimCopy(vm: ProtectedVmView, { target, claim, disk }: CopyTarget, id: string): SnapshotOffer {
  const problem = isClaimName(claim)
    ? undefined
    : `"${claim}" is not a name for a claim: use lower-case letters, digits and "-"`;
  return offer(
    vm,
    { id, action: "Copy", target, claim, disk },
    problem ?? (isPointNumber(target) ? undefined : findMissing(vm, target)),
    {
      explains: [
        `${disk === undefined ? "The first disk" : `Disk ${disk}`} of ${target} is copied into the new claim ${claim}.`,
        "The VM is not changed.",
      ],
      asks: `Create claim ${claim}?`,
    },
  );
}

function offer(
  vm: ProtectedVmView,
  fields: Omit<SnapshotRequest, "basis">,
  problem: string | undefined,
  confirmation: GuestChange["confirmation"],
): SnapshotOffer {
  const { metadata, spec, status } = vm;
  const request = { ...fields, basis: encodeRequestBasis(metadata.uid, status) };
  return {
    refused:
      // The operator gives a VM a DRPolicy for its first snapshot.
      spec?.disasterRecovery === undefined && request.action !== "Take"
        ? `${metadata.name} has no snapshots or recovery points, because it has no DRPolicy in spec.disasterRecovery`
        : (findRequestConflict(status, request.action) ?? problem),
    confirmation,
    patchBy: (who) => {
      const annotations = { [SNAPSHOT_REQUEST_ANNOTATION]: encodeSnapshotRequest({ ...request, who }) };
      return { metadata: { uid: metadata.uid, annotations } };
    },
    evaluate: (current) => evaluateRequest(current, request),
  };
}

const STEP_TAGS: Readonly<Record<string, WaitStep["tag"]>> = { Succeeded: "done", Failed: "refused" };

function evaluateRequest({ metadata, status }: ProtectedVmView, { id, basis }: SnapshotRequest): WaitStep {
  const operation = status?.snapshots?.request;
  if (operation?.id === id) {
    return { tag: STEP_TAGS[operation.phase] ?? "waiting", message: operation.message };
  }
  return encodeRequestBasis(metadata.uid, status) === basis
    ? { tag: "waiting", message: "waiting for the operator" }
    : { tag: "refused", message: "another snapshot request was made meanwhile: check the VM's events" };
}
