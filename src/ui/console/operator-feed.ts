/** Sends a page the operator's health whenever it changes. The Lease is polled: it changes every second, and expires silently. */
import { API_VERSION, OPERATOR_LEASE } from "../../api/custom-resource.ts";
import type { OperatorHealth } from "../../cluster/core/objects/operator-outage.ts";
import { OPERATOR_CHECK_MS, readOperatorHealth } from "../../cluster/informers/operator-health.ts";
import { isSameJson } from "../../lib/json-merge.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import type { FeedMessage } from "../api/console-protocol.ts";

type OperatorFeed = {
  readonly cluster: Cluster;
  readonly namespace: string;
  readonly id: number;
  readonly signal: AbortSignal;
  readonly send: (message: FeedMessage) => void;
};

export async function feedOperatorHealth({ cluster, namespace, id, signal, send }: OperatorFeed): Promise<void> {
  let sent: OperatorHealth | undefined;
  try {
    while (!signal.aborted) {
      const health = await readOperatorHealth({ cluster, call: { signal } }, namespace);
      if (!isSameJson(health, sent)) {
        const object = { apiVersion: API_VERSION, kind: "OperatorHealth", metadata: { name: OPERATOR_LEASE }, health };
        send({ tag: "listed", id, objects: [object], isLast: true });
        sent = health;
      }
      await sleep(OPERATOR_CHECK_MS, signal);
    }
  } catch (error) {
    if (!hasKubeCode(error, "Aborted")) {
      throw error;
    }
  }
}
