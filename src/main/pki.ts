/** `twinrun pki`: issues, renews and revokes certificates. The flags are in platform/net/pki-flags.ts. */
import { messageOf } from "../lib/failure.ts";
import { ensureCaDirectory, issueCertificate } from "../platform/net/pki.ts";
import { PEER_SERVICES, type PeerIdentity } from "../platform/net/peer-identity.ts";
import { renewCertificates } from "../platform/net/pki-renewal.ts";
import { revokeCertificates } from "../platform/net/pki-revocation.ts";
import { parseFlags, parseFlagsOrExit } from "../platform/linux/flag-parser.ts";
import { PKI_PROGRAM } from "../platform/net/pki-flags.ts";

async function main(): Promise<void> {
  const { days, ...values } = parseFlagsOrExit(PKI_PROGRAM, (args) => parseFlags(PKI_PROGRAM.flags, args));
  const identities = PEER_SERVICES.flatMap((service) => values[service].map((name) => ({ service, name })));
  if (values.revoke === true) {
    await revoke(values.dir, identities, values.renew === true);
    return;
  }
  if (values.renew === true) {
    for await (const renewed of renewCertificates(values.dir, { identities, days, hosts: values.host })) {
      process.stdout.write(`${JSON.stringify(renewed)}\n`);
    }
    return;
  }
  await ensureCaDirectory(values.dir);
  for (const identity of identities) {
    const files = await issueCertificate(values.dir, { identity, days, hosts: values.host });
    process.stdout.write(`${JSON.stringify({ ...identity, ...files })}\n`);
  }
}

async function revoke(directory: string, identities: readonly PeerIdentity[], renews: boolean): Promise<void> {
  if (renews || identities.length === 0 || identities.some(({ service }) => service !== "node" && service !== "site")) {
    throw new Error("--revoke needs --node or --site, and takes no other kind of certificate and no --renew");
  }
  const caPath = await revokeCertificates(directory, identities);
  for (const identity of identities) {
    process.stdout.write(`${JSON.stringify({ ...identity, revoked: true, caPath })}\n`);
  }
}

try {
  await main();
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exitCode = 2;
}
