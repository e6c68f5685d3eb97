/**
 * Renewal on a host's files. Besides the certificate, its key and `ca.crt`:
 *
 *   CERTIFICATE.renewal         the holder's state, as JSON
 *   ca.key, beside ca.crt       makes this host the issuer
 *   SERVICE-NAME.invitation     at the issuer: a line of JSON, then the hash of the key that has used the invitation
 */
import { randomUUID } from "node:crypto";
import { accessSync, constants } from "node:fs";
import { appendFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isFromFuture } from "../../../lib/elapsed.ts";
import type { TlsFiles } from "../../../lib/endpoint.ts";
import { replaceFile } from "../../linux/atomic-file.ts";
import { hasKey, readCertificate } from "../certificate.ts";
import { findRenewedService, type PeerIdentity } from "../peer-identity.ts";
import { readPemText } from "../../linux/config-text.ts";
import { extendCa, readIfExists } from "../pki-renewal.ts";
import { PREVIOUS_KEY } from "../pki-rotation.ts";
import { invitationPathOf } from "../pki.ts";
import { type HeldCertificate, type HolderStore, parseRenewalState } from "./holder.ts";
import { createInvitation, encodeInvitation, type InvitationSecret } from "./invitation.ts";
import type { IssuerStore } from "./issuer.ts";
import { runRenewals } from "./renewal-loop.ts";
import { CertificateRenewal, type RenewalSettings } from "./renewal.ts";

type StoredInvitation = InvitationSecret & { readonly seconds: number };

type FileSettings = Pick<RenewalSettings, "listServers" | "log"> & Partial<Pick<RenewalSettings, "accepts">>;

export const openFileRenewal = (files: TlsFiles, settings: FileSettings): CertificateRenewal =>
  new CertificateRenewal({
    accepts: ({ service }) => findRenewedService(service) !== undefined,
    ...settings,
    holder: openFileHolder(files),
    issuer: openFileIssuer(files),
  });

/** Renews a server's certificate until the signal aborts. Returns the listener for its clients' renewal connections. */
export function startFileRenewal(
  files: TlsFiles,
  settings: FileSettings,
  signal?: AbortSignal,
): CertificateRenewal["serve"] {
  const renewal = openFileRenewal(files, settings);
  void runRenewals({ list: () => [files], create: () => renewal, signal, log: settings.log });
  return renewal.serve;
}

/** Files that cannot be replaced, such as a mounted Secret, are renewed by their owner. */
export function openFileHolder(files: TlsFiles): HolderStore {
  const { certPath, keyPath, caPath } = files;
  return {
    read: async () => {
      const paths = [certPath, keyPath, caPath, `${certPath}.renewal`];
      const [certPem = "", keyPem = "", caPem = "", state = ""] = await Promise.all(paths.map(readIfExists));
      return hasKey(certPem, keyPem) ? { certPem, keyPem, caPem, state: parseRenewalState(state) } : undefined;
    },
    get write() {
      return [certPath, caPath].every(isReplaceable)
        ? (held: Partial<HeldCertificate>) => writeHeldFiles(files, held)
        : undefined;
    },
  };
}

function isReplaceable(path: string): boolean {
  try {
    accessSync(dirname(path), constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Writes the files that differ, in an order that leaves a usable set after a crash. A renewal does not change the key. */
export async function writeHeldFiles(
  { certPath, keyPath, caPath }: TlsFiles,
  held: Partial<HeldCertificate>,
): Promise<void> {
  const contents = [
    [caPath, held.caPem, 0o644],
    [keyPath, held.keyPem, 0o600],
    [certPath, held.certPem, 0o644],
    [`${certPath}.renewal`, held.state && JSON.stringify(held.state), 0o600],
  ] as const;
  for (const [path, text, mode] of contents) {
    if (text !== undefined && (await readIfExists(path)) !== text) {
      await replaceFile(path, text, { mode, flush: true, suffix: `.${randomUUID()}.new` });
    }
  }
}

function openFileIssuer({ certPath, caPath }: TlsFiles): IssuerStore {
  const directory = dirname(caPath);
  // A key that is missing or hidden from this process is the usual case.
  const readKey = (name: string): Promise<string> => Promise.try(readPemText, join(directory, name)).catch(() => "");
  return {
    readCa: async () => {
      const keyPem = await readKey("ca.key");
      if (keyPem === "" || !hasKey(await readIfExists(caPath), keyPem)) {
        return undefined;
      }
      // If this host's certificate is not valid yet either, the clock is more likely to be wrong than the CA.
      if (!isFromFuture(readCertificate(await readIfExists(certPath))?.notBeforeMs ?? 0, Date.now())) {
        await extendCa(caPath, keyPem);
      }
      const [bundle, previous] = [await readIfExists(caPath), await readKey(PREVIOUS_KEY)];
      const previousKeyPem = previous === "" ? undefined : previous;
      return { current: { certPem: bundle, keyPem }, previousKeyPem, bundle, secondsMax: Infinity };
    },
    readInvitation: async (identity) => {
      const path = invitationPathOf(directory, identity);
      const readLine = async (index: number): Promise<string> => (await readIfExists(path)).split("\n")[index] ?? "";
      const line = await readLine(0);
      // Several processes may share the directory. The first line that one of them appends decides.
      const claim = async (keyHash: string): Promise<boolean> => {
        if ((await readLine(1)) === "") {
          await appendFile(path, `${keyHash}\n`, { flush: true });
        }
        return (await readLine(1)) === keyHash;
      };
      return line === "" ? undefined : { ...(JSON.parse(line) as StoredInvitation), claim };
    },
  };
}

/** Returns the text for `twinrun join`. It replaces an earlier invitation of the same identity. */
export async function inviteToDirectory(directory: string, identity: PeerIdentity, seconds: number): Promise<string> {
  const invitation = createInvitation(identity, readPemText(join(directory, "ca.crt")));
  const stored: StoredInvitation = { secret: invitation.secret, createdAtMs: invitation.createdAtMs, seconds };
  await replaceFile(invitationPathOf(directory, identity), `${JSON.stringify(stored)}\n`, { flush: true });
  return encodeInvitation(invitation);
}
