/**
 * Incidents as Alertmanager takes them (API v2), and as a webhook gets them.
 *
 * Identity is in the labels: whatever changes while an incident lasts stands in annotations, whose change sends nothing. An open one
 * ends a day ahead: with the usual few minutes a watchdog that died would report a recovery that is none. Only names, codes, times
 * and the sentences of Twinrun's own catalogues leave, unless `details` says so.
 */
import { INCIDENT_CODES } from "./problem.ts";
import { type Incident } from "./watch-state.ts";
import { encodeTime } from "../../../lib/encode-time.ts";

export type Alert = {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  readonly startsAt: string;
  readonly endsAt: string;
};

export type AlertOptions = { readonly details: boolean; readonly runbookUrl?: string | undefined };

const OPEN_FOR_MS = 24 * 3_600_000;
const TEST_MS = 5 * 60_000;

export function encodeAlert(incident: Incident, { details, runbookUrl }: AlertOptions, nowMs: number): Alert {
  const { subject, code, severity, labels, notice, startedAtMs, endedAtMs } = incident;
  const { users, failed, done, remedy } = notice;
  const isOver = endedAtMs !== undefined;
  const said = details ? notice.details.join("; ") : "";
  return {
    labels: { ...labels, alertname: `Twinrun${code}`, incident: subject, severity, source: "watchdog" },
    annotations: {
      summary: isOver
        ? `Over since ${encodeTime(endedAtMs)}. The incident was: ${failed}.`
        : `${users} ${failed} since ${encodeTime(startedAtMs)}.`,
      done,
      remedy,
      ...(said === "" ? {} : { details: said }),
      ...(runbookUrl === undefined ? {} : { runbook_url: `${runbookUrl}#${code.toLowerCase()}` }),
    },
    startsAt: new Date(startedAtMs).toISOString(),
    endsAt: new Date(endedAtMs ?? nowMs + OPEN_FOR_MS).toISOString(),
  };
}

/** What {@link encodeAlert} has made of an incident, as an Alertmanager gives it back; undefined for any other alert. */
export function parseAlert({ labels, annotations, startsAt }: Alert): Incident | undefined {
  const { alertname = "", incident: subject, severity, source, ...others } = labels;
  const code = INCIDENT_CODES.find((each) => `Twinrun${each}` === alertname);
  const startedAtMs = Date.parse(startsAt);
  if (code === undefined || subject === undefined || source !== "watchdog" || Number.isNaN(startedAtMs)) {
    return undefined;
  }
  const { summary: failed = "", done = "", remedy = "" } = annotations;
  return {
    subject,
    code,
    severity: severity === "critical" ? "critical" : "warning",
    labels: others,
    notice: { users: "", failed, done, remedy, details: [] },
    startedAtMs,
    openedAtMs: startedAtMs,
    isAdopted: true,
  };
}

/** Goes the way of the gravest notices, and is over by itself. */
export const encodeTest = (nowMs: number): Alert => ({
  labels: {
    alertname: "TwinrunTest",
    incident: `test/${encodeTime(nowMs)}`,
    severity: "critical",
    source: "watchdog",
  },
  annotations: {
    summary: `No guest is affected. Somebody asked for this test message at ${encodeTime(nowMs)}.`,
    done: "nothing had to be done",
    remedy: "nothing: notices of Twinrun reach you",
  },
  startsAt: new Date(nowMs).toISOString(),
  endsAt: new Date(nowMs + TEST_MS).toISOString(),
});

export type Silence = {
  readonly matchers: readonly {
    readonly name: string;
    readonly value: string;
    readonly isRegex: boolean;
    readonly isEqual: boolean;
  }[];
  readonly startsAt: string;
  readonly endsAt: string;
  readonly createdBy: string;
  readonly comment: string;
};

/** What is acknowledged sends nothing for a while, not even that it goes on. */
export function encodeSilence(subject: string, { by, forMs }: { by: string; forMs: number }, nowMs: number): Silence {
  const matcher = { isRegex: false, isEqual: true };
  return {
    matchers: [
      { name: "source", value: "watchdog", ...matcher },
      { name: "incident", value: subject, ...matcher },
    ],
    startsAt: new Date(nowMs).toISOString(),
    endsAt: new Date(nowMs + forMs).toISOString(),
    createdBy: by,
    comment: "acknowledged with twinrun",
  };
}
