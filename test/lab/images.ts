/**
 * Cache of the guests' and the Debian hosts' images, outside the checkout ($TWINRUN_CACHE, default ~/.cache/twinrun).
 *
 * An image is named by the hash of its recipe directory, so a changed recipe never reuses an old image. It is built in
 * a temporary directory and renamed when complete; the next build removes the remains of a killed one. Concurrent runs
 * share one build through a link(2) lock, which is broken if its holder is dead.
 *
 * `node test/lab/images.ts [KIND]` builds one or all images if needed and prints their paths.
 */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readFile, readdir, rename, rm, stat, writeFile, link } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Failure } from "../../src/lib/failure.ts";
import type { GuestImage, GuestKind } from "./guests.ts";

/** The image `windows` is a variant of the busybox guest; see windows-guest.ts. The image `host` is for debian/host.ts. */
type ImageName = GuestKind | "windows" | "host";

export class ImageBuildFailure extends Failure<{ readonly code: "ImageBuildFailed"; readonly image: ImageName }> {}

const recipesPath = new URL("images/", import.meta.url).pathname;

export function cachePath(): string {
  const chosen = process.env["TWINRUN_CACHE"];
  return chosen !== undefined && chosen !== "" ? chosen : join(homedir(), ".cache", "twinrun");
}

/** Returns the image, building it if it is not cached. `log` receives progress lines. */
export async function provideImage(kind: Exclude<ImageName, "host">, log: (line: string) => void): Promise<GuestImage> {
  const directory = await provideDirectory(kind, log);
  const rootDisk = join(directory, "root.raw");
  const kernel = { kernel: join(directory, "vmlinuz"), initrd: join(directory, "initrd.img") };
  return existsSync(rootDisk) ? { ...kernel, rootDisk } : kernel;
}

/** Returns the root file system of a Debian host, which the caller must not change. */
export async function provideHostRoot(log: (line: string) => void): Promise<string> {
  return join(await provideDirectory("host", log), "root");
}

async function provideDirectory(kind: ImageName, log: (line: string) => void): Promise<string> {
  const directory = join(cachePath(), "images");
  await mkdir(directory, { recursive: true });
  const final = join(directory, `${kind}-${await hashRecipe(kind)}`);
  if (!existsSync(final)) {
    const unlock = await lockFile(`${final}.lock`, log);
    try {
      if (!existsSync(final)) {
        await buildImage(kind, final, log);
      }
    } finally {
      await unlock();
    }
  }
  return final;
}

async function hashRecipe(kind: ImageName): Promise<string> {
  const hash = createHash("sha256");
  if (kind === "windows") {
    hash.update(await hashRecipe("busybox"));
  }
  const recipe = join(recipesPath, kind);
  for (const name of (await readdir(recipe)).sort()) {
    const mode = (await stat(join(recipe, name))).mode & 0o111;
    hash.update(`${name}\0${mode}\0`).update(await readFile(join(recipe, name)));
  }
  return hash.digest("hex").slice(0, 16);
}

async function buildImage(kind: ImageName, final: string, log: (line: string) => void): Promise<void> {
  const building = `${final}.building`;
  const startedAtMs = Date.now();
  log(`building the ${kind} image (once; cached in ${final})`);
  await rm(building, { recursive: true, force: true });
  await mkdir(building);
  const status = await runRecipe(join(recipesPath, kind, "recipe.sh"), building, log);
  if (status !== 0) {
    throw new ImageBuildFailure(
      { code: "ImageBuildFailed", image: kind },
      `the ${kind} image could not be built (status ${status}, see above and the logs in ${building}). ` +
        `It needs debootstrap, cpio and e2fsprogs and a Debian mirror (TWINRUN_DEBIAN_MIRROR names another one).`,
    );
  }
  await rename(building, final);
  log(`built the ${kind} image in ${Math.round((Date.now() - startedAtMs) / 1000)} s`);
}

function runRecipe(recipe: string, target: string, log: (line: string) => void): Promise<number> {
  return new Promise((resolve, reject) => {
    const child = spawn("bash", [recipe, target], { stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        text.split("\n").filter(Boolean).forEach(log);
      });
    }
    child.on("error", reject).on("close", (status) => {
      resolve(status ?? -1);
    });
  });
}

/** Acquires a lock file with the holder's PID. It is written and then linked, so it is never seen empty. */
export async function lockFile(path: string, log: (line: string) => void): Promise<() => Promise<void>> {
  const own = `${path}.${process.pid}`;
  await writeFile(own, String(process.pid));
  try {
    for (let attempt = 0; !(await tryLink(own, path)); attempt += 1) {
      const holder = Number(await readFile(path, "utf8").catch(() => ""));
      if (holder > 0 && !existsSync(`/proc/${holder}`)) {
        await rm(path, { force: true });
        continue;
      }
      if (attempt === 0) {
        log(`waiting for process ${holder}, which is building the same image`);
      }
      await sleep(1000);
    }
  } finally {
    await rm(own, { force: true });
  }
  return () => rm(path, { force: true });
}

async function tryLink(own: string, path: string): Promise<boolean> {
  try {
    await link(own, path);
    return true;
  } catch (cause) {
    // Under Jest, Node's errors come from another realm and fail instanceof.
    if ((cause as NodeJS.ErrnoException).code === "EEXIST") {
      return false;
    }
    throw cause;
  }
}

if (import.meta.main) {
  const log = (line: string): void => {
    process.stdout.write(`${line}\n`);
  };
  const kinds = ["busybox", "debian", "windows", "host"] as const;
  for (const kind of kinds.filter((each) => each === (process.argv[2] ?? each))) {
    const image = kind === "host" ? undefined : await provideImage(kind, log);
    log(`${kind}: ${image?.rootDisk ?? image?.initrd ?? (await provideHostRoot(log))}`);
  }
}
