/** Lists the servers outside the cluster with which the operator renews certificates. */
import { SNAPSHOT_TLS_SECRET } from "../api/snapshot-vault.ts";
import type { RenewalServer } from "../cluster/certificates/external-renewal.ts";
import type { ObjectCaches } from "../cluster/informers/object-caches.ts";
import { parseHostPort } from "../lib/host-port.ts";
import type { Recoveries } from "../recovery/operator/recoveries.ts";
import type { OperatorFlags } from "./operator-flags.ts";

export const listConfiguredServers = ({ quorum, witness, watchdogs }: OperatorFlags): readonly RenewalServer[] => [
  ...quorum.map((server) => ({ server, issues: "quorum" }) as const),
  ...watchdogs.map((server) => ({ server, issues: "watchdog" }) as const),
  ...(witness === undefined ? [] : [{ server: witness, issues: "witness" } as const]),
];

export async function listRenewalServers(
  configured: readonly RenewalServer[],
  { splitSitePairs, drPolicies }: Pick<ObjectCaches, "splitSitePairs" | "drPolicies">,
  recoveries: Pick<Recoveries, "listRenewalServers">,
): Promise<readonly RenewalServer[]> {
  const quorums = splitSitePairs
    .list()
    .flatMap(({ spec: { quorum } }) => [...(quorum?.preferred ?? []), ...(quorum?.alternate ?? [])])
    .flatMap((endpoint) => parseHostPort(endpoint) ?? [])
    .map((server) => ({ server, issues: "quorum" }) as const);
  const vaults = drPolicies.list().flatMap(({ spec: { target } }) => {
    const server = parseHostPort(target.endpoint);
    const secret = target.credentialsSecretRef.name;
    // The operator issues that one itself.
    return server === undefined || secret === SNAPSHOT_TLS_SECRET ? [] : [{ server, secret }];
  });
  return [...configured, ...quorums, ...vaults, ...(await recoveries.listRenewalServers())];
}
