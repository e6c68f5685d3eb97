/**
 * Builds other releases of Twinrun for upgrade-scenario.ts.
 *
 * Each is built from its own source tree, with that tree's chart and image build script
 * (test/lab/kubernetes/images.ts). $TWINRUN_CACHE/releases/NAME holds `tree` and the script's `cache`. That cache links
 * to the main one, except for Twinrun's images, because every build script retains only its own.
 */
import { execFileSync, spawn } from "node:child_process";
import {
  copyFileSync,
  existsSync,
  globSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { resolveRelease } from "../../config/release/tags.ts";
import { readVersion } from "../../config/release/version.ts";
import { PROTOCOL_VERSION } from "../../src/replication/core/messages.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { collectOutput } from "../lab/command-output.ts";
import { cachePath, lockFile } from "../lab/images.ts";
import { withSystemLibraries } from "../lab/kubernetes/images.ts";

export type Release = {
  /** The tag of its images. */
  readonly tag: string;
  readonly chart: string;
  /** docker-archives. */
  readonly images: readonly string[];
};

type Log = (line: string) => void;

const checkout = join(import.meta.dirname, "../..");

/** Nodes cache images by tag, so a release with this checkout's version gets a suffix. */
export function provideEarlierRelease(commit: string, log: Log): Promise<Release> {
  return provideRelease(commit, log, (tree) => {
    extractCommit(commit, tree);
    if (readVersion(tree) === readVersion(checkout)) {
      addVersionSuffix(tree, commit);
    }
  });
}

/** Fills the new directory `tree` with a commit that can run on the lab's hosts: its source, its packages and its shim. */
export function buildSourceTree(commit: string, tree: string): void {
  mkdirSync(tree);
  extractCommit(commit, tree);
  provideModules(tree);
  // The shim's directory differs between commits.
  const [script] = globSync("src/**/shim/build.sh", { cwd: tree });
  execFileSync(join(tree, present(script, `the shim's build.sh in ${commit}`)));
}

/** Extracts a release, by its name, or any other commit. Writes all files, or only `paths`, into the existing directory `tree`. */
export function extractCommit(commit: string, tree: string, ...paths: string[]): void {
  const archive = `${tree}.tar`;
  // In a shallow clone git fails and reports the missing commit.
  execFileSync("git", ["archive", `--output=${archive}`, resolveRelease(commit), ...paths], { cwd: checkout });
  execFileSync("tar", ["--extract", "--file", archive, "--directory", tree]);
  rmSync(archive);
}

/** Builds this checkout with a protocol version that is incompatible with every other release. */
export function provideNextProtocol(log: Log): Promise<Release> {
  return provideRelease("next-protocol", log, (tree) => {
    // New files as well, which are not committed yet.
    const options = ["--cached", "--others", "--exclude-standard"];
    const files = execFileSync("git", ["ls-files", "-z", ...options], { cwd: checkout })
      .toString()
      .split("\0");
    for (const file of files.filter((name) => name !== "" && existsSync(join(checkout, name)))) {
      mkdirSync(dirname(join(tree, file)), { recursive: true });
      copyFileSync(join(checkout, file), join(tree, file));
    }
    replaceIn(
      join(tree, "src/replication/core/messages.ts"),
      `PROTOCOL_VERSION = ${PROTOCOL_VERSION};`,
      `PROTOCOL_VERSION = ${PROTOCOL_VERSION + 1};`,
    );
    addVersionSuffix(tree, "next");
  });
}

function addVersionSuffix(tree: string, suffix: string): void {
  const version = readVersion(tree);
  replaceIn(join(tree, "package.json"), `"version": "${version}"`, `"version": "${version}-${suffix}"`);
  replaceIn(join(tree, "charts/twinrun/Chart.yaml"), `appVersion: ${version}`, `appVersion: ${version}-${suffix}`);
}

async function provideRelease(name: string, log: Log, fill: (tree: string) => void): Promise<Release> {
  const directory = join(cachePath(), "releases", name);
  const [tree, cache] = [join(directory, "tree"), join(directory, "cache")];
  mkdirSync(directory, { recursive: true });
  const unlock = await lockFile(join(directory, "lock"), log);
  try {
    rmSync(tree, { recursive: true, force: true });
    mkdirSync(tree);
    fill(tree);
    const tag = readVersion(tree);
    provideModules(tree);
    linkCache(cache);
    const buildScript = join(tree, "test/lab/kubernetes/images.ts");
    const child = spawn(process.execPath, [buildScript], { env: { ...withSystemLibraries, TWINRUN_CACHE: cache } });
    const built = (await collectOutput(child, ["node", buildScript], "here")).trim().split("\n");
    // The script's other image is a stand-in for etcd.
    const images = built.filter((path) => basename(path).startsWith("twinrun-"));
    assert(images.length > 0, `images of ${name} are among ${built.join(", ")}`);
    log(`the release ${tag} is ready`);
    return { tag, chart: join(tree, "charts/twinrun"), images };
  } finally {
    await unlock();
  }
}

function replaceIn(path: string, before: string, after: string): void {
  const text = readFileSync(path, "utf8");
  assert(text.includes(before), `${path} has ${before}`);
  writeFileSync(path, text.replace(before, after));
}

/** Reuses this checkout's packages if the release has the same lock file, apart from its own version. */
function provideModules(tree: string): void {
  const [checkoutLock, releaseLock] = [checkout, tree].map((root) =>
    readFileSync(join(root, "package-lock.json"), "utf8").replaceAll(/"name": "twinrun",\s+"version": ".*"/g, ""),
  );
  if (checkoutLock === releaseLock) {
    // With any other lock file, the release's setup script would run `npm ci`, which empties the directory behind the link.
    copyFileSync(join(checkout, "package-lock.json"), join(tree, "package-lock.json"));
    symlinkSync(join(checkout, "node_modules"), join(tree, "node_modules"));
  } else {
    execFileSync("bash", ["config/tools/setup.sh", "modules"], { cwd: tree, stdio: "ignore" });
  }
}

const ownImages = "kubernetes/twinrun-images";

function linkCache(cache: string): void {
  mkdirSync(join(cache, ownImages), { recursive: true });
  for (const directory of ["", "kubernetes"]) {
    for (const name of readdirSync(join(cachePath(), directory))) {
      const target = join(cache, directory, name);
      if (!["releases", "kubernetes", "twinrun-images"].includes(name) && !existsSync(target)) {
        symlinkSync(join(cachePath(), directory, name), target);
      }
    }
  }
  // Layers are named after their inputs.
  const layers = join(cachePath(), ownImages);
  for (const name of existsSync(layers) ? readdirSync(layers) : []) {
    if (name.endsWith(".tar") && !existsSync(join(cache, ownImages, name))) {
      linkSync(join(layers, name), join(cache, ownImages, name));
    }
  }
}
