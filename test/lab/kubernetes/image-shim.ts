/**
 * Builds the shim as config/image/Containerfile does: with the compiler and C library of Debian 13, whatever this machine has. They
 * decide which glibc the shim needs at run time. Needs root.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { assert } from "../../../src/lib/assert.ts";
import { provideBase } from "./kubevirt/launcher-image.ts";

const checkout = join(import.meta.dirname, "../../..");
const sources = "src/platform/memory/shim";

/** The part of the Containerfile that kubevirt/launcher/recipe.sh and this file reproduce. */
const stage = `debian:trixie-slim

FROM \${DEBIAN} AS shim
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev
COPY ${sources} /twinrun/${sources}
RUN sh /twinrun/${sources}/build.sh

`;

/** Returns the path of the shim, which is cached by the hash of its sources. */
export async function provideImageShim(log: (line: string) => void): Promise<string> {
  const containerfile = readFileSync(join(checkout, "config/image/Containerfile"), "utf8");
  assert(containerfile.includes(stage), `the Containerfile builds the shim as ${import.meta.filename} does`);
  const { path: base } = await provideBase(log);
  const hash = createHash("sha256");
  for (const name of readdirSync(join(checkout, sources)).sort()) {
    hash.update(`${name}\0`).update(readFileSync(join(checkout, sources, name)));
  }
  const shim = join(base, `twinrun-shim-${hash.digest("hex").slice(0, 16)}.so`);
  if (!existsSync(shim)) {
    const root = join(base, "compiler");
    const tree = mkdtempSync(join(root, "twinrun-"));
    try {
      cpSync(join(checkout, sources), join(tree, sources), { recursive: true });
      const script = join("/", basename(tree), sources, "build.sh");
      execFileSync("/usr/sbin/chroot", [root, "sh", script], { env: { PATH: "/usr/bin" } });
      renameSync(join(tree, "build/twinrun-shim.so"), shim);
    } finally {
      rmSync(tree, { recursive: true });
    }
  }
  return shim;
}
