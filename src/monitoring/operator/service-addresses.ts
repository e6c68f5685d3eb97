/** The addresses of the Services that guests depend on. They are polled by name, so the operator lists no Services. */
import { findServiceAddress, listServices, type ServiceAddress } from "../core/probing/service-address.ts";
import type { ProbedGuest } from "../core/probing/probed-guest.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { keyOf, kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type ServiceAddressesOptions = {
  readonly cluster: Pick<Cluster, "read">;
  readonly nowMs: () => number;
  readonly log: Log;
};

const POLL_INTERVAL_MS = 30_000;
const serviceKind = kindOf("v1", "Service");

export class ServiceAddresses {
  readonly #options: ServiceAddressesOptions;
  readonly #cache = new Map<string, { readonly atMs: number; readonly found: ServiceAddress }>();

  constructor(options: ServiceAddressesOptions) {
    this.#options = options;
  }

  find(namespace: string, name: string): ServiceAddress {
    return this.#cache.get(keyOf({ namespace, name }))?.found ?? { problem: `Service ${name} has not been read yet` };
  }

  /** Reads those that are due. Never rejects: while the API server is unavailable, the cached addresses are used. */
  async refresh(guests: readonly ProbedGuest[], signal: AbortSignal): Promise<void> {
    const { cluster, nowMs, log } = this.#options;
    const names = guests.flatMap((guest) => listServices(guest).map((name) => ({ namespace: guest.namespace, name })));
    const desired = new Map(names.map((each) => [keyOf(each), each]));
    [...this.#cache.keys()].filter((key) => !desired.has(key)).forEach((key) => this.#cache.delete(key));
    for (const [key, { namespace, name }] of desired) {
      if (signal.aborted || elapsedSince(this.#cache.get(key)?.atMs ?? -Infinity, nowMs()) < POLL_INTERVAL_MS) {
        continue;
      }
      const found = await cluster
        .read<KubeObject & { readonly spec: Json }>({ kind: serviceKind, namespace, name }, { signal })
        .then(
          (service) => findServiceAddress(name, service?.spec),
          (error: unknown) => {
            log.warn({ namespace, name, error }, "cannot read a Service that a VM depends on");
            return this.find(namespace, name);
          },
        );
      this.#cache.set(key, { atMs: nowMs(), found });
    }
  }
}
