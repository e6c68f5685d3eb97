/**
 * Certificates for source sites that send recovery points to the local vault. A site renews its copy
 * through the vault. They are long-lived, because a site cannot do so while it is off or cut off.
 */
import { SITE_LABEL } from "../../api/site-credentials.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { isPeerName } from "../../platform/net/peer-identity.ts";
import type { LeafSecret } from "./ca-controller.ts";

export const SITE_CERTIFICATE_MS = 365 * 86_400_000;

/** Lists a certificate for each Secret with the label. A Secret whose label names no site is left alone. */
export async function listSiteLeaves(
  cluster: Pick<Cluster, "list">,
  namespace: string,
): Promise<readonly LeafSecret[]> {
  const { items } = await cluster.list<KubeObject>(kindOf("v1", "Secret"), { namespace, labelSelector: SITE_LABEL });
  return items.flatMap(({ metadata: { name: secret, labels } }) => {
    const name = labels?.[SITE_LABEL] ?? "";
    return isPeerName(name)
      ? [{ secret, identity: { service: "site", name }, lifetimeMs: SITE_CERTIFICATE_MS } as const]
      : [];
  });
}
