/**
 * Service health of a protected VM, as a label and a sentence. Independent of protection: a slow guest may be
 * protected, and an unprotected one fast.
 */
import type { ProbeStatus, Slowdown } from "../../api/monitoring-status.ts";
import { formatAgeOf } from "../../lib/age.ts";
import { evaluateSlo } from "../../monitoring/core/slowdown/objective.ts";
import type { ConditionSummary } from "./condition-summary.ts";
import { toSentence } from "./protection-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { readOutageMessage } from "../../cluster/core/objects/operator-outage.ts";

/**
 * Worst first. `Slower`: slower than usual, but within its SLOs. `Stale`: the metrics are out of date. `Missing` and
 * `NoProbes` apply to dependencies.
 */
const SERVICE_LABELS = {
  Failing: { tone: "needsAttention", word: "Failing" },
  Slow: { tone: "needsAttention", word: "Slow" },
  Slower: { tone: "pending", word: "Slower than usual" },
  Missing: { tone: "needsAttention", word: "Missing" },
  Stale: { tone: "off", word: "Stale" },
  Unknown: { tone: "off", word: "Not measured" },
  NoProbes: { tone: "off", word: "No probes" },
  Met: { tone: "good", word: "In time" },
} as const;

export type ServiceState = keyof typeof SERVICE_LABELS;
export type ServiceSummary = ConditionSummary & { readonly state: ServiceState };

export const describeService = (state: ServiceState, sentence = ""): ServiceSummary => ({
  ...SERVICE_LABELS[state],
  state,
  sentence,
});

/** 0 for the worst state. */
export const rankService = ({ state }: ServiceSummary): number => Object.keys(SERVICE_LABELS).indexOf(state);

export const isProbed = ({ spec }: ProtectedVmView): boolean => (spec?.monitoring?.probes?.length ?? 0) > 0;

export function findOngoingSlowdown({ status }: ProtectedVmView): Slowdown | undefined {
  const slowdown = status?.monitoring?.slowdown;
  return slowdown?.until === undefined ? slowdown : undefined;
}

/** While metrics are steady the status is written only every few minutes, so a lower age proves nothing. */
const STALE_AFTER_MS = 15 * 60_000;

export const hasStaleProbes = (vm: ProtectedVmView, nowMs: number): boolean =>
  vm.status?.monitoring !== undefined &&
  (readOutageMessage(vm) !== undefined || nowMs - Date.parse(vm.status.monitoring.at) > STALE_AFTER_MS);

export function summarizeService(vm: ProtectedVmView, nowMs: number): ServiceSummary {
  if (!isProbed(vm)) {
    return describeService("NoProbes", `${vm.metadata.name} has no probes.`);
  }
  const found = describeFindings(vm);
  if (!hasStaleProbes(vm, nowMs)) {
    return found;
  }
  const age = formatAgeOf(vm.status?.monitoring?.at, nowMs);
  const lastKnown = `The metrics of ${vm.metadata.name} are ${age} old; last known state: ${found.word.toLowerCase()}.`;
  return describeService("Stale", `${lastKnown} Check that the operator is running: kubectl twinrun doctor.`);
}

/** A slowdown ends only when the probe has been quick for a while, and meanwhile its latency must not be called slower than usual. */
function isBackToUsual({ status }: ProtectedVmView, { probe, healthyMs = 0 }: Slowdown): boolean {
  const { latencyMs = Infinity } = status?.monitoring?.probes.find(({ name }) => name === probe) ?? {};
  return latencyMs <= healthyMs;
}

function describeFindings(vm: ProtectedVmView): ServiceSummary {
  const { reason, message } = evaluateSlo(vm.status?.monitoring);
  const ongoing = findOngoingSlowdown(vm);
  if (ongoing !== undefined && (reason === "Met" || reason === "Slow")) {
    // The sentence begins with the name of the guest, which keeps its spelling.
    const summary = describeService(reason === "Met" ? "Slower" : "Slow", ongoing.says);
    return reason === "Met" && isBackToUsual(vm, ongoing) ? { ...summary, word: "Recovering" } : summary;
  }
  return describeService(reason === "NotMeasured" ? "Unknown" : reason, toSentence(message));
}

export type ServiceView = { readonly vm: ProtectedVmView; readonly summary: ServiceSummary };

/** The guests with probes, the worst first, and among equals by namespace and name. */
export function rankServices(vms: readonly ProtectedVmView[], nowMs: number): readonly ServiceView[] {
  const key = ({ vm: { metadata }, summary }: ServiceView): string =>
    `${rankService(summary)} ${metadata.namespace ?? ""}\n${metadata.name}`;
  return vms
    .filter(isProbed)
    .map((vm) => ({ vm, summary: summarizeService(vm, nowMs) }))
    .sort((one, other) => (key(one) < key(other) ? -1 : 1));
}

/** The most relevant probe: the one of its slowdown, else the worst, and among equals the slowest. */
export function findWorstProbe(vm: ProtectedVmView): ProbeStatus | undefined {
  const slowed = findOngoingSlowdown(vm)?.probe;
  const rank = ({ name, state }: ProbeStatus): number =>
    2 * rankService(describeService(state)) - (name === slowed ? 1 : 0);
  return vm.status?.monitoring?.probes.toSorted(
    (one, other) => rank(one) - rank(other) || (other.latencyMs ?? 0) - (one.latencyMs ?? 0),
  )[0];
}

/** Counts the services by state. */
export function summarizeServices(services: readonly ServiceView[]): string {
  const count = (...states: readonly ServiceState[]): number =>
    services.filter(({ summary }) => states.includes(summary.state)).length;
  const counts = [
    [count("Failing"), "failing"],
    [count("Slow", "Slower"), "slow"],
    [count("Stale", "Unknown"), "not measured"],
    [count("Met"), "in time"],
  ] as const;
  const parts = counts.filter(([some]) => some > 0).map(([some, message]) => `${some} ${message}`);
  return parts.length === 0 ? "No VM has probes." : `${parts.join(", ")}.`;
}

/** Example for a ProtectedVM without probes. */
export const FIRST_PROBE = {
  message:
    "Add a probe to the ProtectedVM, with the port and the protocol of its service (tcp, tls, http, https, postgres, mysql or redis):",
  lines: [
    "spec:",
    "  monitoring:",
    "    probes:",
    "      - name: web",
    "        port: 80",
    "        http: { path: / }",
    "        objective: { latencyMs: 150 }",
  ],
} as const;
