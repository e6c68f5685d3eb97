/** X.509 certificate parsing, for renewal decisions. */
import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import { parsePeerIdentity, type PeerIdentity } from "./peer-identity.ts";
import type { CertificateExpiry } from "../../lib/certificate-expiry.ts";

export type CertificateInfo = {
  /** Identifies this certificate. */
  readonly id: string;
  readonly pem: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  readonly identity: PeerIdentity | undefined;
};

/** Reads the first certificate of a PEM text; undefined if there is none. */
export function readCertificate(pem: string | Buffer): CertificateInfo | undefined {
  try {
    const certificate = new X509Certificate(pem);
    return {
      id: createHash("sha256").update(certificate.raw).digest("hex"),
      pem: certificate.toString(),
      notBeforeMs: Date.parse(certificate.validFrom),
      notAfterMs: Date.parse(certificate.validTo),
      identity: parsePeerIdentity(certificate.subjectAltName),
    };
  } catch {
    return undefined;
  }
}

/** Reads all certificates in the text, in their order. */
export function readCertificates(pem: string): CertificateInfo[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.flatMap((block) => readCertificate(block) ?? []);
}

export function isIssuedBy(pem: string, caPem: string): boolean {
  try {
    const [certificate, ca] = [new X509Certificate(pem), new X509Certificate(caPem)];
    return certificate.checkIssued(ca) && certificate.verify(ca.publicKey);
  } catch {
    return false;
  }
}

export const isIssuedByAny = (pem: string, bundle: string): boolean =>
  readCertificates(bundle).some((ca) => isIssuedBy(pem, ca.pem));

/** The public key of a certificate, as PEM. */
export const readPublicKey = (pem: string): string =>
  new X509Certificate(pem).publicKey.export({ type: "spki", format: "pem" }).trim();

/** The DNS names and IP addresses of a certificate. */
export const listHostNames = (pem: string): readonly string[] =>
  new X509Certificate(pem).subjectAltName?.match(/(?<=(?:^|, )(?:DNS|IP Address):)[^,]+/g) ?? [];

export function hasKey(pem: string, keyPem: string): boolean {
  try {
    return new X509Certificate(pem).checkPrivateKey(createPrivateKey(keyPem));
  } catch {
    return false;
  }
}

/** The expiry of the first certificate of `certPem` and of each CA in its chain. Other CAs in the bundle are ignored. */
export function readExpiries(certPem: string, caPem: string): CertificateExpiry[] {
  const [leaf, ...intermediates] = readCertificates(certPem);
  // A bundle may hold a CA both before and after its renewal.
  const issuers = [...intermediates, ...readCertificates(caPem)].sort((a, b) => b.notAfterMs - a.notAfterMs);
  const chain = new Set(leaf === undefined ? [] : [leaf]);
  for (const link of chain) {
    chain.add(issuers.find(({ pem }) => isIssuedBy(link.pem, pem)) ?? link);
  }
  return [...chain].map((info) => ({ name: formatHolder(info), expiresAtMs: info.notAfterMs }));
}

function formatHolder({ identity, pem, id }: CertificateInfo): string {
  if (identity !== undefined) {
    return `${identity.service}/${identity.name}`;
  }
  const name = /^CN=(.{1,64})/m.exec(new X509Certificate(pem).subject)?.[1] ?? id.slice(0, 8);
  return `ca/${name.toLowerCase().replaceAll(/[^a-z0-9.]+/g, "-")}`;
}
