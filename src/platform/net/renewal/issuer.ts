/**
 * The CA's part of a renewal. A renewed certificate has the identity, key, host names and lifetime of the old one, so a request
 * can obtain nothing but more time.
 */
import { present } from "../../../lib/assert.ts";
import { isRenewalDue } from "../../../lib/certificate-expiry.ts";
import { isFromFuture } from "../../../lib/elapsed.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import {
  type CertificateInfo,
  isIssuedBy,
  isIssuedByAny,
  listHostNames,
  readCertificate,
  readPublicKey,
} from "../certificate.ts";
import { encodePeerUri, type PeerIdentity } from "../peer-identity.ts";
import { type LeafSpec, type PemPair, signCsr } from "../pki.ts";
import { BACKDATED_MS, isNameBlocked, isRevoked, readRevocations } from "../revocation.ts";
import { INVITATION_MS, type InvitationSecret, isProofValid } from "./invitation.ts";
import {
  hashPem,
  identifyRequest,
  type RenewalRefusal,
  type RenewalRequest,
  type RenewalResponse,
  signGrant,
} from "./renewal-wire.ts";

export type SigningCa = {
  readonly current: PemPair;
  /** The key of the replaced CA. It also signs grants, for hosts that missed the announcement of the current one. */
  readonly previousKeyPem: string | undefined;
  /** The CAs, the current one first, and the revocations. */
  readonly bundle: string;
  /** The longest lifetime that it grants. */
  readonly secondsMax: number;
};

export type OpenInvitation = InvitationSecret & {
  /** The lifetime of the certificate. */
  readonly seconds: number;
  /** Binds the invitation to a key, and returns false if it is bound to another. The same key may retry. */
  readonly claim: (keyHash: string) => Promise<boolean>;
};

export type IssuerStore = {
  /** Undefined if the CA key is not here. */
  readCa(): Promise<SigningCa | undefined>;
  readInvitation(identity: PeerIdentity): Promise<OpenInvitation | undefined>;
};

/** A host that was switched off recovers by itself for this long after its expiry. A discarded key then becomes worthless. */
export const EXPIRY_GRACE_DAYS = 180;
/** How long a wrong clock is assumed to have issued certificates. */
const LAPSE_MS = 30 * 86_400_000;

export type IssuerRules = {
  readonly bundle: string;
  readonly accepts: (identity: PeerIdentity) => boolean;
  readonly nowMs: number;
  /**
   * The start of the issuer's own certificate, if that expired before it was renewed. The issuer was then down, or its clock was
   * behind, so the age of the certificates from that time does not show that their keys were discarded.
   */
  readonly lapsedFromMs?: number | undefined;
};

const isExpiredTooLong = (
  { notBeforeMs, notAfterMs }: CertificateInfo,
  { nowMs, lapsedFromMs = Infinity }: IssuerRules,
): boolean => nowMs > notAfterMs + EXPIRY_GRACE_DAYS * 86_400_000 && Math.abs(notBeforeMs - lapsedFromMs) > LAPSE_MS;

/** What can be decided without the CA key. A relay applies it too. */
export function evaluateRenewalRequest(
  { certPem, bundleHash, proof }: RenewalRequest,
  rules: IssuerRules,
): RenewalRefusal | "join" | "renew" | "current" {
  const { bundle, accepts, nowMs } = rules;
  const certificate = readCertificate(certPem);
  if (certificate?.identity === undefined || !accepts(certificate.identity)) {
    return "NotAllowed";
  }
  if (proof !== undefined) {
    return "join";
  }
  if (!isIssuedByAny(certPem, bundle)) {
    return "UnknownCa";
  }
  if (isRevoked(readRevocations(bundle), certificate)) {
    return "Revoked";
  }
  if (isExpiredTooLong(certificate, rules)) {
    return "ExpiredTooLong";
  }
  return bundleHash === hashPem(bundle) && isUpToDate(certificate, bundle, nowMs) ? "current" : "renew";
}

/** The first CA of a bundle is the one that signs. */
export const isUpToDate = ({ pem, notBeforeMs, notAfterMs }: CertificateInfo, bundle: string, nowMs: number): boolean =>
  isIssuedBy(pem, bundle) &&
  !isRenewalDue({ notBeforeMs: notBeforeMs + BACKDATED_MS, notAfterMs }, nowMs) &&
  !isFromFuture(notBeforeMs, nowMs);

export type Issuer = Pick<IssuerRules, "accepts" | "lapsedFromMs"> & {
  readonly store: IssuerStore;
  readonly ca: SigningCa;
};

/** Throws a PkiFailure if the CSR is not signed by its key, and an Error if the clock is behind. */
export async function respondToRequest(request: RenewalRequest, issuer: Issuer): Promise<RenewalResponse> {
  const id = identifyRequest(request);
  const { bundle, current, previousKeyPem, secondsMax } = issuer.ca;
  const spec = await planCertificate(request, issuer);
  if (typeof spec === "string") {
    return spec === "current" ? { id } : { id, refusal: spec };
  }
  assertClockPlausible(bundle, spec.identity);
  const certPem = await signCsr(current, request.csrPem, { ...spec, seconds: Math.min(spec.seconds, secondsMax) });
  const publicKey = readPublicKey(certPem);
  if (publicKey !== readPublicKey(request.certPem)) {
    return { id, refusal: "BadCsr" };
  }
  if ((await spec.claim?.(hashPem(publicKey))) === false) {
    return { id, refusal: "BadInvitation" };
  }
  const keys = previousKeyPem === undefined ? [current.keyPem] : [current.keyPem, previousKeyPem];
  return { id, grant: signGrant(id, { certPem, bundle }, keys) };
}

/** A certificate that is dated before its CA, or before a revocation of its name, would replace a better one. */
function assertClockPlausible(bundle: string, identity: PeerIdentity): void {
  const caFromMs = readCertificate(bundle)?.notBeforeMs ?? 0;
  if (isFromFuture(caFromMs, Date.now())) {
    throw new Error(`the CA is not valid before ${encodeTime(caFromMs)}: correct the clock of this host`);
  }
  if (isNameBlocked(readRevocations(bundle), identity, Date.now())) {
    throw new Error(`${encodePeerUri(identity)} is revoked up to a later time: correct the clock of this host`);
  }
}

async function planCertificate(
  request: RenewalRequest,
  { store, ca: { bundle }, accepts, lapsedFromMs }: Issuer,
): Promise<(LeafSpec & Partial<Pick<OpenInvitation, "claim">>) | RenewalRefusal | "current"> {
  const action = evaluateRenewalRequest(request, { bundle, accepts, lapsedFromMs, nowMs: Date.now() });
  if (action !== "join" && action !== "renew") {
    return action;
  }
  const certificate = present(readCertificate(request.certPem), "an accepted certificate");
  const identity = present(certificate.identity, "an accepted identity");
  if (action === "renew") {
    const seconds = Math.max(1, Math.round((certificate.notAfterMs - certificate.notBeforeMs - BACKDATED_MS) / 1_000));
    return { identity, hosts: listHostNames(request.certPem), seconds };
  }
  const invitation = await store.readInvitation(identity);
  return invitation !== undefined && isInvited(request, { identity, invitation, bundle })
    ? { identity, seconds: invitation.seconds, claim: invitation.claim }
    : "BadInvitation";
}

type InvitationCheck = {
  readonly identity: PeerIdentity;
  readonly invitation: OpenInvitation;
  readonly bundle: string;
};

/** A revocation also covers the invitations made before it. */
const isInvited = (
  { csrPem, proof = "" }: RenewalRequest,
  { identity, invitation, bundle }: InvitationCheck,
): boolean =>
  Date.now() <= invitation.createdAtMs + INVITATION_MS &&
  !isRevoked(readRevocations(bundle), { identity, notBeforeMs: invitation.createdAtMs - BACKDATED_MS }) &&
  isProofValid(invitation.secret, csrPem, proof);
