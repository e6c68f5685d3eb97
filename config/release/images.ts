/** Builds, inspects, pushes and archives the images of config/image/Containerfile with buildah. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { run } from "./commands.ts";
import type { Lock } from "./npm-lock.ts";
import { isLoopback } from "./registry.ts";
import { checkout } from "./version.ts";

export type Build = { readonly registry: string; readonly version: string; readonly commit: string };
export type Image = {
  readonly repository: string;
  readonly tag: string;
  /** The key of the image in the chart's values. */
  readonly valuesKey: string;
  /** The base image, with its digest. */
  readonly base: string;
  readonly debianPackages: readonly { readonly name: string; readonly version: string; readonly arch: string }[];
  readonly npmPackages: Lock;
};
export type PushedImage = Image & { readonly digest: string };

const containerfile = join(checkout, "config/image/Containerfile");
const TARGETS = [
  { target: "twinrun", name: "twinrun", valuesKey: "image" },
  { target: "hook", name: "twinrun-hook", valuesKey: "hook.image" },
  { target: "vault", name: "twinrun-vault", valuesKey: "vault.image" },
];

const tlsFlags = (name: string): string[] => (isLoopback(name) ? ["--tls-verify=false"] : []);

const readDefaultBase = (): string =>
  present(/^ARG DEBIAN=(.+)$/m.exec(readFileSync(containerfile, "utf8"))?.[1], "the Containerfile's base image");

export function buildImages({ registry, version, commit }: Build, baseName = readDefaultBase()): Image[] {
  // Pulled once and used by id, so all stages have the same base even if its tag moves.
  const baseId = run("buildah", ["pull", "--quiet", "--policy=always", ...tlsFlags(baseName), baseName]);
  const base = baseName.includes("@")
    ? baseName
    : `${baseName}@${run("buildah", ["inspect", "--type=image", "--format={{.FromImageDigest}}", baseId])}`;
  const args = [`DEBIAN=${baseId}`, `VERSION=${version}`, `REVISION=${commit}`].map((arg) => `--build-arg=${arg}`);
  return TARGETS.map(({ target, name, valuesKey }) => {
    const repository = `${registry}/${name}`;
    const flags = ["--layers", `--file=${containerfile}`, `--target=${target}`, `--tag=${repository}:${version}`];
    run("buildah", ["build", ...flags, ...args, "."], { isVerbose: true });
    return { repository, tag: version, valuesKey, base, ...readPackages(`${repository}:${version}`) };
  });
}

function readPackages(name: string): Pick<Image, "debianPackages" | "npmPackages"> {
  const container = run("buildah", ["from", "--pull-never", name]);
  const runInside = (...command: string[]): string => run("buildah", ["run", container, "--", ...command]);
  try {
    const lines = runInside("dpkg-query", "--show", "--showformat=${Package} ${Version} ${Architecture}\n").split("\n");
    return {
      debianPackages: lines
        .map((line) => line.split(" "))
        .map(([name = "", version = "", arch = ""]) => ({ name, version, arch })),
      npmPackages: JSON.parse(runInside("cat", "node_modules/.package-lock.json")) as Lock,
    };
  } finally {
    run("buildah", ["rm", container]);
  }
}

/** Returns the digest of the manifest at the destination. */
function copyImage(name: string, destination: string, scratch: string): string {
  const digestFile = join(scratch, "digest");
  run("buildah", ["push", ...tlsFlags(name), `--digestfile=${digestFile}`, name, destination], { isVerbose: true });
  return readFileSync(digestFile, "utf8").trim();
}

export function pushImage(image: Image, scratch: string): PushedImage {
  const name = `${image.repository}:${image.tag}`;
  return { ...image, digest: copyImage(name, `docker://${name}`, scratch) };
}

export function pullImage(name: string): void {
  run("buildah", ["pull", "--quiet", "--policy=missing", name]);
}

/** Writes an OCI archive, in which the images share their layers. Returns their digests by name. */
export function writeImageArchive(names: readonly string[], path: string, scratch: string): Map<string, string> {
  const layout = join(scratch, "layout");
  const digests = new Map(names.map((name) => [name, copyImage(name, `oci:${layout}:${name}`, scratch)]));
  run("tar", ["--create", "--file", path, "--directory", layout, "oci-layout", "index.json", "blobs"]);
  return digests;
}
