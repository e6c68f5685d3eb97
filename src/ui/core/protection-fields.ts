/** Fields shared by all forms that create a ProtectedVM: mode, placement, limits and DR policy. */
import type { Json } from "../../lib/json-merge.ts";
import { type FieldErrors, validateCount, validateName, unlessEmpty } from "./form-fields.ts";
import { parseLabelPairs } from "./new-protection.ts";
import { ANY_NODES } from "./new-recovery.ts";

/** An empty text means the default. */
export type ProtectionFields = {
  readonly mode: string;
  /** `nodes`, `labels`, `sites` or `any`. */
  readonly place: string;
  readonly first: string;
  readonly second: string;
  readonly labels: string;
  readonly sites: string;
  readonly policy: string;
  readonly maxAddedLatencyMs: string;
  readonly detectionTimeoutMs: string;
};

export const defaultProtectionFields = (
  [first = "", second = ""]: readonly string[],
  sites = "",
): ProtectionFields => ({
  mode: "FaultTolerant",
  place: "nodes",
  first,
  second,
  labels: "",
  sites,
  policy: "",
  maxAddedLatencyMs: "",
  detectionTimeoutMs: "",
});

export function validateProtectionFields(fields: ProtectionFields): FieldErrors {
  return {
    ...validatePlacement(fields),
    policy: unlessEmpty(fields.policy, validateName),
    maxAddedLatencyMs: unlessEmpty(fields.maxAddedLatencyMs, (text) => validateCount(text, 1, 60_000)),
    detectionTimeoutMs: unlessEmpty(fields.detectionTimeoutMs, (text) => validateCount(text, 50, 60_000)),
  };
}

function validatePlacement({ place, first, second, labels, sites }: ProtectionFields): FieldErrors {
  switch (place) {
    case "nodes": {
      const same = first === second ? "must differ from the primary node" : undefined;
      return { first: validateName(first), second: validateName(second) ?? same };
    }
    case "labels":
      return { labels: "wrong" in parseLabelPairs(labels) ? "must be KEY=VALUE,..., such as rack=1" : undefined };
    case "sites":
      return { sites: validateName(sites) };
    default:
      return {};
  }
}

export function encodePlacement({ place, first, second, labels, sites }: ProtectionFields): Json {
  switch (place) {
    case "nodes":
      return { nodes: [first, second] };
    case "labels": {
      const parsed = parseLabelPairs(labels);
      return { nodeSelector: "labels" in parsed ? parsed.labels : {} };
    }
    case "sites":
      return { splitSitePairRef: { name: sites } };
    default:
      return ANY_NODES;
  }
}

/** The fields of the spec besides the mode and the placement; those with their default are left out. */
export const encodeOptions = ({ policy, maxAddedLatencyMs, detectionTimeoutMs }: ProtectionFields): Json => ({
  ...(maxAddedLatencyMs === "" ? {} : { checkpoint: { maxAddedLatencyMs: Number(maxAddedLatencyMs) } }),
  ...(detectionTimeoutMs === "" ? {} : { failover: { detectionTimeoutMs: Number(detectionTimeoutMs) } }),
  ...(policy === "" ? {} : { disasterRecovery: { policyRef: { name: policy } } }),
});
