/** Operations on a protected VM: for each CLI action, its request and its progress tracking. */
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import {
  buildResyncConfirmation,
  decideUnprotectStep,
  buildUnprotectConfirmation,
  encodeRequest,
  encodeResync,
  type ActionOffer,
  offerClear,
  offerFailover,
  offerSwitchover,
} from "../core/confirmations.ts";
import {
  awaitsRestart,
  findOtherMode,
  type GuestChange,
  isShutDown,
  offerLongerPause,
  offerOtherMode,
  offerPolicy,
  offerRestart,
} from "../core/guest-changes.ts";
import {
  buildVerifyConfirmation,
  decideVerification,
  encodeVerify,
  findVerifyBlocker,
  hasDiffered,
} from "../core/verify-request.ts";
import { annotationOf, evaluateRequest, type Request, type WaitStep } from "../core/requests.ts";
import { offerFailbackCancellation, offerFailback } from "../core/failback-request.ts";
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ResourcePermission } from "./live.tsx";
import { call } from "./api-client.ts";
import { fetchCurrentUser } from "./current-user.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { offerPower, type PowerAction } from "../core/power-changes.ts";
import {
  defaultSnapshotName,
  offerRestore,
  offerSnapshot,
  offerSnapshotDeletion,
  type SnapshotOffer,
} from "../core/snapshot-changes.ts";
import { offerRelease } from "../core/release-request.ts";
import { offerResize, type ResizeRequest } from "../core/resize-request.ts";
import {
  applyUnprotectOptions,
  decideConversionAccepted,
  encodeUnprotectOptions,
  isFromInlineTemplate,
  mayBeRunning,
  type UnprotectOptions,
  willConvert,
} from "../core/unprotect-request.ts";
import type { Json } from "../../lib/json-merge.ts";

/** The observed state after a request was sent. */
export type OperationObservation = {
  readonly vm: ProtectedVmView | undefined;
  readonly newEvents: readonly KubeEvent[];
  readonly goneForMs: number;
};

export type Operation = {
  readonly label: string;
  readonly confirmLabel: string;
  readonly isDangerous: boolean;
  readonly permission: ResourcePermission;
  /** The reason why the operation is unavailable. */
  readonly disabledReason?: string | undefined;
  readonly confirmation: ConfirmationPrompt;
  readonly send: () => Promise<unknown>;
  /**
   * Returns whether the request is still on the object. Always false for operations that the operator does not acknowledge.
   */
  readonly isWaiting: (vm: ProtectedVmView | undefined) => boolean;
  readonly evaluate: (observation: OperationObservation) => WaitStep;
};

const noConfirmation: ConfirmationPrompt = { explains: [], asks: "" };
const namespaceOf = ({ metadata }: ProtectedVmView): string => metadata.namespace ?? "default";
const permissionTo = (verb: ResourcePermission["verb"], vm: ProtectedVmView): ResourcePermission => ({
  group: vm.apiVersion.split("/", 1)[0] ?? "",
  resource: "protectedvms",
  verb,
  namespace: namespaceOf(vm),
});

function patchVm(cluster: string, vm: ProtectedVmView, patch: Readonly<Record<string, unknown>>): Promise<unknown> {
  const { name } = vm.metadata;
  return call({ verb: "patch", cluster, kind: "ProtectedVM", namespace: namespaceOf(vm), name, patch });
}

type Labels = Pick<Operation, "label" | "confirmLabel" | "isDangerous">;

function requestOf(cluster: string, vm: ProtectedVmView, offer: ActionOffer, labels: Labels): Operation {
  const permission = permissionTo("patch", vm);
  if (offer.tag === "refused") {
    const reject = (): Promise<unknown> => Promise.reject(new Error(offer.message));
    const evaluate = (): WaitStep => ({ tag: "refused", message: offer.message });
    return {
      ...labels,
      permission,
      disabledReason: offer.message,
      confirmation: noConfirmation,
      send: reject,
      isWaiting: () => false,
      evaluate,
    };
  }
  const { request, confirmation } = offer;
  return {
    ...labels,
    permission,
    confirmation,
    send: () => patchVm(cluster, vm, encodeRequest(vm, request)),
    isWaiting: (current) => hasRequest(current, request),
    evaluate: (observation) => evaluateRequest({ ...observation, request }),
  };
}

const hasRequest = (vm: ProtectedVmView | undefined, request: Request): boolean =>
  vm?.metadata.annotations?.[annotationOf(request)] !== undefined;

export const switchOver = (cluster: string, vm: ProtectedVmView): Operation => {
  const node = vm.status?.standby?.node;
  const label = node === undefined ? "Switch over" : `Switch over to ${node}`;
  return requestOf(cluster, vm, offerSwitchover(vm), { label, confirmLabel: "Switch over", isDangerous: false });
};

/** `target` is `all`, a COMPONENT, a NODE or NODE/COMPONENT. */
export const clearFault = (cluster: string, vm: ProtectedVmView, target: string, label: string): Operation =>
  requestOf(cluster, vm, offerClear(vm, target), { label, confirmLabel: "Return to service", isDangerous: false });

const failOver = (cluster: string, vm: ProtectedVmView): Operation =>
  requestOf(cluster, vm, offerFailover(vm), {
    label: "Fail over",
    confirmLabel: "Kill the primary",
    isDangerous: true,
  });

const resync = (cluster: string, vm: ProtectedVmView): Operation => ({
  label: "Full resync",
  confirmLabel: "Resync",
  isDangerous: false,
  permission: permissionTo("patch", vm),
  confirmation: buildResyncConfirmation(vm),
  send: () => patchVm(cluster, vm, encodeResync(vm, new Date().toISOString())),
  isWaiting: () => false,
  evaluate: () => ({ tag: "done", message: `requested a full resync of ${vm.metadata.name}` }),
});

const isTest = ({ spec }: ProtectedVmView): boolean => spec?.recoverFrom?.use === "Test";
const formatEndLabel = (vm: ProtectedVmView): string => (isTest(vm) ? "End the test" : "End protection");

const ACCEPTANCE_POLLS = 30;

/** Reads the ProtectedVM with a dry run of `patch`, because the server offers no other way to read one object. */
async function waitForAcceptance(cluster: string, vm: ProtectedVmView, patch: Json = {}): Promise<void> {
  const target = { cluster, kind: "ProtectedVM", namespace: namespaceOf(vm), name: vm.metadata.name } as const;
  for (let polls = 1; ; polls += 1) {
    const step = decideConversionAccepted(
      await call<ProtectedVmView>({ verb: "patch", ...target, patch, isDry: true }),
    );
    if (step.tag === "done") {
      return;
    }
    if (polls === ACCEPTANCE_POLLS) {
      throw new Error(`Nothing was deleted: still ${step.message}.`);
    }
    await new Promise((resolve) => setTimeout(resolve, 1_000));
  }
}

export function endProtection(
  cluster: string,
  stored: ProtectedVmView,
  options: UnprotectOptions = {},
  label = formatEndLabel(stored),
): Operation {
  const [vm, patch] = [applyUnprotectOptions(stored, options), encodeUnprotectOptions(stored, options)];
  return {
    label,
    confirmLabel: label,
    isDangerous: true,
    permission: permissionTo("delete", vm),
    confirmation: buildUnprotectConfirmation(vm),
    send: async () => {
      if (patch !== undefined) {
        await patchVm(cluster, vm, patch);
      }
      if (willConvert(vm)) {
        await waitForAcceptance(cluster, vm, patch);
      }
      const { name, uid = "" } = vm.metadata;
      return call({ verb: "remove", cluster, kind: "ProtectedVM", namespace: namespaceOf(vm), name, uid });
    },
    isWaiting: () => false,
    evaluate: ({ vm: current }) => decideUnprotectStep(current, vm),
  };
}

/** The ways to end the protection that leave an ordinary VirtualMachine behind. */
function listReleases(cluster: string, vm: ProtectedVmView): readonly Operation[] {
  if (isFromInlineTemplate(vm)) {
    return [endProtection(cluster, vm, { converts: true }, "Unprotect and keep the VM")];
  }
  return mayBeRunning(vm) ? [endProtection(cluster, vm, { restarts: true }, "Unprotect and restart")] : [];
}

const GONE: WaitStep = { tag: "refused", message: "the ProtectedVM was deleted in the meantime" };

const changeOf = (
  cluster: string,
  vm: ProtectedVmView,
  { refused: disabledReason, confirmation, patch, evaluate }: GuestChange,
  label: string,
): Operation => ({
  label,
  confirmLabel: label,
  isDangerous: false,
  permission: permissionTo("patch", vm),
  disabledReason,
  confirmation,
  send: () => patchVm(cluster, vm, patch),
  isWaiting: () => false,
  evaluate: ({ vm: current }) => (current === undefined ? GONE : evaluate(current)),
});

const POWER_LABELS = {
  start: "Start",
  pause: "Pause",
  resume: "Resume",
  stop: "Stop",
  restart: "Restart",
  reset: "Reset",
} as const;

const power = (cluster: string, vm: ProtectedVmView, action: PowerAction, isForced = false): Operation => ({
  ...changeOf(cluster, vm, offerPower(vm, action, { isForced }), isForced ? `Force ${action}` : POWER_LABELS[action]),
  isDangerous: ["stop", "restart", "reset"].includes(action),
});

export const resizeOperation = (
  cluster: string,
  vm: ProtectedVmView,
  request: ResizeRequest,
  label: string,
): Operation => {
  const { restartAt, removeDisks = [], removeNics = [] } = request;
  const restartsNow = restartAt !== undefined && Date.parse(restartAt) <= Date.now();
  const offer = offerResize(vm, request, restartsNow);
  return {
    ...changeOf(cluster, vm, offer, label),
    isDangerous: offer.isDecrease || restartAt !== undefined || removeDisks.length + removeNics.length > 0,
  };
};

const createRequestId = (): string => new Date().toISOString();

const snapshotChangeOf = (cluster: string, vm: ProtectedVmView, offer: SnapshotOffer, label: string): Operation => ({
  ...changeOf(cluster, vm, { ...offer, patch: {} }, label),
  send: async () => patchVm(cluster, vm, offer.patchBy((await fetchCurrentUser(cluster)) || undefined)),
});

export const snapshotOperation = (
  cluster: string,
  vm: ProtectedVmView,
  name = defaultSnapshotName(Date.now()),
): Operation => snapshotChangeOf(cluster, vm, offerSnapshot(vm, name, createRequestId()), "Take snapshot");

export const snapshotDeletionOperation = (cluster: string, vm: ProtectedVmView, name: string): Operation => ({
  ...snapshotChangeOf(cluster, vm, offerSnapshotDeletion(vm, name, createRequestId()), "Delete"),
  isDangerous: true,
});

/** `target` is the name of a snapshot or the number of a recovery point. */
export const restoreOperation = (cluster: string, vm: ProtectedVmView, target: string): Operation => ({
  ...snapshotChangeOf(cluster, vm, offerRestore(vm, target, createRequestId()), "Restore"),
  isDangerous: true,
});

export const releaseOperation = (cluster: string, vm: ProtectedVmView, claim: string): Operation => ({
  ...changeOf(cluster, vm, offerRelease(vm, [claim], createRequestId()), "Release"),
  isDangerous: true,
});

/** Without a policy no more recovery points are sent. */
export const choosePolicy = (cluster: string, vm: ProtectedVmView, policy: string | undefined): Operation => ({
  ...changeOf(cluster, vm, offerPolicy(vm, policy), policy === undefined ? "Stop sending points" : "Send points"),
  isDangerous: policy === undefined,
});

export const failbackOperation = (cluster: string, vm: ProtectedVmView): Operation =>
  changeOf(cluster, vm, offerFailback(vm), "Fail back");

export const cancelFailbackOperation = (cluster: string, vm: ProtectedVmView): Operation =>
  changeOf(cluster, vm, offerFailbackCancellation(vm), "Cancel failback");

function verify(cluster: string, vm: ProtectedVmView): Operation {
  const request = { requestId: createRequestId(), node: vm.status?.primary?.node };
  const requestedAtOf = ({ metadata }: ProtectedVmView): string | undefined =>
    metadata.annotations?.[VERIFY_ANNOTATION];
  const evaluate = (current: ProtectedVmView): WaitStep => {
    // The watch event for the patch may arrive after the patch's response.
    if (requestedAtOf(current) === requestedAtOf(vm)) {
      return { tag: "waiting", message: "verification requested" };
    }
    const step = decideVerification(current, request);
    return step.tag === "done" && hasDiffered(current.status?.verification?.last) ? { ...step, tag: "refused" } : step;
  };
  const change = {
    refused: findVerifyBlocker(vm),
    confirmation: buildVerifyConfirmation(vm),
    patch: encodeVerify(vm, request.requestId),
    evaluate,
  };
  return changeOf(cluster, vm, change, "Verify");
}

const isPaused = ({ spec, status }: ProtectedVmView): boolean =>
  status?.guestState === "Paused" || spec?.runState === "Paused";

/** Returns the most relevant operation for the VM's state; undefined for a recovery test, which can only be ended. */
export function findPrimaryOperation(cluster: string, vm: ProtectedVmView): Operation | undefined {
  if (isTest(vm)) {
    return undefined;
  }
  if (awaitsRestart(vm)) {
    return { ...changeOf(cluster, vm, offerRestart(vm), "Restart it once"), isDangerous: true };
  }
  if (isShutDown(vm)) {
    return power(cluster, vm, "start");
  }
  return isPaused(vm) ? power(cluster, vm, "resume") : switchOver(cluster, vm);
}

/** The remedy for a refused live protection that needs no restart; undefined where there is none. */
export function findLongerPause(cluster: string, vm: ProtectedVmView): Operation | undefined {
  const offer = offerLongerPause(vm);
  return offer && changeOf(cluster, vm, offer, "Allow a longer pause");
}

/** Lists the operations that are needed less often. */
export function listMoreOperations(cluster: string, vm: ProtectedVmView): readonly Operation[] {
  const others = [
    ...(isPaused(vm) ? [switchOver(cluster, vm)] : []),
    snapshotOperation(cluster, vm),
    verify(cluster, vm),
    resync(cluster, vm),
    changeOf(cluster, vm, offerOtherMode(vm), `Change to ${findOtherMode(vm)}`),
    failOver(cluster, vm),
    ...listReleases(cluster, vm),
  ];
  return [...(isTest(vm) ? [] : others), endProtection(cluster, vm)];
}

export function listPowerOperations(cluster: string, vm: ProtectedVmView): readonly Operation[] {
  const actions = ["start", isPaused(vm) ? "resume" : "pause", "stop", "restart", "reset"] as const;
  return isTest(vm) ? [] : [...actions.map((action) => power(cluster, vm, action)), power(cluster, vm, "stop", true)];
}

/** A row's menu is short, so it omits the operations that do not apply to the VM's state. */
export const listRowOperations = (cluster: string, vm: ProtectedVmView): readonly Operation[] =>
  [switchOver(cluster, vm), snapshotOperation(cluster, vm), ...listPowerOperations(cluster, vm)].filter(
    ({ disabledReason }) => disabledReason === undefined,
  );

type BulkOperation = {
  readonly label: string;
  readonly explanation: string;
  readonly build: (cluster: string, vm: ProtectedVmView) => Operation;
};

const SHUTDOWN =
  "The VMs shut down at the same time, and are powered off after their grace periods. Clients lose their connections.";

export const BULK_OPERATIONS: readonly BulkOperation[] = [
  {
    label: "Start",
    explanation: "Each VM boots from its disks, and is protected again.",
    build: (cluster, vm) => power(cluster, vm, "start"),
  },
  {
    label: "Switch over",
    explanation:
      "Each VM moves to its standby's node, with a short pause. Open connections stay open, except on the pod network.",
    build: switchOver,
  },
  {
    label: "Snapshot",
    explanation:
      "The vault stores each VM's disks until you delete the snapshot. The snapshots are not of the same instant.",
    build: snapshotOperation,
  },
  {
    label: "Stop",
    explanation: `${SHUTDOWN} The VMs stay off until they are started.`,
    build: (cluster, vm) => power(cluster, vm, "stop"),
  },
  {
    label: "Restart",
    explanation: `${SHUTDOWN} The VMs then boot again.`,
    build: (cluster, vm) => power(cluster, vm, "restart"),
  },
];
