/**
 * PKI: creates CAs, certificates and CSRs with the openssl command, because Node can only parse X.509. Peers check only
 * the URI in subjectAltName (peer-identity.ts) and both extended key usages.
 *
 * Keys are P-256: signing takes 30 µs, and unlike Ed25519 every tool and HSM supports it. Node generates them, and
 * passes them to openssl as files of mode 0600 in a temporary directory of mode 0700. Certificates are backdated by ten
 * minutes for clock skew.
 *
 * Labs, tests and installations without Kubernetes use a directory with `ca.crt`, `ca.key`, and `SERVICE-NAME.crt` and
 * `SERVICE-NAME.key` for each identity. Files are replaced by rename, key first, so that a reader never sees a torn
 * file.
 */
import { execFile } from "node:child_process";
import { createPublicKey, generateKeyPair, randomBytes, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { isIP } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Failure } from "../../lib/failure.ts";
import { readPemText } from "../linux/config-text.ts";
import { encodePeerUri, isPeerName, type PeerIdentity } from "./peer-identity.ts";
import { BACKDATED_MS, isNameBlocked, readRevocations } from "./revocation.ts";
import type { TlsFiles } from "../../lib/endpoint.ts";

export type PkiFailureDetail =
  | { readonly code: "OpensslFailed"; readonly arguments: string }
  | { readonly code: "NoAuthority"; readonly directory: string }
  | { readonly code: "BadPeerName" | "NoCertificate" | "CertificateRevoked"; readonly name: string };
export class PkiFailure extends Failure<PkiFailureDetail> {}

/** A certificate and its private key, both PEM. */
export type PemPair = { readonly certPem: string; readonly keyPem: string };

export type LeafSpec = {
  readonly identity: PeerIdentity;
  /** Host names and addresses too, for peers that are not Twinrun (an etcd, a Prometheus). */
  readonly hosts?: readonly string[];
  readonly seconds: number;
};

export type CertificateSpec = Omit<LeafSpec, "seconds"> & { readonly days?: number };

/** The content of a certificate request. The signer decides what the certificate contains. */
export type CsrInfo = {
  /** True if the request is signed with its own key. */
  readonly isSigned: boolean;
  /** The kind of the key, such as `EC prime256v1` or `RSA 2048`. */
  readonly key: string;
  /** The alternative names as openssl writes them, such as `URI:twinrun://node/a`; empty if the request has none. */
  readonly subjectAltName: string;
};

const run = promisify(execFile);
const generate = promisify(generateKeyPair);
const DAY_SECONDS = 86_400;
export const LEAF_DAYS = 365;
export const CA_DAYS = 3_650;
const OUTPUT_BYTES_MAX = 1024 * 1024;

/** Creates a self-signed CA. Use each name with one key only, so that two CAs cannot be confused. */
export async function generateCa(
  name: string,
  seconds: number,
  existingKey?: string,
  notBeforeMsMax?: number,
): Promise<PemPair> {
  const keyPem = existingKey ?? (await generateKey());
  const subject = `/CN=${name}`;
  const certPem = await withDirectory(tmpdir(), async (directory) => {
    await writeFile(join(directory, "ca.key"), keyPem, { mode: 0o600 });
    await openssl(directory, ["req", "-new", "-key", "ca.key", "-subj", subject, "-out", "request"]);
    return sign(directory, { subject, seconds, notBeforeMsMax, extensions: CA_EXTENSIONS, signer: ["-selfsign"] });
  });
  return { certPem, keyPem };
}

/** Returns a unique name. */
export function generateCaName(): string {
  return `Twinrun CA ${randomBytes(4).toString("hex")}`;
}

export async function generateCertificate(ca: PemPair, spec: LeafSpec): Promise<PemPair> {
  const { requestPem, keyPem } = await generateCsr(spec.identity);
  return { certPem: await signCsr(ca, requestPem, spec), keyPem };
}

/** Creates a CSR, by default with a new key. `workDirectory` is used only for temporary files. */
export async function generateCsr(
  identity: PeerIdentity,
  workDirectory: string = tmpdir(),
  existingKey?: string,
): Promise<{ readonly requestPem: string; readonly keyPem: string }> {
  assertName(identity);
  const keyPem = existingKey ?? (await generateKey());
  const requestPem = await withDirectory(workDirectory, async (directory) => {
    await writeFile(join(directory, "key"), keyPem, { mode: 0o600 });
    const subjectAltName = `subjectAltName=URI:${encodePeerUri(identity)}`;
    const subject = ["-subj", subjectOf(identity), "-addext", subjectAltName];
    await openssl(directory, ["req", "-new", "-key", "key", ...subject, "-out", "request"]);
    return readFile(join(directory, "request"), "utf8");
  });
  return { requestPem, keyPem };
}

/** Undefined if openssl cannot read the request. */
export async function parseCsr(requestPem: string): Promise<CsrInfo | undefined> {
  return withDirectory(tmpdir(), async (directory) => {
    await writeFile(join(directory, "request"), requestPem);
    try {
      const { stdout } = await openssl(directory, [
        ...["req", "-in", "request", "-noout", "-pubkey", "-text"],
        ...["-reqopt", "no_header,no_version,no_subject,no_pubkey,no_attributes,no_sigdump"],
      ]);
      const isSigned = await isSignedByItsKey(directory);
      return { isSigned, key: readKeyKind(stdout), subjectAltName: readAltName(stdout) };
    } catch (error) {
      if (error instanceof PkiFailure) {
        return undefined;
      }
      throw error;
    }
  });
}

/**
 * A separate call, because the request's text could imitate the result: openssl 3.5 prints it to stdout, older versions
 * to stderr. Some versions exit with an error for a bad signature.
 */
async function isSignedByItsKey(directory: string): Promise<boolean> {
  try {
    const { stdout, stderr } = await openssl(directory, ["req", "-in", "request", "-noout", "-verify"]);
    return /verify OK/.test(stdout + stderr);
  } catch (error) {
    if (error instanceof PkiFailure) {
      return false;
    }
    throw error;
  }
}

/** Takes only the public key from the request, and everything else from `spec`. */
export async function signCsr(ca: PemPair, requestPem: string, spec: LeafSpec): Promise<string> {
  const { identity, hosts = [], seconds } = spec;
  assertName(identity);
  const names = [`URI:${encodePeerUri(identity)}`, ...hosts.map(encodeHost)];
  return withDirectory(tmpdir(), async (directory) => {
    await writeFile(join(directory, "ca.crt"), ca.certPem);
    await writeFile(join(directory, "ca.key"), ca.keyPem, { mode: 0o600 });
    await writeFile(join(directory, "request"), requestPem);
    const extensions = [...LEAF_EXTENSIONS, `subjectAltName=${names.join(",")}`];
    return sign(directory, { subject: subjectOf(identity), seconds, extensions, signer: ["-cert", "ca.crt"] });
  });
}

/** Creates the CA of a directory unless it has one already. */
export async function ensureCaDirectory(directory: string, days: number = CA_DAYS): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const [cert, key] = [join(directory, "ca.crt"), join(directory, "ca.key")];
  if (existsSync(cert) && !existsSync(key)) {
    // This is a host's copy. A new CA here would cut the host off from all others.
    throw new PkiFailure(
      { code: "NoAuthority", directory },
      `${directory} has ca.crt but no ca.key: run this where ca.key is, or name an empty directory for a new CA`,
    );
  }
  if (!existsSync(cert)) {
    await replaceCertificateFiles({ cert, key }, await generateCa(generateCaName(), days * DAY_SECONDS));
  }
}

/** Issues a certificate by the CA of a directory, and replaces an earlier certificate of the same identity. */
export async function issueCertificate(directory: string, spec: CertificateSpec): Promise<TlsFiles> {
  const [certPem, keyPem] = ["ca.crt", "ca.key"].map((name) => readPemText(join(directory, name)));
  if (isNameBlocked(readRevocations(certPem ?? ""), spec.identity, Date.now())) {
    const name = encodePeerUri(spec.identity);
    throw new PkiFailure(
      { code: "CertificateRevoked", name },
      `ca.crt also revokes new certificates of ${name}: use another name, or put the current time into its line there`,
    );
  }
  const seconds = (spec.days ?? LEAF_DAYS) * DAY_SECONDS;
  const pair = await generateCertificate({ certPem: certPem ?? "", keyPem: keyPem ?? "" }, { ...spec, seconds });
  const files = filesOf(directory, spec.identity);
  await replaceCertificateFiles({ cert: files.certPath, key: files.keyPath }, pair);
  return files;
}

/** The paths of an identity's files, whether or not they exist. */
export function filesOf(directory: string, { service, name }: PeerIdentity): TlsFiles {
  const base = join(directory, `${service}-${name}`);
  return { certPath: `${base}.crt`, keyPath: `${base}.key`, caPath: join(directory, "ca.crt") };
}

export const invitationPathOf = (directory: string, { service, name }: PeerIdentity): string =>
  join(directory, `${service}-${name}.invitation`);

const CA_EXTENSIONS = [
  "basicConstraints=critical,CA:TRUE,pathlen:0",
  "keyUsage=critical,keyCertSign,cRLSign",
  "subjectKeyIdentifier=hash",
  "authorityKeyIdentifier=keyid:always",
] as const;

const LEAF_EXTENSIONS = [
  "basicConstraints=critical,CA:FALSE",
  "keyUsage=critical,digitalSignature",
  "extendedKeyUsage=serverAuth,clientAuth",
  "subjectKeyIdentifier=hash",
  "authorityKeyIdentifier=keyid:always",
] as const;

type SignOptions = {
  readonly subject: string;
  readonly seconds: number;
  readonly notBeforeMsMax?: number | undefined;
  readonly extensions: readonly string[];
  readonly signer: readonly string[];
};

/** Signs `request` with `ca.key`. Uses the `ca` command, because the others cannot set the start date. */
async function sign(directory: string, options: SignOptions): Promise<string> {
  const { subject, seconds, notBeforeMsMax = Infinity, extensions, signer } = options;
  const nowMs = Date.now();
  const dates = [
    ...["-startdate", encodeTime(Math.min(nowMs - BACKDATED_MS, notBeforeMsMax))],
    ...["-enddate", encodeTime(nowMs + seconds * 1_000)],
  ];
  const config = [
    "[ca]",
    "default_ca=one",
    "[one]",
    "database=index",
    "new_certs_dir=.",
    "rand_serial=yes",
    "default_md=sha256",
    "policy=any",
    "copy_extensions=none",
    "x509_extensions=extensions",
    "[any]",
    "organizationName=optional",
    "commonName=optional",
    "[extensions]",
    ...extensions,
  ].join("\n");
  await Promise.all([writeFile(join(directory, "config"), config), writeFile(join(directory, "index"), "")]);
  await openssl(directory, [
    ...["ca", "-batch", "-notext", "-config", "config", "-keyfile", "ca.key", ...signer],
    ...["-in", "request", "-subj", subject, ...dates, "-out", "cert"],
  ]);
  // openssl also exits with 0 if the request's signature is invalid, but writes no certificate.
  const certPem = await readFile(join(directory, "cert"), "utf8").catch(() => "");
  try {
    return new X509Certificate(certPem).toString();
  } catch (cause) {
    throw opensslFailure("ca", "the request is not signed by its own key", cause);
  }
}

async function generateKey(): Promise<string> {
  const { privateKey } = await generate("ec", {
    namedCurve: "prime256v1",
    publicKeyEncoding: { type: "spki", format: "pem" },
    privateKeyEncoding: { type: "pkcs8", format: "pem" },
  });
  return privateKey;
}

/** Without `keyPem` the key's file stays untouched, with its owner and mode. */
export async function replaceCertificateFiles(
  paths: { readonly cert: string; readonly key: string },
  { certPem, keyPem }: { readonly certPem: string; readonly keyPem?: string },
): Promise<void> {
  await writeFile(`${paths.cert}.new`, certPem, { flush: true });
  if (keyPem !== undefined) {
    await writeFile(`${paths.key}.new`, keyPem, { mode: 0o600, flush: true });
    await rename(`${paths.key}.new`, paths.key);
  }
  await rename(`${paths.cert}.new`, paths.cert);
}

async function withDirectory<T>(parent: string, action: (directory: string) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(parent, ".issue-"));
  try {
    return await action(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function assertName({ name }: PeerIdentity): void {
  if (!isPeerName(name)) {
    throw new PkiFailure(
      { code: "BadPeerName", name },
      `"${name}" is not a valid node name: use a-z, 0-9, '-' and '.'`,
    );
  }
}

/** A common name is limited to 64 characters. The identity is in subjectAltName. */
const subjectOf = ({ service, name }: PeerIdentity): string => `/O=${service}/CN=${name.slice(0, 64)}`;

const encodeHost = (host: string): string => (isIP(host) === 0 ? `DNS:${host}` : `IP:${host}`);

/** Encodes a time as YYYYMMDDHHMMSSZ. */
const encodeTime = (ms: number): string =>
  new Date(ms)
    .toISOString()
    .replace(/[.][0-9]+Z$/, "Z")
    .replaceAll(/[-T:]/g, "");

function readKeyKind(text: string): string {
  const [pem] = /-----BEGIN PUBLIC KEY-----[^-]*-----END PUBLIC KEY-----/.exec(text) ?? [];
  try {
    const { asymmetricKeyType: type = "", asymmetricKeyDetails: details = {} } = createPublicKey(pem ?? "");
    return `${type.toUpperCase()} ${details.namedCurve ?? details.modulusLength ?? ""}`.trim();
  } catch {
    return "";
  }
}

/** Reads what follows the heading. If there are two headings, the text is ambiguous and counts as empty. */
function readAltName(text: string): string {
  const found = [...text.matchAll(/^ *X509v3 Subject Alternative Name: *(?:critical)? *\n *(.*)$/gm)];
  return found.length === 1 ? (found[0]?.[1] ?? "").trim() : "";
}

async function openssl(
  directory: string,
  args: readonly string[],
): Promise<{ readonly stdout: string; readonly stderr: string }> {
  try {
    return await run("openssl", [...args], { cwd: directory, timeout: 30_000, maxBuffer: OUTPUT_BYTES_MAX });
  } catch (error) {
    const reason = (error as { stderr?: string }).stderr ?? String(error);
    throw opensslFailure(args.slice(0, 2).join(" "), reason.trim(), error);
  }
}

function opensslFailure(command: string, reason: string, cause: unknown): PkiFailure {
  const message = `openssl ${command} failed: ${reason}; install openssl 1.1.1 or newer and check that the directory is writable`;
  return new PkiFailure({ code: "OpensslFailed", arguments: command }, message, { cause });
}
