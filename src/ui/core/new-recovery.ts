/** New ProtectedVM from a recovery point in the local vault: object, confirmation prompt and progress. */
import type { RecoveryStatus } from "../../api/protected-vm.ts";
import { type Json, readText } from "../../lib/json-merge.ts";
import type { ConditionSummary } from "./condition-summary.ts";
import { toSentence } from "./protection-summary.ts";
import type { NewProtectedVm } from "./new-protection.ts";
import type { WaitStep } from "./requests.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

/** `test`: boot and discard. `start`: the source site is lost. `move`: the guest still runs at its source site. */
export type RecoveryOperation = "test" | "start" | "move";

export type NewRecovery = {
  readonly verb: RecoveryOperation;
  /** NAME or NAMESPACE/NAME at the site that the guest comes from. */
  readonly guest: string;
  readonly uid: string | undefined;
  readonly namespace: string;
  readonly name: string | undefined;
  readonly mode: string;
  readonly at: string | undefined;
  readonly reason: string | undefined;
  readonly placement: Json;
};

/** The default placement. */
export const ANY_NODES = { nodeSelector: { "kubernetes.io/os": "linux" } } as const;

export function defaultRecoveredName(guest: string, verb: RecoveryOperation): string {
  const own = guest.split("/").at(-1) ?? "";
  return verb === "test" ? `${own}-recovery-test` : own;
}

export function encodeRecovery({
  verb,
  guest,
  uid,
  namespace,
  name,
  mode,
  at,
  reason,
  placement,
}: NewRecovery): NewProtectedVm {
  return {
    metadata: { name: name ?? defaultRecoveredName(guest, verb), namespace },
    spec: {
      mode,
      recoverFrom: {
        guest: guest.includes("/") ? guest : `${namespace}/${guest}`,
        ...omitUndefined({ uid }),
        use: verb === "test" ? "Test" : "Takeover",
        ...(verb === "move" ? { source: "Running" } : {}),
        ...omitUndefined({ at, reason }),
      },
      placement,
    },
  };
}

/** Builds the confirmation prompt for a start or a move. */
export function buildRecoveryConfirmation({
  metadata: { name, namespace = "" },
  spec,
}: Pick<ProtectedVmView, "metadata"> & { readonly spec: Json }): ConfirmationPrompt {
  const guest = readText(spec, "recoverFrom", "guest") ?? "";
  const at = readText(spec, "recoverFrom", "at") ?? "Latest";
  const explains =
    readText(spec, "recoverFrom", "source") === "Running"
      ? [
          `${guest} is created here as ProtectedVM ${namespace}/${name}. It keeps running at its source site until its disks are copied.`,
          "Then it is stopped there, the remaining changes are copied, and it boots here. No data is lost.",
        ]
      : [
          `${guest} is created here from recovery point ${at}, as ProtectedVM ${namespace}/${name}. Data written after that point is lost.`,
          "Its source site is superseded: if the VM still runs there, it is stopped as soon as that site reaches the vault.",
        ];
  return { explains, asks: `Run ${guest} here from now on?`, word: name };
}

export function evaluateTestRun(vm: ProtectedVmView | undefined): WaitStep {
  const known = vm?.status?.recovery;
  const test = known?.test;
  if (test === undefined || known === undefined) {
    return evaluateProgress(vm);
  }
  const message = `${known.guest}, point ${known.point} of ${known.at}: ${test.message}`;
  return test.result === "Passed"
    ? { tag: "done", message: `passed: ${message}` }
    : { tag: "refused", message: `${test.result === "Failed" ? "failed" : "not proven"}: ${message}` };
}

export function evaluateRecoveryStart(vm: ProtectedVmView | undefined): WaitStep {
  const { primary, recovery } = vm?.status ?? {};
  return primary === undefined || recovery === undefined
    ? evaluateProgress(vm)
    : {
        tag: "done",
        message:
          `${recovery.guest} runs on ${primary.node}, from point ${recovery.point} of ${recovery.at}; it is being protected: ` +
          `kubectl twinrun status -n ${vm?.metadata.namespace ?? ""} --watch`,
      };
}

const RECOVERY_LABELS = {
  Test: {
    done: ["good", "Test passed"],
    waiting: ["pending", "Being tested"],
    refused: ["needsAttention", "Test not passed"],
  },
  Takeover: {
    done: ["good", "Runs here"],
    waiting: ["pending", "Recovering"],
    refused: ["needsAttention", "Needs attention"],
  },
} as const;

/** Summarizes the progress of a guest with `recoverFrom` as a label and a sentence. */
export function summarizeRecoveryProgress(vm: ProtectedVmView): ConditionSummary {
  const { recovery } = vm.status ?? {};
  const use = vm.spec?.recoverFrom?.use ?? "Test";
  if (use === "Takeover" && recovery?.completedAt !== undefined && !isBeingCreated(vm)) {
    return summarizeRecovered(recovery);
  }
  const { tag, message } = use === "Test" ? evaluateTestRun(vm) : evaluateRecoveryStart(vm);
  const [tone, word] = RECOVERY_LABELS[use][tag];
  return { tone, word, sentence: toSentence(message) };
}

function summarizeRecovered({ guest, site, point, at, return: known }: RecoveryStatus): ConditionSummary {
  if (known === undefined || known.phase === "CalledOff") {
    return { tone: "good", word: "Recovered", sentence: `${guest} came from ${site}, from point ${point} of ${at}.` };
  }
  const sentence = toSentence(known.obstacle ?? known.message);
  if (known.phase === "Overtaken") {
    return { tone: "off", word: "Runs elsewhere", sentence };
  }
  return known.phase === "Returned"
    ? { tone: "off", word: "Failed back", sentence }
    : { tone: known.obstacle === undefined ? "pending" : "needsAttention", word: "Failing back", sentence };
}

const isBeingCreated = (vm: ProtectedVmView): boolean =>
  ["Creating", "Stalled"].includes(findVmCondition(vm, "Ready")?.reason ?? "") && vm.status?.primary === undefined;

function evaluateProgress(vm: ProtectedVmView | undefined): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", message: "the ProtectedVM was deleted meanwhile" };
  }
  const [ready, stalled] = [findVmCondition(vm, "Ready"), findVmCondition(vm, "Stalled")];
  if (stalled?.status === "True") {
    return { tag: "refused", message: `action required (${stalled.reason}): ${stalled.message}` };
  }
  return {
    tag: "waiting",
    message: `${ready?.message ?? "waiting for the operator"}${formatFilled(vm.status?.recovery)}`,
  };
}

function formatFilled(recovery: Pick<RecoveryStatus, "disks"> | undefined): string {
  const sum = (field: "bytes" | "filledBytes"): number =>
    (recovery?.disks ?? []).reduce((all, disk) => all + disk[field], 0);
  const bytes = sum("bytes");
  return bytes === 0 ? "" : ` (disks ${Math.floor((100 * sum("filledBytes")) / bytes)}%)`;
}
