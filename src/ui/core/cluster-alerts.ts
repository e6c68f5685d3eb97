/**
 * The console's alerts: everything in a cluster that needs attention, worst first. A cause appears once, however many VMs
 * report it, and a watchdog incident joins the alert that has the same subject.
 */
import type { FaultStatus } from "../../api/fault.ts";
import { listAllFaults } from "../../cluster/core/faults/hardware-faults.ts";
import type { DrPolicyView, Node, SplitSitePairView } from "../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { present } from "../../lib/assert.ts";
import { listProbeWarnings } from "../../monitoring/core/slowdown/objective.ts";
import type { IncidentView } from "../../monitoring/watchdog/core/incident-report.ts";
import { type ConditionSummary, sortWorstFirst, summarizePolicy, summarizeSites } from "./condition-summary.ts";
import { type SummarizedVm, TONES, toSentence } from "./protection-summary.ts";
import { rankServices } from "./service-summary.ts";

export type ClusterAlert = ConditionSummary & {
  /** Unique. Where the watchdog knows the subject, this is its name for it. */
  readonly key: string;
  readonly subject: string;
  /** The page that has the details. */
  readonly area: "machines" | "services" | "nodes" | "sites" | "recovery" | "alerts";
  readonly vms: readonly ProtectedVmView[];
  readonly since?: string | undefined;
  readonly remedy?: string | undefined;
  readonly fault?: FaultStatus;
  readonly incident?: IncidentView;
};

export type AlertSources = {
  readonly machines: readonly SummarizedVm[];
  readonly nodes: readonly Node[];
  readonly sites: readonly SplitSitePairView[];
  readonly policies: readonly DrPolicyView[];
  readonly incidents: readonly IncidentView[];
  readonly nowMs: number;
};

export function listClusterAlerts({
  machines,
  nodes,
  sites,
  policies,
  incidents,
  nowMs,
}: AlertSources): readonly ClusterAlert[] {
  const vms = machines.map(({ vm }) => vm);
  const found: readonly ClusterAlert[] = [
    ...listVmAlerts(machines),
    ...rankServices(vms, nowMs).map(({ vm, summary }) => ({
      ...summary,
      ...describeSubject("service", vm),
      area: "services" as const,
      vms: [vm],
    })),
    ...machines.filter(({ summary }) => summary.tone !== "off").flatMap(listProbeAlerts),
    ...vms.flatMap(listResizeAlerts),
    ...nodes.flatMap(listNodeAlerts),
    ...listFaultAlerts(vms, ({ state }) => state !== "InService"),
    ...sortWorstFirst(sites, summarizeSites).map(({ object, summary }) => ({
      ...summary,
      ...describeSubject("sites", object),
      area: "sites" as const,
      vms: [],
    })),
    ...sortWorstFirst(policies, summarizePolicy).map(({ object, summary }) => ({
      ...summary,
      ...describeSubject("policy", object),
      area: "recovery" as const,
      vms: [],
    })),
    ...listRpoAlerts(vms, policies),
  ];
  const alerts = new Map(found.filter(isProblem).map((alert) => [alert.key, alert]));
  for (const incident of incidents) {
    alerts.set(incident.incident, addIncident(alerts.get(incident.incident), incident));
  }
  return [...alerts.values()].sort((one, other) => rank(one) - rank(other));
}

const rank = ({ tone, incident }: ClusterAlert): number =>
  2 * TONES.indexOf(tone) - Number(incident?.severity === "critical");

const isProblem = ({ tone }: ConditionSummary): boolean => tone !== "good" && tone !== "off";

function describeSubject(kind: string, { metadata }: Pick<Node, "metadata">): Pick<ClusterAlert, "key" | "subject"> {
  const subject = [metadata.namespace, metadata.name].filter(Boolean).join("/");
  return { key: `${kind}/${subject}`, subject };
}

/** More VMs in one state become one alert, so that a lost node does not bury everything else. */
const SEPARATE_VMS_MAX = 3;

function listVmAlerts(machines: readonly SummarizedVm[]): readonly ClusterAlert[] {
  const affected = machines.filter(({ summary }) => isProblem(summary));
  return [...Map.groupBy(affected, ({ summary }) => `${summary.tone} ${summary.word}`)].flatMap(
    ([key, group]): readonly ClusterAlert[] => {
      if (group.length <= SEPARATE_VMS_MAX) {
        return group.map(({ vm, summary }) => {
          const own = describeSubject("guest", vm);
          return { ...summary, ...own, key: `guest/${vm.status?.guest ?? own.subject}`, area: "machines", vms: [vm] };
        });
      }
      const { tone, word, sentence, remedy } = present(group[0], "a group has members").summary;
      return [
        {
          key,
          tone,
          word,
          subject: `${group.length} VMs`,
          sentence: `For example: ${sentence}`,
          remedy: group.every(({ summary }) => summary.remedy === remedy) ? remedy : "see the page of each VM",
          since: group.map(({ summary }) => summary.since).sort()[0],
          area: "machines",
          vms: group.map(({ vm }) => vm),
        },
      ];
    },
  );
}

function listProbeAlerts({ vm }: SummarizedVm): readonly ClusterAlert[] {
  const { key, subject } = describeSubject("probe", vm);
  return listProbeWarnings(vm.spec?.monitoring, vm.status?.monitoring).map(({ probe, message }) => ({
    key: `${key}/${probe}`,
    subject,
    tone: "pending",
    word: "Probe warning",
    sentence: `Probe ${probe}: ${message}.`,
    area: "services",
    vms: [vm],
  }));
}

/** The VM runs as before, so nothing else shows that a scheduled change has failed. */
function listResizeAlerts(vm: ProtectedVmView): readonly ClusterAlert[] {
  const { phase, message = "" } = vm.status?.hardware ?? {};
  return phase === "RolledBack" || phase === "Refused"
    ? [
        {
          ...describeSubject("resize", vm),
          tone: "needsAttention",
          word: "Hardware change failed",
          sentence: toSentence(message),
          area: "machines",
          vms: [vm],
        },
      ]
    : [];
}

function listNodeAlerts(node: Node): readonly ClusterAlert[] {
  const ready = node.status?.conditions?.find(({ type }) => type === "Ready");
  const alert: ClusterAlert = {
    ...describeSubject("node", node),
    tone: "needsAttention",
    word: "Not ready",
    sentence: `Node ${node.metadata.name} is NotReady.`,
    remedy: "check its power, its network and its kubelet",
    since: ready?.lastTransitionTime,
    area: "nodes",
    vms: [],
  };
  return ready?.status === "True" ? [] : [alert];
}

export const FAULT_STATE_LABELS: Readonly<Record<FaultStatus["state"], string>> = {
  Isolated: "Isolated",
  OutOfService: "Out of service",
  InService: "Back in service",
};

const faultKeyOf = ({ node, component }: FaultStatus): string =>
  component === "host" ? `node/${node}` : `fault/${node}/${component}`;

/** One entry for each component, with the VMs that report it. */
export function listFaultAlerts(
  vms: readonly ProtectedVmView[],
  isIncluded: (fault: FaultStatus) => boolean,
): readonly ClusterAlert[] {
  const reports = vms.flatMap((vm) =>
    listAllFaults(vm.status)
      .filter(isIncluded)
      .map((fault) => ({ vm, fault })),
  );
  return [...Map.groupBy(reports, ({ fault }) => faultKeyOf(fault))].map(([key, group]) => {
    const { fault } = present(group.find((each) => each.fault.state === "Isolated") ?? group[0], "a group has members");
    const { node, component, state, message, done } = fault;
    const isRepaired = state === "InService";
    return {
      key,
      subject: component === "host" ? node : `${component} of ${node}`,
      tone: isRepaired ? "good" : "needsAttention",
      word: FAULT_STATE_LABELS[state],
      sentence: `${toSentence(message)} ${toSentence(done)}`,
      remedy: isRepaired ? undefined : fault.remedy,
      since: isRepaired ? fault.repairedAt : fault.lastAt,
      area: "nodes",
      vms: [...new Set(group.map(({ vm }) => vm))],
      fault,
    };
  });
}

/** A policy's own alert covers its late VMs, but a tenant may not be allowed to read policies. */
function listRpoAlerts(vms: readonly ProtectedVmView[], policies: readonly DrPolicyView[]): readonly ClusterAlert[] {
  const late = vms.filter(
    (vm) =>
      findVmCondition(vm, "RecoveryPointFresh")?.status === "False" &&
      !policies.some(({ metadata }) => metadata.name === vm.spec?.disasterRecovery?.policyRef.name),
  );
  const sentence = "These VMs would miss their RPO if this site were lost now.";
  return late.length === 0
    ? []
    : [
        {
          key: "rpo",
          subject: "Recovery points",
          tone: "pending",
          word: "Late",
          sentence,
          area: "recovery",
          vms: late,
        },
      ];
}

function addIncident(known: ClusterAlert | undefined, incident: IncidentView): ClusterAlert {
  const { incident: key, severity, startedAt: since, users, failed, done, remedy } = incident;
  const isCritical = severity === "critical";
  const sentence = [users, failed, done].map(toSentence).join(" ");
  const alert = known ?? { key, subject: key, tone: "pending", word: "Open", since, area: "alerts", vms: [] };
  return {
    ...alert,
    tone: isCritical && alert.tone === "pending" ? "needsAttention" : alert.tone,
    sentence,
    remedy,
    incident,
  };
}
