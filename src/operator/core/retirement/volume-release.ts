/**
 * Reporting and release of retired volumes. A request moves into the status before anything is deleted, so an operator can die at
 * any step.
 *
 *   annotation --all of its volumes are retired--> Deleting --none of them is retired any more--> Succeeded
 *        +--otherwise--> Failed
 */
import {
  encodeReleaseBasis,
  formatReleaseCommand,
  RELEASE_VOLUMES_ANNOTATION,
  type ReleaseRequest,
  releaseRequest,
  type RetiredVolume,
  type VolumeRelease,
} from "../../../api/retired-volumes.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, limitActions, type Observed, type PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { findReleaseBlocker, formatClaims, listRetiredVolumes, planVolumeDeletion } from "./retired-list.ts";
import { findStoredVolume } from "../../../cluster/core/sides/stored-volumes.ts";
import type { VmFacts, Outcome } from "../../../cluster/core/operation.ts";
import { parseJsonObject } from "../../../lib/json-merge.ts";

const RECHECK_MS = 1_000;

export function planVolumeRelease({
  observed,
  view,
  actions: others,
}: VmFacts<"observed" | "view" | "actions">): Outcome {
  const retired = listRetiredVolumes(observed, view);
  const text = observed.protectedVm.metadata.annotations?.[RELEASE_VOLUMES_ANNOTATION];
  const { accepted, refusal } = text === undefined ? {} : admitRequest(observed, view, retired, text);
  const { release, actions } =
    accepted === undefined ? advance(observed, view, retired) : { release: accepted, actions: [] };
  // The deletions go first, because a full quota may refuse other actions. A refused deletion does not block those.
  const wasRefused = actions.some(
    (action) => action.tag === "deleteObject" && observed.refusal?.includes(action.name.name) === true,
  );
  const postponesOthers = actions.length > 0 && !(wasRefused && others.length > 0);
  return {
    postponesOthers,
    firstActions: text === undefined ? [] : [{ tag: "clearRequest", annotation: RELEASE_VOLUMES_ANNOTATION }],
    actions: postponesOthers ? limitActions(actions) : [],
    events: refusal === undefined ? [] : [{ type: "Warning", reason: "ReleaseRefused", message: refusal }],
    findings: { retiredVolumes: retired.length === 0 ? undefined : retired, volumeRelease: release },
    ...(release?.phase === "Deleting" && { recheckAfterMs: RECHECK_MS }),
  };
}

type Admission = { readonly accepted?: VolumeRelease; readonly refusal?: string };

/** Accepts or refuses a request. A malformed or outdated one leaves the status alone, which is the basis of the next one. */
function admitRequest(
  observed: Observed<"previous" | "protectedVm">,
  view: PairView | undefined,
  retired: readonly RetiredVolume[],
  text: string,
): Admission {
  const { metadata } = observed.protectedVm;
  const last = observed.previous?.volumeRelease;
  const request = releaseRequest.safeParse(parseJsonObject(text)).data;
  const command = formatReleaseCommand(metadata, ["CLAIM"]);
  if (request === undefined) {
    return { refusal: `annotation ${RELEASE_VOLUMES_ANNOTATION} must be JSON with id, uids and basis; use ${command}` };
  }
  if (request.id === last?.id) {
    return {};
  }
  if (request.basis !== encodeReleaseBasis(metadata.uid, last)) {
    return { refusal: `request ${request.id} is outdated, or was made for another object; repeat it with ${command}` };
  }
  if (last?.phase === "Deleting") {
    return { refusal: `request ${last.id} is still in progress; wait until it ends` };
  }
  const { id, uids } = request;
  const problem = findReleaseProblem(view, retired, request);
  const message = problem ?? `releasing ${formatClaims(retired.filter(({ uid }) => uids.includes(uid)))}`;
  return { accepted: { id, uids, phase: problem === undefined ? "Deleting" : "Failed", message } };
}

function findReleaseProblem(
  view: PairView | undefined,
  retired: readonly RetiredVolume[],
  { uids }: ReleaseRequest,
): string | undefined {
  const other = uids.find((uid) => !retired.some((volume) => volume.uid === uid));
  if (other !== undefined) {
    return `no retired volume has the UID ${other}; see status.retiredVolumes`;
  }
  return view === undefined ? "the VM's GuestPair is missing or being restored; see the condition Stalled" : undefined;
}

type Step = { readonly release: VolumeRelease | undefined; readonly actions: readonly Action[] };

/** Deletes the released volumes. A user's own claim only loses its note; see retired-notes.ts. */
function advance(observed: Observed, view: PairView | undefined, retired: readonly RetiredVolume[]): Step {
  const release = observed.previous?.volumeRelease;
  if (release?.phase !== "Deleting") {
    return { release, actions: [] };
  }
  const remaining = retired.filter(({ uid }) => release.uids.includes(uid));
  if (remaining.length === 0) {
    const message = "none of the volumes is retired any more";
    return { release: { ...release, phase: "Succeeded", message }, actions: [] };
  }
  const blocker = remaining
    .map(({ reason }) => (view === undefined ? "the VM's GuestPair" : findReleaseBlocker(observed, view, reason)))
    .find((each) => each !== undefined);
  const actions = remaining
    .flatMap(({ namespace, claim }) => findStoredVolume(observed, { namespace, name: claim }) ?? [])
    .filter(({ isManaged }) => isManaged && blocker === undefined)
    .flatMap((volume) =>
      planVolumeDeletion(volume, { isGivenUp: release.uids.includes(volume.uid) }, "a user has released it"),
    );
  const message = blocker === undefined ? `releasing ${formatClaims(remaining)}` : `waiting for ${blocker}`;
  return { release: { ...release, message }, actions };
}

/** Reports newly retired volumes. Those of a previous standby need no attention, because they are deleted without a release. */
export function listRetirementEvents(
  { previous, protectedVm }: Observed<"previous" | "protectedVm">,
  retired: readonly RetiredVolume[] = [],
): readonly PlannedEvent[] {
  const before = previous?.retiredVolumes ?? [];
  const added = retired.filter(
    ({ uid, reason }) => reason !== "Replaced" && !before.some((each) => each.uid === uid && each.reason === reason),
  );
  const message =
    `data that the VM does not use is retained in ${formatClaims(added)}; see status.retiredVolumes, and free the space with ` +
    formatReleaseCommand(protectedVm.metadata, ["CLAIM"]);
  const type = added.every(({ reason }) => reason === "Detached") ? "Normal" : "Warning";
  return added.length === 0 ? [] : [{ type, reason: "VolumesRetired", message }];
}

export function listReleaseEvents(before?: VolumeRelease, release?: VolumeRelease): readonly PlannedEvent[] {
  if (release === undefined || release.id === before?.id) {
    return [];
  }
  const { phase, message } = release;
  return [
    phase === "Failed"
      ? { type: "Warning", reason: "ReleaseRefused", message }
      : { type: "Normal", reason: "VolumesReleased", message },
  ];
}
