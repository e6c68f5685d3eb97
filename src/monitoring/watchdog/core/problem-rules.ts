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
 */
import { type ToldFault, type ToldMigration, type WatchdogReport } from "../../api/watchdog-report.ts";
import { present } from "../../../lib/assert.ts";
import { FAULTS } from "../../../cluster/core/faults/fault-catalogue.ts";
import {
  findPartOf,
  isIgnoredPart,
  isPredictingCode,
  sayOutlook,
  sayPart,
} from "../../../cluster/core/faults/hardware-faults.ts";
import { countGuests, sayDone, sayUsers, traceGuests, unite, writeNames } from "./guest-lines.ts";
import { countMigrating, sayStill } from "./migrating-guests.ts";
import { findAudience, judgeServices, sayServiceLines } from "./service-problems.ts";
import { type Judgement, type Notice, type WatchProblem } from "./problem.ts";
import {
  isAloneSilent,
  isHeard,
  JUDGED_BY_SILENCE,
  listWatchedNodes,
  type WatchedNode,
  type WatchedSites,
  type WatchSource,
} from "./watched-nodes.ts";

export type Watched = {
  readonly sources: readonly WatchSource[];
  readonly sites: WatchedSites | undefined;
  readonly expects: readonly ("operator" | "monitoring")[];
  /** Guests that were seen running: any other is still being created. */
  readonly everRan: ReadonlySet<string>;
  /** Time of the external heartbeat service's last response; undefined if none is configured. */
  readonly outsideAnsweredAtMs: number | undefined;
  readonly nowMs: number;
};

/** A short delay lets the first notification include the takeover, which takes less than a second. */
const SPEAK_AFTER_MS = 5_000;
/** Reports of a takeover arrive within {@link TELL_EVERY_MS}, from either node first. */
const GUEST_WAIT_MS = 15_000;
const SILENT_PART_MS = 5 * 60_000;
const QUORUM_WAIT_MS = 60_000;

export function judge(watched: Watched): Judgement {
  const { sources, sites, nowMs } = watched;
  const operator = sources.find(({ name }) => name === "operator");
  const told = operator !== undefined && isHeard(operator, nowMs) ? operator.news : undefined;
  const nodes = countMigrating(listWatchedNodes(sources, sites, nowMs), told);
  if (nodes.length > 0 && nodes.every(({ isSilent }) => isSilent) && told === undefined) {
    return judgeSilence(watched, nodes);
  }
  const here = nodes.filter(({ isSilent }) => !isSilent);
  const silent = nodes.filter(({ isSilent, isPlanned }) => isSilent && !isPlanned);
  const silentSites = listSilentSites(nodes);
  const single = silent.filter(({ site }) => !silentSites.includes(site));
  const undecided = new Set(single.filter((node) => !isAloneSilent(node, nodes)).map(({ name }) => name));
  const stopped = listStopped(watched, nodes, operator?.news);
  const services = judgeServices({ operator: told, nodes, stopped, nowMs });
  const troubles = [
    ...silentSites.map((site) => judgeSite(site, nodes, told)),
    ...single.filter(({ name }) => !undecided.has(name)).map((node) => judgeNode(node, nodes, told)),
    ...judgeParts(watched),
    ...stopped.map((guest) => judgeStopped(guest, operator?.news, nowMs)),
    ...judgeQuorum(here, nowMs),
    ...judgeFaults(here, nodes, nowMs),
    ...judgeHardware(nodes, operator?.news, nowMs),
    ...services.troubles,
  ];
  const inSilentSites = nodes.filter(({ site }) => silentSites.includes(site)).map(({ name }) => name);
  const unclear = new Set([...undecided, ...inSilentSites].map((name) => `node/${name}`));
  return { troubles, isUnclear: (subject) => unclear.has(subject) || services.isUnclear(subject), asksOutside: false };
}

const findSilentFromMs = (nodes: readonly WatchedNode[]): number =>
  Math.max(...nodes.map(({ silentFromMs }) => silentFromMs));

/** Dates a silence from the last report rather than from its detection, because people compare the time with their logs. */
function timeSilence(nodes: readonly WatchedNode[]): Pick<WatchProblem, "sinceMs" | "waitMs"> {
  const sinceMs = Math.max(...nodes.map(({ heardAtMs }) => heardAtMs));
  return { sinceMs, waitMs: findSilentFromMs(nodes) - sinceMs + SPEAK_AFTER_MS };
}

/** No source reports at all. The watchdog assumes that it is isolated, unless the external service responds. */
function judgeSilence({ outsideAnsweredAtMs }: Watched, nodes: readonly WatchedNode[]): Judgement {
  const isCutOff = outsideAnsweredAtMs !== undefined && outsideAnsweredAtMs < findSilentFromMs(nodes);
  const isPlanned = nodes.every((node) => node.isPlanned);
  const guests = traceGuests(nodes, nodes);
  const trouble: WatchProblem = {
    subject: "everything",
    code: "EverythingSilent",
    severity: "critical",
    labels: {},
    ...timeSilence(nodes),
    notice: {
      users: `${countGuests(guests.all.length)} may be down.`,
      failed: `None of ${nodes.length} nodes has reported`,
      done: "unknown, because no node is reporting",
      remedy: "check that the sites have power, and that their network links to the watchdog work",
      details: [],
    },
  };
  const isOther = (subject: string): boolean => subject !== "everything";
  return {
    troubles: isCutOff || isPlanned ? [] : [trouble],
    isUnclear: isCutOff ? () => true : isOther,
    asksOutside: isCutOff,
  };
}

/**
 * Lists sites with several nodes that are all silent, and not all in maintenance. A single-node site counts as that node.
 */
function listSilentSites(nodes: readonly WatchedNode[]): readonly string[] {
  return unite(nodes.map(({ site }) => site)).filter((site) => {
    const own = nodes.filter((node) => node.site === site);
    const isSilent = own.every((node) => node.isSilent) && own.some(({ isPlanned }) => !isPlanned);
    return site !== "" && own.length > 1 && own.length < nodes.length && isSilent;
  });
}

function judgeSite(site: string, nodes: readonly WatchedNode[], operator: WatchdogReport | undefined): WatchProblem {
  const own = nodes.filter((node) => node.site === site);
  const seen = own.filter(({ isHeardByPeers }) => isHeardByPeers);
  const shared = {
    subject: `site/${site}`,
    labels: { site },
    ...timeSilence(own),
  };
  if (seen.length > 0) {
    return { ...shared, code: "SiteUnseen", severity: "warning", notice: sayUnseen(`Site ${site}`) };
  }
  const guests = traceGuests(own, nodes);
  const notice: Notice = {
    users: sayUsers(guests),
    failed: `Site ${site} is silent: no reports from ${writeNames(own.map(({ name }) => name))}`,
    done: sayDone(guests) + sayServiceLines(operator, guests),
    remedy: "check the site's power and network links; do not start its VMs by hand while the site may come back",
    details: [],
  };
  return { ...shared, code: "SiteSilent", severity: "critical", notice };
}

const sayUnseen = (what: string): Notice => ({
  users: "No VM is affected.",
  failed: `${what} is reachable from other nodes, but has not reached the watchdog`,
  done: "no action was needed",
  remedy: "check its network link to the watchdog: until it works, faults there are reported late or by other nodes",
  details: [],
});

function judgeNode(
  node: WatchedNode,
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): WatchProblem {
  const { name, site } = node;
  const labels = site === "" ? { node: name } : { node: name, site };
  const shared = { subject: `node/${name}`, labels, ...timeSilence([node]) };
  if (node.isHeardByPeers) {
    return { ...shared, code: "NodeUnseen", severity: "warning", notice: sayUnseen(name) };
  }
  const faults = nodes.flatMap(({ isSilent, news }) => (isSilent ? [] : (news?.faults ?? [])));
  const said = faults.filter((fault) => fault.node === name && JUDGED_BY_SILENCE.includes(fault.code));
  const guests = traceGuests([node], nodes);
  const notice: Notice = {
    users: sayUsers(guests),
    failed: `${name} is lost: it has not reported`,
    done: sayDone(guests) + sayServiceLines(operator, guests),
    remedy: (said.some(({ code }) => code === "AgentSilent") ? FAULTS.AgentSilent : FAULTS.HostSilent).remedy,
    details: unite(said.map(({ message }) => message)),
  };
  const severity = guests.down.length + guests.alone.length > 0 ? "critical" : "warning";
  return { ...shared, code: "NodeLost", severity, notice };
}

function judgeParts({ sources, expects, nowMs }: Watched): readonly WatchProblem[] {
  const notices = {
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
    const heardAtMs = sources.find(({ name }) => name === part)?.heardAtMs ?? nowMs;
    const { code, ...sentences } = notices[part];
    const notice = { users: "No VM is affected.", ...sentences, details: [] };
    const shared = { subject: part, code, severity: "warning", labels: {}, notice } as const;
    return nowMs - heardAtMs < SILENT_PART_MS ? [] : [{ ...shared, sinceMs: heardAtMs, waitMs: SILENT_PART_MS }];
  });
}

/**
 * Lists guests that have run before, have a side on a reporting node, and run nowhere now. Guests of lost nodes belong
 * to those nodes' incidents, and guests on a node whose agent shut down gracefully keep running. A guest paused in the
 * cutover of its live protection has run too; the operator's last report of that stays valid while the operator is
 * silent.
 */
function listStopped(
  { everRan }: Watched,
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
): readonly string[] {
  if (nodes.some(({ news }) => news?.isCutOff === true)) {
    return [];
  }
  const lost = nodes.filter(({ isSilent, isPlanned }) => isSilent && !isPlanned);
  const elsewhere = new Set([
    ...nodes.flatMap(({ news }) => (news === undefined ? [] : [...news.runs, ...news.runsAlone, ...news.ended])),
    ...lost.flatMap(({ news }) => news?.standsBy ?? []),
  ]);
  const waiting = unite(nodes.flatMap(({ news, isSilent }) => (isSilent ? [] : (news?.standsBy ?? []))));
  const hasRun = (guest: string): boolean => everRan.has(guest) || findStill(operator, guest) !== undefined;
  return waiting.filter((guest) => hasRun(guest) && !elsewhere.has(guest));
}

const findStill = (operator: WatchdogReport | undefined, guest: string): ToldMigration | undefined =>
  operator?.migrations?.find((each) => each.guest === guest && each.isStill);

/** A migrating guest's pause is not an incident while it is within the allowed maximum. */
function judgeStopped(guest: string, operator: WatchdogReport | undefined, nowMs: number): WatchProblem {
  const down = sayGuestDown(guest, findAudience(operator, guest), nowMs);
  const still = findStill(operator, guest);
  return still === undefined ? down : { ...down, waitMs: down.waitMs + still.maxPauseMs, notice: sayStill(still) };
}

const sayGuestDown = (guest: string, audience: WatchProblem["labels"], nowMs: number): WatchProblem => ({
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

function judgeQuorum(here: readonly WatchedNode[], nowMs: number): readonly WatchProblem[] {
  const cutOff = here.filter(({ news }) => news?.isQuorumSilent === true).map(({ name }) => name);
  const notice: Notice = {
    users: "All VMs are running, but none can fail over.",
    failed: `The quorum is unreachable for VMs on ${writeNames(cutOff)}`,
    done: "they keep running; if a node fails now, its VMs stay down until the quorum is reachable",
    remedy: "check the quorum's replicas, their store and the network path to them: kubectl twinrun doctor",
    details: [],
  };
  const shared = { subject: "quorum", code: "FailoverFrozen", severity: "critical", labels: {} } as const;
  return cutOff.length === 0 ? [] : [{ ...shared, sinceMs: nowMs, waitMs: QUORUM_WAIT_MS, notice }];
}

/** A link fails at both of its ends and for all guests, so it is one subject, whichever node reports it. */
const subjectOf = ({ node, component }: ToldFault): string =>
  component.startsWith("link/") ? component : `fault/${node}/${component}`;

function judgeFaults(
  here: readonly WatchedNode[],
  nodes: readonly WatchedNode[],
  nowMs: number,
): readonly WatchProblem[] {
  const isQuiet = (name: string): boolean =>
    nodes.some((node) => node.name === name && (node.isSilent || node.isPlanned));
  const faults = here
    .flatMap(({ news }) => news?.faults ?? [])
    .filter(({ component }) => findPartOf(component) === undefined)
    .filter(({ node, code }) => !JUDGED_BY_SILENCE.includes(code) && !isQuiet(node));
  return unite(faults.map(subjectOf)).map((subject) => {
    const own = faults.filter((fault) => subjectOf(fault) === subject);
    return sayFault(subject, own, nowMs);
  });
}

/** A silent node's last report still counts: a part that predicted a loss has not recovered when the loss occurs. */
function judgeHardware(
  nodes: readonly WatchedNode[],
  operator: WatchdogReport | undefined,
  nowMs: number,
): readonly WatchProblem[] {
  const isMeant = (node: string, part: string): boolean => {
    const { isPlanned = false, ignoredParts = [] } = operator?.nodes?.find(({ name }) => name === node) ?? {};
    return !isPlanned && !isIgnoredPart(part, ignoredParts);
  };
  const told = [...nodes.map(({ news }) => news), operator].flatMap((news) => news?.faults ?? []);
  const bySubject = new Map(told.toReversed().map((fault) => [subjectOf(fault), fault]));
  return [...bySubject.values()].flatMap((fault) => {
    const part = findPartOf(fault.component);
    return part !== undefined && isMeant(fault.node, part) ? [sayHardware(fault, part, nowMs)] : [];
  });
}

function sayHardware(fault: ToldFault, part: string, nowMs: number): WatchProblem {
  const { node, code, message, done, remedy } = fault;
  const predictsLoss = isPredictingCode(code);
  return {
    subject: subjectOf(fault),
    code: predictsLoss ? "HardwareFailing" : "HardwareDegraded",
    severity: predictsLoss ? "critical" : "warning",
    labels: { node, part, fault: code },
    sinceMs: nowMs,
    waitMs: SPEAK_AFTER_MS,
    notice: {
      users: "No VM is down because of it.",
      failed: `${sayPart(part)} of ${node} ${sayOutlook(predictsLoss)} (${code})`,
      done,
      remedy,
      details: [message],
    },
  };
}

type Sentences = Pick<ToldFault, "done" | "remedy">;
const SENTENCES: Readonly<Record<string, Sentences>> = FAULTS;

function sayFault(subject: string, faults: readonly ToldFault[], nowMs: number): WatchProblem {
  const [first] = faults.toSorted((one, other) => (one.firstAt < other.firstAt ? -1 : 1));
  const { component, code, ...told } = present(first, "a subject has a fault");
  // An agent of another version may know codes that are not in this catalogue.
  const { done, remedy } = SENTENCES[code] ?? told;
  const where = unite(faults.map(({ node }) => node));
  return {
    subject,
    code: "ComponentFailed",
    severity: "warning",
    labels: { component, fault: code, ...(where.length === 1 ? { node: where[0] ?? "" } : {}) },
    sinceMs: nowMs,
    waitMs: SPEAK_AFTER_MS,
    notice: {
      users: "No VM is down because of it.",
      failed: `${component} of ${writeNames(where)} ${code === "DiskSlow" ? "responds slowly" : "is out of service"} (${code})`,
      done,
      remedy,
      details: unite(faults.map(({ message }) => message)),
    },
  };
}
