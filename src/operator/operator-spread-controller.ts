/** Operator spread controller: evicts a spare operator from the leader's node, so that one survives the loss of any server. */
import type { Pod } from "../cluster/core/objects/cluster-objects.ts";
import { cachedKinds, type ObjectCaches } from "../cluster/informers/object-caches.ts";
import { elapsedSince } from "../lib/elapsed.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import type { KubeObject } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { chooseSpareToMove, identifyAvailableNodes } from "./core/operator-spread.ts";

export type OperatorSpreadOptions = {
  readonly cluster: Pick<Cluster, "list" | "createSubresource">;
  readonly caches: Pick<ObjectCaches, "nodes">;
  readonly namespace: string;
  /** The name of this operator's pod, which is the leader. */
  readonly identity: string;
  readonly log: Log;
  readonly signal: AbortSignal;
};

const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=operator";
const CHECK_MS = 5_000;
/** The scheduler may choose the same node again, as when the others are full. */
const RETRY_MS = 600_000;

export class OperatorSpread {
  readonly #options: OperatorSpreadOptions;
  #available = "";
  /** Undefined if the available nodes have changed since the last eviction. */
  #evictedAtMs: number | undefined;

  constructor(options: OperatorSpreadOptions) {
    this.#options = options;
  }

  /** Runs until the signal is aborted; never rejects. */
  async run(): Promise<void> {
    const { log, signal } = this.#options;
    while (!signal.aborted) {
      await this.step().catch((error: unknown) => {
        log.warn({ error }, "cannot spread the operators over the nodes; retrying");
      });
      await sleep(CHECK_MS, signal);
    }
  }

  async step(): Promise<void> {
    const { cluster, caches, namespace, identity, log, signal } = this.#options;
    const pods = await cluster.list<KubeObject & Pod>(cachedKinds.pod, { namespace, labelSelector }, { signal });
    const nodes = caches.nodes.list();
    const available = identifyAvailableNodes(nodes);
    if (available !== this.#available) {
      this.#available = available;
      this.#evictedAtMs = undefined;
    }
    const name = chooseSpareToMove(pods.items, nodes, identity);
    const isDue = this.#evictedAtMs === undefined || elapsedSince(this.#evictedAtMs, Date.now()) >= RETRY_MS;
    if (name === undefined || !isDue) {
      return;
    }
    log.info({ pod: name }, "evicting the spare operator, so that it runs on another node than the leader");
    const eviction = { apiVersion: "policy/v1", kind: "Eviction", metadata: { namespace, name } };
    await cluster.createSubresource({ kind: cachedKinds.pod, namespace, name }, "eviction", eviction, { signal });
    this.#evictedAtMs = Date.now();
  }
}
