/**
 * `twinrun pki --renew`: renews the certificates in the CA's directory, for holders that do not renew their own (renewal/). Keys
 * and names stay the same, also the CA's, so old and new certificates accept each other.
 */
import { randomUUID, X509Certificate } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { CERTIFICATE_WARNING_MS } from "../../lib/certificate-expiry.ts";
import { isFromFuture } from "../../lib/elapsed.ts";
import { identifyHost } from "../../lib/ip-address.ts";
import { readPemText } from "../linux/config-text.ts";
import { replaceFile } from "../linux/atomic-file.ts";
import { hasKey, isIssuedBy, listHostNames, readCertificate, readCertificates } from "./certificate.ts";
import { encodePeerUri, type PeerIdentity } from "./peer-identity.ts";
import {
  CA_DAYS,
  filesOf,
  generateCa,
  generateCsr,
  LEAF_DAYS,
  type PemPair,
  PkiFailure,
  replaceCertificateFiles,
  signCsr,
} from "./pki.ts";
import { encodeRevocations, isRevoked, readRevocations } from "./revocation.ts";

export type RenewalOptions = {
  /** Empty for all certificates of the directory's CA. */
  readonly identities: readonly PeerIdentity[];
  /** Added to the host names that a certificate has. */
  readonly hosts: readonly string[];
  readonly days: number;
};

export type RenewedCertificate = {
  readonly service: PeerIdentity["service"] | "ca";
  readonly name: string;
  readonly certPath: string;
  readonly expiresAt: string;
  /** The old key was not in the directory, so the new one has to be copied too. */
  readonly hasNewKey: boolean;
};

type Leaf = { readonly identity: PeerIdentity; readonly pem: string };

const DAY_SECONDS = 86_400;

export async function* renewCertificates(
  directory: string,
  options: RenewalOptions,
): AsyncGenerator<RenewedCertificate> {
  const paths = { cert: join(directory, "ca.crt"), key: join(directory, "ca.key") };
  const ca = { certPem: await readIfExists(paths.cert), keyPem: await readIfExists(paths.key) };
  if (!hasKey(ca.certPem, ca.keyPem)) {
    throw new PkiFailure(
      { code: "NoAuthority", directory },
      `${directory} has no ca.crt with its ca.key: set --dir to the directory that issued the certificates`,
    );
  }
  const leaves = await selectLeaves(directory, ca, options.identities);
  const extended = await extendCa(paths.cert, ca.keyPem, options.days);
  if (extended !== undefined) {
    yield extended;
  }
  for (const leaf of leaves) {
    yield await renewLeaf(directory, ca, leaf, options);
  }
}

/**
 * Renews the first CA of the file, with the same key and name, unless it covers a certificate issued now for `days`. The new
 * validity period includes the old one, so a wrong clock cannot invalidate the CA.
 */
export async function extendCa(
  certPath: string,
  keyPem: string,
  days = LEAF_DAYS,
): Promise<RenewedCertificate | undefined> {
  const bundle = readPemText(certPath);
  const { subject, issuer, validFromDate, validToDate } = new X509Certificate(bundle);
  const name = /^CN=(Twinrun CA \w+)$/.exec(subject)?.[1];
  const [notBeforeMs, leftMs] = [validFromDate.getTime(), validToDate.getTime() - Date.now()];
  const isDue = leftMs < days * DAY_SECONDS * 1_000 + CERTIFICATE_WARNING_MS || isFromFuture(notBeforeMs, Date.now());
  // An external CA is renewed by its owner.
  if (!isDue || name === undefined || subject !== issuer) {
    return undefined;
  }
  const seconds = Math.max(Math.max(CA_DAYS, 2 * days) * DAY_SECONDS, leftMs / 1_000);
  const { certPem } = await generateCa(name, seconds, keyPem, notBeforeMs);
  const others = readCertificates(bundle).slice(1);
  const text = certPem + others.map(({ pem }) => pem).join("") + encodeRevocations(readRevocations(bundle));
  await replaceFile(certPath, text, { mode: 0o644, flush: true, suffix: `.${randomUUID()}.new` });
  return { service: "ca", name, certPath, expiresAt: expiryOf(certPem), hasNewKey: false };
}

async function selectLeaves(
  directory: string,
  ca: PemPair,
  requested: readonly PeerIdentity[],
): Promise<readonly Leaf[]> {
  const leaves = new Map<string, Leaf>();
  for (const file of (await readdir(directory)).filter((each) => each.endsWith(".crt")).sort()) {
    const path = join(directory, file);
    const pem = readPemText(path);
    const { identity, notBeforeMs = 0 } = readCertificate(pem) ?? {};
    if (
      identity !== undefined &&
      filesOf(directory, identity).certPath === path &&
      isIssuedBy(pem, ca.certPem) &&
      // A renewal keeps the key, and would make a stolen one valid again.
      !isRevoked(readRevocations(ca.certPem), { identity, notBeforeMs })
    ) {
      leaves.set(encodePeerUri(identity), { identity, pem });
    }
  }
  const find = (name: string): Leaf => {
    const leaf = leaves.get(name);
    if (leaf === undefined) {
      throw new PkiFailure(
        { code: "NoCertificate", name },
        `${directory} has no certificate for ${name}, or only a revoked one: issue one without --renew`,
      );
    }
    return leaf;
  };
  const names = requested.length === 0 ? [...leaves.keys()] : requested.map(encodePeerUri);
  return (names.length === 0 ? ["any name"] : names).map(find);
}

async function renewLeaf(
  directory: string,
  ca: PemPair,
  { identity, pem }: Leaf,
  options: RenewalOptions,
): Promise<RenewedCertificate> {
  const files = filesOf(directory, identity);
  const oldKey = await readIfExists(files.keyPath);
  const hasNewKey = !hasKey(pem, oldKey);
  const { requestPem, keyPem } = await generateCsr(identity, undefined, hasNewKey ? undefined : oldKey);
  const hosts = [
    ...new Map([...listHostNames(pem), ...options.hosts].map((host) => [identifyHost(host), host])).values(),
  ];
  const certPem = await signCsr(ca, requestPem, { identity, hosts, seconds: options.days * DAY_SECONDS });
  await replaceCertificateFiles(
    { cert: files.certPath, key: files.keyPath },
    hasNewKey ? { certPem, keyPem } : { certPem },
  );
  return { ...identity, ...files, expiresAt: expiryOf(certPem), hasNewKey };
}

const expiryOf = (pem: string): string => new X509Certificate(pem).validToDate.toISOString();

export const readIfExists = (path: string): Promise<string> =>
  Promise.try(readPemText, path).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
      throw error;
    }
    return "";
  });
