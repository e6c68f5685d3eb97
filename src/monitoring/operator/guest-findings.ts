/** The leader's findings for each guest with probes, and the part of them that is published in the status. */
import { parseInput } from "../../api/checked-input.ts";
import { monitoringStatus, type MonitoringStatus } from "../../api/monitoring-status.ts";
import type { PlannedEvent } from "../../cluster/core/guest/plan-types.ts";
import { type GuestMonitor, resumeMonitor, stepMonitor } from "../core/slowdown/guest-monitor.ts";
import { listUsageDays, recordUsage, resumeUsage, type UsageRecord } from "../core/slowdown/usage.ts";
import {
  encodeGuestRound,
  type GuestResponses,
  listRoundChanges,
  type RoundSettings,
} from "../core/probing/guest-round.ts";
import { encodeMonitorEvent, shouldPublishFindings } from "../core/probing/status-changes.ts";
import type { ProbedVm } from "../core/probing/probed-guest.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import type { ProbeMetrics } from "./probe-metrics.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

type Finding = {
  readonly metadata: ProbedVm["metadata"];
  readonly monitor: GuestMonitor;
  readonly usage: UsageRecord;
  readonly setting: RoundSettings | undefined;
  readonly newest: MonitoringStatus | undefined;
  readonly published: MonitoringStatus | undefined;
};

export type RoundOutcome = { readonly shouldPublish: boolean; readonly events: readonly PlannedEvent[] };

export class GuestFindings {
  readonly #metrics: Pick<ProbeMetrics, "record" | "forget">;
  /** By NAMESPACE/NAME. */
  readonly #findings = new Map<string, Finding>();

  constructor(metrics: Pick<ProbeMetrics, "record" | "forget">) {
    this.#metrics = metrics;
  }

  /** The findings for the status; undefined for a guest that this leader has not seen with probes. */
  readPublished({ metadata }: Pick<ProbedVm, "metadata">): MonitoringStatus | undefined {
    const finding = this.#findings.get(keyOf(metadata));
    return finding?.metadata.uid === metadata.uid ? finding?.published : undefined;
  }

  readNewest(namespace: string, name: string): MonitoringStatus | undefined {
    return this.#findings.get(keyOf({ namespace, name }))?.newest;
  }

  /** Tracks exactly these guests. A new one resumes from its status, which an earlier leader may have written. */
  track(protectedVms: readonly ProbedVm[]): void {
    const uids = new Set(protectedVms.map(({ metadata }) => metadata.uid));
    for (const [key, { metadata }] of this.#findings) {
      if (!uids.has(metadata.uid)) {
        this.#findings.delete(key);
        this.#metrics.forget(metadata.namespace ?? "", metadata.name);
      }
    }
    for (const { metadata, status } of protectedVms.filter((each) => !this.#findings.has(keyOf(each.metadata)))) {
      const published = status?.monitoring;
      const [monitor, usage] = [resumeMonitor(published), resumeUsage(published?.usage)];
      this.#findings.set(keyOf(metadata), {
        metadata,
        monitor,
        usage,
        setting: undefined,
        newest: published,
        published,
      });
    }
  }

  /** Evaluates the round of a tracked guest. `spec` is the full spec of its ProtectedVM. */
  step(responses: Omit<GuestResponses, "changes">, spec: unknown): RoundOutcome {
    const { guest, source } = responses;
    const before = this.#findings.get(keyOf(guest));
    if (before === undefined) {
      return { shouldPublish: false, events: [] };
    }
    const setting = { spec, primary: guest.primary?.node, from: "prober" in source ? source.prober.node : undefined };
    const round = encodeGuestRound({ ...responses, changes: listRoundChanges(before.setting, setting) });
    const { monitor, status, effects } = stepMonitor(before.monitor, round);
    const usage = recordUsage(before.usage, round, status);
    const days = listUsageDays(usage);
    const { target } = guest;
    const newest = {
      ...status,
      ...omitUndefined({ target }),
      ...(days.length === 0 ? {} : { usage: days }),
    };
    const shouldPublish = shouldPublishFindings(before.published, newest);
    // A status that the API server refuses would keep the operator from protecting the guest.
    const published = shouldPublish ? parseInput(monitoringStatus, newest, "the findings") : before.published;
    this.#findings.set(keyOf(guest), { ...before, monitor, usage, setting, newest, published });
    this.#metrics.record(round, newest);
    return { shouldPublish, events: effects.map(encodeMonitorEvent) };
  }
}
