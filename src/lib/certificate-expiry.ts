/** Certificate expiry: when to renew, when to warn, and the messages. */
import { encodeTime } from "./encode-time.ts";

/** `name` is SERVICE/NAME of the holder, such as `node/host-a`, or `ca/NAME` for a CA. */
export type CertificateExpiry = { readonly name: string; readonly expiresAtMs: number };

export const CERTIFICATE_WARNING_MS = 30 * 86_400_000;
export const CERTIFICATE_REMEDY = "find in its holder's log why it was not renewed; see docs/guides/certificates.md";

/** Keeps messages and reports to the watchdog short. */
const EXPIRING_MAX = 5;

/** One entry for each name, the earliest first. Of several certificates with one name, the earliest counts. */
export function mergeExpiries(certificates: readonly CertificateExpiry[]): CertificateExpiry[] {
  const sorted = certificates.toSorted((a, b) => a.expiresAtMs - b.expiresAtMs);
  return sorted.filter(({ name }, index) => sorted.findIndex((each) => each.name === name) === index);
}

/** The first few certificates that have expired or will soon. */
export const listExpiring = (certificates: readonly CertificateExpiry[], nowMs: number): CertificateExpiry[] =>
  mergeExpiries(certificates.filter(({ expiresAtMs }) => expiresAtMs - nowMs <= CERTIFICATE_WARNING_MS)).slice(
    0,
    EXPIRING_MAX,
  );

export const formatExpiries = (certificates: readonly CertificateExpiry[], nowMs: number): string =>
  certificates
    .map(
      ({ name, expiresAtMs }) =>
        `${name} ${expiresAtMs <= nowMs ? "expired" : "expires"} at ${encodeTime(expiresAtMs)}`,
    )
    .join(", ");

export type ExpiryCondition = {
  readonly type: "CertificateExpiring";
  readonly status: "True";
  readonly reason: "ExpiresSoon" | "Expired";
  readonly message: string;
};

/** Undefined while no certificate needs renewal. */
export function findExpiryCondition(
  certificates: readonly CertificateExpiry[],
  nowMs: number,
): ExpiryCondition | undefined {
  const expiring = listExpiring(certificates, nowMs);
  const [first] = expiring;
  return (
    first && {
      type: "CertificateExpiring",
      status: "True",
      reason: first.expiresAtMs <= nowMs ? "Expired" : "ExpiresSoon",
      message: `certificate ${formatExpiries(expiring, nowMs)}: ${CERTIFICATE_REMEDY}`,
    }
  );
}

export type ValidityPeriod = { readonly notBeforeMs: number; readonly notAfterMs: number };

export const isWithinValidity = ({ notBeforeMs, notAfterMs }: ValidityPeriod, nowMs: number): boolean =>
  notBeforeMs <= nowMs && nowMs < notAfterMs;

/** Renewal comes well before the warning, so that a warning always means that renewal has failed. */
const RENEWAL_MS = CERTIFICATE_WARNING_MS + 5 * 86_400_000;

/** A certificate is due at two thirds of its lifetime, or earlier to stay ahead of the warning if it lives long enough. */
export function isRenewalDue({ notBeforeMs, notAfterMs }: ValidityPeriod, nowMs: number, jitter = 0): boolean {
  const lifetimeMs = notAfterMs - notBeforeMs;
  const leftMs = Math.max(lifetimeMs / 3, lifetimeMs > 2 * RENEWAL_MS ? RENEWAL_MS : 0);
  return nowMs >= notAfterMs - leftMs - (lifetimeMs * jitter) / 10;
}
