/** The output of `make bundle` for this checkout, in the lab's cache. It is built again when one of its inputs has changed. */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { collectOutput } from "../lab/command-output.ts";
import { cachePath, lockFile } from "../lab/images.ts";
import { paths, root } from "../repository.ts";
import { prepareBundleBuild } from "./bundle-build.ts";
import { LoopbackRegistry } from "./loopback-registry.ts";

type LogLine = (line: string) => void;

/** The lab's own files provide the base image, etcd and Helm. */
const isInput = (path: string): boolean => /^(?!docs\/|test\/)|^test\/(release|lab\/kubernetes)\//.test(path);

function hashInputs(): string {
  const hash = createHash("sha256");
  paths.filter(isInput).forEach((path) => hash.update(`${path}\0`).update(readFileSync(join(root, path))));
  return hash.digest("hex").slice(0, 16);
}

/** Copies the bundle to `target`. The cache has only the latest one, because each takes half a gigabyte. */
export async function copyBundle(target: string, log: LogLine): Promise<void> {
  const directory = join(cachePath(), "bundle");
  const bundle = join(directory, hashInputs());
  mkdirSync(directory, { recursive: true });
  const unlock = await lockFile(`${directory}.lock`, log);
  try {
    if (!existsSync(bundle)) {
      readdirSync(directory).forEach((name) => rmSync(join(directory, name), { recursive: true }));
      const scratch = join(directory, "making");
      renameSync(await buildBundle(scratch, log), bundle);
      rmSync(scratch, { recursive: true });
    }
    cpSync(bundle, target, { recursive: true });
  } finally {
    await unlock();
  }
}

/** Builds in a copy of the checkout, whose own build/bundle may be meant for real servers. */
async function buildBundle(scratch: string, log: LogLine): Promise<string> {
  log("make bundle");
  const cwd = join(scratch, "checkout");
  paths.forEach((path) => cpSync(join(root, path), join(cwd, path)));
  symlinkSync(join(root, "node_modules"), join(cwd, "node_modules"));
  const registry = await LoopbackRegistry.start(join(scratch, "registry"));
  try {
    const env = await prepareBundleBuild(scratch, registry, log);
    await collectOutput(spawn("make", ["bundle"], { cwd, env, stdio: ["ignore", "pipe", "pipe"] }), ["bundle"], "here");
  } finally {
    await registry.stop();
  }
  return join(cwd, "build/bundle");
}
