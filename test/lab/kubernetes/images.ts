/**
 * The container images of Twinrun for a lab, made without Docker and without a registry: docker-archives as `ctr images import` takes
 * them. What is in them is what config/image/Containerfile puts there, but for the base: instead of a Debian only what Node,
 * openssl, nft and three programs of util-linux load, and busybox.
 *
 *   docker.io/twinrun/twinrun:VERSION         node in /opt/twinrun: arguments begin with src/main/operator.ts or the like
 *   docker.io/twinrun/twinrun-hook:VERSION    the same files, starts the hook with the arguments it is given, if any
 *   docker.io/twinrun/twinrun-vault:VERSION   on request: the first with QEMU's tools for disks, but without QEMU itself
 *
 * The chart's etcd image comes with them (program-image.ts).
 *
 * Kept in $TWINRUN_CACHE/kubernetes/twinrun-images, named by the hash of their inputs; layers that did not change are
 * reused. Needs root to compile the hook's code as its runtime user.
 *
 * Run directly (`node test/lab/kubernetes/images.ts`) it provides them and prints the archives' paths.
 */
import { execFileSync, spawn } from "node:child_process";
import { createHash, type Hash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { machine } from "node:os";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { cachePath, lockFile } from "../images.ts";
import { nodeOf } from "../release-node.ts";
import { writeDockerArchive, writeTar } from "./docker-archive.ts";
import { provideImageShim } from "./image-shim.ts";
import { provideEtcdImage } from "./program-image.ts";
import { requireDebianRoot } from "./programs.ts";

const checkout = join(import.meta.dirname, "../../..");
const { version } = JSON.parse(readFileSync(join(checkout, "package.json"), "utf8")) as { version: string };

export const twinrunImage = `docker.io/twinrun/twinrun:${version}`;
export const hookImage = `docker.io/twinrun/twinrun-hook:${version}`;
export const vaultImage = `docker.io/twinrun/twinrun-vault:${version}`;

type LogLine = (line: string) => void;

/** Parts of an image's config. */
type ImageConfig = {
  readonly Entrypoint: readonly string[];
  readonly Env: readonly string[];
  readonly User: string;
  readonly WorkingDir?: string;
};
type Image = { readonly name: string; readonly config: ImageConfig };
type Layer = { readonly path: string; readonly hash: string };

const home = "opt/twinrun";
const searchPath = "PATH=/usr/local/bin:/usr/bin:/bin";
const hookUser = 107;
const applets = ["sh", "cat", "cp", "find", "ls", "mkdir", "mkfifo", "mv", "ps", "rm", "sleep", "test", "touch"];

const nodeConfig = { Entrypoint: ["node"], Env: [searchPath], User: "65532:65532", WorkingDir: `/${home}` };

const images: readonly Image[] = [
  { name: twinrunImage, config: nodeConfig },
  {
    name: hookImage,
    // These heap limits fit src/main/hook.ts into a sidecar's memory limit.
    config: {
      Entrypoint: ["node", "--max-semi-space-size=1", "--max-old-space-size=24", "src/main/hook.ts"],
      Env: [searchPath, `NODE_COMPILE_CACHE=/${home}/.cache/hook`],
      User: `${hookUser}:${hookUser}`,
      WorkingDir: `/${home}`,
    },
  },
];

/** Returns the archives of all images, rebuilding those whose inputs have changed. */
export async function provideTwinrunImages(log: LogLine, hasVault = false): Promise<readonly string[]> {
  const cacheDirectory = join(cachePath(), "kubernetes/twinrun-images");
  mkdirSync(cacheDirectory, { recursive: true });
  const unlock = await lockFile(join(cacheDirectory, "lock"), log);
  try {
    const base = provideLayer(cacheDirectory, "base", hashOf(listBaseFiles()), fillBase);
    const modules = provideLayer(cacheDirectory, "modules", hashOf([join(checkout, "package-lock.json")]), fillModules);
    const source = await provideSource(cacheDirectory, [base, modules], await provideImageShim(log));
    const provideVault = (): string => {
      const tools = provideLayer(cacheDirectory, "disk-tools", hashOf(listDiskTools()), (root) => {
        listDiskTools().forEach((path) => copyInto(root, path));
      });
      const [vaultImages, layers] = [[{ name: vaultImage, config: nodeConfig }], [base, modules, source, tools]];
      return provideArchive(cacheDirectory, { name: "vault", images: vaultImages, layers, log });
    };
    return [
      provideArchive(cacheDirectory, { name: "twinrun", images, layers: [base, modules, source], log }),
      await provideEtcdImage(log),
      ...(hasVault ? [provideVault()] : []),
    ];
  } finally {
    await unlock();
  }
}

/** `fill` gets an empty directory, which becomes the layer. */
function provideLayer(cacheDirectory: string, name: string, key: string, fill: (root: string) => void): Layer {
  const path = join(cacheDirectory, `${name}-${key}.tar`);
  if (!existsSync(path)) {
    const root = createRoot(cacheDirectory);
    try {
      fill(root);
      writeTar(path, root, ["."]);
    } finally {
      rmSync(root, { recursive: true });
    }
  }
  return { path, hash: key };
}

/** A container's root directory must be world-readable. */
function createRoot(cacheDirectory: string): string {
  const root = mkdtempSync(join(cacheDirectory, "making-"));
  chmodSync(root, 0o755);
  return root;
}

/** An image has no cache for the loader, which then misses a library in a directory that only this host's ld.so.conf names. */
export const withSystemLibraries = { ...process.env, LD_LIBRARY_PATH: `/lib/${machine()}-linux-gnu` };

/** Lists a binary and its shared libraries. */
function listRuntimeFiles(binary: string): string[] {
  const output = execFileSync("ldd", [binary], { encoding: "utf8", env: withSystemLibraries });
  return [binary, ...[...output.matchAll(/(\/\S+) \(0x/g)].map((match) => match[1] ?? "")];
}

const findNode = (): string => realpathSync(nodeOf(checkout));
const listDiskTools = (): string[] => [
  ...new Set(["/usr/bin/qemu-img", "/usr/bin/qemu-storage-daemon"].flatMap(listRuntimeFiles)),
];
const opensslConfig = "/etc/ssl/openssl.cnf";

function listBaseFiles(): string[] {
  const libraries = [
    ...["/usr/bin/openssl", "/usr/sbin/nft", "/usr/bin/unshare", "/usr/bin/setpriv", "/usr/bin/nsenter"].flatMap(
      listRuntimeFiles,
    ),
    ...listRuntimeFiles(findNode()).slice(1),
  ];
  return [...new Set([...libraries, opensslConfig])];
}

/** Copies a file to the same path under `root`, resolving symlinks. */
function copyInto(root: string, path: string): void {
  mkdirSync(join(root, dirname(path)), { recursive: true });
  copyFileSync(path, join(root, path));
}

function fillBase(root: string): void {
  for (const path of listBaseFiles()) {
    copyInto(root, path);
  }
  for (const directory of ["bin", "etc", "proc", "run", "sys", "tmp", "usr/lib/ssl", "usr/local/bin", "var/lib"]) {
    mkdirSync(join(root, directory), { recursive: true });
  }
  chmodSync(join(root, "tmp"), 0o1777);
  symlinkSync(opensslConfig, join(root, "usr/lib/ssl/openssl.cnf"));
  copyFileSync(join(requireDebianRoot(), "bin/busybox"), join(root, "bin/busybox"));
  for (const applet of applets) {
    symlinkSync("busybox", join(root, "bin", applet));
  }
  const accounts = { root: 0, qemu: hookUser, nonroot: 65_532 };
  const lines = Object.entries(accounts).map(([name, id]) => `${name}:x:${id}:${id}::/:/bin/sh\n`);
  writeFileSync(join(root, "etc/passwd"), lines.join(""));
  const groups = Object.entries(accounts).map(([name, id]) => `${name}:x:${id}:\n`);
  writeFileSync(join(root, "etc/group"), groups.join(""));
}

/** Adds Node and the production dependencies, without types, source maps and docs. */
function fillModules(root: string): void {
  const target = join(root, home);
  mkdirSync(target, { recursive: true });
  for (const file of ["package.json", "package-lock.json"]) {
    copyFileSync(join(checkout, file), join(target, file));
  }
  const quiet = ["--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund", "--no-update-notifier"];
  execFileSync("npm", ["ci", "--omit=dev", ...quiet, "--loglevel=error"], { cwd: target, stdio: "ignore" });
  mkdirSync(join(root, "usr/local/bin"), { recursive: true });
  copyFileSync(findNode(), join(root, "usr/local/bin/node"));
  const modules = join(target, "node_modules");
  for (const name of readdirSync(modules).filter((each) => /^(node-linux-|[.]bin$)/.test(each))) {
    rmSync(join(modules, name), { recursive: true });
  }
  for (const entry of readdirSync(modules, { recursive: true, withFileTypes: true })) {
    if (entry.isFile() && /[.](d[.][cm]?ts|map|md|ts)$/.test(entry.name)) {
      rmSync(join(entry.parentPath, entry.name));
    }
  }
}

const listSource = (): string[] =>
  ["src", "build/console"]
    .flatMap((cacheDirectory) => readdirSync(join(checkout, cacheDirectory), { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile() && !/[.]test[.]ts$/.test(entry.name))
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();

/** Builds the layer with the checkout's sources and the hook's compile cache. */
async function provideSource(cacheDirectory: string, below: readonly Layer[], shimPath: string): Promise<Layer> {
  execFileSync("bash", ["config/tools/setup.sh", "pages"], { cwd: checkout, stdio: "ignore" });
  const key = hashOf(
    [...listSource(), shimPath, join(checkout, "package.json")],
    below.map(({ hash }) => hash),
  );
  const path = join(cacheDirectory, `source-${key}.tar`);
  if (!existsSync(path)) {
    const root = createRoot(cacheDirectory);
    try {
      for (const layer of below) {
        execFileSync("tar", ["--extract", "--file", layer.path, "--directory", root]);
      }
      fillSource(root, shimPath);
      await compileHook(root);
      writeTar(path, root, ["disk", ...["package.json", "src", "build", ".cache"].map((part) => join(home, part))]);
    } finally {
      rmSync(root, { recursive: true });
    }
  }
  return { path, hash: key };
}

function fillSource(root: string, shimPath: string): void {
  const target = join(root, home);
  for (const path of listSource()) {
    const copy = join(target, path.slice(checkout.length));
    mkdirSync(dirname(copy), { recursive: true });
    cpSync(path, copy);
  }
  copyFileSync(join(checkout, "package.json"), join(target, "package.json"));
  mkdirSync(join(target, "build"), { recursive: true });
  execFileSync(findNode(), ["src/main/smoke-test-disk.ts", join(root, "disk")], { cwd: checkout });
  copyFileSync(shimPath, join(target, "build/twinrun-shim.so"));
}

/** Fills the compile cache by running the hook once to a clean exit. The image path and user are part of the cache key. */
async function compileHook(root: string): Promise<void> {
  const { config } = present(
    images.find(({ name }) => name === hookImage),
    hookImage,
  );
  const cache = join(root, home, ".cache/hook");
  const sockets = join(root, "tmp/hook");
  for (const directory of [cache, sockets]) {
    mkdirSync(directory, { recursive: true });
    execFileSync("chown", ["-R", `${hookUser}:${hookUser}`, directory]);
  }
  const command = ["-c", `cd /${home} && exec "$@"`, "sh", ...config.Entrypoint, "--socket-directory", "/tmp/hook"];
  const hook = spawn("/usr/sbin/chroot", [`--userspec=${config.User}`, root, "/bin/sh", ...command], {
    env: Object.fromEntries(
      config.Env.map((each) => [each.slice(0, each.indexOf("=")), each.slice(each.indexOf("=") + 1)]),
    ),
    stdio: ["ignore", "ignore", "pipe"],
  });
  let output = "";
  hook.stderr.setEncoding("utf8").on("data", (part: string) => (output += part));
  const ended = new Promise((resolve) => hook.once("close", resolve));
  const startedAtMs = performance.now();
  while (!existsSync(join(sockets, "twinrun.sock"))) {
    if (hook.exitCode !== null || performance.now() - startedAtMs > 120_000) {
      hook.kill("SIGKILL");
      throw new Error(`the hook does not start in its image: ${output}`);
    }
    await sleep(100);
  }
  hook.kill("SIGTERM");
  await ended;
  if (readdirSync(cache).length === 0) {
    throw new Error(`the hook left no compiled code: ${output}`);
  }
}

type ArchiveOptions = {
  readonly name: string;
  readonly images: readonly Image[];
  readonly layers: readonly Layer[];
  readonly log: LogLine;
};

/** One archive for images that share layers. Earlier ones are removed: what is in use is in a store of image-store.ts. */
function provideArchive(cacheDirectory: string, options: ArchiveOptions): string {
  const key = hashOf([], [JSON.stringify(options.images), ...options.layers.map(({ hash }) => hash)]);
  const path = join(cacheDirectory, `${options.name}-${key}.image`);
  if (!existsSync(path)) {
    const layers = options.layers.map((layer) => ({
      path: layer.path,
      sha256: digest(createHash("sha256").update(readFileSync(layer.path))),
    }));
    writeDockerArchive(path, options.images, layers);
    const { size } = statSync(path);
    options.log(`image ${options.images.map(({ name }) => name).join(", ")}: ${Math.round(size / 2 ** 20)} MiB`);
    for (const name of readdirSync(cacheDirectory)) {
      if (name.startsWith(`${options.name}-`) && name.endsWith(".image") && name !== basename(path)) {
        rmSync(join(cacheDirectory, name));
      }
    }
  }
  return path;
}

const recipes = [import.meta.filename, join(import.meta.dirname, "docker-archive.ts")];

/** Hashes the names and contents of the files and of the build recipes. */
function hashOf(files: readonly string[], texts: readonly string[] = []): string {
  const hash = createHash("sha256");
  for (const path of [...files, ...recipes]) {
    hash.update(`${path.startsWith(checkout) ? path.slice(checkout.length) : path}\0`).update(readFileSync(path));
  }
  return digest(hash.update(texts.join("\0"))).slice(0, 16);
}

const digest = (hash: Hash): string => hash.digest("hex");

if (import.meta.main) {
  const archives = await provideTwinrunImages((line) => process.stderr.write(`${line}\n`));
  process.stdout.write(`${archives.join("\n")}\n`);
}
