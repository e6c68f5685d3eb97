/**
 * Mutual TLS 1.3 between Twinrun's processes.
 *
 * Both peers present a certificate from the configured CA; public CAs are not trusted. A peer's identity is the URI in its
 * certificate (peer-identity.ts). Resumption is off: a handshake costs a few milliseconds once, and so each connection
 * has proved its certificate itself. Certificates are read again when their files change, for new connections; a pair of
 * files that does not fit together (half replaced) leaves the old pair in use until it does.
 *
 * AES-128-GCM first, because every server CPU of the last ten years has AES-NI and at most ChaCha20 is as fast; measured
 * with 256 KiB writes between two namespaces of one 2-core machine: AES-128 970–1300 MiB/s, AES-256 1040, ChaCha20 930,
 * plain TCP 1700. The rest of the cost is Node's 16 KiB per read event, not the cipher. key-limit.ts limits the data under one key.
 */
import { stat } from "node:fs/promises";
import { X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { messageOf } from "../../lib/failure.ts";
import { NetFailure } from "./net-failure.ts";
import { encodePeerUri, parsePeerIdentity, type PeerIdentity, type PeerService } from "./peer-identity.ts";
import type { TlsFiles } from "../../lib/endpoint.ts";
import type { CertificateExpiry } from "../../lib/certificate-expiry.ts";
import { readExpiries } from "./certificate.ts";
import { isRevoked, readRevocations, type RevocableCertificate, type Revocation } from "./revocation.ts";
import { readPemFile } from "../linux/config-text.ts";

const CIPHERS = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
const RELOAD_CHECK_MS = 5_000;

type Material = { readonly cert: Buffer; readonly key: Buffer; readonly ca: Buffer };
/** Options for `tls.createServer` and `setSecureContext`. */
export type TlsMaterial = Material & {
  readonly minVersion: "TLSv1.3";
  readonly maxVersion: "TLSv1.3";
  readonly ciphers: string;
};
/** Options for `tls.connect`. */
export type ConnectTlsOptions = { readonly secureContext: SecureContext; readonly rejectUnauthorized: true };

type LoadedCredentials = {
  readonly material: TlsMaterial;
  readonly context: SecureContext;
  readonly identity: PeerIdentity;
  readonly expiries: readonly CertificateExpiry[];
  readonly isIssuedByTrustedCa: boolean;
  readonly revocations: readonly Revocation[];
};

export class TlsCredentials {
  readonly files: TlsFiles;
  #loaded: LoadedCredentials;
  #fileVersion: string;
  readonly #timer: NodeJS.Timeout;
  readonly #peers = new Map<TLSSocket, RevocableCertificate>();
  readonly #listeners = new Set<(failure: NetFailure | undefined) => void>();

  private constructor(files: TlsFiles, loaded: LoadedCredentials, fileVersion: string, checkEveryMs: number) {
    this.files = files;
    this.#loaded = loaded;
    this.#fileVersion = fileVersion;
    this.#timer = setInterval(() => void this.reload(), checkEveryMs);
    this.#timer.unref();
  }

  /** Reads and checks the files now; throws a {@link NetFailure} that names the file at fault. */
  static async open(files: TlsFiles, checkEveryMs = RELOAD_CHECK_MS): Promise<TlsCredentials> {
    const fileVersion = await readFileVersion(files);
    return new TlsCredentials(files, load(readMaterial(files), files), fileVersion, checkEveryMs);
  }

  get identity(): PeerIdentity {
    return this.#loaded.identity;
  }

  /** The certificate first, then its CAs. An expired one is not refused here, but by every peer. */
  get expiries(): readonly CertificateExpiry[] {
    return this.#loaded.expiries;
  }

  /** The earliest expiry in the chain. */
  get expiresAtMs(): number {
    return Math.min(...this.expiries.map(({ expiresAtMs }) => expiresAtMs));
  }

  /** False if every peer with our CA will reject the certificate. Peers close the connection without reporting that. */
  get isIssuedByTrustedCa(): boolean {
    return this.#loaded.isIssuedByTrustedCa;
  }

  options(): ConnectTlsOptions {
    return { secureContext: this.#loaded.context, rejectUnauthorized: true };
  }

  material(): TlsMaterial {
    return this.#loaded.material;
  }

  /** Returns a failure if the peer's certificate is revoked. Otherwise the socket is destroyed if that happens later. */
  enforceRevocations(socket: TLSSocket): NetFailure | undefined {
    const { subjectaltname, valid_from: validFrom } = socket.getPeerCertificate();
    const certificate = { identity: parsePeerIdentity(subjectaltname), notBeforeMs: Date.parse(validFrom) };
    if (isRevoked(this.#loaded.revocations, certificate)) {
      return revoked(certificate);
    }
    this.#peers.set(socket, certificate);
    socket.once("close", () => this.#peers.delete(socket));
    return undefined;
  }

  /** Called after the files changed: without a failure when the new ones are in use, with one when they cannot be. */
  onReloaded(listener: (failure: NetFailure | undefined) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Reloads the files if they have changed. Also runs every few seconds. */
  async reload(): Promise<void> {
    const fileVersion = await readFileVersion(this.files);
    if (fileVersion === this.#fileVersion) {
      return;
    }
    let failure: NetFailure | undefined;
    try {
      this.#loaded = load(readMaterial(this.files), this.files);
    } catch (error) {
      failure = unusable(this.files.certPath, "changed but cannot be used; the earlier one stays in use", error);
    }
    this.#fileVersion = fileVersion;
    for (const [socket, certificate] of this.#peers) {
      if (isRevoked(this.#loaded.revocations, certificate)) {
        socket.destroy(revoked(certificate));
      }
    }
    for (const listener of this.#listeners) {
      listener(failure);
    }
  }

  disconnectPeers(): void {
    this.#peers.forEach((_, socket) => socket.destroy());
  }

  close(): void {
    clearInterval(this.#timer);
    this.#listeners.clear();
  }
}

/** The peer identity of an authorized socket. Throws if its certificate names no identity of ours. */
export function readPeerIdentity(socket: TLSSocket): PeerIdentity {
  // Not getPeerX509Certificate: on a client's socket Node 24 takes the certificate away with it.
  const identity = parsePeerIdentity(socket.getPeerCertificate().subjectaltname);
  if (identity === undefined || !socket.authorized) {
    throw wrongCertificate("a twinrun:// identity", "a certificate without one");
  }
  return identity;
}

/** Metrics reveal information about VMs, so only monitors and holders of the server's own certificate may read them. */
export function mayReadMetrics(socket: TLSSocket, own: PeerIdentity): boolean {
  const peer = parsePeerIdentity(socket.getPeerCertificate().subjectaltname);
  return (
    socket.authorized && (peer?.service === "monitor" || (peer?.service === own.service && peer.name === own.name))
  );
}

/** Throws a {@link NetFailure} unless the peer has that service and, if given, that name. */
export function assertPeer(peer: PeerIdentity | undefined, service: PeerService, name?: string): void {
  if (peer?.service !== service || (name !== undefined && peer.name !== name)) {
    const expected = name === undefined ? `any twinrun://${service}/` : encodePeerUri({ service, name });
    throw wrongCertificate(
      expected,
      peer === undefined ? "a certificate without a twinrun:// identity" : encodePeerUri(peer),
    );
  }
}

function revoked({ identity }: RevocableCertificate): NetFailure {
  const peer = identity === undefined ? "the peer" : encodePeerUri(identity);
  return new NetFailure(
    { code: "UntrustedCertificate", reason: "CERT_REVOKED" },
    `the certificate of ${peer} is revoked: issue a new one once that host can be trusted again (docs/guides/certificates.md)`,
  );
}

function wrongCertificate(expected: string, presented: string): NetFailure {
  return new NetFailure(
    { code: "WrongCertificate", expected, presented },
    `expected ${expected}, but the peer presents ${presented}: the address belongs to another host, or its certificate was issued for another name`,
  );
}

function load({ cert, key, ca }: Material, files: TlsFiles): LoadedCredentials {
  const material = { cert, key, ca, minVersion: "TLSv1.3", maxVersion: "TLSv1.3", ciphers: CIPHERS } as const;
  let certificate: X509Certificate;
  let context: SecureContext;
  try {
    certificate = new X509Certificate(cert);
    context = createSecureContext(material);
  } catch (error) {
    throw unusable(files.certPath, `cannot be used with ${files.keyPath} and ${files.caPath}`, error);
  }
  const identity = parsePeerIdentity(certificate.subjectAltName);
  if (identity === undefined) {
    throw wrongCertificate("exactly one twinrun:// URI in our own certificate's subjectAltName", "none");
  }
  const isIssuedByTrustedCa = hasIssuer(certificate, [...parseCertificates(cert), ...parseCertificates(ca)]);
  return {
    material,
    context,
    identity,
    expiries: readExpiries(cert.toString(), ca.toString()),
    isIssuedByTrustedCa,
    revocations: readRevocations(ca.toString()),
  };
}

function parseCertificates(pem: Buffer): X509Certificate[] {
  const blocks = pem.toString("latin1").match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

/** Checks only the next issuer: certificates of the chain in the same file are trusted. */
const hasIssuer = (certificate: X509Certificate, candidates: readonly X509Certificate[]): boolean =>
  candidates.some((candidate) => certificate.checkIssued(candidate) && certificate.verify(candidate.publicKey));

function readMaterial(files: TlsFiles): Material {
  const read = (path: string): Buffer => {
    try {
      return readPemFile(path);
    } catch (error) {
      throw unusable(path, "cannot be read", error);
    }
  };
  return { cert: read(files.certPath), key: read(files.keyPath), ca: read(files.caPath) };
}

/** Changes whenever one of the files does, also through a replaced symbolic link as Kubernetes does it. */
async function readFileVersion(files: TlsFiles): Promise<string> {
  const versions = [files.certPath, files.keyPath, files.caPath].map(async (path) => {
    const entry = await stat(path, { bigint: true }).catch(() => undefined);
    return entry === undefined ? "missing" : `${String(entry.ino)}.${String(entry.mtimeNs)}.${String(entry.size)}`;
  });
  return (await Promise.all(versions)).join(" ");
}

function unusable(path: string, problem: string, cause: unknown): NetFailure {
  const reason = messageOf(cause);
  return new NetFailure(
    { code: "CertificateUnusable", path },
    `${path} ${problem} (${reason}): certificate, key and CA must be PEM files that belong together and be readable by this user`,
    { cause },
  );
}
