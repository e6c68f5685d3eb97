/** Collector that queries probers and agents for one round. It never rejects, and validates every response. */
import { InputFailure } from "../../api/checked-input.ts";
import { type NodeStats, parseNodeStats } from "../api/node-stats.ts";
import { parseProbeResults, type ProbeAssignment } from "../api/prober-protocol.ts";
import type { ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import { filterAssigned, type ProberResponse } from "../core/probing/guest-round.ts";
import type { ProbedGuest } from "../core/probing/probed-guest.ts";
import { findNodeAddress, type ReadyProber } from "../core/probing/round-plan.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import { messageOf } from "../../lib/failure.ts";
import type { Log } from "../../platform/telemetry/log.ts";

/** Both queries resolve with unvalidated JSON, and reject well within a round if there is no response. */
export interface MonitoringPeers {
  queryProber(prober: ReadyProber, assignment: ProbeAssignment): Promise<unknown>;
  queryAgent(agent: { readonly node: string; readonly host: string }, guests: readonly string[]): Promise<unknown>;
  /** Closes the connections that were not used since the last call. */
  closeUnused(): void;
  close(): void;
}

export type RoundCollectorOptions = {
  readonly peers: MonitoringPeers;
  readonly findNode: (name: string) => ClusterNode | undefined;
  readonly nowMs: () => number;
  readonly log: Log;
};

export class RoundCollector {
  readonly #options: RoundCollectorOptions;
  /** Peers that did not respond in the previous round and in this one. Only the first failure in a row is logged. */
  #unresponsive = { before: new Set<string>(), now: new Set<string>() };

  constructor(options: RoundCollectorOptions) {
    this.#options = options;
  }

  startRound(): void {
    this.#unresponsive = { before: this.#unresponsive.now, now: new Set() };
    this.#options.peers.closeUnused();
  }

  readonly isUnresponsive = (prober: ReadyProber): boolean => this.#unresponsive.before.has(`prober ${keyOf(prober)}`);

  async queryProber(prober: ReadyProber, assignment: ProbeAssignment): Promise<ProberResponse> {
    try {
      const response = await this.#options.peers.queryProber(prober, assignment);
      return {
        atMs: this.#options.nowMs(),
        results: parseProbeResults(filterAssigned(response, assignment), "its response"),
      };
    } catch (error) {
      this.#recordFailure(`prober ${keyOf(prober)}`, error);
      const message = error instanceof InputFailure ? "its response is not a valid prober response" : messageOf(error);
      return { atMs: this.#options.nowMs(), error: message };
    }
  }

  /** Queries each node with a side of a probed guest once. The stats of an unresponsive node are undefined. */
  queryAgents(guests: readonly ProbedGuest[]): ReadonlyMap<string, Promise<NodeStats | undefined>> {
    const sides = guests.flatMap(({ guest, primary, standby, problem }) =>
      problem === undefined
        ? [primary, standby].flatMap((side) => (side === undefined ? [] : [{ guest, node: side.node }]))
        : [],
    );
    const byNode = [...Map.groupBy(sides, ({ node }) => node)];
    return new Map(
      byNode.map(([node, own]) => [
        node,
        this.#queryAgent(
          node,
          own.map(({ guest }) => guest),
        ),
      ]),
    );
  }

  async #queryAgent(node: string, guests: readonly string[]): Promise<NodeStats | undefined> {
    const { peers, findNode } = this.#options;
    const host = findNodeAddress(findNode(node));
    if (host === undefined) {
      return undefined;
    }
    try {
      return parseNodeStats(await peers.queryAgent({ node, host }, guests), `the metrics of ${node}`);
    } catch (error) {
      this.#recordFailure(`agent ${node}`, error);
      return undefined;
    }
  }

  #recordFailure(peer: string, error: unknown): void {
    this.#unresponsive.now.add(peer);
    if (!this.#unresponsive.before.has(peer)) {
      this.#options.log.warn({ peer, error: messageOf(error).slice(0, 1_024) }, "no response in a monitoring round");
    }
  }
}
