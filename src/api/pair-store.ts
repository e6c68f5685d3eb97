/**
 * The ConfigMap of a cluster's pair store. The operator writes it, the store's pods mount `servers.json`, and doctor reads the rest.
 */
import { z } from "zod";

export const PAIR_STORE_CONFIG_MAP = "twinrun-pair-store";

export type PairStoreData = {
  /** {@link PairServers}. Absent until the operator has found two servers. */
  readonly "servers.json"?: string;
  /** The reason and message of the condition StoreRedundant. */
  readonly reason?: string;
  readonly message?: string;
};

/** An operator that has died cannot retract its report. */
export const readPairStoreReport = (
  { data = {} }: { readonly data?: PairStoreData },
  isOperatorAlive: boolean,
): PairStoreData =>
  isOperatorAlive ? data : { reason: "NotReported", message: "no operator is known to monitor the pair store" };

/** The addresses of each node, in the same order of links on both. The last one is its InternalIP. */
export type PairServers = z.output<typeof pairServers>;
const pairServers = z.record(z.string(), z.array(z.string()));

/** Undefined for anything else, which the operator then overwrites. */
export function parsePairServers(text: string | undefined): PairServers | undefined {
  try {
    return pairServers.parse(JSON.parse(text ?? ""));
  } catch {
    return undefined;
  }
}
