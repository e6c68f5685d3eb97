/** Problem rules for slow or failing services, based on the operator's report. */
import { keepNoticeLabels } from "../../../api/notice-labels.ts";
import { type ToldService, type ToldServices, type WatchdogReport } from "../../api/watchdog-report.ts";
import { type GuestLines, traceGuests, writeNames } from "./guest-lines.ts";
import { type Judgement, type Notice, type WatchProblem } from "./problem.ts";
import { type WatchedNode } from "./watched-nodes.ts";

/** Longer than it takes to learn that a node is lost, that a dependency is to blame, or for most guests to boot. */
const SERVICE_WAIT_MS = 60_000;
const PREFIX = "service/";

type ServiceFacts = {
  /** Undefined while the operator is silent. */
  readonly operator: WatchdogReport | undefined;
  readonly nodes: readonly WatchedNode[];
  /** Guests that are incidents of their own because no node runs them. */
  readonly stopped: readonly string[];
  readonly nowMs: number;
};

/** An incident ends only when the operator reports that the service is healthy, or no longer probes it. */
export function judgeServices(facts: ServiceFacts): Pick<Judgement, "troubles" | "isUnclear"> {
  const { operator, nodes, stopped, nowMs } = facts;
  const services = operator?.services ?? { troubled: [], unclear: [], leftOutCount: 0 };
  const excused = new Set([...stopped, ...listExcused(nodes)]);
  const unclear = new Set([...services.unclear.map((name) => PREFIX + name), ...services.troubled.map(subjectOf)]);
  const isWhole = operator !== undefined && services.leftOutCount === 0;
  return {
    troubles: services.troubled
      .filter(({ guest }) => !excused.has(guest))
      .map((each) => sayService(each, services, nowMs)),
    isUnclear: (subject) => subject.startsWith(PREFIX) && (!isWhole || unclear.has(subject)),
  };
}

/** The tenant's labels for notifications about the guest. The operator's last report counts, even while it is silent. */
export const findAudience = (operator: WatchdogReport | undefined, guest: string): Record<string, string> =>
  keepNoticeLabels(operator?.audiences?.find(({ guests }) => guests.includes(guest))?.labels);

/** A suffix for the notification of a lost node or site, whose guests have no incidents of their own. */
export function sayServiceLines(operator: WatchdogReport | undefined, { alone }: GuestLines): string {
  const own = operator?.services?.troubled.filter(({ guest }) => alone.includes(guest)) ?? [];
  return own.length === 0
    ? ""
    : `; slow or failing: ${writeNames(own.map(({ namespace, name }) => `${namespace}/${name}`))}`;
}

/** Guests with a side on a node in maintenance, and guests that a lost node has left down or without protection. */
function listExcused(nodes: readonly WatchedNode[]): readonly string[] {
  const lost = nodes.filter(({ isSilent, isHeardByPeers }) => isSilent && !isHeardByPeers);
  const planned = nodes.filter(({ isPlanned }) => isPlanned);
  const { down, alone } = traceGuests(lost, nodes);
  return [...down, ...alone, ...traceGuests(planned, nodes).all];
}

const subjectOf = ({ namespace, name }: ToldService): string => `${PREFIX}${namespace}/${name}`;

function sayService(service: ToldService, { leftOutCount }: ToldServices, nowMs: number): WatchProblem {
  const { namespace, name, guest, isFailing, labels } = service;
  const notice = isFailing ? sayFailing(service) : saySlow(service);
  const more =
    leftOutCount === 0
      ? ""
      : `; ${leftOutCount} more VMs did not fit into the operator's report: kubectl twinrun slow -A`;
  return {
    subject: subjectOf(service),
    code: isFailing ? "ServiceFailing" : "ServiceSlow",
    severity: isFailing ? "critical" : "warning",
    labels: { ...keepNoticeLabels(labels), namespace, name, guest },
    sinceMs: nowMs,
    waitMs: SERVICE_WAIT_MS,
    notice: { ...notice, done: notice.done + more },
  };
}

const sayDependents = ({ dependents }: ToldService): string =>
  dependents === "" ? "" : ` It also affects ${dependents}.`;

const writeCommand = ({ namespace, name }: ToldService): string => `kubectl twinrun slow ${name} -n ${namespace}`;

function saySlow(service: ToldService): Notice {
  const { namespace, name, probe, says, remedy } = service;
  return {
    users: `${says === "" ? `Users of ${name} wait longer than they should.` : says}${sayDependents(service)}`,
    failed: `Probe ${probe} of ${namespace}/${name} is slow`,
    done: "nothing: Twinrun does not move a VM for being slow",
    remedy: remedy === "" ? `see where the time is lost: ${writeCommand(service)}` : remedy,
    details: [],
  };
}

function sayFailing(service: ToldService): Notice {
  const { namespace, name, probe, remedy } = service;
  return {
    users: `${name} is running, but responds incorrectly or not at all.${sayDependents(service)}`,
    failed: `Probe ${probe} of ${namespace}/${name} fails`,
    done: "nothing: Twinrun neither moves nor restarts a VM for a probe that fails",
    remedy: remedy === "" ? `see why the probe fails: ${writeCommand(service)}` : remedy,
    details: [],
  };
}
