/** Serves the list of the vault's VMs; see src/api/vault-vms.ts. */
import type { ServerResponse } from "node:http";
import { STREAM_API_VERSION } from "../../api/guest-streams.ts";
import { VAULT_VMS_RESOURCE, type VaultVm } from "../../api/vault-vms.ts";
import { messageOf } from "../../lib/failure.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { Recoveries } from "../../recovery/operator/recoveries.ts";
import type { ApiUser } from "./front-proxy.ts";
import { refuseRequest } from "./refusal.ts";
import { reviewApiAccess } from "./stream-authorization.ts";

export type VaultVmSource = Pick<Recoveries, "hasVault" | "listVaultVms">;

const PATH = new RegExp(`^/apis/${STREAM_API_VERSION}/(?:namespaces/([-a-z0-9]{1,63})/)?${VAULT_VMS_RESOURCE}$`);

export class VaultVmsApi {
  readonly #cluster: Pick<Cluster, "create">;
  readonly #source: VaultVmSource;
  /** Concurrent requests for a namespace share one connection, so that a tenant cannot exhaust those of the vault. */
  readonly #pending = new Map<string | undefined, Promise<readonly VaultVm[]>>();

  constructor(cluster: Pick<Cluster, "create">, source: VaultVmSource) {
    this.#cluster = cluster;
    this.#source = source;
  }

  /** Returns false for a path of another resource. */
  serve(path: string, user: ApiUser | undefined, response: ServerResponse): boolean {
    const match = PATH.exec(path);
    if (match !== null) {
      this.#respond(match[1], user, response).catch((error: unknown) => {
        refuseRequest(response, {
          reason: "ServiceUnavailable",
          message: `cannot list the vault's VMs: ${messageOf(error)}`,
        });
      });
    }
    return match !== null;
  }

  async #respond(namespace: string | undefined, user: ApiUser | undefined, response: ServerResponse): Promise<void> {
    const attributes = { resource: VAULT_VMS_RESOURCE, verb: "list", namespace };
    if (user === undefined || !(await reviewApiAccess(this.#cluster, user, attributes))) {
      refuseRequest(response, {
        reason: "Forbidden",
        message: `you may not list ${VAULT_VMS_RESOURCE} in ${namespace ?? "all namespaces"}`,
      });
    } else if (this.#source.hasVault) {
      const items =
        this.#pending.get(namespace) ??
        this.#source.listVaultVms(namespace).finally(() => this.#pending.delete(namespace));
      this.#pending.set(namespace, items);
      const body = JSON.stringify({ apiVersion: STREAM_API_VERSION, kind: "VaultVMList", items: await items });
      response.writeHead(200, { "content-type": "application/json" }).end(body);
    } else {
      refuseRequest(response, { reason: "NotFound", message: "this cluster has no vault" });
    }
  }
}
