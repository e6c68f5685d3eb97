/**
 * Kubernetes PKI: a CA for servers, clients and nodes, a front-proxy CA for aggregated API servers, and the service
 * account token signing key.
 *
 * Uses openssl, because Node cannot issue certificates; ten take a quarter of a second. Unlike Twinrun's own
 * certificates (src/platform/net/pki.ts), these have users and groups in their subjects.
 */
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isIP } from "node:net";
import { promisify } from "node:util";

const run = promisify(execFile);
const newKey = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"] as const;

export type Certificate = { readonly certPath: string; readonly keyPath: string; readonly authorityPath: string };

export type KubeCertificateRequest = {
  /** Name of the files. */
  readonly name: string;
  /** `/O=GROUP/CN=USER` for clients of the API server. */
  readonly subject: string;
  /** Names and addresses, for servers. */
  readonly hosts?: readonly string[];
};

export class LabCa {
  readonly #directory: string;
  readonly #name: string;
  readonly #issuedDirectory: string;

  private constructor(directory: string, name: string, issuedDirectory = directory) {
    this.#directory = directory;
    this.#name = name;
    this.#issuedDirectory = issuedDirectory;
  }

  /** A CA that {@link create} has made. It writes what it issues to `issuedDirectory`. */
  static open(directory: string, name: string, issuedDirectory: string): LabCa {
    return new LabCa(directory, name, issuedDirectory);
  }

  get certPath(): string {
    return join(this.#directory, `${this.#name}.crt`);
  }

  get keyPath(): string {
    return join(this.#directory, `${this.#name}.key`);
  }

  static async create(directory: string, name: string): Promise<LabCa> {
    const ca = new LabCa(directory, name);
    await openssl([
      ...["req", "-x509", ...newKey, "-days", "3650", "-subj", `/CN=${name}`],
      ...["-keyout", ca.keyPath, "-out", ca.certPath],
      ...["-addext", "keyUsage=critical,keyCertSign,cRLSign"],
    ]);
    return ca;
  }

  async issue({ name, subject, hosts = [] }: KubeCertificateRequest): Promise<Certificate> {
    const base = join(this.#issuedDirectory, name);
    const names = hosts.map((host) => `${isIP(host) === 0 ? "DNS" : "IP"}:${host}`).join(",");
    await writeFile(
      `${base}.extensions`,
      [
        "basicConstraints=critical,CA:FALSE",
        "keyUsage=critical,digitalSignature",
        "extendedKeyUsage=serverAuth,clientAuth",
        ...(names === "" ? [] : [`subjectAltName=${names}`]),
      ].join("\n"),
    );
    await openssl(["req", "-new", ...newKey, "-subj", subject, "-keyout", `${base}.key`, "-out", `${base}.request`]);
    await openssl([
      ...["x509", "-req", "-in", `${base}.request`, "-CA", this.certPath, "-CAkey", this.keyPath, "-days", "365"],
      ...["-set_serial", `0x${crypto.randomUUID().replaceAll("-", "").slice(0, 30)}`],
      ...["-extfile", `${base}.extensions`, "-out", `${base}.crt`],
    ]);
    return { certPath: `${base}.crt`, keyPath: `${base}.key`, authorityPath: this.certPath };
  }
}

/** The key pair that signs service account tokens. */
export type TokenKey = { readonly privatePath: string; readonly publicPath: string };

export const tokenKeyIn = (directory: string): TokenKey => ({
  privatePath: join(directory, "tokens.key"),
  publicPath: join(directory, "tokens.pub"),
});

export async function createTokenKey(directory: string): Promise<void> {
  const { privatePath, publicPath } = tokenKeyIn(directory);
  await openssl(["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", privatePath]);
  await openssl(["pkey", "-in", privatePath, "-pubout", "-out", publicPath]);
}

async function openssl(args: readonly string[]): Promise<void> {
  await run("openssl", [...args], { timeout: 30_000 });
}
