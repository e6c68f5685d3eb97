/** Problem rules for slow or failing services, based on the operator's report. */
import { filterNotificationLabels } from "../../../api/notification-labels.ts";
import type { ReportedService, ReportedServices, WatchdogReport } from "../../api/watchdog-report.ts";
import { type GuestImpact, assessGuestImpact, formatNameList } from "./guest-impact.ts";
import type { ProblemEvaluation, NotificationText, WatchProblem } from "./problem.ts";
import type { WatchedNode } from "./watched-nodes.ts";

/** Longer than it takes to learn that a node is lost, that a dependency is to blame, or for most guests to boot. */
const SERVICE_WAIT_MS = 60_000;
const PREFIX = "service/";

type ServiceEvaluationInput = {
  /** Undefined while the operator is silent. */
  readonly operator: WatchdogReport | undefined;
  readonly nodes: readonly WatchedNode[];
  /** Guests that are incidents of their own because no node runs them. */
  readonly stopped: readonly string[];
  readonly nowMs: number;
};

/** An incident ends only when the operator reports that the service is healthy, or no longer probes it. */
export function evaluateServices(
  input: ServiceEvaluationInput,
): Pick<ProblemEvaluation, "problems" | "isStateUnknown"> {
  const { operator, nodes, stopped, nowMs } = input;
  const services = operator?.services ?? { troubled: [], unclear: [], leftOutCount: 0 };
  const suppressed = new Set([...stopped, ...listSuppressed(nodes)]);
  const unclear = new Set([...services.unclear.map((name) => PREFIX + name), ...services.troubled.map(subjectOf)]);
  const isComplete = operator !== undefined && services.leftOutCount === 0;
  return {
    problems: services.troubled
      .filter(({ guest }) => !suppressed.has(guest))
      .map((each) => buildServiceProblem(each, services, nowMs)),
    isStateUnknown: (subject) => subject.startsWith(PREFIX) && (!isComplete || unclear.has(subject)),
  };
}

/** The tenant's labels for notifications about the guest. The operator's last report counts, even while it is silent. */
export const findAudience = (operator: WatchdogReport | undefined, guest: string): Record<string, string> =>
  filterNotificationLabels(operator?.audiences?.find(({ guests }) => guests.includes(guest))?.labels);

/** A suffix for the notification of a lost node or site, whose guests have no incidents of their own. */
export function formatAffectedServices(operator: WatchdogReport | undefined, { unprotected }: GuestImpact): string {
  const affected = operator?.services?.troubled.filter(({ guest }) => unprotected.includes(guest)) ?? [];
  return affected.length === 0
    ? ""
    : `; slow or failing: ${formatNameList(affected.map(({ namespace, name }) => `${namespace}/${name}`))}`;
}

/** Guests with a side on a node in maintenance, and guests that a lost node has left down or without protection. */
function listSuppressed(nodes: readonly WatchedNode[]): readonly string[] {
  const lost = nodes.filter(({ isSilent, isSeenByPeers }) => isSilent && !isSeenByPeers);
  const planned = nodes.filter(({ isPlanned }) => isPlanned);
  const { down, unprotected } = assessGuestImpact(lost, nodes);
  return [...down, ...unprotected, ...assessGuestImpact(planned, nodes).all];
}

const subjectOf = ({ namespace, name }: ReportedService): string => `${PREFIX}${namespace}/${name}`;

function buildServiceProblem(
  service: ReportedService,
  { leftOutCount }: ReportedServices,
  nowMs: number,
): WatchProblem {
  const { namespace, name, guest, isFailing, labels } = service;
  const notification = isFailing ? buildFailingNotification(service) : buildSlowNotification(service);
  const omittedSuffix =
    leftOutCount === 0
      ? ""
      : `; ${leftOutCount} more VMs did not fit into the operator's report: kubectl twinrun slow -A`;
  return {
    subject: subjectOf(service),
    code: isFailing ? "ServiceFailing" : "ServiceSlow",
    severity: isFailing ? "critical" : "warning",
    labels: { ...filterNotificationLabels(labels), namespace, name, guest },
    sinceMs: nowMs,
    waitMs: SERVICE_WAIT_MS,
    notice: { ...notification, done: notification.done + omittedSuffix },
  };
}

const formatDependents = ({ dependents }: ReportedService): string =>
  dependents === "" ? "" : ` It also affects ${dependents}.`;

const formatCommand = ({ namespace, name }: ReportedService): string => `kubectl twinrun slow ${name} -n ${namespace}`;

function buildSlowNotification(service: ReportedService): NotificationText {
  const { namespace, name, probe, says: message, remedy } = service;
  return {
    users: `${message === "" ? `Users of ${name} wait longer than they should.` : message}${formatDependents(service)}`,
    failed: `Probe ${probe} of ${namespace}/${name} is slow`,
    done: "nothing: Twinrun does not move a VM for being slow",
    remedy: remedy === "" ? `see where the time is lost: ${formatCommand(service)}` : remedy,
    details: [],
  };
}

function buildFailingNotification(service: ReportedService): NotificationText {
  const { namespace, name, probe, remedy } = service;
  return {
    users: `${name} is running, but responds incorrectly or not at all.${formatDependents(service)}`,
    failed: `Probe ${probe} of ${namespace}/${name} fails`,
    done: "nothing: Twinrun neither moves nor restarts a VM for a probe that fails",
    remedy: remedy === "" ? `see why the probe fails: ${formatCommand(service)}` : remedy,
    details: [],
  };
}
