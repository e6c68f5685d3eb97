/** Quorum summary: guests grouped by their active quorum, with its reachability. */
import type { KubeCondition } from "../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatHostPort } from "../../lib/host-port.ts";
import { findWitnessRemedy } from "../../replication/core/pair-survival.ts";
import type { ConditionSummary } from "./condition-summary.ts";
import { toSentence } from "./protection-summary.ts";

export type QuorumUse = {
  /** Addresses of the active quorum; empty for the installation's default quorum. */
  readonly addresses: string;
  /** True if it is active because the preferred quorum was unreachable. */
  readonly isAlternate: boolean;
  readonly guestsCount: number;
  /** The guests that do not reach it, and cannot fail over. */
  readonly disconnected: readonly ProtectedVmView[];
  /** For a pair store, the failures that it survives now. */
  readonly redundancy: KubeCondition | undefined;
};

function findActive({ status }: ProtectedVmView): Pick<QuorumUse, "addresses" | "isAlternate"> {
  const { quorum } = status ?? {};
  const replicas = quorum?.[quorum.inForce] ?? [];
  return {
    addresses: replicas.map(formatHostPort).join(", "),
    isAlternate: quorum?.inForce === "alternate",
  };
}

/** Unreachable quorums come first. A guest counts only while its engines report reachability. */
export function listQuorumUses(vms: readonly ProtectedVmView[]): readonly QuorumUse[] {
  const reach = (vm: ProtectedVmView): string => findVmCondition(vm, "QuorumReachable")?.status ?? "Unknown";
  const reporting = vms.filter((vm) => reach(vm) !== "Unknown");
  return [...Map.groupBy(reporting, (vm) => findActive(vm).addresses)]
    .map(([addresses, guests]) => ({
      addresses,
      isAlternate: guests.some((vm) => findActive(vm).isAlternate),
      guestsCount: guests.length,
      disconnected: guests.filter((vm) => reach(vm) === "False"),
      redundancy: guests.map((vm) => findVmCondition(vm, "StoreRedundant")).find((found) => found !== undefined),
    }))
    .toSorted(
      (one, other) => other.disconnected.length - one.disconnected.length || (one.addresses < other.addresses ? -1 : 1),
    );
}

const REDUNDANCY_WORDS: Readonly<Record<string, string>> = {
  Redundant: "Redundant",
  AtRisk: "At risk",
  NotRedundant: "Not redundant",
};

/** The state of the pair store and its witness; undefined if no VM uses one. */
export function summarizePairStore(vms: readonly ProtectedVmView[]): ConditionSummary | undefined {
  const reported = vms.flatMap((vm) => findVmCondition(vm, "StoreRedundant") ?? []);
  const worst = reported.find(({ reason }) => reason !== "Redundant") ?? reported[0];
  if (worst === undefined) {
    return undefined;
  }
  const { reason = "", message = "" } = worst;
  const word =
    findWitnessRemedy(message) === undefined ? (REDUNDANCY_WORDS[reason] ?? "Unknown") : "Witness unavailable";
  return { tone: reason === "Redundant" ? "good" : "needsAttention", word, sentence: toSentence(message) };
}
