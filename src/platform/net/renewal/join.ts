/** `twinrun join`: prepares the files of an invited host. Its processes then obtain the certificate like any renewal. */
import { mkdir, readdir } from "node:fs/promises";
import { join } from "node:path";
import type { TlsFiles } from "../../../lib/endpoint.ts";
import type { ProgramSpec } from "../../../lib/flag-table.ts";
import { isIssuedByAny, readCertificate } from "../certificate.ts";
import { encodePeerUri, type PeerIdentity } from "../peer-identity.ts";
import { readIfExists } from "../pki-renewal.ts";
import { filesOf } from "../pki.ts";
import { openFileHolder, writeHeldFiles } from "./file-stores.ts";
import { hasUsedInvitation, prepareJoin } from "./holder.ts";
import { type Invitation, JoinFailure } from "./invitation.ts";

export const JOIN_PROGRAM = {
  name: "twinrun join",
  summary:
    'Takes invitations as arguments, or "-" for standard input. Creates a key for each, and prints the paths of its files as ' +
    "a JSON line. The process that uses these files then receives its certificate, and renews it from then on.",
  flags: {
    dir: { value: "DIR", required: true, help: "the directory for the keys, the certificates and ca.crt" },
    service: { help: "also install and enable each role's systemd unit, and start it if it has its configuration" },
    root: { value: "DIR", help: "with --service: write all files below this directory, and start nothing" },
  },
} as const satisfies ProgramSpec;

type CertificateFiles = TlsFiles & { readonly identity: PeerIdentity };

/** The certificates in a directory, each with the key of the same base name. */
export async function listCertificateFiles(directory: string): Promise<readonly CertificateFiles[]> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".crt")).sort();
  const found = names.map(async (name) => {
    const certPath = join(directory, name);
    const identity = readCertificate(await readIfExists(certPath))?.identity;
    const files = { certPath, keyPath: certPath.replace(/crt$/, "key"), caPath: join(directory, "ca.crt") };
    return identity === undefined ? [] : [{ ...files, identity }];
  });
  return (await Promise.all(found)).flat();
}

/** A host that joins again keeps the names of its files. Repeating an invitation changes nothing. */
export async function joinDirectory(
  directory: string,
  invitations: readonly Invitation[],
): Promise<readonly CertificateFiles[]> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const existing = await listCertificateFiles(directory);
  const isSame = (a: { identity: PeerIdentity }, b: { identity: PeerIdentity }): boolean =>
    encodePeerUri(a.identity) === encodePeerUri(b.identity);
  let hasOtherUsers = existing.some((files) => !invitations.some((invitation) => isSame(files, invitation)));
  const joined: CertificateFiles[] = [];
  for (const invitation of invitations) {
    const { identity } = invitation;
    const files = existing.find((each) => isSame(each, invitation)) ?? { ...filesOf(directory, identity), identity };
    const caPem = await readIfExists(files.caPath);
    const isKnownCa = isIssuedByAny(invitation.caPem, caPem);
    if (!isKnownCa && (hasOtherUsers || (await readIfExists(join(directory, "ca.key"))) !== "")) {
      const message = `${directory} has certificates of another CA: set --dir to a new directory`;
      throw new JoinFailure({ code: "DirectoryInUse" }, message);
    }
    if (!hasUsedInvitation(await openFileHolder(files).read(), invitation)) {
      await writeHeldFiles(files, await prepareJoin(isKnownCa ? { ...invitation, caPem } : invitation));
    }
    hasOtherUsers = true;
    joined.push(files);
  }
  return joined;
}
