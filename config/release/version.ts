/** package.json is the only source of the version. Run as a program (`make generate`), this file updates every copy. */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export const checkout = join(import.meta.dirname, "../..");

export function readVersion(root = checkout): string {
  return (JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { readonly version: string }).version;
}

export const VERSION_PATTERN = String.raw`\d+[.]\d+[.]\d+(?:-(?:alpha|beta|rc)[.]\d+)?`;

const imageOrArchive = "twinrun(?:-hook|-vault|-chart)?[:-]";

/** For each glob of files with copies, a pattern for the text before them. */
const PREFIXES = {
  "package-lock.json": String.raw`"name": "twinrun",\s+"version": "`,
  "charts/twinrun/Chart.yaml": `^version: |^appVersion: |${imageOrArchive}`,
  "config/samples/*.yaml": imageOrArchive,
  "{README,charts/twinrun/README,docs/**/*}.md": `charts/twinrun --version |${imageOrArchive}`,
};

/** The files that name another version, each with its corrected text. */
export function listOutdatedCopies(version: string): { readonly path: string; readonly text: string }[] {
  const files = Object.entries(PREFIXES).flatMap(([glob, prefix]) =>
    globSync(glob, { cwd: checkout }).map((path) => ({ path, prefix })),
  );
  return files.flatMap(({ path, prefix }) => {
    const before = readFileSync(join(checkout, path), "utf8");
    const text = before.replaceAll(new RegExp(`(?<=${prefix})${VERSION_PATTERN}`, "gm"), version);
    return text === before ? [] : [{ path, text }];
  });
}

if (import.meta.main) {
  const version = readVersion();
  if (!new RegExp(`^${VERSION_PATTERN}$`).test(version)) {
    throw new Error(`version in package.json is ${version}: use X.Y.Z, optionally with -alpha.N, -beta.N or -rc.N`);
  }
  for (const { path, text } of listOutdatedCopies(version)) {
    writeFileSync(join(checkout, path), text);
  }
}
