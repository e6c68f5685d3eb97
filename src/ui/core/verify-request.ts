/** Verification request: preconditions, patch and progress. */
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import { type VerificationStatus } from "../../api/verification.ts";
import { type Json } from "../../lib/json-merge.ts";
import { toSentence } from "./protection-summary.ts";
import { type WaitStep } from "./requests.ts";
import { findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { writeOutcome } from "./verification-text.ts";
import { type Question } from "../../lib/confirmation.ts";

export const ONLY_DISKS_COMPARED =
  "in HighAvailability the standby has the VM's disks and not its memory: the disks are compared";

export const askVerify = ({ metadata, spec }: ShownVm): Question => ({
  explains: [
    spec?.mode === "HighAvailability"
      ? toSentence(ONLY_DISKS_COMPARED)
      : "Hashes of all memory and disks are compared between both replicas.",
    "The VM keeps running and stays protected. Differences are recopied immediately.",
  ],
  asks: `Compare the standby of ${metadata.name} with the primary?`,
});

/** `asked` is a unique value, such as a timestamp. */
export const encodeVerify = ({ metadata }: ShownVm, asked: string): Json => ({
  metadata: { uid: metadata.uid, annotations: { [VERIFY_ANNOTATION]: asked } },
});

export type VerifyOutcome = NonNullable<VerificationStatus["last"]>;

export const hasDiffered = (last: VerifyOutcome | undefined): boolean => last !== undefined && last.differingBytes > 0;

/** Returns why a verification is not possible now, if so. */
export function explainObstacle(vm: ShownVm): string | undefined {
  const inSync = findVmCondition(vm, "InSync");
  if (inSync?.status === "True") {
    return undefined;
  }
  const why = findVmCondition(vm, "Ready")?.message ?? inSync?.message ?? "no agent has reported yet";
  return `it has no standby in sync (${why}); retry when \`kubectl twinrun status\` shows one`;
}

/** `asked` is what the annotation was set to, `node` where the guest ran then. */
type Asked = { readonly asked: string; readonly node: string | undefined };

export function decideVerification(vm: ShownVm | undefined, request: Asked): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", says: "the ProtectedVM was deleted meanwhile" };
  }
  const { percent, last, refusal } = vm.status?.verification ?? {};
  if (last?.asked === request.asked) {
    return { tag: "done", says: sayDone(vm.metadata.name, last) };
  }
  if (refusal?.asked === request.asked) {
    return { tag: "refused", says: `not verified: ${refusal.message}` };
  }
  const overtaken = sayOvertaken(vm, request);
  return overtaken === undefined ? { tag: "waiting", says: sayProgress(percent) } : { tag: "refused", says: overtaken };
}

/** Returns why the request will never get a result, if so. */
function sayOvertaken({ metadata, status }: ShownVm, { asked, node }: Asked): string | undefined {
  if (metadata.annotations?.[VERIFY_ANNOTATION] !== asked) {
    return "another user requested a verification meanwhile; describe shows its result";
  }
  const runsOn = status?.primary?.node;
  return runsOn === undefined || runsOn === node ? undefined : `the VM moved to ${runsOn} meanwhile: try again`;
}

const sayProgress = (percent: number | undefined): string =>
  percent === undefined ? "waiting for the primary" : `${Math.floor(percent)}% compared`;

const sayDone = (name: string, last: VerifyOutcome): string =>
  hasDiffered(last) ? `${writeOutcome(last)}; see: kubectl twinrun faults ${name}` : writeOutcome(last);
