/**
 * Join token. It lets one host obtain its first certificate, for one identity, within two hours:
 *
 *   twinrun-invitation:SERVICE:NAME:CREATED:SECRET:CA
 *
 * The host authenticates the issuer by the CA certificate, and the issuer the host by the secret, which is never sent.
 */
import { createHmac, randomBytes, timingSafeEqual, X509Certificate } from "node:crypto";
import { Failure } from "../../../lib/failure.ts";
import { findRenewedService, isPeerName, type PeerIdentity } from "../peer-identity.ts";

export const INVITATION_MS = 2 * 3_600_000;

export type InvitationSecret = { readonly secret: string; readonly createdAtMs: number };
export type Invitation = InvitationSecret & { readonly identity: PeerIdentity; readonly caPem: string };

export class JoinFailure extends Failure<{ readonly code: "BadInvitation" | "DirectoryInUse" }> {}

/** Text that follows an invitation does no harm, because the certificate states its own length. */
const FORMAT = /^([a-z]+):([^:]+):(\d{1,15}):([\w-]{43}):([\w-]{1,4096})/;
const PREFIX = "twinrun-invitation:";
/** What terminals and mail programs insert into a long line: white space, invisible breaks, continuation and quote markers. */
const WRAPPING = /[\s\p{Cf}=\\>|│]/gu;

/** Names the first CA of `caPem`, which is the one that signs. */
export const createInvitation = (identity: PeerIdentity, caPem: string): Invitation => ({
  identity,
  caPem,
  secret: randomBytes(32).toString("base64url"),
  createdAtMs: Date.now(),
});

export function encodeInvitation({ identity, createdAtMs, secret, caPem }: Invitation): string {
  const ca = new X509Certificate(caPem).raw.toString("base64url");
  return PREFIX + [identity.service, identity.name, createdAtMs, secret, ca].join(":");
}

/** Finds all invitations in pasted text. Throws a {@link JoinFailure}, whose message never quotes the text. */
export function parseInvitations(text: string): readonly [Invitation, ...Invitation[]] {
  const [, first = "", ...others] = text.replaceAll(WRAPPING, "").split(PREFIX);
  return [parseFields(first), ...others.map(parseFields)];
}

/** The same for text that must have exactly one invitation. */
export function parseInvitation(text: string): Invitation {
  const [invitation, ...others] = parseInvitations(text);
  if (others.length > 0) {
    throw new JoinFailure({ code: "BadInvitation" }, `these are ${others.length + 1} invitations: paste only one`);
  }
  return invitation;
}

function parseFields(text: string): Invitation {
  const [, role, name = "", created, secret = "", ca = ""] = FORMAT.exec(text) ?? [];
  const service = findRenewedService(role);
  const caPem = decodeCa(ca);
  if (service === undefined || !isPeerName(name) || caPem === undefined) {
    const message = 'this is not a complete invitation: paste the whole line that begins with "twinrun-invitation:"';
    throw new JoinFailure({ code: "BadInvitation" }, message);
  }
  const invitation = { identity: { service, name }, caPem, secret, createdAtMs: Number(created) };
  if (Date.now() > invitation.createdAtMs + INVITATION_MS) {
    const message = `the invitation has expired: ${formatJoinRemedy(invitation.identity)}`;
    throw new JoinFailure({ code: "BadInvitation" }, message);
  }
  return invitation;
}

function decodeCa(text: string): string | undefined {
  try {
    return new X509Certificate(Buffer.from(text, "base64url")).toString();
  } catch {
    return undefined;
  }
}

export const proveInvitation = (secret: string, csrPem: string): string =>
  createHmac("sha256", secret).update(csrPem).digest("hex");

export function isProofValid(secret: string, csrPem: string, proof: string): boolean {
  const [expected, given] = [Buffer.from(proveInvitation(secret, csrPem)), Buffer.from(proof)];
  return expected.length === given.length && timingSafeEqual(expected, given);
}

/** The roles that a cluster invites. Its nodes get their certificates through the API server. */
export const CLUSTER_INVITED_SERVICES = ["witness", "quorum", "watchdog", "site"] as const;

export function formatJoinRemedy({ service, name }: PeerIdentity): string {
  const standalone = `\`twinrun pki --dir DIR --invite --${service} ${name}\``;
  const commands = CLUSTER_INVITED_SERVICES.some((each) => each === service)
    ? `\`kubectl twinrun invite ${service} ${name}\` or ${standalone}`
    : standalone;
  return `where the CA is, run ${commands}, and pass its output to \`twinrun join\` here`;
}
