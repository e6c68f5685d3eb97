/** What a person has to know about a protected VM, in one word and one sentence. */
import { hasLeft } from "../../api/recovery-return.ts";
import { writeAge } from "../../lib/age.ts";
import { writeMigration } from "./live-progress.ts";
import { findSyncPercent, findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { explainVmState, findVmState } from "./vm-state.ts";

/**
 * `needsYou`: it would not survive a loss, and waits for a person. `mending`: it would not, and becomes whole by itself. `off`: it
 * runs nowhere, on purpose. `good`: it would survive the loss of either node. `down`: it should run, and does not. `unknown`: there
 * is no current report. The worst comes first.
 */
export const TONES = ["down", "unknown", "needsYou", "mending", "off", "good"] as const;
export type Tone = (typeof TONES)[number];

export type ProtectionSummary = {
  readonly tone: Tone;
  readonly word: string;
  readonly sentence: string;
  /** What a person has to do; undefined where it is nothing. */
  readonly remedy?: string | undefined;
  /** When the guest entered this state. */
  readonly since: string | undefined;
};

export function summarizeProtection(vm: ShownVm): ProtectionSummary {
  const ready = findVmCondition(vm, "Ready");
  const stalled = findVmCondition(vm, "Stalled");
  const remedy = stalled?.status === "True" ? stalled.message : undefined;
  const common = { since: ready?.lastTransitionTime, remedy };
  if (vm.spec?.recoverFrom?.use === "Test") {
    // Ready says of a test that it has passed, and not that it would survive anything.
    return { ...common, tone: "off", word: "Recovery test", sentence: sayTest(vm) };
  }
  return { ...common, ...describeVm(vm, remedy) };
}

const describeVm = (vm: ShownVm, remedy: string | undefined): Said =>
  describeLeft(vm) ?? describeInactive(vm) ?? describeLive(vm, remedy) ?? describeGuest(vm, remedy);

/** A VM that is not known to run. */
function describeInactive(vm: ShownVm): (Said & Pick<ProtectionSummary, "since">) | undefined {
  const { name } = vm.metadata;
  const word = findVmState(vm);
  const why = toSentence(explainVmState(vm));
  const since = (findVmCondition(vm, "Running") ?? findVmCondition(vm, "Ready"))?.lastTransitionTime;
  switch (word) {
    case "Down": {
      const isRemedy = explainVmState(vm) === findVmCondition(vm, "Stalled")?.message;
      return { tone: "down", word, since, sentence: `No node runs ${name}.${isRemedy ? "" : ` ${why}`}` };
    }
    case "Unknown":
      return { tone: "unknown", word, since, sentence: `It is not known whether ${name} runs. ${why}` };
    case "Stopped":
      return { tone: "off", word, since, sentence: why };
    case "Protected":
    case "Unprotected":
    case "Test":
      return undefined;
  }
}

/** A guest that has gone back to its former site still has a primary here, which stands still. */
function describeLeft(vm: ShownVm): Said | undefined {
  const back = vm.status?.recovery?.return;
  const word = back?.phase === "Returned" ? "Returned" : "Returning";
  return back !== undefined && hasLeft(back)
    ? { tone: "off", word, sentence: toSentence(back.message), remedy: back.obstacle }
    : undefined;
}

/** Until it has moved, a guest that is protected while it runs has no primary: its ordinary instance runs it. */
function describeLive(vm: ShownVm, remedy: string | undefined): Said | undefined {
  const { phase, sourceNode, reason } = vm.status?.liveProtection ?? {};
  const runs = sayAlone(vm, sourceNode);
  if (phase === "Refused" && reason !== "SourceNotFound" && remedy !== undefined) {
    return { tone: "needsYou", word: "Unprotected", sentence: `${runs} It cannot be protected while it runs.` };
  }
  return describeMigration(vm, runs, remedy === undefined ? "mending" : "needsYou");
}

const sayAlone = ({ metadata }: ShownVm, node: string | undefined): string =>
  `${metadata.name} runs ${node === undefined ? "without a copy" : `on ${node} alone`}.`;

function describeMigration(vm: ShownVm, runs: string, tone: Tone): Said | undefined {
  const says = writeMigration(vm);
  if (says === undefined) {
    return undefined;
  }
  return vm.status?.liveProtection?.phase === "Switch"
    ? { tone, word: "Stands still", sentence: toSentence(says) }
    : { tone, word: "Not protected yet", sentence: `${runs} ${toSentence(says)}` };
}

const sayTest = (vm: ShownVm): string =>
  toSentence(findVmCondition(vm, "Ready")?.message ?? "waiting for the operator");

function describeGuest(vm: ShownVm, remedy: string | undefined): Said {
  if (findVmCondition(vm, "Ready")?.status === "True") {
    return describeWhole(vm);
  }
  const { name } = vm.metadata;
  const node = vm.status?.primary?.node;
  if (node === undefined) {
    return describeAbsent(vm, remedy !== undefined);
  }
  const alone = `${name} runs on ${node} alone.`;
  return remedy === undefined
    ? { tone: "mending", word: "Not protected yet", sentence: `${alone}${describeCopy(vm)}` }
    : { tone: "needsYou", word: "Unprotected", sentence: `${alone} If that node fails, it stops.` };
}

type Said = Pick<ProtectionSummary, "tone" | "word" | "sentence"> & { readonly remedy?: string | undefined };

function describeWhole(vm: ShownVm): Said {
  const { name } = vm.metadata;
  const quorum = findVmCondition(vm, "QuorumReachable");
  if (quorum?.status === "False") {
    const sentence = `${name} runs and has a whole copy, but nothing can take over while the quorum does not answer.`;
    return { tone: "needsYou", word: "No failover now", sentence, remedy: quorum.message };
  }
  const goesOn =
    vm.spec?.mode === "HighAvailability"
      ? "boots on the other one with every write"
      : "keeps running and nobody notices";
  return { tone: "good", word: "Protected", sentence: `If either node fails now, ${name} ${goesOn}.` };
}

function describeAbsent(vm: ShownVm, needsYou: boolean): Said {
  const says = findVmCondition(vm, "Ready")?.message ?? "";
  const sentence = says === "" ? `No node says that it runs ${vm.metadata.name}.` : toSentence(says);
  if (needsYou) {
    return { tone: "needsYou", word: "Unprotected", sentence };
  }
  return findVmCondition(vm, "Reconciling")?.status === "True"
    ? { tone: "mending", word: "Not protected yet", sentence }
    : { tone: "off", word: "Not running", sentence };
}

function describeWork(vm: ShownVm): string {
  const work = findVmCondition(vm, "Reconciling");
  const says = work?.status === "True" ? (work.message ?? "") : "";
  return says === "" ? "" : ` ${toSentence(says)}`;
}

function describeCopy(vm: ShownVm): string {
  const percent = findSyncPercent(vm);
  const node = vm.status?.standby?.node;
  if (percent === undefined || node === undefined) {
    return describeWork(vm);
  }
  const left = vm.status?.resync?.secondsLeft;
  const rest = left === undefined ? "" : `, about ${writeAge(left * 1_000)} left`;
  return ` A copy is being made on ${node}: ${Math.floor(percent)} %${rest}.`;
}

/** Messages of conditions begin small and end without a stop. A name such as node-a stays as it is. */
export function toSentence(message: string): string {
  const text = message.trim();
  const beginning = /^[a-z]+(?=[\s,:;.]|$)/.test(text) ? text.charAt(0).toUpperCase() : text.charAt(0);
  return `${beginning}${text.slice(1)}${/[.!?:]$/.test(text) ? "" : "."}`;
}

export type ShownMachine = { readonly vm: ShownVm; readonly summary: ProtectionSummary };

/** The worst first, and among equals by name. */
export function sortMachines(machines: readonly ShownMachine[]): readonly ShownMachine[] {
  const key = ({ vm: { metadata }, summary }: ShownMachine): string =>
    `${TONES.indexOf(summary.tone)} ${metadata.name}\n${metadata.namespace ?? ""}`;
  const keys = new Map(machines.map((machine) => [machine, key(machine)]));
  return machines.toSorted((one, other) => ((keys.get(one) ?? "") < (keys.get(other) ?? "") ? -1 : 1));
}

/** How many VMs are down or unknown, and how many a loss would stop. */
export function summarizeMachines(machines: readonly ShownMachine[]): string {
  const count = (...tones: readonly Tone[]): number =>
    machines.filter(({ summary }) => tones.includes(summary.tone)).length;
  const [down, unknown, unsafe] = [count("down"), count("unknown"), count("needsYou", "mending")];
  const sentences = [
    ...(down === 0 ? [] : [`${down} of ${machines.length} ${down === 1 ? "is" : "are"} down.`]),
    ...(unknown === 0 ? [] : [`The state of ${unknown} of ${machines.length} is unknown.`]),
    ...(unsafe === 0 ? [] : [`${unsafe} of ${machines.length} would stop if their node failed now.`]),
  ];
  return sentences.length === 0 ? "All that run survive the loss of any one node." : sentences.join(" ");
}
