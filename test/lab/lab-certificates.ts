/** Node names of hosts A and B, and the certificates of a lab. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { present } from "../../src/lib/assert.ts";
import type { Lab } from "./hosts.ts";
import { pairHosts, type PairHost } from "./placement.ts";
import type { TlsFiles } from "../../src/lib/endpoint.ts";

const run = promisify(execFile);

export type LabCertificates = Readonly<Record<PairHost | "q", TlsFiles>>;

export const nodeName = (host: PairHost): string => `host-${host}`;

/** Issues the certificates with Twinrun's PKI command, on the quorum host's disk. */
export async function issueCertificates(lab: Lab): Promise<LabCertificates> {
  const program = new URL("../../src/main/pki.ts", import.meta.url).pathname;
  const directory = join(lab.diskDirectory("q"), "pki");
  const names = pairHosts.flatMap((host) => ["--node", nodeName(host)]);
  const { stdout } = await run(process.execPath, [program, "--dir", directory, ...names, "--quorum", "quorum"]);
  const issued = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as TlsFiles & { readonly name: string });
  const find = (subject: string): TlsFiles => {
    const { certPath, keyPath, caPath } = present(
      issued.find(({ name }) => name === subject),
      `a certificate for ${subject}`,
    );
    return { certPath, keyPath, caPath };
  };
  return { a: find(nodeName("a")), b: find(nodeName("b")), q: find("quorum") };
}
