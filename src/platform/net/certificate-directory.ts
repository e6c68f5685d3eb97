/**
 * Certificate store. A certificate, its key and the trusted CAs are replaced atomically, and survive a crash or a
 * loss of power: `current` is a symbolic link to a directory that is never changed any more, and the link is what is replaced.
 *
 *   current -> at-0000000007/      tls.crt  tls.key (0600)  ca.crt
 *
 * Processes that read the files through the link (TlsCredentials) reload them automatically. The directory before the
 * current one is kept, because one of them may be reading it.
 */
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import type { TlsFiles } from "../../lib/endpoint.ts";
import { syncPathSync } from "../linux/atomic-file.ts";

export type StoredCertificate = { readonly certPem: string; readonly keyPem: string; readonly caPem: string };

const names = { certPem: "tls.crt", keyPem: "tls.key", caPem: "ca.crt" } as const;
const generation = /^at-[0-9]{10}$/;

export class CertificateDirectory {
  readonly path: string;

  /** Only the owner of the directory may enter it. */
  constructor(path: string) {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    this.path = path;
  }

  /** The paths of the files; they never change. */
  get files(): TlsFiles {
    const current = join(this.path, "current");
    return {
      certPath: join(current, names.certPem),
      keyPath: join(current, names.keyPem),
      caPath: join(current, names.caPem),
    };
  }

  /** Undefined if the certificate, the key or the CA is missing. */
  read(): StoredCertificate | undefined {
    const { certPath, keyPath, caPath } = this.files;
    try {
      const [certPem, keyPem, caPem] = [certPath, keyPath, caPath].map((path) => readFileSync(path, "utf8"));
      return { certPem: certPem ?? "", keyPem: keyPem ?? "", caPem: caPem ?? "" };
    } catch {
      return undefined;
    }
  }

  replace(stored: StoredCertificate): void {
    const before = this.#readCurrent();
    const numbers = this.#listGenerations().map((name) => Number(name.slice(3)));
    const name = `at-${String(Math.max(0, ...numbers) + 1).padStart(10, "0")}`;
    const directory = join(this.path, name);
    mkdirSync(directory, { mode: 0o700 });
    for (const part of ["keyPem", "certPem", "caPem"] as const) {
      writeFileSync(join(directory, names[part]), stored[part], {
        mode: part === "keyPem" ? 0o600 : 0o644,
        flush: true,
      });
    }
    syncPathSync(directory);
    const link = join(this.path, "next");
    rmSync(link, { force: true });
    symlinkSync(name, link);
    renameSync(link, join(this.path, "current"));
    syncPathSync(this.path);
    for (const old of this.#listGenerations().filter((other) => other !== name && other !== before)) {
      rmSync(join(this.path, old), { recursive: true, force: true });
    }
  }

  #readCurrent(): string | undefined {
    try {
      return readlinkSync(join(this.path, "current"));
    } catch {
      return undefined;
    }
  }

  #listGenerations(): string[] {
    return readdirSync(this.path).filter((name) => generation.test(name));
  }
}
