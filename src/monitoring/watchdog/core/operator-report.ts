/**
 * The operator's report to the watchdog: nodes with their sites, maintenance and problems, migrating guests, and services.
 */
import { WATCHDOG_REPORT_BYTES_MAX, type ReportedNode } from "../../api/watchdog-report.ts";
import type { ClusterNode, Pod } from "../../../cluster/core/objects/cluster-objects.ts";
import { findMaintenance } from "../../../cluster/core/objects/maintenance.ts";
import { listNodeFaults, readIgnoredParts } from "../../../cluster/core/objects/node-problems.ts";
import type { PairLike } from "../../../cluster/core/objects/pair-summary.ts";
import { findSite, type Sites } from "../../../cluster/core/objects/placement-rule.ts";
import { rankHardwareFaults } from "../../../cluster/core/faults/hardware-faults.ts";
import { findReportedMigration } from "./migrating-guests.ts";
import { countReportBytes, ReportBudget } from "./report-size.ts";
import { toReportedFault } from "./node-report.ts";
import { buildServiceReport, listAudiences, listReportedWarnings, type MonitoredVm } from "./service-report.ts";
import type { CertificateExpiry } from "../../../lib/certificate-expiry.ts";

const PROBLEMS_MAX = 8;
/** The names and brackets around migrations, services, audiences and warnings take less than this. */
const FRAME_BYTES = 170;

export type OperatorReportInput = {
  readonly nodes: readonly ClusterNode[];
  /** Agent pods. A node without one cannot report. */
  readonly agents: readonly Pod[];
  readonly pairs: readonly PairLike[];
  readonly sitePairs: readonly { readonly spec: { readonly sites: Sites } }[];
  readonly protectedVms?: readonly MonitoredVm[];
  /** Certificates that need renewal. */
  readonly certificates?: readonly CertificateExpiry[];
};

/** Returns JSON. A node that Kubernetes has removed stays listed while a guest has a side there, so that it counts as lost. */
export function encodeOperatorReport({
  nodes,
  agents,
  pairs,
  sitePairs,
  protectedVms = [],
  certificates = [],
}: OperatorReportInput): string {
  const withAgent = agents.flatMap(({ spec }) => spec?.nodeName ?? []);
  const withSide = pairs.flatMap(({ spec }) => spec?.sides ?? []).map(({ node }) => node);
  const reported = [...new Set([...withAgent, ...withSide])].sort().map((name): ReportedNode => {
    const node = nodes.find(({ metadata }) => metadata.name === name);
    const [site] = node === undefined ? [] : sitePairs.flatMap(({ spec }) => findSite(node, spec.sites) ?? []);
    const ignoredParts = [...readIgnoredParts(node)];
    const ignored = ignoredParts.length === 0 ? {} : { ignoredParts };
    return { name, site: site?.name ?? "", isPlanned: findMaintenance(node) !== undefined, ...ignored };
  });
  const names = new Set(reported.map(({ name }) => name));
  const problems = nodes.filter(({ metadata }) => names.has(metadata.name)).flatMap((node) => listNodeFaults(node));
  const faults = rankHardwareFaults(problems).slice(0, PROBLEMS_MAX).map(toReportedFault);
  const nodeFields = {
    nodes: reported,
    ...(faults.length === 0 ? {} : { faults }),
    ...(certificates.length === 0 ? {} : { certificates }),
  };
  const budget = new ReportBudget(
    WATCHDOG_REPORT_BYTES_MAX - FRAME_BYTES - countReportBytes(JSON.stringify(nodeFields)),
  );
  const migrations = budget.fitMigrations(pairs.flatMap((pair) => findReportedMigration(pair) ?? []));
  const services = budget.fitServices(buildServiceReport(protectedVms, pairs));
  const audiences = budget.fitAudiences(listAudiences(protectedVms));
  const probeWarnings = budget.fitProbeWarnings(listReportedWarnings(protectedVms, pairs));
  return JSON.stringify({
    ...nodeFields,
    ...(migrations.length === 0 ? {} : { migrations }),
    services,
    audiences,
    probeWarnings,
  });
}
