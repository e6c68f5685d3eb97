/** Client for the list of the vault's VMs; see src/api/vault-vms.ts. */
import { STREAM_API_VERSION } from "../../api/guest-streams.ts";
import { VAULT_VMS_RESOURCE, type VaultVm } from "../../api/vault-vms.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import type { ClusterReader } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";

export async function listVaultVms(
  { cluster, call }: ClusterReader,
  namespace: string | undefined,
): Promise<readonly VaultVm[]> {
  const scope = namespace === undefined ? "" : `namespaces/${encodeURIComponent(namespace)}/`;
  const path = `/apis/${STREAM_API_VERSION}/${scope}${VAULT_VMS_RESOURCE}`;
  try {
    return (await cluster.readPath<{ readonly items: readonly VaultVm[] }>(path, undefined, call)).items;
  } catch (error) {
    const message =
      "this cluster lists no vault: use the cluster at the recovery site, which needs the chart values screens.enabled and " +
      "either vault.enabled or vault.endpoint";
    throw hasKubeCode(error, "NotFound") ? new CliFailure("Failed", message) : error;
  }
}
