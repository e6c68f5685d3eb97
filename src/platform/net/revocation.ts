/**
 * Revoked certificates. They are comment lines in the CA file, which every process already trusts and reloads,
 * and which other programs still read:
 *
 *   # revoked node/host-a 2026-01-31T08:30:00.000Z     every certificate of that name that was issued up to then
 *   # revoked site/hamburg all                         every certificate of that name
 *
 * Serial numbers would not do: renewals leave several valid certificates of one name, and nobody has a list of them.
 */
import { findRenewedService, isPeerName, type PeerIdentity } from "./peer-identity.ts";

/** A certificate is valid from this long before it was issued, because the clocks of hosts differ. */
export const BACKDATED_MS = 600_000;

export type Revocation = PeerIdentity & { readonly issuedUntilMs: number };
export type RevocableCertificate = { readonly identity: PeerIdentity | undefined; readonly notBeforeMs: number };

const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d([.]\d+)?(Z|[-+]\d\d:\d\d)$/;

/** Undefined for an invalid role or name. A mistyped time counts as `all`, so that it leaves no stolen key valid. */
export function parseRevocation(role: string, name: string, until: string): Revocation | undefined {
  const timeMs = TIME.test(until.trim()) ? Date.parse(until.trim()) : NaN;
  const service = findRenewedService(role);
  return service !== undefined && isPeerName(name)
    ? { service, name, issuedUntilMs: Number.isNaN(timeMs) ? Infinity : timeMs }
    : undefined;
}

export const readRevocations = (caPem: string): readonly Revocation[] =>
  [...caPem.matchAll(/^# revoked (\w+)\/(\S+)(.*)$/gm)].flatMap(
    ([, service = "", name = "", until = ""]) => parseRevocation(service, name, until) ?? [],
  );

export const encodeRevocations = (revocations: readonly Revocation[]): string =>
  revocations
    .map(({ service, name, issuedUntilMs }) => {
      const until = Number.isFinite(issuedUntilMs) ? new Date(issuedUntilMs).toISOString() : "all";
      return `# revoked ${service}/${name} ${until}\n`;
    })
    .join("");

export const isRevoked = (
  revocations: readonly Revocation[],
  { identity, notBeforeMs }: RevocableCertificate,
): boolean =>
  revocations.some(
    ({ service, name, issuedUntilMs }) =>
      service === identity?.service && name === identity.name && notBeforeMs + BACKDATED_MS <= issuedUntilMs,
  );

/** Whether a certificate issued now would be revoked too. Certificates count in whole seconds. */
export const isNameBlocked = (
  revocations: readonly Revocation[],
  identity: PeerIdentity | undefined,
  nowMs: number,
): boolean => isRevoked(revocations, { identity, notBeforeMs: nowMs - (nowMs % 1_000) - BACKDATED_MS });

/** Whether the certificate is revoked and a new one would be accepted. */
export function needsReissue(caPem: string, certificate: RevocableCertificate | undefined, nowMs: number): boolean {
  const revocations = readRevocations(caPem);
  return (
    certificate !== undefined &&
    isRevoked(revocations, certificate) &&
    !isNameBlocked(revocations, certificate.identity, nowMs)
  );
}
