/** Collects the report on the quorum that the leader writes into its Lease; see cluster/core/objects/quorum-report.ts. */
import type { QuorumMember, QuorumReport } from "../api/quorum-report-schema.ts";
import type { StoreRedundancy } from "../cluster/core/guest/plan-types.ts";
import type { PodView } from "../cluster/core/objects/pod-views.ts";
import {
  listQuorumMembers,
  QUORUM_COMPONENTS,
  QUORUM_REPORT_ANNOTATION,
} from "../cluster/core/objects/quorum-report.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { kindOf } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";

type ReporterOptions = {
  readonly cluster: Pick<Cluster, "list">;
  readonly namespace: string;
  readonly log: Log;
  readonly signal: AbortSignal;
};

const labelSelector = `app.kubernetes.io/name=twinrun,app.kubernetes.io/component in (${QUORUM_COMPONENTS.join()})`;
const CHECK_EVERY_MS = 2_000;
/** A slower response withdraws the report, so that it never shows a member that has long failed. */
const TIMEOUT_MS = 5_000;

export class QuorumReporter {
  #members: QuorumMember[] | undefined;

  /** The annotation is empty while the members are unknown. */
  encodeAnnotations(holder: string, store: StoreRedundancy | undefined): Readonly<Record<string, string>> {
    const pairStore = store && { reason: store.reason, message: store.message };
    const report: QuorumReport | undefined = this.#members && { holder, members: this.#members, pairStore };
    return { [QUORUM_REPORT_ANNOTATION]: report === undefined ? "" : JSON.stringify(report) };
  }

  /** Runs until the signal is aborted; never rejects. */
  async run({ cluster, namespace, log, signal }: ReporterOptions): Promise<void> {
    while (!signal.aborted) {
      try {
        const call = { signal, timeoutMs: TIMEOUT_MS };
        const { items } = await cluster.list<PodView>(kindOf("v1", "Pod"), { namespace, labelSelector }, call);
        this.#members = listQuorumMembers(items);
      } catch (error) {
        this.#members = undefined;
        log.debug({ error }, "failed to list the pods of the quorum; retrying");
      }
      await sleep(CHECK_EVERY_MS, signal);
    }
    this.#members = undefined;
  }
}
