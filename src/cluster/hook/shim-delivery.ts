/**
 * Installs the preload shim and start-qemu.sh in the hook socket directory, the only one shared with the launcher container.
 *
 * virt-launcher treats every file there as a socket and keeps dialling it, but ignores subdirectories, so the shim goes
 * into one. Since KubeVirt 1.6 each sidecar has its own directory, which virt-launcher sees under the sidecar's
 * container name (CONTAINER_NAME). Earlier versions share one.
 */
import { access, chmod, constants, copyFile, mkdir, rename } from "node:fs/promises";
import { dirname, join } from "node:path";
import { SIDECARS_DIRECTORY } from "./hook-socket.ts";

const SUBDIRECTORY = "lib";
const FILE = "twinrun-shim.so";
const START_SCRIPT = "start-qemu.sh";

/** Returns whether the files can be executed there, which they cannot on a file system that is mounted noexec. */
export async function deliverShim(shim: string, socketDirectory: string): Promise<boolean> {
  const directory = join(socketDirectory, SUBDIRECTORY);
  await mkdir(directory, { recursive: true });
  await chmod(directory, 0o755);
  await installFile(shim, join(directory, FILE));
  await installFile(join(import.meta.dirname, START_SCRIPT), join(directory, START_SCRIPT));
  return access(join(directory, START_SCRIPT), constants.X_OK).then(
    () => true,
    () => false,
  );
}

/** A process that has opened an earlier copy keeps that one. */
async function installFile(source: string, target: string): Promise<void> {
  const incoming = `${target}.incoming`;
  await copyFile(source, incoming);
  await chmod(incoming, 0o555);
  await rename(incoming, target);
}

/** The path for the domain's emulator. */
export const locateStartScript = (shimPath: string): string => join(dirname(shimPath), START_SCRIPT);

/** The path for LD_PRELOAD. */
export function locateShim(containerName: string | undefined): string {
  return join(SIDECARS_DIRECTORY, containerName ?? "", SUBDIRECTORY, FILE);
}
