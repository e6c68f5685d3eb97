/**
 * Quorum discovery from the EndpointSlices of its Service. The last list is cached on disk for an agent that starts
 * while the API server is down. An empty list is ignored, because stale endpoints are better than none.
 */
import { listQuorumEndpoints, type EndpointSlice } from "../cluster/core/objects/quorum-endpoints.ts";
import { kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import { Reflector, type ReflectorTiming, type Watchable } from "../platform/kube/reflector.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { tryWriteStateFile, readStateFile } from "../platform/linux/state-file.ts";
import type { Endpoint } from "../lib/endpoint.ts";
import { omitUndefined } from "../lib/omit-undefined.ts";

export type QuorumEndpointsOptions = {
  readonly namespace: string;
  readonly service: string;
  /** The path of a file with the last list, which outlives the agent. */
  readonly statePath: string;
  /** Called immediately with the cached list, if any, and then on every change. */
  readonly onChanged: (endpoints: readonly Endpoint[]) => void;
  readonly log: Log;
  readonly timing?: Partial<ReflectorTiming> | undefined;
};

type SliceObject = KubeObject & EndpointSlice;

/** Changes come in several events; those within this time are gathered into one list. */
const DEBOUNCE_MS = 100;

export class QuorumEndpoints {
  readonly #options: QuorumEndpointsOptions;
  readonly #reflector: Reflector<SliceObject, EndpointSlice>;
  #endpoints: readonly Endpoint[] = [];
  #debounceTimer: NodeJS.Timeout | undefined;

  constructor(cluster: Watchable, options: QuorumEndpointsOptions) {
    const { namespace, service, log, timing } = options;
    this.#options = options;
    this.#reflector = new Reflector<SliceObject, EndpointSlice>({
      cluster,
      kind: kindOf("discovery.k8s.io/v1", "EndpointSlice"),
      scope: { namespace, labelSelector: `kubernetes.io/service-name=${service}` },
      toEntry: ({ addressType, endpoints, ports }) => ({
        ...omitUndefined({ addressType }),
        endpoints: endpoints ?? [],
        ports: ports ?? [],
      }),
      log,
      timing,
    });
    this.#reflector.onChange(() => {
      this.#debounceTimer ??= setTimeout(() => {
        this.#debounceTimer = undefined;
        this.#update(listQuorumEndpoints(this.#reflector.list()));
      }, DEBOUNCE_MS);
    });
  }

  /** The last non-empty list. */
  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  start(): void {
    const cached = parseEndpoints(readStateFile(this.#options.statePath));
    if (cached.length > 0) {
      this.#endpoints = cached;
      this.#options.onChanged(cached);
    }
    this.#reflector.start();
  }

  async stop(): Promise<void> {
    clearTimeout(this.#debounceTimer);
    await this.#reflector.stop();
  }

  #update(endpoints: readonly Endpoint[]): void {
    const { statePath, onChanged, log, service } = this.#options;
    if (endpoints.length === 0) {
      log.warn({ service }, "the quorum's Service has no endpoints; using the last known ones");
      return;
    }
    if (JSON.stringify(endpoints) === JSON.stringify(this.#endpoints)) {
      return;
    }
    this.#endpoints = endpoints;
    log.info({ endpoints }, "the quorum's replicas");
    tryWriteStateFile(statePath, endpoints, log);
    onChanged(endpoints);
  }
}

/** Accepts only the format that this agent writes, and ignores anything else. */
function parseEndpoints(value: unknown): readonly Endpoint[] {
  const isEndpoint = (item: unknown): item is Endpoint => {
    const { host, port } = (item ?? {}) as Partial<Record<keyof Endpoint, unknown>>;
    return typeof host === "string" && host !== "" && typeof port === "number" && Number.isInteger(port);
  };
  return Array.isArray(value) ? value.filter(isEndpoint) : [];
}
