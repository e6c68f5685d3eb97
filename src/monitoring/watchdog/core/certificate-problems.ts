/** One incident for all certificates that need renewal, because those of an installation usually expire on the same day. */
import {
  CERTIFICATE_REMEDY,
  type CertificateExpiry,
  formatExpiries,
  listExpiring,
} from "../../../lib/certificate-expiry.ts";
import type { WatchProblem } from "./problem.ts";
import type { WatchSource } from "./watched-nodes.ts";

const CRITICAL_MS = 7 * 86_400_000;

/** The last report of a silent source counts too: with an expired certificate it cannot send another. */
export function evaluateCertificates(
  sources: readonly WatchSource[],
  own: readonly CertificateExpiry[],
  nowMs: number,
): readonly WatchProblem[] {
  const expiring = listExpiring([...own, ...sources.flatMap(({ news: report }) => report?.certificates ?? [])], nowMs);
  const [first] = expiring;
  if (first === undefined) {
    return [];
  }
  const notification = {
    users: first.expiresAtMs <= nowMs ? "Failover and recovery points may fail." : "No VM is affected yet.",
    failed: `Certificates (${formatExpiries(expiring, nowMs)}) have needed renewal`,
    done: "nothing: with an expired certificate, existing connections continue and new ones fail",
    remedy: CERTIFICATE_REMEDY,
    details: [],
  };
  const severity = first.expiresAtMs - nowMs <= CRITICAL_MS ? "critical" : "warning";
  return [
    {
      subject: "certificates",
      code: "CertificateExpiring",
      severity,
      labels: {},
      sinceMs: nowMs,
      waitMs: 0,
      notice: notification,
    },
  ];
}
