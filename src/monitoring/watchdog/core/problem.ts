/** Problem types of the watchdog, and their notification text. */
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
  "ProbeWarning",
  "CertificateExpiring",
] as const;
export type IncidentCode = (typeof INCIDENT_CODES)[number];
export type Severity = "warning" | "critical";

/**
 * Text of a notification, stored under the key "notice": what failed, the action taken, and the remedy. The fault
 * catalogue has the wording.
 */
export type NotificationText = {
  /** The impact on users. */
  readonly users: string;
  readonly failed: string;
  readonly done: string;
  readonly remedy: string;
  /** Free text of agents, which may name paths and addresses. */
  readonly details: readonly string[];
};

export type WatchProblem = {
  /** Such as `node/node-a`; there is at most one problem per subject. */
  readonly subject: string;
  readonly code: IncidentCode;
  readonly severity: Severity;
  readonly labels: Readonly<Record<string, string>>;
  readonly sinceMs: number;
  /** Time that the problem has to last before it becomes an incident. */
  readonly waitMs: number;
  readonly notice: NotificationText;
};

export type ProblemEvaluation = {
  readonly problems: readonly WatchProblem[];
  /** True if the subject's state is unknown, so that its incident is neither resolved nor reopened. */
  readonly isStateUnknown: (subject: string) => boolean;
  /** No source reports, and it is not yet known whether the watchdog itself is isolated. */
  readonly needsExternalCheck: boolean;
};
