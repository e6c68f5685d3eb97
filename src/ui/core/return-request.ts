/** Failback of a recovered guest and its cancellation: confirmation prompts and progress. */
import { RECOVERY_ASKED_BY_ANNOTATION } from "../../api/recover-from.ts";
import { hasLeft, RETURN_ANNOTATION, type ReturnStatus } from "../../api/recovery-return.ts";
import { type Json } from "../../lib/json-merge.ts";
import { writeSize } from "../../lib/size.ts";
import { type GuestChange } from "./guest-changes.ts";
import { type WaitStep } from "./requests.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

export const findReturnStatus = ({ status }: ShownVm): ReturnStatus | undefined => status?.recovery?.return;

export const isReturnAsked = ({ metadata }: ShownVm): boolean => metadata.annotations?.[RETURN_ANNOTATION] === "true";

const siteOf = ({ status }: ShownVm): string => status?.recovery?.site ?? "its source site";

const encodeAnnotations = ({ metadata }: ShownVm, annotations: Json): Json => ({
  metadata: { uid: metadata.uid, annotations },
});

/** `asker` is the user's name as the API server knows it, for the vault's records. */
export function offerReturn(vm: ShownVm, asker?: string): GuestChange {
  const { name } = vm.metadata;
  const site = siteOf(vm);
  const before = findReturnStatus(vm);
  return {
    refused: explainNoReturn(vm) ?? explainPolicy(vm),
    question: {
      explains: [
        `${name} keeps running here while its changes are copied to ${site}. Only the changes cross the WAN link.`,
        `Then it is paused, the rest is copied, and it boots at ${site}. Clients lose their connections, but no writes are lost.`,
        `The disks at ${site} are overwritten: data that the VM wrote there and never sent to the vault is lost.`,
      ],
      asks: `Fail back ${name} to ${site}?`,
      word: name,
    },
    patch: encodeAnnotations(vm, {
      [RETURN_ANNOTATION]: "true",
      ...(asker === undefined ? {} : { [RECOVERY_ASKED_BY_ANNOTATION]: asker }),
    }),
    judge: (now) => judgeReturn(now, before?.phase === "CalledOff" ? before.id : undefined),
  };
}

function explainNoReturn({ metadata: { name, deletionTimestamp }, spec, status }: ShownVm): string | undefined {
  if (spec?.recoverFrom?.use !== "Takeover") {
    return `${name} has not come from another site: only a VM created by recovery start or recovery move can fail back`;
  }
  if (deletionTimestamp !== undefined) {
    return `${name} is being deleted`;
  }
  return status?.recovery?.completedAt === undefined
    ? `${name} is still being recovered: wait until it runs`
    : undefined;
}

/** A failback that was already requested can still be followed. */
const explainPolicy = (vm: ShownVm): string | undefined =>
  vm.spec?.disasterRecovery === undefined || isReturnAsked(vm)
    ? undefined
    : `${vm.metadata.name} has a DRPolicy, whose vault is not monitored during a failback: check that the VM was not ` +
      "started there, and remove spec.disasterRecovery";

/** `earlier` is the id of a previous, cancelled failback. */
function judgeReturn(now: ShownVm, earlier: string | undefined): WaitStep {
  const known = findReturnStatus(now);
  if (known === undefined || known.id === earlier) {
    return { tag: "waiting", says: "waiting for the operator" };
  }
  const says = sayReturn(known);
  if (known.phase === "Returned") {
    return { tag: "done", says };
  }
  if (known.phase === "Asked" && known.obstacle !== undefined) {
    return { tag: "refused", says: `${known.obstacle}; the request stays pending until you cancel it` };
  }
  return { tag: known.phase === "CalledOff" && !isReturnAsked(now) ? "refused" : "waiting", says };
}

export function offerCallOff(vm: ShownVm): GuestChange {
  const { name } = vm.metadata;
  const site = siteOf(vm);
  const known = findReturnStatus(vm);
  const isUnderWay = isReturnAsked(vm) || (known !== undefined && known.phase !== "CalledOff");
  const refused = isUnderWay ? undefined : `no failback of ${name} is in progress`;
  return {
    refused: known?.phase === "Returned" ? sayTooLate(vm) : refused,
    question: {
      explains: [
        `${name} ${hasLeft(known) ? "resumes here" : "stays here"}, unless ${site} already has all its data.`,
        `The disks at ${site} may be partly overwritten, so the VM can run there only after another failback.`,
      ],
      asks: `Cancel the failback of ${name}?`,
    },
    patch: encodeAnnotations(vm, { [RETURN_ANNOTATION]: null }),
    judge: judgeCallOff,
  };
}

const sayTooLate = (vm: ShownVm): string =>
  `${vm.metadata.name} has already failed back to ${siteOf(vm)}: to run it here again, delete the local copy and move it`;

function judgeCallOff(now: ShownVm): WaitStep {
  const known = findReturnStatus(now);
  if (known?.phase === "Returned") {
    return { tag: "refused", says: sayTooLate(now) };
  }
  return !isReturnAsked(now) && (known === undefined || known.phase === "CalledOff")
    ? { tag: "done", says: known?.message ?? "the failback is cancelled" }
    : { tag: "waiting", says: known?.obstacle ?? "waiting for the vault to cancel the failback" };
}

function sayReturn({ message, obstacle, crossedBytes = 0 }: ReturnStatus): string {
  const crossed = crossedBytes === 0 ? "" : ` (${writeSize(crossedBytes)} transferred)`;
  return `${message}${crossed}${obstacle === undefined ? "" : `; ${obstacle}`}`;
}

/** Lists the fields of `describe`; empty if no failback was ever requested. */
export function listReturnFields(vm: ShownVm): readonly (readonly [name: string, value: string | undefined])[] {
  const known = findReturnStatus(vm);
  return known === undefined
    ? []
    : [
        ["Step", `${known.phase}: ${known.message}`],
        ["Waits for", known.obstacle],
        ["Requested", known.since],
        ["Transferred", known.crossedBytes === undefined ? undefined : writeSize(known.crossedBytes)],
      ];
}
