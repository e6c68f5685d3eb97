/** Collector that queries probers and agents for one round. It never rejects, and validates every response. */
import { InputFailure } from "../../api/checked-input.ts";
import { type NodeStats, parseNodeFigures } from "../api/node-stats.ts";
import { parseProbeResults, type ProbeOrder } from "../api/prober-protocol.ts";
import { type ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import { keepOrdered, type ProberAnswer } from "../core/probing/guest-round.ts";
import { type ProbedGuest } from "../core/probing/probed-guest.ts";
import { findNodeAddress, type ReadyProber } from "../core/probing/round-plan.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import { messageOf } from "../../lib/failure.ts";
import { type Log } from "../../platform/telemetry/log.ts";

/** Both queries resolve with unvalidated JSON, and reject well within a round if there is no response. */
export interface MonitoringPeers {
  askProber(prober: ReadyProber, order: ProbeOrder): Promise<unknown>;
  askAgent(agent: { readonly node: string; readonly host: string }, guests: readonly string[]): Promise<unknown>;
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
  #silent = { before: new Set<string>(), now: new Set<string>() };

  constructor(options: RoundCollectorOptions) {
    this.#options = options;
  }

  beginRound(): void {
    this.#silent = { before: this.#silent.now, now: new Set() };
    this.#options.peers.closeUnused();
  }

  readonly isSilent = (prober: ReadyProber): boolean => this.#silent.before.has(`prober ${keyOf(prober)}`);

  async askProber(prober: ReadyProber, order: ProbeOrder): Promise<ProberAnswer> {
    try {
      const answer = await this.#options.peers.askProber(prober, order);
      return { atMs: this.#options.nowMs(), results: parseProbeResults(keepOrdered(answer, order), "its response") };
    } catch (error) {
      this.#noteSilence(`prober ${keyOf(prober)}`, error);
      const says = error instanceof InputFailure ? "its response is not a valid prober response" : messageOf(error);
      return { atMs: this.#options.nowMs(), error: says };
    }
  }

  /** Queries each node with a side of a probed guest once. The stats of an unresponsive node are undefined. */
  askAgents(guests: readonly ProbedGuest[]): ReadonlyMap<string, Promise<NodeStats | undefined>> {
    const sides = guests.flatMap(({ guest, primary, standby, trouble }) =>
      trouble === undefined
        ? [primary, standby].flatMap((side) => (side === undefined ? [] : [{ guest, node: side.node }]))
        : [],
    );
    const byNode = [...Map.groupBy(sides, ({ node }) => node)];
    return new Map(
      byNode.map(([node, own]) => [
        node,
        this.#askAgent(
          node,
          own.map(({ guest }) => guest),
        ),
      ]),
    );
  }

  async #askAgent(node: string, guests: readonly string[]): Promise<NodeStats | undefined> {
    const { peers, findNode } = this.#options;
    const host = findNodeAddress(findNode(node));
    if (host === undefined) {
      return undefined;
    }
    try {
      return parseNodeFigures(await peers.askAgent({ node, host }, guests), `the metrics of ${node}`);
    } catch (error) {
      this.#noteSilence(`agent ${node}`, error);
      return undefined;
    }
  }

  #noteSilence(peer: string, error: unknown): void {
    this.#silent.now.add(peer);
    if (!this.#silent.before.has(peer)) {
      this.#options.log.warn({ peer, error: messageOf(error).slice(0, 1_024) }, "no response in a monitoring round");
    }
  }
}
