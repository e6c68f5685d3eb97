/**
 * User actions on a protected VM: preconditions, confirmation prompts and request patches. Shared by the CLI and the console.
 */
import type { ProtectedVmStatus } from "../../api/protected-vm.ts";
import { FULL_RESYNC_ANNOTATION, DISCARD_DISKS_ANNOTATION } from "../../api/requests.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { formatReleasedRestart, formatUnprotectCommand } from "../../api/remedies.ts";
import type { Json } from "../../lib/json-merge.ts";
import { matchesClearRequest } from "../../cluster/core/faults/component-faults.ts";
import { encodeResyncRequest } from "../../replication/core/dispute.ts";
import { annotationOf, type Request, valueOfRequest, type WaitStep } from "./requests.ts";
import { findVmCondition, isAdopted, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { explainVmState, findVmState } from "./vm-state.ts";
import { listRetired, needsDecision } from "../../cluster/core/objects/retired-views.ts";
import { explainContents, isInDispute } from "./content-text.ts";
import { explainRetired } from "./retired-table.ts";
import { mayBeRunning, willConvert, willRestart } from "./unprotect-request.ts";
import type { FaultStatus } from "../../api/fault.ts";

export type ActionOffer =
  | { readonly tag: "refused"; readonly message: string }
  | { readonly tag: "possible"; readonly confirmation: ConfirmationPrompt; readonly request: Request };

/** Builds the request patch. It includes the uid, so it fails on a recreated object, but no resourceVersion. */
export const encodeRequest = ({ metadata }: ProtectedVmView, request: Request): Json => ({
  metadata: { uid: metadata.uid, annotations: { [annotationOf(request)]: valueOfRequest(request) } },
});

export function encodeResync(vm: ProtectedVmView, at: string): Json {
  const request = encodeResyncRequest(at, isInDispute(vm) ? vm.status?.primary?.node : undefined);
  return { metadata: { uid: vm.metadata.uid, annotations: { [FULL_RESYNC_ANNOTATION]: request } } };
}

export const buildResyncConfirmation = (vm: ProtectedVmView): ConfirmationPrompt => ({
  explains: [
    "The VM keeps running, but is unprotected until the resync is complete.",
    ...(isInDispute(vm)
      ? [
          `The replicas differ. The data on ${vm.status?.primary?.node ?? "the primary"} is kept, and the standby's is overwritten for good.`,
        ]
      : []),
  ],
  asks: `Run a full resync of ${vm.metadata.name}?`,
});

const refuse = (message: string): ActionOffer => ({ tag: "refused", message });

const refuseUnsynced = (vm: ProtectedVmView, message: string): ActionOffer =>
  refuse(
    findVmState(vm) === "Unknown" ? `the state of ${vm.metadata.name} is unknown: ${explainVmState(vm)}` : message,
  );

export function offerSwitchover(vm: ProtectedVmView): ActionOffer {
  const { name } = vm.metadata;
  const [from, to] = [vm.status?.primary?.node, vm.status?.standby?.node];
  if (to === undefined) {
    return refuse(`${name} has no standby to switch over to`);
  }
  if (findVmCondition(vm, "InSync")?.status !== "True") {
    return refuseUnsynced(vm, `the standby of ${name} is not in sync yet`);
  }
  return {
    tag: "possible",
    request: { tag: "switchover", to },
    confirmation: {
      explains: [
        `${name} resumes there, usually within a second. Open connections stay open.`,
        ...(from === undefined ? [] : [`${from} is the standby from then on.`]),
        ...(isInDispute(vm)
          ? [`The replicas differ, so the VM then reads the data on ${to}. Both versions are kept.`]
          : []),
      ],
      asks: `Switch ${name} over to ${to}?`,
    },
  };
}

export function offerFailover(vm: ProtectedVmView): ActionOffer {
  const { name } = vm.metadata;
  const from = vm.status?.primary?.node;
  if (from === undefined) {
    return refuse(`the primary of ${name} is unknown; see: kubectl twinrun describe ${name}`);
  }
  const standby = vm.status?.standby?.node;
  if (standby === undefined || findVmCondition(vm, "InSync")?.status !== "True") {
    const why = standby === undefined ? "it has no standby" : "its standby is not in sync";
    return refuseUnsynced(vm, `${name} cannot fail over: ${why}, and killing its primary would only stop the VM`);
  }
  return {
    tag: "possible",
    request: { tag: "failover", from },
    confirmation: {
      explains: [
        `The QEMU of ${name} on ${from} is killed. ${standby} resumes from the last acknowledged checkpoint; clients see a pause.`,
        "The VM is unprotected until a new standby is in sync. (switchover does the same without a fault.)",
      ],
      asks: `Kill the primary of ${name}?`,
      word: name,
    },
  };
}

/** `what` is `all`, or a COMPONENT, NODE or NODE/COMPONENT. Refused if no fault matches. */
export function offerClear(vm: ProtectedVmView, what: string): ActionOffer {
  const { faults = [], switchoverFailure } = vm.status ?? {};
  const endsPause = what === "all" && switchoverFailure?.pausesPlannedWork === true;
  const explains = [
    ...explainClear(faults.filter((fault) => matchesClearRequest(what, fault))),
    ...(endsPause ? ["Automatic switchovers, renewals and agent upgrades of all VMs continue."] : []),
  ];
  if (explains.length === 0) {
    const detail = faults.length === 0 ? "nothing has failed" : `its faults are ${listComponents(faults)}`;
    return refuse(`${vm.metadata.name} has no ${what === "all" ? "fault" : what} to clear: ${detail}`);
  }
  return { tag: "possible", request: { tag: "clear", what }, confirmation: { explains, asks: "Return to service?" } };
}

const listComponents = (faults: readonly FaultStatus[]): string =>
  [...new Set(faults.map(({ node, component }) => `${node}/${component}`))].join(", ");

function explainClear(faults: readonly FaultStatus[]): readonly string[] {
  const isStillFaulty = faults.some(({ repairedAt }) => repairedAt === undefined);
  return faults.length === 0
    ? []
    : [
        `Past faults of ${listComponents(faults)} no longer count: a new replica may be created there immediately.`,
        ...(isStillFaulty ? ["Some components are still faulty; see: kubectl twinrun faults"] : []),
      ];
}

const isDiscarding = ({ metadata }: ProtectedVmView): boolean =>
  metadata.annotations?.[DISCARD_DISKS_ANNOTATION] === "true";

const WAITS_FOR_CONSENT = ["LastCopy", "PairLost"];
const VM_MISSING_REASONS = ["VirtualMachineNotFound", "VirtualMachineReplaced"];
const RESTORING = ["RestoreIncomplete", "RestoreUnconfirmed"];
const isStalledBy = (vm: ProtectedVmView, reasons: readonly string[]): boolean =>
  reasons.includes(findVmCondition(vm, "Stalled")?.reason ?? "");

const hasOnlyLastCopy = (vm: ProtectedVmView): boolean =>
  isStalledBy(vm, [...WAITS_FOR_CONSENT, ...RESTORING]) ||
  (isStalledBy(vm, VM_MISSING_REASONS) && vm.status?.term !== undefined);

/** Describes the effect of a deletion on a VM that cannot simply keep running unprotected. */
function findSpecialOutcome(
  vm: ProtectedVmView,
): { readonly explains: readonly string[]; readonly result: string } | undefined {
  const { name, namespace = "default" } = vm.metadata;
  if (isStalledBy(vm, RESTORING) && !isDiscarding(vm)) {
    const result = "its restored objects and volumes stay";
    return { explains: [`The restore of ${name} is cancelled; ${result}.`], result };
  }
  if (hasOnlyLastCopy(vm) && !willConvert(vm)) {
    const ends = `VM ${name} is TERMINATED, and the volumes that were created for it are deleted. They may be the LAST COPY of its disks.`;
    const waits = `The deletion waits for: kubectl annotate pvm -n ${namespace} ${name} ${DISCARD_DISKS_ANNOTATION}=true`;
    return { explains: isDiscarding(vm) ? [ends] : [ends, waits], result: "the VM was terminated" };
  }
  const result = "its VirtualMachine is left Halted, with stale disks";
  return isAdopted(vm) && findVmCondition(vm, "RecoveryPointFresh")?.reason === "Superseded"
    ? {
        explains: [
          `${name} runs at another site, so it is stopped here; ${result}. Its copy on the other node is deleted.`,
        ],
        result,
      }
    : undefined;
}

/** If data would be lost, the user has to type the name. */
export function buildUnprotectConfirmation(vm: ProtectedVmView): ConfirmationPrompt {
  const { name } = vm.metadata;
  if (vm.spec?.recoverFrom?.use === "Test") {
    return {
      explains: ["The test VM and all its resources are deleted. The recovery point is kept."],
      asks: `End the test ${name}?`,
    };
  }
  const confirmation = buildDeletionConfirmation(vm);
  return { ...confirmation, explains: [...confirmation.explains, ...explainContents(vm), ...explainRetiredFate(vm)] };
}

function explainRetiredFate(vm: ProtectedVmView): readonly string[] {
  const volumes = listRetired(vm).filter((volume) => needsDecision(volume) && volume.isUserOwned !== true);
  if (volumes.length === 0) {
    return [];
  }
  const deleted = "These retired volumes are DELETED too";
  const waits = "waits until you release these retired volumes (kubectl twinrun retired release)";
  const fate =
    isAdopted(vm) || willConvert(vm)
      ? `The deletion ${waits}.`
      : `${deleted}. If pre-existing PVCs are kept, the deletion ${waits}.`;
  return [...volumes.map(explainRetired), isDiscarding(vm) ? `${deleted}.` : fate];
}

function buildDeletionConfirmation(vm: ProtectedVmView): ConfirmationPrompt {
  const { name } = vm.metadata;
  const unusual = findSpecialOutcome(vm);
  if (unusual !== undefined) {
    return { explains: unusual.explains, asks: `Delete ProtectedVM ${name}?`, word: name };
  }
  if (isAdopted(vm) || willConvert(vm)) {
    const explains = isAdopted(vm) ? explainRelease(vm) : explainConversion(vm);
    return { explains, asks: `End the protection of ${name}?` };
  }
  return {
    explains: [
      `VM ${name} exists only under protection: it is shut off, on both nodes.`,
      "Its VirtualMachineInstances and the volumes that were created for it are deleted, WITH THEIR CONTENT.",
      "Pre-existing PVCs are kept. If the VM has since written to other volumes, it first moves back to these PVCs.",
      `To keep it as an ordinary VirtualMachine instead: ${formatUnprotectCommand(vm.metadata, "--keep-vm")}`,
    ],
    asks: "Delete the VM?",
    word: name,
  };
}

const RESTART_EFFECT = "It is shut down and booted again, so its clients lose their connections.";

function explainRelease(vm: ProtectedVmView): readonly string[] {
  const subject = `VirtualMachine ${virtualMachineNameOf(vm) ?? vm.metadata.name}`;
  const deleted = "Its copy on the other node is deleted, with the volumes that were created for it.";
  const handover = vm.status?.claimHandover;
  const settings = `gets its original settings back${handover === undefined ? "" : ", but has new claims"}`;
  const claims = explainHandover(handover);
  if (willRestart(vm)) {
    return [`${subject} ${settings}.`, ...claims, deleted, ...(mayBeRunning(vm) ? [RESTART_EFFECT] : [])];
  }
  const state = mayBeRunning(vm)
    ? [`${subject} keeps running, unprotected, and ${settings}.`, explainMoveBack(handover)]
    : [`${subject} stays stopped, unprotected, and ${settings}.`];
  const restart = "Protecting it again requires a restart of the VM. Until that restart it cannot be live-migrated.";
  return [...state, ...claims, deleted, restart];
}

type Handover = ProtectedVmStatus["claimHandover"];

const explainMoveBack = (handover: Handover): string =>
  `If it runs on its other replica, it first switches over to ${handover?.node ?? "the node of its own claims"}.`;

const explainHandover = (handover: Handover): readonly string[] =>
  handover === undefined
    ? []
    : [
        `The VM has moved, so it gets ${handover.claims.map(({ from, to }) => `claim ${to} instead of ${from}`).join(", ")}.`,
        "Name the new claims in your manifest. Applying the old one would boot STALE disks, without the writes since the move.",
      ];

const explainConversion = (vm: ProtectedVmView): readonly string[] => [
  `VM ${vm.metadata.name} becomes an ordinary VirtualMachine, with the disks of one replica. The other replica is deleted.`,
  mayBeRunning(vm) ? RESTART_EFFECT : "It stays stopped.",
];

export function decideUnprotectStep(current: ProtectedVmView | undefined, before: ProtectedVmView): WaitStep {
  const { name, uid } = before.metadata;
  if (current === undefined || current.metadata.uid !== uid) {
    const rest = isAdopted(before) ? describeReleased(before) : describeTemplateEnd(before);
    return { tag: "done", message: `${name} is not protected any more; ${findSpecialOutcome(before)?.result ?? rest}` };
  }
  return decideDeletionWait(current);
}

const describeTemplateEnd = (vm: ProtectedVmView): string =>
  willConvert(vm)
    ? "it is now an ordinary VirtualMachine"
    : "the VM is gone, with the volumes that were created for it";

/** An instance that was started for Twinrun is tied to its node, whatever KubeVirt's condition LiveMigratable claims. */
function describeReleased(vm: ProtectedVmView): string {
  const { name, namespace = "default" } = vm.metadata;
  const vmName = virtualMachineNameOf(vm) ?? name;
  // The VM may have moved again since, so the new claims are not named.
  const former = vm.status?.claimHandover?.claims.map(({ from }) => from).join(", ");
  const returned =
    former === undefined
      ? `VirtualMachine ${vmName} has its original spec again`
      : `VirtualMachine ${vmName} has new claims instead of the stale ${former}. Copy its volumes into your manifest before ` +
        `you apply that again (kubectl get vm ${vmName} -n ${namespace} -o yaml)`;
  return vm.status?.term === undefined || willRestart(vm)
    ? returned
    : `${returned}. If it is running, it needs a restart to apply that spec and to be live-migrated: ${formatReleasedRestart({ name: vmName, namespace })}`;
}

function decideDeletionWait(current: ProtectedVmView): WaitStep {
  if (isStalledBy(current, WAITS_FOR_CONSENT) && !isDiscarding(current)) {
    return { tag: "refused", message: `the deletion waits: ${findVmCondition(current, "Stalled")?.message ?? ""}` };
  }
  const messages = [
    findVmCondition(current, "Stalled"),
    findVmCondition(current, "Reconciling"),
    findVmCondition(current, "Ready"),
  ]
    .filter((condition) => condition?.status === "True" || condition?.reason === "Deleting")
    .flatMap(({ message } = { type: "", status: "" }) => (message === undefined || message === "" ? [] : [message]));
  return { tag: "waiting", message: messages[0] ?? "the replicas are being deleted" };
}
