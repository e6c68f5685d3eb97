/**
 * `node src/main/pki.ts --dir DIR [--node NAME]... [--quorum NAME]... [--operator NAME]... [--monitor NAME]...
 *   [--vault NAME]... [--site NAME]... [--watchdog NAME]... [--prober NAMESPACE]... [--host HOST]... [--days N] [--renew | --revoke]`
 *
 * Makes a CA in DIR unless there is one, and a certificate for each name; `--host` adds addresses to all of them, for use
 * with an etcd of the lab. Prints one line of JSON for each certificate with the paths of its files.
 * `--renew` renews the named certificates, or all in DIR, and the CA if it would expire before them.
 * `--revoke` revokes the certificates that the named nodes and sites have got until now.
 */
import { parseArgs } from "node:util";
import { Failure, messageOf } from "../lib/failure.ts";
import { createAuthority, issueCertificate } from "../platform/net/pki.ts";
import { PEER_SERVICES, type PeerIdentity } from "../platform/net/peer-identity.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { renewCertificates } from "../platform/net/pki-renewal.ts";
import { revokeCertificates } from "../platform/net/pki-revocation.ts";

const USAGE =
  "usage: twinrun pki --dir DIR [--node NAME]... [--quorum NAME]... [--operator NAME]... [--monitor NAME]... " +
  "[--vault NAME]... [--site NAME]... [--watchdog NAME]... [--prober NAMESPACE]... [--host HOST]... [--days N] [--renew | --revoke]";

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      dir: { type: "string" },
      node: { type: "string", multiple: true, default: [] },
      quorum: { type: "string", multiple: true, default: [] },
      operator: { type: "string", multiple: true, default: [] },
      monitor: { type: "string", multiple: true, default: [] },
      vault: { type: "string", multiple: true, default: [] },
      site: { type: "string", multiple: true, default: [] },
      watchdog: { type: "string", multiple: true, default: [] },
      prober: { type: "string", multiple: true, default: [] },
      host: { type: "string", multiple: true, default: [] },
      days: { type: "string", default: "365" },
      revoke: { type: "boolean", default: false },
      renew: { type: "boolean", default: false },
    },
  });
  const days = Number(values.days);
  if (values.dir === undefined || !Number.isInteger(days) || days < 1) {
    throw new Error("--dir is required, and --days must be a whole number of at least 1");
  }
  const identities = PEER_SERVICES.flatMap((service) => values[service].map((name) => ({ service, name })));
  if (values.revoke) {
    await revoke(values.dir, identities, values.renew);
    return;
  }
  if (values.renew) {
    for await (const renewed of renewCertificates(values.dir, { identities, days, hosts: values.host })) {
      process.stdout.write(`${JSON.stringify(renewed)}\n`);
    }
    return;
  }
  await createAuthority(values.dir);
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

exitIfHelpRequested(USAGE);
try {
  await main();
} catch (error) {
  const usage = error instanceof Failure ? "" : `\n${USAGE}`;
  process.stderr.write(`${messageOf(error)}${usage}\n`);
  process.exitCode = 2;
}
