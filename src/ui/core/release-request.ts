/** Release of retired volumes: preconditions, confirmation prompt and progress. `id` is unique, such as a timestamp. */
import {
  encodeReleaseBasis,
  RELEASE_VOLUMES_ANNOTATION,
  type ReleaseRequest,
  type RetiredVolume,
} from "../../api/retired-volumes.ts";
import { findRetired, formatUnknownRetired, listRetired } from "../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { explainContents, listReplicaViews } from "./content-text.ts";
import type { GuestChange } from "./guest-changes.ts";
import type { WaitStep } from "./requests.ts";
import { explainRetired } from "./retired-table.ts";

export function offerRelease(vm: ProtectedVmView, claims: readonly string[], id: string): GuestChange {
  const { name, uid } = vm.metadata;
  const volumes = listRetired(vm).filter(({ claim }) => claims.includes(claim));
  const basis = encodeReleaseBasis(uid, vm.status?.volumeRelease);
  const request: ReleaseRequest = { id, uids: volumes.map((volume) => volume.uid), basis };
  return {
    refused: findProblem(vm, claims),
    confirmation: {
      explains: [
        ...volumes.flatMap((volume) => [explainRetired(volume), explainLoss(volume)]),
        ...explainContents(vm),
        ...(listReplicaViews(vm).some(({ content }) => content?.state === "Consistent")
          ? []
          : [`No replica of ${name} is known to be Consistent, so this may be the LAST COPY of its data.`]),
      ],
      asks: `Release ${volumes.map(({ claim }) => claim).join(", ")}?`,
      word: name,
    },
    patch: { metadata: { uid, annotations: { [RELEASE_VOLUMES_ANNOTATION]: JSON.stringify(request) } } },
    evaluate: (current) => evaluateRelease(current, request),
  };
}

function findProblem(vm: ProtectedVmView, claims: readonly string[]): string | undefined {
  const unknown = claims.find((claim) => findRetired(vm, claim) === undefined);
  if (unknown !== undefined) {
    return formatUnknownRetired(vm, unknown);
  }
  const { phase, message = "" } = vm.status?.volumeRelease ?? {};
  return phase === "Deleting" ? `an earlier release is still in progress (${message}): wait until it ends` : undefined;
}

const explainLoss = ({ claim, isUserOwned }: RetiredVolume): string =>
  isUserOwned === true
    ? `${claim} is your own claim, so it is not deleted. If the VM's spec references it, its data is OVERWRITTEN with the primary's.`
    : `${claim} is DELETED with its data. This cannot be undone.`;

const STEP_TAGS = { Deleting: "waiting", Succeeded: "done", Failed: "refused" } as const;

function evaluateRelease({ metadata, status }: ProtectedVmView, { id, basis }: ReleaseRequest): WaitStep {
  const release = status?.volumeRelease;
  if (release?.id === id) {
    return { tag: STEP_TAGS[release.phase], message: release.message };
  }
  return encodeReleaseBasis(metadata.uid, release) === basis
    ? { tag: "waiting", message: "waiting for the operator" }
    : { tag: "refused", message: "another release was requested meanwhile: check the VM's retired volumes" };
}
