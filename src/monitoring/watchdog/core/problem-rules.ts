/**
 * Problem rules: derive the current problems from the reports, at most one per subject. watch-state.ts opens and resolves their
 * incidents. A source is silent when its reports are overdue.
 *
 * | observation                                       | code                    | severity                                   |
 * | ------------------------------------------------- | ----------------------- | ------------------------------------------ |
 * | one node is silent, and no peer reaches it        | NodeLost                | critical if a guest is down or unprotected |
 * | the same for all nodes of a site                  | SiteSilent              | critical                                   |
 * | they are silent, but a peer reaches one of them   | NodeUnseen, SiteUnseen  | warning                                    |
 * | all are silent, and the external service responds | EverythingSilent        | critical                                   |
 * | all are silent, and so is the external service    | none: watchdog isolated | the external service alerts                |
 * | the operator is silent                            | OperatorSilent          | warning after 5 min                        |
 * | the always-firing alert is missing                | MonitoringSilent        | warning after 5 min                        |
 * | a guest that has run before runs nowhere          | GuestDown               | critical                                   |
 * | a guest is paused in its live protection cutover  | GuestDown               | critical                                   |
 * | guests cannot reach a quorum                      | FailoverFrozen          | critical after 1 min                       |
 * | a hardware part predicts a failure                | HardwareFailing         | critical                                   |
 * | a hardware part needs attention                   | HardwareDegraded        | warning                                    |
 * | another fault is open                             | ComponentFailed         | warning                                    |
 * | a probe fails (service-problems.ts)               | ServiceFailing          | critical after 1 min                       |
 * | a probe is slow                                   | ServiceSlow             | warning after 1 min                        |
 * | a probe has a warning (probe-problems.ts)         | ProbeWarning            | warning after 5 min                        |
 */
import type { ReportedFault, ReportedMigration, WatchdogReport } from "../../api/watchdog-report.ts";
import { present } from "../../../lib/assert.ts";
import { FAULTS } from "../../../cluster/core/faults/fault-catalogue.ts";
import {
  findPartOf,
  isIgnoredPart,
  isPredictiveCode,
  formatHardwareSeverity,
  formatHardwarePart,
} from "../../../cluster/core/faults/hardware-faults.ts";
import {
  formatVmCount,
  formatActionsTaken,
  formatImpact,
  assessGuestImpact,
  sortUniqueNames,
  formatNameList,
} from "./guest-impact.ts";
import { countMigrating, buildPausedNotification } from "./migrating-guests.ts";
import { evaluateProbeWarnings } from "./probe-problems.ts";
import { findAudience, evaluateServices, formatAffectedServices } from "./service-problems.ts";
import type { ProblemEvaluation, NotificationText, WatchProblem } from "./problem.ts";
import {
  isSilenceSettled,
  isSourceReporting,
  SILENCE_FAULT_CODES,
  listWatchedNodes,
  type WatchedNode,
  type WatchedSites,
  type WatchSource,
} from "./watched-nodes.ts";

export type WatchInput = {
  readonly sources: readonly WatchSource[];
  readonly sites: WatchedSites | undefined;
  readonly expects: readonly ("operator" | "monitoring")[];
  /** Guests that were seen running: any other is still being created. */
  readonly everRan: ReadonlySet<string>;
  /** Time of the external heartbeat service's last response; undefined if none is configured. */
  readonly externalSeenAtMs: number | undefined;
  readonly nowMs: number;
};

/** A short delay lets the first notification include the takeover, which takes less than a second. */
const NOTIFY_AFTER_MS = 5_000;
/** Reports of a takeover arrive within {@link WATCHDOG_REPORT_INTERVAL_MS}, from either node first. */
const GUEST_WAIT_MS = 15_000;
const COMPONENT_SILENT_MS = 5 * 60_000;
const QUORUM_WAIT_MS = 60_000;

export function evaluateProblems(input: WatchInput): ProblemEvaluation {
  const { sources, sites, nowMs } = input;
  const operator = sources.find(({ name }) => name === "operator");
  const reported = operator !== undefined && isSourceReporting(operator, nowMs) ? operator.news : undefined;
  const nodes = countMigrating(listWatchedNodes(sources, sites, nowMs), reported);
  if (nodes.length > 0 && nodes.every(({ isSilent }) => isSilent) && reported === undefined) {
    return evaluateTotalSilence(input, nodes);
  }
  const reporting = nodes.filter(({ isSilent }) => !isSilent);
  const silent = nodes.filter(({ isSilent, isPlanned }) => isSilent && !isPlanned);
  const silentSites = listSilentSites(nodes);
  const single = silent.filter(({ site }) => !silentSites.includes(site));
  const undecided = new Set(single.filter((node) => !isSilenceSettled(node, nodes)).map(({ name }) => name));
  const stopped = listStopped(input, nodes, operator?.news);
  const services = evaluateServices({ operator: reported, nodes, stopped, nowMs });
  const warnings = evaluateProbeWarnings(reported, nowMs);
  const problems = [
    ...silentSites.map((site) => evaluateSite(site, nodes, reported)),
    ...single.filter(({ name }) => !undecided.has(name)).map((node) => evaluateNode(node, nodes, reported)),
    ...evaluateExpectedSources(input),
    ...stopped.map((guest) => evaluateStopped(guest, operator?.news, nowMs)),
    ...evaluateQuorum(reporting, nowMs),
    ...evaluateFaults(reporting, nodes, nowMs),
    ...evaluateHardware(nodes, operator?.news, nowMs),
    ...services.problems,
    ...warnings.problems,
  ];
  const inSilentSites = nodes.filter(({ site }) => silentSites.includes(site)).map(({ name }) => name);
  const unclear = new Set([...undecided, ...inSilentSites].map((name) => `node/${name}`));
  return {
    problems,
    isStateUnknown: (subject) =>
      unclear.has(subject) || services.isStateUnknown(subject) || warnings.isStateUnknown(subject),
    needsExternalCheck: false,
  };
}

const findSilentFromMs = (nodes: readonly WatchedNode[]): number =>
  Math.max(...nodes.map(({ silentFromMs }) => silentFromMs));

/** Dates a silence from the last report rather than from its detection, because people compare the time with their logs. */
function timeSilence(nodes: readonly WatchedNode[]): Pick<WatchProblem, "sinceMs" | "waitMs"> {
  const sinceMs = Math.max(...nodes.map(({ heardAtMs: lastSeenAtMs }) => lastSeenAtMs));
  return { sinceMs, waitMs: findSilentFromMs(nodes) - sinceMs + NOTIFY_AFTER_MS };
}

/** No source reports at all. The watchdog assumes that it is isolated, unless the external service responds. */
function evaluateTotalSilence({ externalSeenAtMs }: WatchInput, nodes: readonly WatchedNode[]): ProblemEvaluation {
  const isIsolated = externalSeenAtMs !== undefined && externalSeenAtMs < findSilentFromMs(nodes);
  const isPlanned = nodes.every((node) => node.isPlanned);
  const guests = assessGuestImpact(nodes, nodes);
  const problem: WatchProblem = {
    subject: "everything",
    code: "EverythingSilent",
    severity: "critical",
    labels: {},
    ...timeSilence(nodes),
    notice: {
      users: `${formatVmCount(guests.all.length)} may be down.`,
      failed: `None of ${nodes.length} nodes has reported`,
      done: "unknown, because no node is reporting",
      remedy: "check that the sites have power, and that their network links to the watchdog work",
      details: [],
    },
  };
  const isOther = (subject: string): boolean => subject !== "everything";
  return {
    problems: isIsolated || isPlanned ? [] : [problem],
    isStateUnknown: isIsolated ? () => true : isOther,
    needsExternalCheck: isIsolated,
  };
}

/**
 * Lists sites with several nodes that are all silent, and not all in maintenance. A single-node site counts as that node.
 */
function listSilentSites(nodes: readonly WatchedNode[]): readonly string[] {
  return sortUniqueNames(nodes.map(({ site }) => site)).filter((site) => {
    const siteNodes = nodes.filter((node) => node.site === site);
    const isSilent = siteNodes.every((node) => node.isSilent) && siteNodes.some(({ isPlanned }) => !isPlanned);
    return site !== "" && siteNodes.length > 1 && siteNodes.length < nodes.length && isSilent;
  });
}

function evaluateSite(site: string, nodes: readonly WatchedNode[], operator: WatchdogReport | undefined): WatchProblem {
  const siteNodes = nodes.filter((node) => node.site === site);
  const seen = siteNodes.filter(({ isSeenByPeers }) => isSeenByPeers);
  const shared = {
    subject: `site/${site}`,
    labels: { site },
    ...timeSilence(siteNodes),
  };
  if (seen.length > 0) {
    return { ...shared, code: "SiteUnseen", severity: "warning", notice: buildUnseenNotification(`Site ${site}`) };
  }
  const guests = assessGuestImpact(siteNodes, nodes);
  const notification: NotificationText = {
    users: formatImpact(guests),
    failed: `Site ${site} is silent: no reports from ${formatNameList(siteNodes.map(({ name }) => name))}`,
    done: formatActionsTaken(guests) + formatAffectedServices(operator, guests),
    remedy: "check the site's power and network links; do not start its VMs by hand while the site may come back",
    details: [],
  };
  return { ...shared, code: "SiteSilent", severity: "critical", notice: notification };
}

const buildUnseenNotification = (what: string): NotificationText => ({
  users: "No VM is affected.",
  failed: `${what} is reachable from other nodes, but has not reached the watchdog`,
  done: "no action was needed",
  remedy: "check its network link to the watchdog: until it works, faults there are reported late or by other nodes",
  details: [],
});

function evaluateNode(
  node: WatchedNode,
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): WatchProblem {
  const { name, site } = node;
  const labels = site === "" ? { node: name } : { node: name, site };
  const shared = { subject: `node/${name}`, labels, ...timeSilence([node]) };
  if (node.isSeenByPeers) {
    return { ...shared, code: "NodeUnseen", severity: "warning", notice: buildUnseenNotification(name) };
  }
  const faults = nodes.flatMap(({ isSilent, news: report }) => (isSilent ? [] : (report?.faults ?? [])));
  const peerFaults = faults.filter((fault) => fault.node === name && SILENCE_FAULT_CODES.includes(fault.code));
  const guests = assessGuestImpact([node], nodes);
  const notification: NotificationText = {
    users: formatImpact(guests),
    failed: `${name} is lost: it has not reported`,
    done: formatActionsTaken(guests) + formatAffectedServices(operator, guests),
    remedy: (peerFaults.some(({ code }) => code === "AgentSilent") ? FAULTS.AgentSilent : FAULTS.HostSilent).remedy,
    details: sortUniqueNames(peerFaults.map(({ message }) => message)),
  };
  const severity = guests.down.length + guests.unprotected.length > 0 ? "critical" : "warning";
  return { ...shared, code: "NodeLost", severity, notice: notification };
}

function evaluateExpectedSources({ sources, expects, nowMs }: WatchInput): readonly WatchProblem[] {
  const notifications = {
    operator: {
      code: "OperatorSilent",
      failed: "No operator has reported",
      done: "protected VMs stay protected; no new VM is protected and no standby is replaced",
      remedy: "check that the operator's pods are running and can reach the watchdog: kubectl twinrun doctor",
    },
    monitoring: {
      code: "MonitoringSilent",
      failed: "The always-firing Prometheus alert has been missing",
      done: "the watchdog continues without it",
      remedy: "check that Prometheus and its Alertmanager are running, and that the route to the watchdog still exists",
    },
  } as const;
  return expects.flatMap((part): readonly WatchProblem[] => {
    const lastSeenAtMs = sources.find(({ name }) => name === part)?.heardAtMs ?? nowMs;
    const { code, ...texts } = notifications[part];
    const notification = { users: "No VM is affected.", ...texts, details: [] };
    const shared = { subject: part, code, severity: "warning", labels: {}, notice: notification } as const;
    return nowMs - lastSeenAtMs < COMPONENT_SILENT_MS
      ? []
      : [{ ...shared, sinceMs: lastSeenAtMs, waitMs: COMPONENT_SILENT_MS }];
  });
}

/**
 * Lists guests that have run before, have a side on a reporting node, and run nowhere now. Guests of lost nodes belong
 * to those nodes' incidents, and guests on a node whose agent shut down gracefully keep running. A guest paused in the
 * cutover of its live protection has run too; the operator's last report of that stays valid while the operator is
 * silent.
 */
function listStopped(
  { everRan }: WatchInput,
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): readonly string[] {
  if (nodes.some(({ news: report }) => report?.isCutOff === true)) {
    return [];
  }
  const lost = nodes.filter(({ isSilent, isPlanned }) => isSilent && !isPlanned);
  const elsewhere = new Set([
    ...nodes.flatMap(({ news: report }) =>
      report === undefined ? [] : [...report.runs, ...report.runsAlone, ...report.ended],
    ),
    ...lost.flatMap(({ news: report }) => report?.standsBy ?? []),
  ]);
  const waiting = sortUniqueNames(
    nodes.flatMap(({ news: report, isSilent }) => (isSilent ? [] : (report?.standsBy ?? []))),
  );
  const hasRun = (guest: string): boolean => everRan.has(guest) || findPaused(operator, guest) !== undefined;
  return waiting.filter((guest) => hasRun(guest) && !elsewhere.has(guest));
}

const findPaused = (operator: WatchdogReport | undefined, guest: string): ReportedMigration | undefined =>
  operator?.migrations?.find((each) => each.guest === guest && each.isStill);

/** A migrating guest's pause is not an incident while it is within the allowed maximum. */
function evaluateStopped(guest: string, operator: WatchdogReport | undefined, nowMs: number): WatchProblem {
  const down = buildGuestDownProblem(guest, findAudience(operator, guest), nowMs);
  const paused = findPaused(operator, guest);
  return paused === undefined
    ? down
    : { ...down, waitMs: down.waitMs + paused.maxPauseMs, notice: buildPausedNotification(paused) };
}

const buildGuestDownProblem = (guest: string, audience: WatchProblem["labels"], nowMs: number): WatchProblem => ({
  subject: `guest/${guest}`,
  code: "GuestDown",
  severity: "critical",
  labels: { ...audience, guest },
  sinceMs: nowMs,
  waitMs: GUEST_WAIT_MS,
  notice: {
    users: "1 VM is down.",
    failed: `No node runs ${guest}`,
    done: "its nodes are up, and are waiting until one of them may run it",
    remedy: "check what the VM is waiting for: kubectl twinrun describe, or the status of the agents of its nodes",
    details: [],
  },
});

function evaluateQuorum(reporting: readonly WatchedNode[], nowMs: number): readonly WatchProblem[] {
  const withoutQuorum = reporting.filter(({ news: report }) => report?.isQuorumSilent === true).map(({ name }) => name);
  const notification: NotificationText = {
    users: "All VMs are running, but none can fail over.",
    failed: `The quorum is unreachable for VMs on ${formatNameList(withoutQuorum)}`,
    done: "they keep running; if a node fails now, its VMs stay down until the quorum is reachable",
    remedy: "check the quorum's replicas, their store and the network path to them: kubectl twinrun doctor",
    details: [],
  };
  const shared = { subject: "quorum", code: "FailoverFrozen", severity: "critical", labels: {} } as const;
  return withoutQuorum.length === 0
    ? []
    : [{ ...shared, sinceMs: nowMs, waitMs: QUORUM_WAIT_MS, notice: notification }];
}

/** A link fails at both of its ends and for all guests, so it is one subject, whichever node reports it. */
const subjectOf = ({ node, component }: ReportedFault): string =>
  component.startsWith("link/") ? component : `fault/${node}/${component}`;

function evaluateFaults(
  reporting: readonly WatchedNode[],
  nodes: readonly WatchedNode[],
  nowMs: number,
): readonly WatchProblem[] {
  const isSuppressed = (name: string): boolean =>
    nodes.some((node) => node.name === name && (node.isSilent || node.isPlanned));
  const faults = reporting
    .flatMap(({ news: report }) => report?.faults ?? [])
    .filter(({ component }) => findPartOf(component) === undefined)
    .filter(({ node, code }) => !SILENCE_FAULT_CODES.includes(code) && !isSuppressed(node));
  return sortUniqueNames(faults.map(subjectOf)).map((subject) => {
    const subjectFaults = faults.filter((fault) => subjectOf(fault) === subject);
    return buildFaultProblem(subject, subjectFaults, nowMs);
  });
}

/** A silent node's last report still counts: a part that predicted a loss has not recovered when the loss occurs. */
function evaluateHardware(
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
  nowMs: number,
): readonly WatchProblem[] {
  const isRelevant = (node: string, part: string): boolean => {
    const { isPlanned = false, ignoredParts = [] } = operator?.nodes?.find(({ name }) => name === node) ?? {};
    return !isPlanned && !isIgnoredPart(part, ignoredParts);
  };
  const reported = [...nodes.map(({ news: report }) => report), operator].flatMap((report) => report?.faults ?? []);
  const bySubject = new Map(reported.toReversed().map((fault) => [subjectOf(fault), fault]));
  return [...bySubject.values()].flatMap((fault) => {
    const part = findPartOf(fault.component);
    return part !== undefined && isRelevant(fault.node, part) ? [buildHardwareProblem(fault, part, nowMs)] : [];
  });
}

function buildHardwareProblem(fault: ReportedFault, part: string, nowMs: number): WatchProblem {
  const { node, code, message, done, remedy } = fault;
  const predictsLoss = isPredictiveCode(code);
  return {
    subject: subjectOf(fault),
    code: predictsLoss ? "HardwareFailing" : "HardwareDegraded",
    severity: predictsLoss ? "critical" : "warning",
    labels: { node, part, fault: code },
    sinceMs: nowMs,
    waitMs: NOTIFY_AFTER_MS,
    notice: {
      users: "No VM is down because of it.",
      failed: `${formatHardwarePart(part)} of ${node} ${formatHardwareSeverity(predictsLoss)} (${code})`,
      done,
      remedy,
      details: [message],
    },
  };
}

type FaultTexts = Pick<ReportedFault, "done" | "remedy">;
const FAULT_TEXTS: Readonly<Record<string, FaultTexts>> = FAULTS;

function buildFaultProblem(subject: string, faults: readonly ReportedFault[], nowMs: number): WatchProblem {
  const [first] = faults.toSorted((one, other) => (one.firstAt < other.firstAt ? -1 : 1));
  const { component, code, ...reported } = present(first, "a subject has a fault");
  // An agent of another version may know codes that are not in this catalogue.
  const { done, remedy } = FAULT_TEXTS[code] ?? reported;
  const nodeNames = sortUniqueNames(faults.map(({ node }) => node));
  return {
    subject,
    code: "ComponentFailed",
    severity: "warning",
    labels: { component, fault: code, ...(nodeNames.length === 1 ? { node: nodeNames[0] ?? "" } : {}) },
    sinceMs: nowMs,
    waitMs: NOTIFY_AFTER_MS,
    notice: {
      users: "No VM is down because of it.",
      failed: `${component} of ${formatNameList(nodeNames)} ${code === "DiskSlow" ? "responds slowly" : "is out of service"} (${code})`,
      done,
      remedy,
      details: sortUniqueNames(faults.map(({ message }) => message)),
    },
  };
}
