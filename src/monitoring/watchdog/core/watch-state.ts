/**
 * What the watchdog knows and says: news and time in, incidents out.
 *
 *   no incident --a trouble--> waiting --it lasts--> open --calm for a while--> over
 *                                 |                   |
 *                                 +--it is gone--> nothing    a graver or another trouble of the same subject: over, and open anew
 *
 * There is at most one incident of a subject that waits or is open. One that comes back soon after it was over stays open until it
 * was calm for five minutes, so that what flaps sends no flood. Times are of one clock that only moves forward while a process runs;
 * a process that stood still has heard nobody meanwhile, and counts that time for none of them.
 */
import { type WatchdogReport } from "../../api/watchdog-report.ts";
import { unite } from "./guest-lines.ts";
import { endsSilence, isLeftOf, REPORTS_AFTER_RETURN_MS } from "./returning.ts";
import { judge } from "./problem-rules.ts";
import { type Judgement, type WatchProblem } from "./problem.ts";
import { BOOTING_MS, listExpected, noteSwitchedOff, type WatchedSites, type WatchSource } from "./watched-nodes.ts";
import { type CertificateExpiry } from "../../../lib/certificate-expiry.ts";
import { judgeCertificates } from "./certificate-problems.ts";

export type Incident = Omit<WatchProblem, "sinceMs" | "waitMs"> & {
  readonly startedAtMs: number;
  /** Undefined until the trouble has lasted long enough for people to be notified. */
  readonly openedAtMs?: number | undefined;
  /** The trouble came to light when a silence ended, and may be gone by this time without anybody's help. */
  readonly notBeforeMs?: number | undefined;
  readonly calmSinceMs?: number | undefined;
  readonly endedAtMs?: number | undefined;
  /** The incident was found at an Alertmanager by a watchdog that knows nothing else yet. */
  readonly isAdopted?: boolean | undefined;
};

export type WatchState = {
  readonly sources: readonly WatchSource[];
  /** Those that wait and those that are open. */
  readonly incidents: readonly Incident[];
  /** Incidents that are over, the newest first. */
  readonly past: readonly Incident[];
  readonly everRan: readonly string[];
  readonly outsideAnsweredAtMs?: number | undefined;
  /** When a silence ended last. */
  readonly returnedAtMs?: number | undefined;
  readonly steppedAtMs: number;
};

export type WatchSettings = {
  readonly sites: WatchedSites | undefined;
  readonly expects: readonly ("operator" | "monitoring")[];
  /** Whether a service outside is asked. */
  readonly hasOutside: boolean;
  /** The watchdog's own. */
  readonly certificates?: readonly CertificateExpiry[];
};

export type WatchdogEvent =
  | { readonly tag: "heard"; readonly source: string; readonly news: WatchdogReport }
  | { readonly tag: "outsideAnswered" }
  /** The watchdog sends this event once a second. */
  | { readonly tag: "timePassed" };

export type WatchEffect = { readonly tag: "opened" | "ended"; readonly incident: Incident };
export type WatchStep = {
  readonly state: WatchState;
  readonly effects: readonly WatchEffect[];
  /** Whether the watchdog has to find out now if the outside service answers. */
  readonly asksOutside: boolean;
};

const SETTLE_MS = 10_000;
const FLAPPING_MS = 5 * 60_000;
/** An adopted incident stays open for longer than a new watchdog needs to find out which sources are silent. */
const ADOPTED_CALM_MS = 10 * 60_000;
const PAST_MAX = 50;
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
  ...passOver(state, nowMs),
  outsideAnsweredAtMs: undefined,
});

/** Goes on with incidents that an earlier watchdog has told of, whose file is lost. */
export function adoptIncidents(state: WatchState, found: readonly Incident[]): WatchState {
  const known = new Set(state.incidents.map(({ subject }) => subject));
  const adopted = found.filter(
    ({ subject }, index) => !known.has(subject) && found.findIndex((each) => each.subject === subject) === index,
  );
  return { ...state, incidents: [...state.incidents, ...adopted] };
}

export function stepWatch(before: WatchState, event: WatchdogEvent, settings: WatchSettings, nowMs: number): WatchStep {
  const state = takeEvent(noteReturn(skipGap(before, nowMs), event, nowMs), event, nowMs);
  const watched = {
    ...settings,
    sources: state.sources,
    everRan: new Set(state.everRan),
    outsideAnsweredAtMs: settings.hasOutside ? (state.outsideAnsweredAtMs ?? 0) : undefined,
    nowMs,
  };
  const sources = noteSwitchedOff(expectAll(state.sources, settings, nowMs), nowMs);
  const judgement = judge({ ...watched, sources });
  const troubles = [...judgement.troubles, ...judgeCertificates(sources, settings.certificates ?? [], nowMs)];
  return settle({ ...state, sources }, { ...judgement, troubles }, nowMs);
}

const skipGap = (state: WatchState, nowMs: number): WatchState =>
  Math.abs(nowMs - state.steppedAtMs) <= STEP_MS_MAX ? { ...state, steppedAtMs: nowMs } : passOver(state, nowMs);

/** The time since the last step counts for nobody. */
function passOver(state: WatchState, nowMs: number): WatchState {
  const gapMs = nowMs - state.steppedAtMs;
  if (gapMs < 0) {
    return shiftTimes(state, gapMs);
  }
  const sources = state.sources.map((source) => ({ ...source, heardAtMs: source.heardAtMs + gapMs }));
  return { ...state, sources, steppedAtMs: nowMs };
}

/** Follows a clock that was set back, so that no stored time delays a notification. `openedAtMs` stays: it identifies a notice. */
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

function noteReturn(state: WatchState, event: WatchdogEvent, nowMs: number): WatchState {
  const source = event.tag === "heard" ? event.source : undefined;
  return event.tag !== "timePassed" && endsSilence(state.sources, source, nowMs)
    ? { ...state, returnedAtMs: nowMs }
    : state;
}

function takeEvent(state: WatchState, event: WatchdogEvent, nowMs: number): WatchState {
  switch (event.tag) {
    case "heard": {
      const { source: name, news } = event;
      const others = state.sources.filter((source) => source.name !== name);
      const sources = [...others, { name, news, heardAtMs: nowMs }];
      const known = sources.flatMap((source) => source.news ?? []);
      const kept = new Set(known.flatMap(({ standsBy, runs, runsAlone }) => [...standsBy, ...runs, ...runsAlone]));
      const everRan = unite([...state.everRan, ...news.runs, ...news.runsAlone]).filter((guest) => kept.has(guest));
      return { ...state, sources, everRan };
    }
    case "outsideAnswered":
      return { ...state, outsideAnsweredAtMs: nowMs };
    case "timePassed":
      return state;
  }
}

/** Begins to wait for expected sources that were never heard, and forgets sources that are no longer expected. */
function expectAll(
  sources: readonly WatchSource[],
  { sites, expects }: WatchSettings,
  nowMs: number,
): readonly WatchSource[] {
  const nodes = listExpected(sources, sites).map(({ name }) => `node/${name}`);
  const wanted = new Set([...nodes, ...expects]);
  const known = sources.filter(({ name }) => wanted.has(name) || name === "operator");
  const missing = [...wanted].filter((name) => !known.some((source) => source.name === name));
  return [...known, ...missing.map((name) => ({ name, news: undefined, heardAtMs: nowMs }))];
}

function settle(state: WatchState, judgement: Judgement, nowMs: number): WatchStep {
  const { troubles, asksOutside } = judgement;
  const settled = state.incidents.flatMap((incident) => goOn(incident, judgement, state, nowMs) ?? []);
  const ended = settled.filter(({ endedAtMs }) => endedAtMs !== undefined);
  const kept = settled.filter(({ endedAtMs }) => endedAtMs === undefined);
  const anew = troubles.filter(({ subject }) => !kept.some((incident) => incident.subject === subject));
  const incidents = [...kept, ...anew.map((trouble) => begin(trouble, state))].map((incident) =>
    kept.some((outage) => isLeftOf(outage, incident)) ? incident : openInTime(incident, troubles, nowMs),
  );
  const wasOpen = new Set(kept.flatMap(({ subject, openedAtMs }) => (openedAtMs === undefined ? [] : [subject])));
  const opened = incidents.filter(({ subject, openedAtMs }) => openedAtMs !== undefined && !wasOpen.has(subject));
  const effects = [
    ...ended.map((incident) => ({ tag: "ended", incident }) as const),
    ...opened.map((incident) => ({ tag: "opened", incident }) as const),
  ];
  const past = [...ended, ...state.past].slice(0, PAST_MAX);
  return { state: { ...state, incidents, past }, effects, asksOutside };
}

/** What becomes of an incident; undefined: it was none yet, and is gone. */
function goOn(
  incident: Incident,
  { troubles, isUnclear }: Judgement,
  state: WatchState,
  nowMs: number,
): Incident | undefined {
  const trouble = troubles.find(({ subject }) => subject === incident.subject);
  if (trouble !== undefined && !isOther(incident, trouble)) {
    return { ...incident, notice: trouble.notice, calmSinceMs: undefined };
  }
  if (incident.openedAtMs === undefined) {
    return undefined;
  }
  if (trouble !== undefined || isOver(incident, state, nowMs)) {
    return { ...incident, endedAtMs: nowMs };
  }
  return { ...incident, calmSinceMs: isUnclear(incident.subject) ? undefined : (incident.calmSinceMs ?? nowMs) };
}

const begin = (
  { subject, code, severity, labels, notice, sinceMs }: WatchProblem,
  { returnedAtMs = -Infinity }: WatchState,
): Incident => ({
  subject,
  code,
  severity,
  labels,
  notice,
  startedAtMs: sinceMs,
  ...(sinceMs <= returnedAtMs ? { notBeforeMs: returnedAtMs + REPORTS_AFTER_RETURN_MS } : {}),
});

function openInTime(incident: Incident, troubles: readonly WatchProblem[], nowMs: number): Incident {
  const waitMs = troubles.find(({ subject }) => subject === incident.subject)?.waitMs ?? Infinity;
  const { openedAtMs, startedAtMs, notBeforeMs = startedAtMs } = incident;
  const isDue = openedAtMs === undefined && nowMs >= Math.max(startedAtMs + waitMs, notBeforeMs);
  return isDue ? { ...incident, openedAtMs: nowMs } : incident;
}

/**
 * Less grave than it was is no news. So a node that comes back, which its peers hear first, is not taken for one that only the
 * watchdog does not hear.
 */
const isOther = (incident: Incident, { code, severity }: WatchProblem): boolean =>
  (incident.severity === "warning" && severity === "critical") ||
  (incident.code !== code && ["NodeUnseen", "SiteUnseen"].includes(incident.code));

function isOver(incident: Incident, { incidents, past }: WatchState, nowMs: number): boolean {
  const { subject, calmSinceMs, openedAtMs = 0, isAdopted } = incident;
  const isFlapping = past.some(({ endedAtMs = 0, ...each }) => {
    // An incident that replaced a milder one opened at the very moment that one ended, which is no flapping.
    return each.subject === subject && openedAtMs > endedAtMs && openedAtMs - endedAtMs < FLAPPING_MS;
  });
  const isComingBack = incidents.some((part) => isLeftOf(incident, part));
  const usualMs = Math.max(isFlapping ? FLAPPING_MS : SETTLE_MS, isComingBack ? BOOTING_MS : 0);
  return calmSinceMs !== undefined && nowMs - calmSinceMs >= (isAdopted === true ? ADOPTED_CALM_MS : usualMs);
}
