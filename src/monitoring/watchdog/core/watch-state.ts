/**
 * The watchdog's state machine: reports and time in, incidents out.
 *
 *   no incident --a problem--> pending --it lasts--> open --absent for a while--> resolved
 *                                 |                   |
 *                                 +--it is gone--> nothing    a worse or different problem of the subject: resolved and reopened
 *
 * A subject has at most one pending or open incident. One that recurs soon after its resolution stays open until its problem has
 * been absent for five minutes, which damps flapping. Times are of one clock that only moves forward while a process runs;
 * time in which the process was suspended does not count as silence of any source.
 */
import type { WatchdogReport } from "../../api/watchdog-report.ts";
import { sortUniqueNames } from "./guest-impact.ts";
import { endsSilence, isRemainderOf, REPORTS_AFTER_RETURN_MS } from "./outage-recovery.ts";
import { evaluateProblems } from "./problem-rules.ts";
import type { ProblemEvaluation, WatchProblem } from "./problem.ts";
import {
  BOOT_GRACE_MS,
  listExpectedNodes,
  recordSwitchedOff,
  type WatchedSites,
  type WatchSource,
} from "./watched-nodes.ts";
import type { CertificateExpiry } from "../../../lib/certificate-expiry.ts";
import { evaluateCertificates } from "./certificate-problems.ts";

export type Incident = Omit<WatchProblem, "sinceMs" | "waitMs"> & {
  readonly startedAtMs: number;
  /** Undefined until the problem has lasted long enough for people to be notified. */
  readonly openedAtMs?: number | undefined;
  /** Earliest opening of a problem that appeared when a silence ended, and may clear by itself. */
  readonly notBeforeMs?: number | undefined;
  readonly calmSinceMs?: number | undefined; // Start of the problem's absence.
  readonly endedAtMs?: number | undefined;
  /** The incident was restored from an Alertmanager by a watchdog without a state file. */
  readonly isAdopted?: boolean | undefined;
};

export type WatchState = {
  readonly sources: readonly WatchSource[];
  /** Pending and open incidents. */
  readonly incidents: readonly Incident[];
  /** Resolved incidents, the newest first. */
  readonly past: readonly Incident[];
  readonly everRan: readonly string[];
  readonly outsideAnsweredAtMs?: number | undefined; // Last response of the external heartbeat service.
  /** End of the most recent silence. */
  readonly returnedAtMs?: number | undefined;
  readonly steppedAtMs: number;
};

export type WatchSettings = {
  readonly sites: WatchedSites | undefined;
  readonly expects: readonly ("operator" | "monitoring")[];
  /** True if an external heartbeat service is configured. */
  readonly hasExternalService: boolean;
  /** The watchdog's own certificates. */
  readonly certificates?: readonly CertificateExpiry[];
};

export type WatchdogEvent =
  | { readonly tag: "reportReceived"; readonly source: string; readonly report: WatchdogReport }
  | { readonly tag: "externalResponded" }
  /** The watchdog sends this event once a second. */
  | { readonly tag: "timePassed" };

export type WatchEffect = { readonly tag: "opened" | "ended"; readonly incident: Incident };
export type WatchStep = {
  readonly state: WatchState;
  readonly effects: readonly WatchEffect[];
  /** True if the watchdog should ping the external service now. */
  readonly needsExternalCheck: boolean;
};

const RESOLVE_DELAY_MS = 10_000;
const FLAPPING_MS = 5 * 60_000;
/** An adopted incident stays open for longer than a new watchdog needs to find out which sources are silent. */
const ADOPTED_RESOLVE_DELAY_MS = 10 * 60_000;
const RESOLVED_INCIDENTS_MAX = 50;
/** The longest time that passes between two steps while the process runs. */
const STEP_MS_MAX = 5_000;

export const startWatch = (nowMs: number): WatchState => ({
  sources: [],
  incidents: [],
  past: [],
  everRan: [],
  steppedAtMs: nowMs,
});

/** Resumes the state of an earlier process: silent sources stay silent, but the downtime counts against no other source. */
export const resumeWatch = (state: WatchState, nowMs: number): WatchState => ({
  ...discountGap(state, nowMs),
  outsideAnsweredAtMs: undefined,
});

/** Adopts the incidents of an earlier watchdog whose state file is lost. */
export function adoptIncidents(state: WatchState, found: readonly Incident[]): WatchState {
  const known = new Set(state.incidents.map(({ subject }) => subject));
  const adopted = found.filter(
    ({ subject }, index) => !known.has(subject) && found.findIndex((each) => each.subject === subject) === index,
  );
  return { ...state, incidents: [...state.incidents, ...adopted] };
}

export function stepWatch(before: WatchState, event: WatchdogEvent, settings: WatchSettings, nowMs: number): WatchStep {
  const state = applyEvent(recordSilenceEnd(skipGap(before, nowMs), event, nowMs), event, nowMs);
  const input = {
    ...settings,
    sources: state.sources,
    everRan: new Set(state.everRan),
    externalSeenAtMs: settings.hasExternalService ? (state.outsideAnsweredAtMs ?? 0) : undefined,
    nowMs,
  };
  const sources = recordSwitchedOff(syncExpectedSources(state.sources, settings, nowMs), nowMs);
  const evaluation = evaluateProblems({ ...input, sources });
  const problems = [...evaluation.problems, ...evaluateCertificates(sources, settings.certificates ?? [], nowMs)];
  return reconcileIncidents({ ...state, sources }, { ...evaluation, problems }, nowMs);
}

const skipGap = (state: WatchState, nowMs: number): WatchState =>
  Math.abs(nowMs - state.steppedAtMs) <= STEP_MS_MAX ? { ...state, steppedAtMs: nowMs } : discountGap(state, nowMs);

/** Excludes the time since the last step from every source's silence. */
function discountGap(state: WatchState, nowMs: number): WatchState {
  const gapMs = nowMs - state.steppedAtMs;
  if (gapMs < 0) {
    return shiftTimes(state, gapMs);
  }
  const sources = state.sources.map((source) => ({ ...source, heardAtMs: source.heardAtMs + gapMs }));
  return { ...state, sources, steppedAtMs: nowMs };
}

/** Follows a clock that was set back, so that no stored time delays a notification. `openedAtMs` stays: it is an identifier. */
function shiftTimes(state: WatchState, byMs: number): WatchState {
  const shift = (ms: number | undefined): number | undefined => (ms === undefined ? undefined : ms + byMs);
  const shiftIncident = (incident: Incident): Incident => ({
    ...incident,
    startedAtMs: incident.startedAtMs + byMs,
    notBeforeMs: shift(incident.notBeforeMs),
    calmSinceMs: shift(incident.calmSinceMs),
    endedAtMs: shift(incident.endedAtMs),
  });
  return {
    ...state,
    sources: state.sources.map((source) => ({
      ...source,
      heardAtMs: source.heardAtMs + byMs,
      switchedOffAtMs: shift(source.switchedOffAtMs),
    })),
    incidents: state.incidents.map(shiftIncident),
    past: state.past.map(shiftIncident),
    outsideAnsweredAtMs: shift(state.outsideAnsweredAtMs),
    returnedAtMs: shift(state.returnedAtMs),
    steppedAtMs: state.steppedAtMs + byMs,
  };
}

function recordSilenceEnd(state: WatchState, event: WatchdogEvent, nowMs: number): WatchState {
  const source = event.tag === "reportReceived" ? event.source : undefined;
  return event.tag !== "timePassed" && endsSilence(state.sources, source, nowMs)
    ? { ...state, returnedAtMs: nowMs }
    : state;
}

function applyEvent(state: WatchState, event: WatchdogEvent, nowMs: number): WatchState {
  switch (event.tag) {
    case "reportReceived": {
      const { source: name, report } = event;
      const others = state.sources.filter((source) => source.name !== name);
      const sources = [...others, { name, news: report, heardAtMs: nowMs }];
      const known = sources.flatMap((source) => source.news ?? []);
      const retained = new Set(known.flatMap(({ standsBy, runs, runsAlone }) => [...standsBy, ...runs, ...runsAlone]));
      const everRan = sortUniqueNames([...state.everRan, ...report.runs, ...report.runsAlone]).filter((guest) =>
        retained.has(guest),
      );
      return { ...state, sources, everRan };
    }
    case "externalResponded":
      return { ...state, outsideAnsweredAtMs: nowMs };
    case "timePassed":
      return state;
  }
}

/** Begins to wait for expected sources that have never reported, and forgets sources that are no longer expected. */
function syncExpectedSources(
  sources: readonly WatchSource[],
  { sites, expects }: WatchSettings,
  nowMs: number,
): readonly WatchSource[] {
  const nodes = listExpectedNodes(sources, sites).map(({ name }) => `node/${name}`);
  const desired = new Set([...nodes, ...expects]);
  const known = sources.filter(({ name }) => desired.has(name) || name === "operator");
  const missing = [...desired].filter((name) => !known.some((source) => source.name === name));
  return [...known, ...missing.map((name) => ({ name, news: undefined, heardAtMs: nowMs }))];
}

function reconcileIncidents(state: WatchState, evaluation: ProblemEvaluation, nowMs: number): WatchStep {
  const { problems, needsExternalCheck } = evaluation;
  const advanced = state.incidents.flatMap((incident) => advanceIncident(incident, evaluation, state, nowMs) ?? []);
  const ended = advanced.filter(({ endedAtMs }) => endedAtMs !== undefined);
  const retained = advanced.filter(({ endedAtMs }) => endedAtMs === undefined);
  const added = problems.filter(({ subject }) => !retained.some((incident) => incident.subject === subject));
  const incidents = [...retained, ...added.map((problem) => createIncident(problem, state))].map((incident) =>
    retained.some((outage) => isRemainderOf(outage, incident)) ? incident : openIfDue(incident, problems, nowMs),
  );
  const wasOpen = new Set(retained.flatMap(({ subject, openedAtMs }) => (openedAtMs === undefined ? [] : [subject])));
  const opened = incidents.filter(({ subject, openedAtMs }) => openedAtMs !== undefined && !wasOpen.has(subject));
  const effects = [
    ...ended.map((incident) => ({ tag: "ended", incident }) as const),
    ...opened.map((incident) => ({ tag: "opened", incident }) as const),
  ];
  const past = [...ended, ...state.past].slice(0, RESOLVED_INCIDENTS_MAX);
  return { state: { ...state, incidents, past }, effects, needsExternalCheck };
}

/** Returns an incident's next state; undefined if it was pending and its problem is gone. */
function advanceIncident(
  incident: Incident,
  { problems, isStateUnknown }: ProblemEvaluation,
  state: WatchState,
  nowMs: number,
): Incident | undefined {
  const problem = problems.find(({ subject }) => subject === incident.subject);
  if (problem !== undefined && !isSuperseded(incident, problem)) {
    return { ...incident, notice: problem.notice, calmSinceMs: undefined };
  }
  if (incident.openedAtMs === undefined) {
    return undefined;
  }
  if (problem !== undefined || isResolved(incident, state, nowMs)) {
    return { ...incident, endedAtMs: nowMs };
  }
  return { ...incident, calmSinceMs: isStateUnknown(incident.subject) ? undefined : (incident.calmSinceMs ?? nowMs) };
}

const createIncident = (
  { subject, code, severity, labels, notice: notification, sinceMs }: WatchProblem,
  { returnedAtMs = -Infinity }: WatchState,
): Incident => ({
  subject,
  code,
  severity,
  labels,
  notice: notification,
  startedAtMs: sinceMs,
  ...(sinceMs <= returnedAtMs ? { notBeforeMs: returnedAtMs + REPORTS_AFTER_RETURN_MS } : {}),
});

function openIfDue(incident: Incident, problems: readonly WatchProblem[], nowMs: number): Incident {
  const waitMs = problems.find(({ subject }) => subject === incident.subject)?.waitMs ?? Infinity;
  const { openedAtMs, startedAtMs, notBeforeMs = startedAtMs } = incident;
  const isDue = openedAtMs === undefined && nowMs >= Math.max(startedAtMs + waitMs, notBeforeMs);
  return isDue ? { ...incident, openedAtMs: nowMs } : incident;
}

/**
 * A lower severity does not replace an incident. So a returning node, which its peers reach first, is not mistaken for
 * one that only the watchdog cannot see.
 */
const isSuperseded = (incident: Incident, { code, severity }: WatchProblem): boolean =>
  (incident.severity === "warning" && severity === "critical") ||
  (incident.code !== code && ["NodeUnseen", "SiteUnseen"].includes(incident.code));

function isResolved(incident: Incident, { incidents, past }: WatchState, nowMs: number): boolean {
  const { subject, calmSinceMs, openedAtMs = 0, isAdopted } = incident;
  const isFlapping = past.some(({ endedAtMs = 0, ...each }) => {
    // An incident that replaced a milder one opened at the very moment that one ended, which is not flapping.
    return each.subject === subject && openedAtMs > endedAtMs && openedAtMs - endedAtMs < FLAPPING_MS;
  });
  const isRecovering = incidents.some((part) => isRemainderOf(incident, part));
  const delayMs = Math.max(isFlapping ? FLAPPING_MS : RESOLVE_DELAY_MS, isRecovering ? BOOT_GRACE_MS : 0);
  return calmSinceMs !== undefined && nowMs - calmSinceMs >= (isAdopted === true ? ADOPTED_RESOLVE_DELAY_MS : delayMs);
}
