/** A comparison of a standby with its guest: whether it can be asked for, the patch that asks, and how far it is. */
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import { type VerificationStatus } from "../../api/verification.ts";
import { type Json } from "../../lib/json-merge.ts";
import { toSentence } from "./protection-summary.ts";
import { type WaitStep } from "./requests.ts";
import { findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { writeOutcome } from "./verification-text.ts";
import { type Question } from "../../lib/confirmation.ts";

export const ONLY_DISKS_COMPARED =
  "in HighAvailability the standby has the guest's disks and not its memory: the disks are compared";

export const askVerify = ({ metadata, spec }: ShownVm): Question => ({
  explains: [
    spec?.mode === "HighAvailability"
      ? toSentence(ONLY_DISKS_COMPARED)
      : "Hashes of all memory and disks are compared between both sides.",
    "The guest runs on and stays protected. What differs is copied again at once.",
  ],
  asks: `Compare the standby of ${metadata.name} with the guest?`,
});

/** `asked` tells this request from every other, such as the time. */
export const encodeVerify = ({ metadata }: ShownVm, asked: string): Json => ({
  metadata: { uid: metadata.uid, annotations: { [VERIFY_ANNOTATION]: asked } },
});

export type VerifyOutcome = NonNullable<VerificationStatus["last"]>;

export const hasDiffered = (last: VerifyOutcome | undefined): boolean => last !== undefined && last.differingBytes > 0;

/** Why nothing can be compared now; undefined: it can. */
export function explainObstacle(vm: ShownVm): string | undefined {
  const inSync = findVmCondition(vm, "InSync");
  if (inSync?.status === "True") {
    return undefined;
  }
  const why = findVmCondition(vm, "Ready")?.message ?? inSync?.message ?? "nobody has reported yet";
  return `it has no standby in sync (${why}); ask again once \`kubectl twinrun status\` says that it is`;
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

/** Why nobody will answer any more; undefined: somebody may. */
function sayOvertaken({ metadata, status }: ShownVm, { asked, node }: Asked): string | undefined {
  if (metadata.annotations?.[VERIFY_ANNOTATION] !== asked) {
    return "somebody else asked for a verification meanwhile; describe shows what comes of it";
  }
  const runsOn = status?.primary?.node;
  return runsOn === undefined || runsOn === node ? undefined : `the guest went over to ${runsOn} meanwhile: ask again`;
}

const sayProgress = (percent: number | undefined): string =>
  percent === undefined ? "waiting for the side that runs the guest" : `${Math.floor(percent)}% compared`;

const sayDone = (name: string, last: VerifyOutcome): string =>
  hasDiffered(last) ? `${writeOutcome(last)}; see: kubectl twinrun faults ${name}` : writeOutcome(last);
