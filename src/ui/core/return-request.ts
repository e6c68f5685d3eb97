/** Sending a recovered guest back to its former site, and calling that off: what is asked before, and how far it is. */
import { RECOVERY_ASKED_BY_ANNOTATION } from "../../api/recover-from.ts";
import { hasLeft, RETURN_ANNOTATION, type ReturnStatus } from "../../api/recovery-return.ts";
import { type Json } from "../../lib/json-merge.ts";
import { writeSize } from "../../lib/size.ts";
import { type GuestChange } from "./guest-changes.ts";
import { type WaitStep } from "./requests.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

export const findReturnStatus = ({ status }: ShownVm): ReturnStatus | undefined => status?.recovery?.return;

export const isReturnAsked = ({ metadata }: ShownVm): boolean => metadata.annotations?.[RETURN_ANNOTATION] === "true";

const siteOf = ({ status }: ShownVm): string => status?.recovery?.site ?? "its former site";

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
        `${name} runs on here while ${site} gets what it has written since it came. Only the difference crosses the line.`,
        `Then it stands still, the rest follows, and it boots at ${site}. Its clients lose their connections, and no write.`,
        `The disks at ${site} are written over: what the guest wrote there and never sent to the vault is lost.`,
      ],
      asks: `Return ${name} to ${site}?`,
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
    return `${name} has not come from another site: only a guest of recovery start or recovery move returns`;
  }
  if (deletionTimestamp !== undefined) {
    return `${name} is being deleted`;
  }
  return status?.recovery?.completedAt === undefined
    ? `${name} is still on its way here: wait until it runs`
    : undefined;
}

/** A return that was asked for already can still be followed. */
const explainPolicy = (vm: ShownVm): string | undefined =>
  vm.spec?.disasterRecovery === undefined || isReturnAsked(vm)
    ? undefined
    : `${vm.metadata.name} has a DRPolicy, whose vault would go unheard during a return: see that the guest was not ` +
      "started there, and take spec.disasterRecovery away";

/** `earlier` is the id of a return that was called off before this one was asked for. */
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
    return { tag: "refused", says: `${known.obstacle}; the request stays until you call it off` };
  }
  return { tag: known.phase === "CalledOff" && !isReturnAsked(now) ? "refused" : "waiting", says };
}

export function offerCallOff(vm: ShownVm): GuestChange {
  const { name } = vm.metadata;
  const site = siteOf(vm);
  const known = findReturnStatus(vm);
  const isUnderWay = isReturnAsked(vm) || (known !== undefined && known.phase !== "CalledOff");
  const refused = isUnderWay ? undefined : `no return of ${name} is under way`;
  return {
    refused: known?.phase === "Returned" ? sayTooLate(vm) : refused,
    question: {
      explains: [
        `${name} ${hasLeft(known) ? "goes on here where it stood still" : "stays here"}, unless ${site} has all of it by now.`,
        `The disks at ${site} may hold a part of the return, so the guest can run there only after another one.`,
      ],
      asks: `Call the return of ${name} off?`,
    },
    patch: encodeAnnotations(vm, { [RETURN_ANNOTATION]: null }),
    judge: judgeCallOff,
  };
}

const sayTooLate = (vm: ShownVm): string =>
  `${vm.metadata.name} has returned to ${siteOf(vm)} already: to have it here again, delete what is left of it, and move it`;

function judgeCallOff(now: ShownVm): WaitStep {
  const known = findReturnStatus(now);
  if (known?.phase === "Returned") {
    return { tag: "refused", says: sayTooLate(now) };
  }
  return !isReturnAsked(now) && (known === undefined || known.phase === "CalledOff")
    ? { tag: "done", says: known?.message ?? "the return is called off" }
    : { tag: "waiting", says: known?.obstacle ?? "waiting for the vault to call the return off" };
}

function sayReturn({ message, obstacle, crossedBytes = 0 }: ReturnStatus): string {
  const crossed = crossedBytes === 0 ? "" : ` (${writeSize(crossedBytes)} have crossed the line)`;
  return `${message}${crossed}${obstacle === undefined ? "" : `; ${obstacle}`}`;
}

/** The fields of `describe`; none where no return was ever asked for. */
export function listReturnFields(vm: ShownVm): readonly (readonly [name: string, value: string | undefined])[] {
  const known = findReturnStatus(vm);
  return known === undefined
    ? []
    : [
        ["Step", `${known.phase}: ${known.message}`],
        ["Waits for", known.obstacle],
        ["Asked for", known.since],
        ["Over the line", known.crossedBytes === undefined ? undefined : writeSize(known.crossedBytes)],
      ];
}
