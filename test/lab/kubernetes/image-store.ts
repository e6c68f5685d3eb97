/**
 * Cache of containerd stores with imported images, hard-linked into each node. Importing a gigabyte takes half a minute
 * for each of three nodes, and deleting it another.
 *
 * containerd and overlayfs never modify these files in place, so nodes can share them. Only containerd's databases are copied.
 */
import { spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { copyFile, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { volatileBase } from "../hosts.ts";
import { cachePath, lockFile } from "../images.ts";
import { writeDockerArchive, writeTar } from "./docker-archive.ts";
import { requireDebianRoot, requireProgram } from "./programs.ts";

export class ImageImportFailure extends Failure<{ readonly code: "ImageNotImported" }> {}

/** The image that every node has: busybox, and nothing else. */
export const busyboxImage = "docker.io/lab/busybox:1";

/** The least recently used stores beyond this count are removed. */
const storesMax = 5;
const timeoutMs = 60_000;

/**
 * The root directory of a containerd that has busybox and these docker-archives; built if it is not cached. The first archive
 * gets a store of its own, on which the others build, so it should be the large one that seldom changes.
 */
export async function provideImageStore(archives: readonly string[], log: (line: string) => void): Promise<string> {
  const storesDirectory = join(cachePath(), "kubernetes/stores");
  mkdirSync(storesDirectory, { recursive: true });
  const base = join(storesDirectory, hashArchives(archives.slice(0, 1)));
  const store = join(storesDirectory, hashArchives(archives));
  const unlock = await lockFile(join(storesDirectory, "lock"), log);
  try {
    if (!existsSync(store)) {
      const startedAtMs = performance.now();
      log(`importing ${archives.length} images, once`);
      await provideStore(base, archives.slice(0, 1));
      await provideStore(store, archives.slice(1), base);
      log(`images imported in ${Math.round((performance.now() - startedAtMs) / 1000)} s`);
    }
    for (const path of [base, store].filter((each) => existsSync(each))) {
      utimesSync(path, new Date(), new Date());
    }
    removeOldStores(storesDirectory);
  } finally {
    await unlock();
  }
  return store;
}

/** A copy for one node, which may write to it. */
export async function copyImageStore(store: string, target: string): Promise<void> {
  // Hard links cannot cross file systems, so fall back to copying.
  if (!(await succeeds(["cp", "--archive", "--link", store, target]))) {
    await rm(target, { recursive: true, force: true });
    if (!(await succeeds(["cp", "--archive", store, target]))) {
      throw new ImageImportFailure({ code: "ImageNotImported" }, `${store} cannot be copied to ${target}`);
    }
  }
  for (const part of await readdir(target, { withFileTypes: true })) {
    const files = part.isDirectory() ? await readdir(join(target, part.name), { withFileTypes: true }) : [];
    for (const { name } of files.filter((file) => file.isFile())) {
      const path = join(target, part.name, name);
      await copyFile(path, `${path}.own`);
      await rename(`${path}.own`, path);
    }
  }
}

function succeeds(command: readonly string[]): Promise<boolean> {
  return new Promise((resolve, reject) => {
    spawn(present(command[0], "a program"), command.slice(1), { stdio: "ignore" })
      .on("error", reject)
      .on("close", (status) => {
        resolve(status === 0);
      });
  });
}

/** Hashes name, size and mtime only: archives are large, and a rebuild changes the mtime. */
function hashArchives(archives: readonly string[]): string {
  const busybox = join(requireDebianRoot(), "bin/busybox");
  const hash = createHash("sha256");
  for (const path of [requireProgram("containerd"), busybox, ...archives]) {
    const { size, mtimeMs } = statSync(path);
    hash.update(`${path}\0${size}\0${mtimeMs}\0`);
  }
  return hash.digest("hex").slice(0, 16);
}

async function provideStore(store: string, archives: readonly string[], base?: string): Promise<void> {
  if (existsSync(store)) {
    return;
  }
  const staging = `${store}.making`;
  rmSync(staging, { recursive: true, force: true });
  const directory = mkdtempSync(join(volatileBase, "twinrun-images-"));
  try {
    if (base !== undefined) {
      await copyImageStore(base, staging);
    }
    await importImages(
      staging,
      directory,
      base === undefined ? [writeBusyboxArchive(directory), ...archives] : archives,
    );
    await rename(staging, store);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Imports with a temporary containerd in a private mount namespace. */
async function importImages(root: string, directory: string, archives: readonly string[]): Promise<void> {
  const socket = join(directory, "socket");
  const config = join(directory, "config.toml");
  writeFileSync(config, encodeStoreConfig(root, directory, socket));
  const command = ["--pdeathsig", "KILL", "unshare", "--mount", requireProgram("containerd"), "--config", config];
  const containerd = spawn("setpriv", command, { stdio: "ignore" });
  const ended = new Promise((resolve) => containerd.once("exit", resolve));
  const ctr = (...args: string[]): Promise<boolean> =>
    new Promise((resolve, reject) => {
      spawn(requireProgram("ctr"), ["--address", socket, ...args], { stdio: "ignore" })
        .on("error", reject)
        .on("close", (status) => {
          resolve(status === 0);
        });
    });
  try {
    const startedAtMs = performance.now();
    while (!(await ctr("version"))) {
      if (containerd.exitCode !== null || performance.now() - startedAtMs > timeoutMs) {
        throw new ImageImportFailure({ code: "ImageNotImported" }, "containerd is not responding");
      }
      await sleep(50);
    }
    for (const archive of archives) {
      if (!(await ctr("--namespace", "k8s.io", "images", "import", archive))) {
        throw new ImageImportFailure({ code: "ImageNotImported" }, `${archive} cannot be imported`);
      }
    }
  } finally {
    containerd.kill("SIGTERM");
    await ended;
  }
}

const encodeStoreConfig = (root: string, directory: string, socket: string): string => `version = 3
root = "${root}"
state = "${join(directory, "state")}"
disabled_plugins = [
  "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime", "io.containerd.nri.v1.nri"
]
[grpc]
  address = "${socket}"
`;

/** Deletes in the background, because it takes many seconds. Nodes keep their own hard links. */
function removeOldStores(storesDirectory: string): void {
  const trash = `${storesDirectory}-trash`;
  mkdirSync(trash, { recursive: true });
  const stores = readdirSync(storesDirectory, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => ({ path: join(storesDirectory, name), usedAtMs: statSync(join(storesDirectory, name)).mtimeMs }))
    .sort((one, other) => other.usedAtMs - one.usedAtMs);
  for (const { path } of stores.slice(storesMax)) {
    renameSync(path, join(trash, randomUUID()));
  }
  // The next lab finishes a removal that is interrupted.
  const command = ["--pdeathsig", "KILL", "find", trash, "-mindepth", "1", "-delete"];
  spawn("setpriv", command, { stdio: "ignore" }).unref();
}

/** Busybox as a docker-archive in `directory`. */
export function writeBusyboxArchive(directory: string, name = busyboxImage): string {
  const layer = join(directory, "layer.tar");
  writeTar(layer, requireDebianRoot(), ["bin/busybox"]);
  const sha256 = createHash("sha256").update(readFileSync(layer)).digest("hex");
  const config = { Cmd: ["/bin/busybox", "sleep", "2147483647"], Env: ["PATH=/bin"] };
  const archive = join(directory, "busybox.tar");
  writeDockerArchive(archive, [{ name, config }], [{ path: layer, sha256 }]);
  return archive;
}
