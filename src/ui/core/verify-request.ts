/** Verification request: preconditions, patch and progress. */
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import type { VerificationStatus } from "../../api/verification.ts";
import type { Json } from "../../lib/json-merge.ts";
import { toSentence } from "./protection-summary.ts";
import type { WaitStep } from "./requests.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatVerifyOutcome } from "./verification-text.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";

export const ONLY_DISKS_COMPARED =
  "in HighAvailability the standby has the VM's disks and not its memory: the disks are compared";

export const buildVerifyConfirmation = ({ metadata, spec }: ProtectedVmView): ConfirmationPrompt => ({
  explains: [
    spec?.mode === "HighAvailability"
      ? toSentence(ONLY_DISKS_COMPARED)
      : "Hashes of all memory and disks are compared between both replicas.",
    "The VM keeps running and stays protected. Memory that differs is recopied. Disks that differ stay as they are.",
  ],
  asks: `Compare the standby of ${metadata.name} with the primary?`,
});

/** `requestId` is a unique value, such as a timestamp. */
export const encodeVerify = ({ metadata }: ProtectedVmView, requestId: string): Json => ({
  metadata: { uid: metadata.uid, annotations: { [VERIFY_ANNOTATION]: requestId } },
});

export type VerifyOutcome = NonNullable<VerificationStatus["last"]>;

export const hasDiffered = (last: VerifyOutcome | undefined): boolean => last !== undefined && last.differingBytes > 0;

/** Returns why a verification is not possible now, if so. */
export function findVerifyBlocker(vm: ProtectedVmView): string | undefined {
  const inSync = findVmCondition(vm, "InSync");
  if (inSync?.status === "True") {
    return undefined;
  }
  const why = findVmCondition(vm, "Ready")?.message ?? inSync?.message ?? "no agent has reported yet";
  return `it has no standby in sync (${why}); retry when \`kubectl twinrun status\` shows one`;
}

/** `requestId` is what the annotation was set to, `node` where the guest ran then. */
type PendingVerification = { readonly requestId: string; readonly node: string | undefined };

export function decideVerification(vm: ProtectedVmView | undefined, request: PendingVerification): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", message: "the ProtectedVM was deleted meanwhile" };
  }
  const { percent, last, refusal } = vm.status?.verification ?? {};
  if (last?.asked === request.requestId) {
    return { tag: "done", message: formatDone(vm.metadata.name, last) };
  }
  if (refusal?.asked === request.requestId) {
    return { tag: "refused", message: `not verified: ${refusal.message}` };
  }
  const superseded = explainSuperseded(vm, request);
  return superseded === undefined
    ? { tag: "waiting", message: formatProgress(percent) }
    : { tag: "refused", message: superseded };
}

/** Returns why the request will never get a result, if so. */
function explainSuperseded(
  { metadata, status }: ProtectedVmView,
  { requestId, node }: PendingVerification,
): string | undefined {
  if (metadata.annotations?.[VERIFY_ANNOTATION] !== requestId) {
    return "another user requested a verification meanwhile; describe shows its result";
  }
  const runsOn = status?.primary?.node;
  return runsOn === undefined || runsOn === node ? undefined : `the VM moved to ${runsOn} meanwhile: try again`;
}

const formatProgress = (percent: number | undefined): string =>
  percent === undefined ? "waiting for the primary" : `${Math.floor(percent)}% compared`;

const formatDone = (name: string, last: VerifyOutcome): string =>
  hasDiffered(last) ? `${formatVerifyOutcome(last)}; see: kubectl twinrun faults ${name}` : formatVerifyOutcome(last);
