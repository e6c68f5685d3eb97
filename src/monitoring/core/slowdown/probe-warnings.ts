/** Probe warnings: conditions under which a service's clients may fail although its probe succeeds. */
import { probeKindOf, type ProbeSpec } from "../../../api/monitoring.ts";
import type { ProbeStatus } from "../../../api/monitoring-status.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { ProbeSample } from "../../api/prober-protocol.ts";

export type ProbeWarnings = {
  readonly status: Pick<ProbeStatus, "certificateExpiresAt" | "warning">;
  /** Time of the last successful response that was no redirect. */
  readonly servedAtMs?: number | undefined;
};

const EXPIRY_WARNING_MS = 14 * 86_400_000;
/** Automatic renewal is usually due with a third of the lifetime left, so a short-lived certificate is reported later. */
const EXPIRY_WARNING_SHARE = 1 / 6;
const ONLY_REDIRECTS_MS = 60_000;
const MYSQL_PORT = 3306;

const REDIRECT_WARNING =
  "it gets only redirects, so the page behind them is not checked: probe that page's port and path, or set expectStatus";
const MYSQL_WARNING =
  "MySQL and MariaDB block an address that repeatedly connects without logging in: use a mysql probe for this port";

export const findProbeSpecWarning = (probe: ProbeSpec): string | undefined =>
  probe.port === MYSQL_PORT && probeKindOf(probe) === "tcp" ? MYSQL_WARNING : undefined;

function findCertificateWarning(
  { notBeforeMs, notAfterMs }: NonNullable<ProbeSample["certificate"]>,
  atMs: number,
): string | undefined {
  if (atMs > notAfterMs) {
    return `the certificate expired at ${encodeTime(notAfterMs)}, so clients that verify it fail: renew it`;
  }
  if (atMs < notBeforeMs) {
    return `the certificate is not valid before ${encodeTime(notBeforeMs)}: check the clock of its issuer`;
  }
  const isDue = notAfterMs - atMs < Math.min(EXPIRY_WARNING_MS, EXPIRY_WARNING_SHARE * (notAfterMs - notBeforeMs));
  return isDue ? `the certificate expires at ${encodeTime(notAfterMs)}: renew it` : undefined;
}

export const resumeProbeWarnings = ({ certificateExpiresAt, warning }: ProbeStatus): ProbeWarnings => ({
  status: omitUndefined({ certificateExpiresAt, warning }),
});

/** A round without a successful request changes nothing. */
export function stepProbeWarnings(
  before: ProbeWarnings | undefined,
  probe: ProbeSpec,
  samples: readonly ProbeSample[],
  atMs: number,
): ProbeWarnings {
  const succeeded = samples.filter(({ failure, isPending }) => failure === undefined && isPending !== true);
  if (succeeded.length === 0) {
    return before ?? { status: {} };
  }
  const servedAtMs = succeeded.every(({ isRedirect }) => isRedirect === true) ? before?.servedAtMs : atMs;
  const [certificate] = samples.flatMap((sample) => sample.certificate ?? []).slice(-1);
  const warnings = [
    certificate && findCertificateWarning(certificate, atMs),
    atMs - (servedAtMs ?? -Infinity) >= ONLY_REDIRECTS_MS ? REDIRECT_WARNING : undefined,
    findProbeSpecWarning(probe),
  ].filter((warning) => warning !== undefined);
  const warning = warnings.length === 0 ? undefined : warnings.join("; ");
  return {
    servedAtMs,
    status: omitUndefined({ certificateExpiresAt: certificate && encodeTime(certificate.notAfterMs), warning }),
  };
}
