/**
 * Format of the CA Secret:
 *
 *   tls.crt, tls.key     the signing CA
 *   next.crt, next.key   the next CA, while it is being announced
 *   previous.key         the key of the replaced CA, which vouches for the signing CA to hosts that missed its announcement
 *   ca.crt               the trust bundle: the signing CA, then the next one, then previous ones
 *
 * The annotation twinrun.dev/signing-since records when tls.crt began signing. twinrun.dev/rotate-authority, with any
 * value, requests a rotation and is removed when the next CA is announced.
 */
import { Failure } from "../../lib/failure.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { type CertificateInfo, hasKey, readCertificate, readCertificates } from "../../platform/net/certificate.ts";
import type { PemPair } from "../../platform/net/pki.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { decodeUnchecked } from "../../lib/decode-text.ts";

export type SecretObject = KubeObject & {
  readonly type?: string;
  /** Values in base64. */
  readonly data?: Readonly<Record<string, string>>;
};

export type CaKeyPair = PemPair & { readonly info: CertificateInfo };

export type StoredCa = {
  readonly current: CaKeyPair;
  readonly next: CaKeyPair | undefined;
  /** CAs that are still trusted but no longer sign. */
  readonly previous: readonly CertificateInfo[];
  readonly previousKeyPem?: string | undefined;
  readonly signingSinceMs: number;
  readonly isRotationRequested: boolean;
};

export class CaFailure extends Failure<{
  readonly code: "AuthorityDamaged" | "AuthorityMissing";
  readonly secret: string;
}> {}

const signingSince = "twinrun.dev/signing-since";
const rotate = "twinrun.dev/rotate-authority";
export const MANAGED_LABELS = { "app.kubernetes.io/part-of": "twinrun", "app.kubernetes.io/component": "certificates" };

/** Throws {@link CaFailure} for a corrupt Secret. It is not replaced, because every peer trusts the original CA. */
export function decodeCaSecret(secret: SecretObject): StoredCa {
  const { annotations = {} } = secret.metadata;
  const current = decodePair(secret, "tls");
  if (current === undefined) {
    throw corruptSecretError(secret, "it has no matching tls.crt and tls.key");
  }
  const next = secret.data?.["next.crt"] === undefined ? undefined : decodePair(secret, "next");
  const known = [current.info.id, next?.info.id];
  const previous = readCertificates(readSecretText(secret, "ca.crt")).filter(({ id }) => !known.includes(id));
  const previousKeyPem = readSecretText(secret, "previous.key");
  const since = Date.parse(annotations[signingSince] ?? "");
  return {
    current,
    next,
    previous,
    previousKeyPem: previous.some(({ pem }) => hasKey(pem, previousKeyPem)) ? previousKeyPem : undefined,
    signingSinceMs: Number.isNaN(since) ? current.info.notBeforeMs : since,
    isRotationRequested: annotations[rotate] !== undefined,
  };
}

export type SecretLocation = { readonly name: string; readonly namespace: string };

export function encodeCaSecret(ca: StoredCa, location: SecretLocation, resourceVersion?: string): SecretObject {
  const { current, next, previousKeyPem } = ca;
  const data = {
    "tls.crt": current.certPem,
    "tls.key": current.keyPem,
    ...(next === undefined ? {} : { "next.crt": next.certPem, "next.key": next.keyPem }),
    ...omitUndefined({ "previous.key": previousKeyPem }),
    "ca.crt": encodeBundle(ca),
  };
  const annotations = {
    [signingSince]: new Date(ca.signingSinceMs).toISOString(),
    ...(ca.isRotationRequested ? { [rotate]: "asked" } : {}),
  };
  const version = resourceVersion === undefined ? {} : { resourceVersion };
  return {
    apiVersion: "v1",
    kind: "Secret",
    metadata: { ...location, ...version, labels: MANAGED_LABELS, annotations },
    type: "Opaque",
    data: encodeData(data),
  };
}

export function encodeBundle({ current, next, previous }: StoredCa): string {
  const nextPem = next === undefined ? [] : [next.info.pem];
  return [current.info.pem, ...nextPem, ...previous.map(({ pem }) => pem)].map((pem) => `${pem.trim()}\n`).join("");
}

/** Returns undefined if the certificate and key do not match. */
export function parseCaKeyPair({ certPem, keyPem }: PemPair): CaKeyPair | undefined {
  const info = readCertificate(certPem);
  return info === undefined || !hasKey(certPem, keyPem) ? undefined : { certPem, keyPem, info };
}

function decodePair(secret: SecretObject, name: "tls" | "next"): CaKeyPair | undefined {
  return parseCaKeyPair({
    certPem: readSecretText(secret, `${name}.crt`),
    keyPem: readSecretText(secret, `${name}.key`),
  });
}

export function readSecretText({ data }: SecretObject, key: string): string {
  return decodeUnchecked(Buffer.from(data?.[key] ?? "", "base64"));
}

export function encodeData(texts: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, Buffer.from(text).toString("base64")]));
}

function corruptSecretError({ metadata: { namespace = "", name } }: SecretObject, reason: string): CaFailure {
  return new CaFailure(
    { code: "AuthorityDamaged", secret: `${namespace}/${name}` },
    `Secret ${namespace}/${name} cannot be used: ${reason}; restore it from a backup, or delete it to generate a new CA, which breaks connections until their certificates are renewed`,
  );
}
