/** Retired volumes: claims with data of a VM that no replica uses. Their status, their record, and the request to release them. */
import { z } from "zod";
import { atomicList, listByKey, objectName, oneOf, shortName, struct, text, time } from "./fields.ts";
import { generationFields, serialFields } from "./replica-content.ts";

/** Two replicas of the largest VM with their firmware state fit twice. */
export const RETIRED_VOLUMES_MAX = 260;

const flag = (): z.ZodBoolean => z.boolean("true or false");
const uid = text(64);

const retiredVolume = struct({
  claim: objectName().describe("The name of the PersistentVolumeClaim."),
  namespace: objectName().describe("The namespace of the claim."),
  uid: uid.describe("The UID of the claim."),
  disk: text(253).describe("The name of the disk in the VM's spec, or firmware.state."),
  node: shortName().optional().describe("The node of the replica that used the volume; absent if that is unknown."),
  replica: objectName()
    .optional()
    .describe("The name of that replica's VMI. Volumes with the same replica and namespace belong together."),
  reason: oneOf(["Replaced", "Diverged", "Detached", "Unknown"]).describe(
    "Replaced: the primary continues its content, so it is deleted once the new standby is in sync. Diverged: it may " +
      "have writes that the primary lacks. Detached: its disk was detached. Unknown: there is no record of it. " +
      "The last three stay until they are released, unless the node of a Diverged volume proves it to be Replaced.",
  ),
  since: time().optional().describe("When the volume was retired; absent if that is unknown."),
  content: struct({
    state: oneOf(["Empty", "Inconsistent", "Consistent"]).describe("The state of the content."),
    time: time().optional().describe("The time that the replica reported with that state."),
  })
    .optional()
    .describe("The content as its replica last reported it; absent if that is unknown."),
  isNewest: flag().optional().describe("For a detached disk: whether the VM last ran from this copy."),
  isUserOwned: flag().optional().describe("Whether the claim is the user's own. Twinrun never deletes it."),
});

export const retiredVolumes = atomicList(retiredVolume, { max: RETIRED_VOLUMES_MAX }).describe(
  "Volumes with data of the VM that no replica uses; absent while there are none.",
);

export const STALE_CLAIMS_MAX = RETIRED_VOLUMES_MAX;

export const staleClaims = atomicList(objectName(), { max: STALE_CLAIMS_MAX }).describe(
  "The claims in this namespace that may lack writes of the VM, such as those of a standby that is not in sync. An " +
    "admission policy denies their snapshots and clones.",
);

export type RetiredVolume = z.output<typeof retiredVolume>;

/** An item of the GuestPair's notes. */
export const retiredNote = retiredVolume.omit({ isUserOwned: true }).extend({
  node: shortName(),
  replica: objectName(),
  /** The replica had the volumes from which the VM was first started. */
  isOrigin: z.boolean().optional(),
  /** Only for Replaced: the run of the VM that continues the content; see operator/core/retirement/volume-disposal.ts. */
  continuedBy: z.object({ vmi: z.string(), cycle: z.number(), overrideAt: z.string().optional() }).optional(),
  /**
   * `basis`: the primary's generation when the replica was retired. `vmi`: the run of the VM for which the replica's node is
   * requested to report. `serial`: the lowest that the primary has reported since. See operator/core/retirement/retired-review.ts.
   */
  review: z.object({ basis: generationFields, vmi: z.string().optional(), serial: serialFields.optional() }).optional(),
});

export type RetiredNote = z.output<typeof retiredNote>;

const retiredReport = struct({
  node: shortName().describe("The node of the retired replica."),
  replica: objectName().describe("The name of that replica's VMI."),
  vmi: uid.describe("The UID of the VMI in which the VM ran when the operator requested this report."),
  generation: generationFields.describe("How far the VM's history had come when its volumes were last written."),
  serial: serialFields.optional().describe("The latest serial that it has received from a primary."),
});

export type RetiredReport = z.output<typeof retiredReport>;

export const retiredReports = listByKey(retiredReport, "node", { max: 64 }).describe(
  "What nodes have stored about their retired replicas. It shows whether the primary continues their content.",
);

/** ProtectedVM annotation: a {@link ReleaseRequest} as JSON. The operator moves it to `status.volumeRelease`. */
export const RELEASE_VOLUMES_ANNOTATION = "twinrun.dev/release-volumes";

const id = text(64).describe("The ID that the requester chose.");

export const releaseRequest = struct({
  id,
  uids: atomicList(uid, { min: 1, max: RETIRED_VOLUMES_MAX }),
  /** See {@link encodeReleaseBasis}. */
  basis: text(256),
});

export type ReleaseRequest = z.output<typeof releaseRequest>;

export const volumeRelease = struct({
  id,
  uids: atomicList(uid, { max: RETIRED_VOLUMES_MAX }).describe("The UIDs of the claims to release."),
  phase: oneOf(["Deleting", "Succeeded", "Failed"]).describe("Failed: the request was refused, and deleted nothing."),
  message: text(1_024).describe("The progress, result or error."),
}).describe("The latest request to release retired volumes.");

export type VolumeRelease = z.output<typeof volumeRelease>;

/**
 * Binds a request to one object and to the request before it. A claim can be attached and retired again with newer data, so a
 * backup or a GitOps tool must not be able to replay its release.
 */
export const encodeReleaseBasis = (vmUid: string | undefined, last: VolumeRelease | undefined): string =>
  `${vmUid ?? ""}/${last?.id ?? ""}`;

export const formatReleaseCommand = (
  { name, namespace = "" }: { readonly name: string; readonly namespace?: string | undefined },
  claims: readonly string[],
): string => `kubectl twinrun retired release ${name} -n ${namespace} ${claims.join(" ")}`;
