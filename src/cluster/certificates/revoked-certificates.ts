/** Reads the ConfigMap in which an administrator revokes certificates: `ROLE.NAME`, such as `node.a`, with a time or `all`. */
import { REVOKED_CONFIG_MAP } from "../../api/revoked-config-map.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { parseRevocation, type Revocation } from "../../platform/net/revocation.ts";
import type { Log } from "../../platform/telemetry/log.ts";

type RevocationMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };

export async function listRevocations(
  cluster: Pick<Cluster, "read">,
  namespace: string,
  log: Log,
): Promise<readonly Revocation[]> {
  const map = await cluster.read<RevocationMap>({
    kind: kindOf("v1", "ConfigMap"),
    namespace,
    name: REVOKED_CONFIG_MAP,
  });
  return Object.entries(map?.data ?? {}).flatMap(([key, until]) => {
    const [service = "", ...name] = key.split(".");
    const revocation = parseRevocation(service, name.join("."), until);
    if (revocation === undefined) {
      log.error(
        { entry: key },
        `key ${key} of ConfigMap ${REVOKED_CONFIG_MAP} revokes nothing: write ROLE.NAME, such as node.NAME or site.NAME`,
      );
    }
    return revocation ?? [];
  });
}
