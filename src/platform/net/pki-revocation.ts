/** Revokes certificates in a directory of `twinrun pki`. Renewal takes the new `ca.crt` to the other hosts. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readPemText } from "../linux/config-text.ts";
import { readCertificate } from "./certificate.ts";
import { encodePeerUri, type PeerIdentity } from "./peer-identity.ts";
import { filesOf, invitationPathOf, PkiFailure, replaceCertificateFiles } from "./pki.ts";
import { BACKDATED_MS, encodeRevocations, type Revocation } from "./revocation.ts";

/** Revokes all that was issued for these names until now, and returns the path of the changed file. */
export async function revokeCertificates(directory: string, identities: readonly PeerIdentity[]): Promise<string> {
  const revocations = await Promise.all(identities.map((identity) => planRevocation(directory, identity)));
  const paths = { cert: join(directory, "ca.crt"), key: join(directory, "ca.key") };
  const before = readPemText(paths.cert);
  await replaceCertificateFiles(paths, { certPem: `${before.trimEnd()}\n${encodeRevocations(revocations)}` });
  // A replacement issued within the same second would be revoked too.
  await sleep(1_010 - (Date.now() % 1_000));
  return paths.cert;
}

/** Requires the certificate or an invitation to exist, so that a mistyped name is an error. */
async function planRevocation(directory: string, identity: PeerIdentity): Promise<Revocation> {
  const { certPath } = filesOf(directory, identity);
  const certificate = readCertificate(await Promise.try(readPemText, certPath).catch(() => ""));
  if (certificate === undefined && !existsSync(invitationPathOf(directory, identity))) {
    throw new PkiFailure(
      { code: "NoCertificate", name: encodePeerUri(identity) },
      `${certPath} cannot be read as a certificate: check --dir and --${identity.service}, or copy the certificate there`,
    );
  }
  return { ...identity, issuedUntilMs: Math.max(Date.now(), (certificate?.notBeforeMs ?? 0) + BACKDATED_MS) };
}
