/** What the watchdog can find wrong, and the sentences in which people are told of it. */
export const INCIDENT_CODES = [
  "NodeLost",
  "NodeUnseen",
  "SiteSilent",
  "SiteUnseen",
  "EverythingSilent",
  "OperatorSilent",
  "MonitoringSilent",
  "GuestDown",
  "FailoverFrozen",
  "ComponentFailed",
  "HardwareFailing",
  "HardwareDegraded",
  "ServiceSlow",
  "ServiceFailing",
  "CertificateExpiring",
] as const;
export type IncidentCode = (typeof INCIDENT_CODES)[number];
export type Severity = "warning" | "critical";

/** Sentences for people; see the catalogue of faults for the words. */
export type Notice = {
  /** Whether users are affected. */
  readonly users: string;
  readonly failed: string;
  readonly done: string;
  readonly remedy: string;
  /** Free text of agents, which may name paths and addresses. */
  readonly details: readonly string[];
};

export type WatchProblem = {
  /** Such as `node/node-a`; there is at most one trouble of a subject. */
  readonly subject: string;
  readonly code: IncidentCode;
  readonly severity: Severity;
  readonly labels: Readonly<Record<string, string>>;
  readonly sinceMs: number;
  /** How long the trouble has to last before it is an incident. */
  readonly waitMs: number;
  readonly notice: Notice;
};

export type Judgement = {
  readonly troubles: readonly WatchProblem[];
  /** Whether nothing can be said of this subject now: an incident of it is neither over nor anew. */
  readonly isUnclear: (subject: string) => boolean;
  /** Nobody is heard, and whether it is we who are cut off is not known yet. */
  readonly asksOutside: boolean;
};
