/** The expiry of certificates for Prometheus. */
import type { CertificateExpiry } from "../../lib/certificate-expiry.ts";
import { MetricsRegistry } from "../telemetry/metrics.ts";

export function formatCertificateMetrics(certificates: readonly CertificateExpiry[]): string {
  const registry = new MetricsRegistry();
  const expiry = registry.gauge({
    name: "twinrun_certificate_expiration_timestamp_seconds",
    help: "Expiry of a certificate or CA that this process depends on, in Unix time.",
    labelNames: ["certificate"],
  });
  for (const { name, expiresAtMs } of certificates) {
    expiry.set(Math.floor(expiresAtMs / 1_000), { certificate: name });
  }
  return registry.write();
}
