/** Operations on a protected VM: for each CLI action, its request and its progress tracking. */
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import {
  askResync,
  decideFarewell,
  encodeFarewell,
  encodeRequest,
  encodeResync,
  type Offer,
  offerClear,
  offerFailover,
  offerSwitchover,
} from "../core/confirmations.ts";
import {
  awaitsRestart,
  findOtherLevel,
  type GuestChange,
  isShutDown,
  offerLongerPause,
  offerOtherLevel,
  offerPause,
  offerPolicy,
  offerRestart,
  offerStart,
} from "../core/guest-changes.ts";
import { askVerify, decideVerification, encodeVerify, explainObstacle, hasDiffered } from "../core/verify-request.ts";
import { annotationOf, judgeRequest, type Request, type WaitStep } from "../core/requests.ts";
import { offerCallOff, offerReturn } from "../core/return-request.ts";
import { type KubeEvent } from "../../cluster/core/objects/object-views.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type Right } from "./live.tsx";
import { call } from "./api-client.ts";
import { type Question } from "../../lib/confirmation.ts";

/** The observed state after a request was sent. */
export type OperationSight = {
  readonly vm: ShownVm | undefined;
  readonly newEvents: readonly KubeEvent[];
  readonly goneForMs: number;
};

export type Operation = {
  readonly label: string;
  readonly verb: string;
  readonly isDangerous: boolean;
  readonly right: Right;
  /** The reason why the operation is unavailable. */
  readonly refused?: string | undefined;
  readonly question: Question;
  readonly send: () => Promise<unknown>;
  /**
   * Returns whether the request is still on the object. Always false for operations that the operator does not acknowledge.
   */
  readonly isWaiting: (vm: ShownVm | undefined) => boolean;
  readonly judge: (sight: OperationSight) => WaitStep;
};

const noQuestion: Question = { explains: [], asks: "" };
const namespaceOf = ({ metadata }: ShownVm): string => metadata.namespace ?? "default";
const rightTo = (verb: Right["verb"], vm: ShownVm): Right => ({
  group: vm.apiVersion.split("/", 1)[0] ?? "",
  resource: "protectedvms",
  verb,
  namespace: namespaceOf(vm),
});

export function patchVm(cluster: string, vm: ShownVm, patch: Readonly<Record<string, unknown>>): Promise<unknown> {
  const { name } = vm.metadata;
  return call({ verb: "patch", cluster, kind: "ProtectedVM", namespace: namespaceOf(vm), name, patch });
}

type Words = Pick<Operation, "label" | "verb" | "isDangerous">;

function requestOf(cluster: string, vm: ShownVm, offer: Offer, words: Words): Operation {
  const right = rightTo("patch", vm);
  if (offer.tag === "refused") {
    const never = (): Promise<unknown> => Promise.reject(new Error(offer.says));
    const judge = (): WaitStep => ({ tag: "refused", says: offer.says });
    return { ...words, right, refused: offer.says, question: noQuestion, send: never, isWaiting: () => false, judge };
  }
  const { request, question } = offer;
  return {
    ...words,
    right,
    question,
    send: () => patchVm(cluster, vm, encodeRequest(vm, request)),
    isWaiting: (now) => hasRequest(now, request),
    judge: (sight) => judgeRequest({ ...sight, request }),
  };
}

const hasRequest = (vm: ShownVm | undefined, request: Request): boolean =>
  vm?.metadata.annotations?.[annotationOf(request)] !== undefined;

export const switchOver = (cluster: string, vm: ShownVm): Operation => {
  const node = vm.status?.standby?.node;
  const label = node === undefined ? "Switch over" : `Switch over to ${node}`;
  return requestOf(cluster, vm, offerSwitchover(vm), { label, verb: "Switch over", isDangerous: false });
};

/** `what` is `all`, a COMPONENT, a NODE or NODE/COMPONENT. */
export const clearFault = (cluster: string, vm: ShownVm, what: string, label: string): Operation =>
  requestOf(cluster, vm, offerClear(vm, what), { label, verb: "Return to service", isDangerous: false });

const failOver = (cluster: string, vm: ShownVm): Operation =>
  requestOf(cluster, vm, offerFailover(vm), { label: "Fail over", verb: "Kill the primary", isDangerous: true });

const resync = (cluster: string, vm: ShownVm): Operation => ({
  label: "Full resync",
  verb: "Resync",
  isDangerous: false,
  right: rightTo("patch", vm),
  question: askResync(vm),
  send: () => patchVm(cluster, vm, encodeResync(vm, new Date().toISOString())),
  isWaiting: () => false,
  judge: () => ({ tag: "done", says: `requested a full resync of ${vm.metadata.name}` }),
});

const isTest = ({ spec }: ShownVm): boolean => spec?.recoverFrom?.use === "Test";
const sayEnd = (vm: ShownVm): string => (isTest(vm) ? "End the test" : "End protection");

export const endProtection = (cluster: string, vm: ShownVm): Operation => ({
  label: sayEnd(vm),
  verb: sayEnd(vm),
  isDangerous: true,
  right: rightTo("delete", vm),
  question: encodeFarewell(vm),
  send: () => {
    const { name, uid = "" } = vm.metadata;
    return call({ verb: "remove", cluster, kind: "ProtectedVM", namespace: namespaceOf(vm), name, uid });
  },
  isWaiting: () => false,
  judge: ({ vm: now }) => decideFarewell(now, vm),
});

const GONE: WaitStep = { tag: "refused", says: "the ProtectedVM was deleted in the meantime" };

const changeOf = (
  cluster: string,
  vm: ShownVm,
  { refused, question, patch, judge }: GuestChange,
  label: string,
): Operation => ({
  label,
  verb: label,
  isDangerous: false,
  right: rightTo("patch", vm),
  refused,
  question,
  send: () => patchVm(cluster, vm, patch),
  isWaiting: () => false,
  judge: ({ vm: now }) => (now === undefined ? GONE : judge(now)),
});

export const startGuest = (cluster: string, vm: ShownVm): Operation => changeOf(cluster, vm, offerStart(vm), "Start");

/** Without a policy no more recovery points are sent. */
export const choosePolicy = (cluster: string, vm: ShownVm, policy: string | undefined): Operation =>
  changeOf(cluster, vm, offerPolicy(vm, policy), policy === undefined ? "Stop sending points" : "Send points");

export const sendBack = (cluster: string, vm: ShownVm): Operation =>
  changeOf(cluster, vm, offerReturn(vm), "Fail back");

export const callOffReturn = (cluster: string, vm: ShownVm): Operation =>
  changeOf(cluster, vm, offerCallOff(vm), "Cancel failback");

function verify(cluster: string, vm: ShownVm): Operation {
  const request = { asked: new Date().toISOString(), node: vm.status?.primary?.node };
  const askedOf = ({ metadata }: ShownVm): string | undefined => metadata.annotations?.[VERIFY_ANNOTATION];
  const judge = (now: ShownVm): WaitStep => {
    // The watch event for the patch may arrive after the patch's response.
    if (askedOf(now) === askedOf(vm)) {
      return { tag: "waiting", says: "verification requested" };
    }
    const step = decideVerification(now, request);
    return step.tag === "done" && hasDiffered(now.status?.verification?.last) ? { ...step, tag: "refused" } : step;
  };
  const change = {
    refused: explainObstacle(vm),
    question: askVerify(vm),
    patch: encodeVerify(vm, request.asked),
    judge,
  };
  return changeOf(cluster, vm, change, "Verify");
}

/** KubeVirt checks the permission in the namespace of the primary's VMI, which may not be the user's. */
function pause(cluster: string, vm: ShownVm): Operation {
  const { verb, ...offer } = offerPause(vm);
  const instance = vm.status?.primary?.vmi ?? { namespace: namespaceOf(vm), name: vm.metadata.name };
  return {
    ...changeOf(cluster, vm, { ...offer, patch: {} }, verb === "pause" ? "Pause" : "Resume"),
    right: {
      group: "subresources.kubevirt.io",
      resource: "virtualmachineinstances",
      subresource: verb,
      verb: "update",
      namespace: instance.namespace,
    },
    send: () => call({ verb, cluster, kind: "VirtualMachineInstance", ...instance }),
  };
}

/** Returns the most relevant operation for the VM's state; undefined for a recovery test, which can only be ended. */
export function findFirstOperation(cluster: string, vm: ShownVm): Operation | undefined {
  if (isTest(vm)) {
    return undefined;
  }
  if (awaitsRestart(vm)) {
    return changeOf(cluster, vm, offerRestart(vm), "Restart it once");
  }
  if (isShutDown(vm)) {
    return startGuest(cluster, vm);
  }
  return vm.status?.guestState === "Paused" ? pause(cluster, vm) : switchOver(cluster, vm);
}

/** The remedy for a refused live protection that needs no restart; undefined where there is none. */
export function findLongerPause(cluster: string, vm: ShownVm): Operation | undefined {
  const offer = offerLongerPause(vm);
  return offer && changeOf(cluster, vm, offer, "Allow a longer pause");
}

/** Lists the operations that are needed less often. */
export function listMoreOperations(cluster: string, vm: ShownVm): readonly Operation[] {
  const others = [
    vm.status?.guestState === "Paused" ? switchOver(cluster, vm) : pause(cluster, vm),
    verify(cluster, vm),
    resync(cluster, vm),
    changeOf(cluster, vm, offerOtherLevel(vm), `Change to ${findOtherLevel(vm)}`),
    failOver(cluster, vm),
  ];
  return [...(isTest(vm) ? [] : others), endProtection(cluster, vm)];
}
