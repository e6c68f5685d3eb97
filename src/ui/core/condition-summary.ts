/** Status summary of a SplitSitePair or DRPolicy: its worst condition, as a label and a sentence. */
import type { DrPolicyConditionType, SplitSitePairConditionType } from "../../api/conditions.ts";
import { type Tone, TONES, toSentence } from "./protection-summary.ts";
import type {
  KubeCondition,
  ObjectHead,
  DrPolicyView,
  SplitSitePairView,
} from "../../cluster/core/objects/object-views.ts";

export type ConditionSummary = { readonly tone: Tone; readonly word: string; readonly sentence: string };

type Rule<Type> = readonly [type: Type, bad: "True" | "False", tone: Tone, word: string];

/** The worst first. */
const SITE_RULES: readonly Rule<SplitSitePairConditionType>[] = [
  ["Stalled", "True", "needsAttention", "The sites overlap"],
  ["Ready", "False", "needsAttention", "A site has no node"],
  ["QuorumReachable", "False", "needsAttention", "Failover blocked"],
  ["RoundTripWithinBound", "False", "needsAttention", "Too far apart"],
  ["LinksHealthy", "False", "needsAttention", "A link is down"],
];

const POLICY_RULES: readonly Rule<DrPolicyConditionType>[] = [
  ["Stalled", "True", "needsAttention", "Cannot be used"],
  ["TargetReachable", "False", "needsAttention", "The vault is unreachable"],
  ["StorageSufficient", "False", "needsAttention", "The vault is low on space"],
  ["RecoveryTested", "False", "needsAttention", "A test has not passed"],
  ["CertificateExpiring", "True", "needsAttention", "The certificate expires soon"],
  ["RecoveryPointsFresh", "False", "pending", "Points are late"],
];

function findWorst(
  conditions: readonly KubeCondition[] | undefined,
  rules: readonly Rule<string>[],
): ConditionSummary | undefined {
  if (conditions === undefined) {
    return { tone: "pending", word: "Pending", sentence: "The operator has not seen it yet." };
  }
  const ready = conditions.find(({ type }) => type === "Ready");
  if (ready?.status === "Unknown") {
    return {
      tone: "unknown",
      word: "Unknown",
      sentence: `${toSentence(ready.message ?? "")} The metrics below may be out of date.`,
    };
  }
  return rules.flatMap(([type, bad, tone, word]) =>
    conditions
      .filter((each) => each.type === type && each.status === bad)
      .map(({ message = "" }) => ({ tone, word, sentence: toSentence(message) })),
  )[0];
}

export function summarizeSites({ status }: SplitSitePairView): ConditionSummary {
  const sentence =
    (status?.guestsCount ?? 0) === 0
      ? "Each site has a node for a VM. No VM is placed on them yet."
      : "If either site is lost now, the protected VMs continue at the other one.";
  return findWorst(status?.conditions, SITE_RULES) ?? { tone: "good", word: "Ready", sentence };
}

export function summarizePolicy({ status }: DrPolicyView): ConditionSummary {
  const healthy: ConditionSummary =
    (status?.guests?.count ?? 0) === 0
      ? { tone: "off", word: "Not used", sentence: "No VM uses this policy." }
      : { tone: "good", word: "Up to date", sentence: "Every VM meets its RPO." };
  return findWorst(status?.conditions, POLICY_RULES) ?? healthy;
}

export type Summarized<T> = { readonly object: T; readonly summary: ConditionSummary };

/** The worst first, and among equals by name. */
export function sortWorstFirst<T extends ObjectHead>(
  objects: readonly T[],
  summarize: (object: T) => ConditionSummary,
): readonly Summarized<T>[] {
  const key = ({ object, summary }: Summarized<T>): string => `${TONES.indexOf(summary.tone)} ${object.metadata.name}`;
  return objects
    .map((object) => ({ object, summary: summarize(object) }))
    .toSorted((one, other) => (key(one) < key(other) ? -1 : 1));
}
