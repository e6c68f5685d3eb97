/**
 * Network errors between Twinrun processes: one code per cause, with the fix in the message. Errors from Node and
 * OpenSSL are translated only here, and the original stays in `cause`.
 */
import { Failure, messageOf } from "../../lib/failure.ts";

export type NetFailureDetail =
  /** A certificate, key or CA file cannot be read or used. */
  | { readonly code: "CertificateUnusable"; readonly path: string }
  /** The peer's certificate is from our CA, but has an unexpected identity. */
  | { readonly code: "WrongCertificate"; readonly expected: string; readonly presented: string }
  /** The peer's certificate is missing, from another CA, or outside its validity period. */
  | { readonly code: "UntrustedCertificate"; readonly reason: string }
  /** The peer ended the handshake because of our certificate. */
  | { readonly code: "CertificateRefused"; readonly reason: string }
  /** The peer does not use TLS 1.3. */
  | { readonly code: "NotTls"; readonly reason: string }
  /** The two ends have no application protocol (ALPN) in common. */
  | { readonly code: "NoCommonProtocol" }
  | { readonly code: "HandshakeTimedOut"; readonly afterMs: number }
  | { readonly code: "ConnectRefused"; readonly host: string; readonly port: number }
  | { readonly code: "ConnectTimedOut"; readonly host: string; readonly port: number; readonly afterMs: number }
  | { readonly code: "HostUnreachable"; readonly host: string; readonly port: number }
  /** `localHost` is not an address of this machine (any more). */
  | { readonly code: "LocalAddressMissing"; readonly host: string }
  | { readonly code: "PortTaken"; readonly host: string; readonly port: number }
  | { readonly code: "TooManyConnections"; readonly limit: number }
  /** The peer disconnected unexpectedly, before or after the handshake. */
  | { readonly code: "ConnectionLost"; readonly reason: string }
  /** An invalid frame, which closes the connection. `cause` has the decoder's error. */
  | { readonly code: "BadFrame"; readonly reason: string }
  | { readonly code: "BacklogExceeded"; readonly limitBytes: number };

export class NetFailure extends Failure<NetFailureDetail> {}

export type Target = { readonly host: string; readonly port: number };

const readErrorCode = (error: unknown): string => {
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === "string" ? code : "";
};

/** OpenSSL's certificate verification errors, by their Node codes. */
const UNTRUSTED = new Set([
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "CERT_UNTRUSTED",
  "CERT_REJECTED",
  "CERT_SIGNATURE_FAILURE",
  "CERT_CHAIN_TOO_LONG",
  "CERT_REVOKED",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "INVALID_CA",
  "INVALID_PURPOSE",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE",
]);

/** The failure of a connection attempt or of an established connection, from what Node reported. */
export function parseNetFailure(error: unknown, target: Target): NetFailure {
  if (error instanceof NetFailure) {
    return error;
  }
  const code = readErrorCode(error);
  return socketFailure(code, error, target) ?? tlsFailure(code, error, target);
}

const UNREACHABLE = new Set(["ETIMEDOUT", "EHOSTUNREACH", "ENETUNREACH", "ENOTFOUND", "EAI_AGAIN"]);
const RESET = new Set(["ECONNRESET", "EPIPE", "ECONNABORTED"]);

const NO_RESPONSE: readonly NetFailureDetail["code"][] = [
  "ConnectRefused",
  "ConnectTimedOut",
  "HandshakeTimedOut",
  "HostUnreachable",
  "ConnectionLost",
];

/** True for the errors between which attempts to reach a dead peer alternate. Takes a {@link NetFailure} or an error from Node. */
export function isPeerDownError(error: unknown): boolean {
  if (error instanceof NetFailure) {
    return NO_RESPONSE.includes(error.detail.code);
  }
  const code = readErrorCode(error);
  return code === "ECONNREFUSED" || UNREACHABLE.has(code) || RESET.has(code);
}

function socketFailure(code: string, error: unknown, { host, port }: Target): NetFailure | undefined {
  const options = { cause: error };
  if (UNREACHABLE.has(code)) {
    return new NetFailure(
      { code: "HostUnreachable", host, port },
      `${host} cannot be reached (${code}): check the link, the route and the address`,
      options,
    );
  }
  if (RESET.has(code)) {
    return connectionLost(`reset (${code})`, error);
  }
  switch (code) {
    case "ECONNREFUSED":
      return new NetFailure(
        { code: "ConnectRefused", host, port },
        `nothing listens on ${host} port ${port}: start the peer there or correct the address`,
        options,
      );
    case "EADDRNOTAVAIL":
      return new NetFailure(
        { code: "LocalAddressMissing", host },
        `the address for ${host} is not on this host: give the link's interface its localHost or correct it`,
        options,
      );
    case "EADDRINUSE":
      return new NetFailure(
        { code: "PortTaken", host, port },
        `port ${port} on ${host} is taken: stop the process that listens there or choose another port`,
        options,
      );
    default:
      return undefined;
  }
}

function tlsFailure(code: string, error: unknown, { host, port }: Target): NetFailure {
  const reason = messageOf(error);
  if (UNTRUSTED.has(code)) {
    return new NetFailure(
      { code: "UntrustedCertificate", reason: code },
      `the peer at ${host} port ${port} has no certificate of our CA that is valid now (${code}): ` +
        `issue it one from the same CA, and check the clocks of both hosts`,
      { cause: error },
    );
  }
  if (code.includes("NO_APPLICATION_PROTOCOL")) {
    return noCommonProtocol({ host, port }, error);
  }
  if (code.includes("ALERT")) {
    return new NetFailure(
      { code: "CertificateRefused", reason: code },
      `the peer at ${host} port ${port} refused our certificate (${code}): both peers need valid certificates from the same CA`,
      { cause: error },
    );
  }
  if (code.startsWith("ERR_SSL") || code === "EPROTO") {
    return new NetFailure(
      { code: "NotTls", reason },
      `${host} port ${port} does not speak TLS 1.3 (${reason}): check that the address is one of Twinrun's`,
      { cause: error },
    );
  }
  return connectionLost(reason, error);
}

/** The message has no port, which for a client differs with each attempt. */
export function noCommonProtocol({ host }: Target, cause?: unknown): NetFailure {
  return new NetFailure(
    { code: "NoCommonProtocol" },
    `the peer at ${host} has no protocol in common with this release: upgrade it to 0.5.0 or later, or correct the port`,
    { cause },
  );
}

function connectionLost(reason: string, error: unknown): NetFailure {
  return new NetFailure(
    { code: "ConnectionLost", reason },
    `the connection was lost: ${reason}; if this happens at once on every attempt, the peer's log says why it refuses us`,
    { cause: error },
  );
}
