/**
 * Encoding of incidents as alerts for Alertmanager (API v2) and webhooks.
 *
 * Labels identify an alert, so whatever changes during an incident is in annotations, whose changes trigger no
 * notification. An open alert ends a day ahead: with the usual few minutes, a dead watchdog would cause a false
 * recovery. Unless `details` is set, only names, codes, times and Twinrun's own fixed messages are sent.
 */
import { INCIDENT_CODES } from "./problem.ts";
import type { Incident } from "./watch-state.ts";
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
  const { subject, code, severity, labels, notice: notification, startedAtMs, endedAtMs } = incident;
  const { users, failed, done, remedy } = notification;
  const isResolved = endedAtMs !== undefined;
  const detailText = details ? notification.details.join("; ") : "";
  return {
    labels: { ...labels, alertname: `Twinrun${code}`, incident: subject, severity, source: "watchdog" },
    annotations: {
      summary: isResolved
        ? `Resolved at ${encodeTime(endedAtMs)}. The incident was: ${failed}.`
        : `${users} ${failed} since ${encodeTime(startedAtMs)}.`,
      done,
      remedy,
      ...(detailText === "" ? {} : { details: detailText }),
      ...(runbookUrl === undefined ? {} : { runbook_url: `${runbookUrl}#${code.toLowerCase()}` }),
    },
    startsAt: new Date(startedAtMs).toISOString(),
    endsAt: new Date(endedAtMs ?? nowMs + OPEN_FOR_MS).toISOString(),
  };
}

/** The inverse of {@link encodeAlert}, for an alert that an Alertmanager returns; undefined for any other alert. */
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

/** Creates a test alert, which takes the route of critical alerts and resolves by itself. */
export const encodeTestAlert = (nowMs: number): Alert => ({
  labels: {
    alertname: "TwinrunTest",
    incident: `test/${encodeTime(nowMs)}`,
    severity: "critical",
    source: "watchdog",
  },
  annotations: {
    summary: `No VM is affected. This test notification was requested at ${encodeTime(nowMs)}.`,
    done: "no action was needed",
    remedy: "nothing: Twinrun's notifications reach you",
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

/** Creates the silence that suppresses all notifications for an acknowledged incident, including repeats. */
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
