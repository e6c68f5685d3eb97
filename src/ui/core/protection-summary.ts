/** Protection summary of a VM: a label and a sentence. */
import { isTrue } from "../../api/conditions.ts";
import { isPausedForFailback } from "../../api/failback.ts";
import { formatAge } from "../../lib/age.ts";
import { findWitnessRemedy } from "../../replication/core/pair-survival.ts";
import { formatMigrationProgress } from "./live-progress.ts";
import { findSyncPercent, findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { explainVmState, findVmState } from "./vm-state.ts";

/**
 * Severities, worst first. "down": should be running, but is not. "unknown": no current report. "needsAttention":
 * unprotected, and needs user action. "pending": unprotected, and recovering automatically. "off": stopped on purpose.
 * "good": would survive the loss of either node.
 */
export const TONES = ["down", "unknown", "needsAttention", "pending", "off", "good"] as const;
export type Tone = (typeof TONES)[number];

export type ProtectionSummary = {
  readonly tone: Tone;
  readonly word: string;
  readonly sentence: string;
  /** The required user action, if any. */
  readonly remedy?: string | undefined;
  /** When the guest entered this state. */
  readonly since: string | undefined;
};

export function summarizeProtection(vm: ProtectedVmView): ProtectionSummary {
  const ready = findVmCondition(vm, "Ready");
  const stalled = findVmCondition(vm, "Stalled");
  const remedy = stalled?.status === "True" ? stalled.message : undefined;
  const common = { since: ready?.lastTransitionTime, remedy };
  if (vm.spec?.recoverFrom?.use === "Test") {
    // For a test, Ready means passed, not protected.
    return { ...common, tone: "off", word: "Recovery test", sentence: formatTest(vm) };
  }
  return { ...common, ...describeVm(vm, remedy) };
}

const describeVm = (vm: ProtectedVmView, remedy: string | undefined): Description =>
  describeFailback(vm) ?? describeInactive(vm) ?? describeLive(vm, remedy) ?? describeGuest(vm, remedy);

/** A VM that is not known to run. */
function describeInactive(vm: ProtectedVmView): (Description & Pick<ProtectionSummary, "since">) | undefined {
  const { name } = vm.metadata;
  const word = findVmState(vm);
  const why = toSentence(explainVmState(vm));
  const since = (findVmCondition(vm, "Running") ?? findVmCondition(vm, "Ready"))?.lastTransitionTime;
  switch (word) {
    case "Down": {
      const isRemedy = explainVmState(vm) === findVmCondition(vm, "Stalled")?.message;
      return { tone: "down", word, since, sentence: `No node runs ${name}.${isRemedy ? "" : ` ${why}`}` };
    }
    case "Unknown": {
      const fact = isTrue(vm.status?.conditions, "Running") ? "is protected" : "runs";
      return { tone: "unknown", word, since, sentence: `It is not known whether ${name} ${fact}. ${why}` };
    }
    case "Stopped":
      return { tone: "off", word, since, sentence: why };
    case "Protected":
    case "Unprotected":
    case "Test":
      return undefined;
  }
}

/** A guest that has failed back still has a paused primary here. */
function describeFailback(vm: ProtectedVmView): Description | undefined {
  const failback = vm.status?.recovery?.return;
  const words: Readonly<Record<string, string>> = { Returned: "Failed back", Overtaken: "Runs elsewhere" };
  const word = words[failback?.phase ?? ""] ?? "Failing back";
  return failback !== undefined && isPausedForFailback(failback)
    ? { tone: "off", word, sentence: toSentence(failback.message), remedy: failback.obstacle }
    : undefined;
}

/** During live protection the guest has no primary: it runs in its original VMI. */
function describeLive(vm: ProtectedVmView, remedy: string | undefined): Description | undefined {
  const { phase, sourceNode, reason } = vm.status?.liveProtection ?? {};
  const runs = formatUnprotected(vm, sourceNode);
  if (phase === "Refused" && reason !== "SourceNotFound" && remedy !== undefined) {
    return { tone: "needsAttention", word: "Unprotected", sentence: `${runs} It cannot be protected while it runs.` };
  }
  return describeMigration(vm, runs, remedy === undefined ? "pending" : "needsAttention");
}

const formatUnprotected = ({ metadata }: ProtectedVmView, node: string | undefined): string =>
  `${metadata.name} runs ${node === undefined ? "without a copy" : `on ${node} alone`}.`;

function describeMigration(vm: ProtectedVmView, runs: string, tone: Tone): Description | undefined {
  const message = formatMigrationProgress(vm);
  if (message === undefined) {
    return undefined;
  }
  return vm.status?.liveProtection?.phase === "Switch"
    ? { tone, word: "Paused", sentence: toSentence(message) }
    : { tone, word: "Not protected yet", sentence: `${runs} ${toSentence(message)}` };
}

const formatTest = (vm: ProtectedVmView): string =>
  toSentence(findVmCondition(vm, "Ready")?.message ?? "waiting for the operator");

function describeGuest(vm: ProtectedVmView, remedy: string | undefined): Description {
  const ready = findVmCondition(vm, "Ready");
  if (findVmState(vm) === "Protected") {
    return describeProtected(vm);
  }
  if (ready?.status === "True" || ready?.reason === "FailoverBlocked") {
    return describeBlocked(vm);
  }
  const { name } = vm.metadata;
  const node = vm.status?.primary?.node;
  if (node === undefined) {
    return describeAbsent(vm, remedy !== undefined);
  }
  const alone = `${name} runs on ${node} alone.`;
  return remedy === undefined
    ? { tone: "pending", word: "Not protected yet", sentence: `${alone}${describeResync(vm)}` }
    : { tone: "needsAttention", word: "Unprotected", sentence: `${alone} If that node fails, it stops.` };
}

type Description = Pick<ProtectionSummary, "tone" | "word" | "sentence"> & { readonly remedy?: string | undefined };

/** The condition's own message has a network error for each of the quorum's servers. */
const QUORUM_REMEDY = "restore the quorum, or the network to it. The VM's condition QuorumReachable has the details";

function describeBlocked(vm: ProtectedVmView): Description {
  const describe = (ending: string, remedy: string | undefined): Description => ({
    tone: "needsAttention",
    word: "Failover blocked",
    sentence: `${vm.metadata.name} is running and in sync, but cannot fail over${ending}`,
    remedy,
  });
  const quorum = findVmCondition(vm, "QuorumReachable");
  if (quorum?.status === "False") {
    return describe(
      " while the quorum is unreachable.",
      quorum.reason === "Unreachable" ? QUORUM_REMEDY : quorum.message,
    );
  }
  const store = findVmCondition(vm, "StoreRedundant")?.message ?? "";
  const remedy = findWitnessRemedy(store);
  return remedy === undefined ? describe(".", findVmCondition(vm, "Ready")?.message) : describe(`. ${store}`, remedy);
}

function describeProtected(vm: ProtectedVmView): Description {
  const { name } = vm.metadata;
  const outcome =
    vm.spec?.mode === "HighAvailability"
      ? "boots on the other one with no disk writes lost"
      : "keeps running on the other one";
  const store = findVmCondition(vm, "StoreRedundant")?.message;
  const sentence = `If either node fails now, ${name} ${outcome}.${store === undefined ? "" : ` ${store}`}`;
  return { tone: "good", word: "Protected", sentence };
}

function describeAbsent(vm: ProtectedVmView, needsAttention: boolean): Description {
  const message = findVmCondition(vm, "Ready")?.message ?? "";
  const sentence = message === "" ? `No node reports that it runs ${vm.metadata.name}.` : toSentence(message);
  if (needsAttention) {
    return { tone: "needsAttention", word: "Unprotected", sentence };
  }
  return findVmCondition(vm, "Reconciling")?.status === "True"
    ? { tone: "pending", word: "Not protected yet", sentence }
    : { tone: "off", word: "Not running", sentence };
}

function describeWork(vm: ProtectedVmView): string {
  const work = findVmCondition(vm, "Reconciling");
  const message = work?.status === "True" ? (work.message ?? "") : "";
  return message === "" ? "" : ` ${toSentence(message)}`;
}

function describeResync(vm: ProtectedVmView): string {
  const percent = findSyncPercent(vm);
  const node = vm.status?.standby?.node;
  if (percent === undefined || node === undefined) {
    return describeWork(vm);
  }
  const left = vm.status?.resync?.secondsLeft;
  const rest = left === undefined ? "" : `, about ${formatAge(left * 1_000)} left`;
  return ` Resyncing to ${node}: ${Math.floor(percent)} %${rest}.`;
}

/** Capitalizes a condition message and adds a full stop. A leading name such as node-a is left unchanged. */
export function toSentence(message: string): string {
  const text = message.trim();
  const beginning = /^[a-z]+(?=[\s,:;.]|$)/.test(text) ? text.charAt(0).toUpperCase() : text.charAt(0);
  return `${beginning}${text.slice(1)}${/[.!?:]$/.test(text) ? "" : "."}`;
}

export type SummarizedVm = { readonly vm: ProtectedVmView; readonly summary: ProtectionSummary };

/** The worst first, and among equals by name. */
export function sortVmsBySeverity(vms: readonly SummarizedVm[]): readonly SummarizedVm[] {
  const key = ({ vm: { metadata }, summary }: SummarizedVm): string =>
    `${TONES.indexOf(summary.tone)} ${metadata.name}\n${metadata.namespace ?? ""}`;
  const keys = new Map(vms.map((machine) => [machine, key(machine)]));
  return vms.toSorted((one, other) => ((keys.get(one) ?? "") < (keys.get(other) ?? "") ? -1 : 1));
}

/** Counts the VMs that are down, unknown or unprotected. */
export function formatVmTotals(vms: readonly SummarizedVm[], total = String(vms.length)): string {
  const count = (...tones: readonly Tone[]): number => vms.filter(({ summary }) => tones.includes(summary.tone)).length;
  const [down, unknown, unsafe] = [count("down"), count("unknown"), count("needsAttention", "pending")];
  const sentences = [
    ...(down === 0 ? [] : [`${down} of ${total} ${down === 1 ? "is" : "are"} down.`]),
    ...(unknown === 0 ? [] : [`The state of ${unknown} of ${total} is unknown.`]),
    ...(unsafe === 0 ? [] : [`${unsafe} of ${total} would stop if their node failed now.`]),
  ];
  return sentences.length === 0
    ? "All VMs running under Twinrun would survive the loss of any one node."
    : sentences.join(" ");
}
