/** Validates the vault credentials in a DRPolicy's Secret or the failback Secret. */
import { CREDENTIAL_ENTRIES } from "../../api/recovery-credentials.ts";
import { type PolicyCredentials } from "../core/plan/dr-policy-status.ts";
import { hasKey, isIssuedBy, readCertificate, readCertificates, readExpiries } from "../../platform/net/certificate.ts";
import { readSecretText, type SecretObject } from "../../cluster/certificates/authority-secret.ts";

/** `place` is NAMESPACE/NAME of the Secret. Messages never include its content. */
export function judgeCredentials(secret: SecretObject | undefined, place: string, nowMs: number): PolicyCredentials {
  if (secret === undefined) {
    const message = `there is no Secret ${place}: create it with ${CREDENTIAL_ENTRIES.join(", ")}`;
    return { tag: "unusable", reason: "SecretNotFound", message };
  }
  const [cert, key, authorities] = CREDENTIAL_ENTRIES.map((entry) => readSecretText(secret, entry)) as [
    string,
    string,
    string,
  ];
  const fault = findFault({ cert, key, authorities });
  if (fault !== undefined) {
    return { tag: "unusable", reason: "SecretUnusable", message: `Secret ${place}: ${fault}` };
  }
  const endsAtMs = Math.min(...readExpiries(cert, authorities).map(({ expiresAtMs }) => expiresAtMs));
  if (endsAtMs <= nowMs) {
    const ended = new Date(endsAtMs).toISOString();
    const message = `the certificate in Secret ${place} expired at ${ended}: put a new one there, with its key`;
    return { tag: "unusable", reason: "CertificateExpired", message };
  }
  return { tag: "usable", endsAtMs };
}

type Pems = { readonly cert: string; readonly key: string; readonly authorities: string };

function findFault({ cert, key, authorities }: Pems): string | undefined {
  const missing = CREDENTIAL_ENTRIES.filter((_, index) => [cert, key, authorities][index] === "");
  if (missing.length > 0) {
    return `${missing.join(" and ")} ${missing.length === 1 ? "is" : "are"} missing`;
  }
  const facts = readCertificate(cert);
  if (facts === undefined) {
    return "tls.crt is not a PEM certificate";
  }
  if (!hasKey(cert, key)) {
    return "tls.key is not the key of tls.crt";
  }
  if (facts.identity?.service !== "site") {
    return "tls.crt is not a site certificate: its alternative name has to be the URI twinrun://site/NAME";
  }
  return readCertificates(authorities).some(({ pem }) => isIssuedBy(cert, pem))
    ? undefined
    : "tls.crt was not issued by a CA in ca.crt";
}
