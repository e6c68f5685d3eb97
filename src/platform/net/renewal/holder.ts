/** The holder of a certificate: requests its renewal, and verifies and stores the result. Its key never changes or leaves. */
import { z } from "zod";
import { present } from "../../../lib/assert.ts";
import { isRenewalDue, isWithinValidity } from "../../../lib/certificate-expiry.ts";
import {
  type CertificateInfo,
  hasKey,
  isIssuedBy,
  isIssuedByAny,
  readCertificate,
  readCertificates,
} from "../certificate.ts";
import { encodePeerUri, type PeerIdentity } from "../peer-identity.ts";
import { generateCa, generateCaName, generateCertificate, generateCsr, type PemPair } from "../pki.ts";
import { BACKDATED_MS, encodeRevocations, isRevoked, readRevocations } from "../revocation.ts";
import { type Invitation, proveInvitation } from "./invitation.ts";
import { hashPem, identifyRequest, isGrantAuthentic, type RenewalGrant, type RenewalRequest } from "./renewal-wire.ts";

const stateSchema = z.object({
  /** The trust bundle of the last grant. */
  bundle: z.string().optional(),
  /** The secret of the invitation, until the first grant. */
  secret: z.string().optional(),
  /** Only at the issuer, until its next renewal; see IssuerRules. */
  lapsedFromMs: z.number().optional(),
});
type RenewalState = z.infer<typeof stateSchema>;

/** A missing or damaged state only costs one more renewal. */
export function parseRenewalState(text: string): RenewalState {
  try {
    return stateSchema.parse(JSON.parse(text));
  } catch {
    return {};
  }
}

export type HeldCertificate = PemPair & { readonly caPem: string; readonly state: RenewalState };

export type HolderStore = {
  /** Undefined if there is no certificate. */
  read(): Promise<HeldCertificate | undefined>;
  /** Missing if something else renews the certificate. */
  readonly write?: ((changes: Partial<HeldCertificate>) => Promise<void>) | undefined;
};

const PLACEHOLDER_SECONDS = 365 * 86_400;

/** A new key, with a certificate that nobody trusts. A server needs one to listen for its grant. */
export async function prepareJoin({ identity, caPem, secret }: Invitation): Promise<HeldCertificate> {
  const discardedCa = await generateCa(generateCaName(), PLACEHOLDER_SECONDS);
  const pair = await generateCertificate(discardedCa, { identity, seconds: PLACEHOLDER_SECONDS });
  return { ...pair, caPem, state: { secret } };
}

/** Accepting an invitation again would replace the key to which it is bound. */
export function hasUsedInvitation(held: HeldCertificate | undefined, invitation: Invitation): boolean {
  const { certPem = "", state } = held ?? {};
  const issuedAtMs = (readCertificate(certPem)?.notBeforeMs ?? 0) + BACKDATED_MS;
  const isIssuedSince = isIssuedBy(certPem, invitation.caPem) && issuedAtMs + 1_000 > invitation.createdAtMs;
  return isIssuedSince || state?.secret === invitation.secret;
}

export const isJoining = ({ certPem, caPem, state }: HeldCertificate): boolean =>
  state.secret !== undefined && !isIssuedByAny(certPem, caPem);

type PendingRequest = {
  readonly held: string;
  readonly request: Promise<RenewalRequest>;
  /** The grant that becomes valid first. If the clocks always differ, no grant is ever valid when it arrives. */
  early?: RenewalGrant | undefined;
};

export class Holder {
  readonly #store: HolderStore;
  readonly #onClockMismatch: () => void;
  #pending: PendingRequest | undefined;

  constructor(store: HolderStore, onClockMismatch = (): void => undefined) {
    this.#store = store;
    this.#onClockMismatch = onClockMismatch;
  }

  /** The request stays the same until the certificate or the bundle changes, so that a relayed response still fits it. */
  request(held: HeldCertificate, identity: PeerIdentity): Promise<RenewalRequest> {
    const key = JSON.stringify(held);
    if (this.#pending?.held !== key) {
      this.#pending = { held: key, request: buildRequest(held, identity) };
      this.#pending.request.catch(() => (this.#pending = undefined));
    }
    return this.#pending.request;
  }

  /** Stores the grant if it is the CA's response to the pending request, and valid by this host's clock. */
  async install(id: string, grant: RenewalGrant): Promise<boolean> {
    const [pending, held] = [this.#pending, await this.#store.read()];
    if (held === undefined || pending?.held !== JSON.stringify(held)) {
      return false;
    }
    const isValid = id === identifyRequest(await pending.request) && isGrantUsable(id, grant, held);
    // Two connections may deliver a grant at the same time.
    if (!isValid || this.#pending !== pending) {
      return false;
    }
    const grants = [grant, pending.early].filter((each) => each !== undefined);
    const timely = grants.find((each) => fitsClock(each, held, Date.now()));
    if (timely === undefined) {
      pending.early = findNextValid(grants, Date.now());
      this.#onClockMismatch();
      return false;
    }
    this.#pending = undefined;
    const { certPem, bundle } = timely;
    await this.#store.write?.({ certPem, caPem: mergeBundle(held, bundle), state: { bundle } });
    return true;
  }
}

async function buildRequest(held: HeldCertificate, identity: PeerIdentity): Promise<RenewalRequest> {
  const { certPem, keyPem, state } = held;
  const { requestPem: csrPem } = await generateCsr(identity, undefined, keyPem);
  const proof = isJoining(held) ? proveInvitation(state.secret ?? "", csrPem) : undefined;
  return { certPem, csrPem, bundleHash: hashPem(state.bundle ?? ""), proof };
}

const isGrantUsable = (id: string, grant: RenewalGrant, held: HeldCertificate): boolean =>
  isGrantAuthentic(id, grant, held.caPem) &&
  hasKey(grant.certPem, held.keyPem) &&
  isIssuedByAny(grant.certPem, grant.bundle) &&
  readUri(grant.certPem) === readUri(held.certPem);

const readLeaf = ({ certPem }: Pick<PemPair, "certPem">): CertificateInfo =>
  present(readCertificate(certPem), "a verified certificate");

/** False if the grant's dates would make this host worse off, which happens only if its clock and the issuer's differ. */
function fitsClock(grant: RenewalGrant, held: HeldCertificate, nowMs: number): boolean {
  const [granted, own] = [readLeaf(grant), readLeaf(held)];
  if (isJoining(held)) {
    return nowMs < granted.notAfterMs; // It has nothing to lose, and its invitation expires.
  }
  const isBackdated =
    granted.notBeforeMs < own.notBeforeMs && isWithinValidity(own, nowMs) && isRenewalDue(granted, nowMs);
  return (
    isWithinValidity(granted, nowMs) &&
    !isBackdated &&
    !isRevoked(readRevocations(grant.bundle), granted) &&
    readCertificates(grant.bundle).some((ca) => isWithinValidity(ca, nowMs) && isIssuedBy(grant.certPem, ca.pem))
  );
}

const findNextValid = (grants: readonly RenewalGrant[], nowMs: number): RenewalGrant | undefined =>
  grants
    .filter((grant) => readLeaf(grant).notBeforeMs > nowMs)
    .sort((left, right) => readLeaf(left).notBeforeMs - readLeaf(right).notBeforeMs)[0];

function readUri(certPem: string): string | undefined {
  const identity = readCertificate(certPem)?.identity;
  return identity && encodePeerUri(identity);
}

/**
 * Replaces what the last grant brought. A CA that the administrator added stays, because one file may serve several
 * installations. A revocation stays too, so that a CA restored from an old backup does not make a stolen key valid again.
 */
function mergeBundle({ caPem, state }: HeldCertificate, bundle: string): string {
  const granted = new Set(readCertificates(bundle + (state.bundle ?? "")).map(({ id }) => id));
  const revoked = new Set(readRevocations(bundle).map(encodePeerUri));
  const ownCas = readCertificates(caPem).filter(({ id }) => !granted.has(id));
  const ownRevocations = readRevocations(caPem).filter((each) => !revoked.has(encodePeerUri(each)));
  return bundle + ownCas.map(({ pem }) => pem).join("") + encodeRevocations(ownRevocations);
}
