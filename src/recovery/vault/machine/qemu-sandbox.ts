/**
 * Confines the QEMU of a vault that runs as root. QEMU opens layers (read-only), key, taps and sockets, and then changes to a user
 * of its own and into a chroot, before the VM's first instruction.
 *
 * The chroot is the run's overlay directory. QEMU cannot create or rename files there, so the vault never follows a link that
 * QEMU has created. The directory's group is QEMU's uid, which is how a restarted vault knows it.
 */
import { execFile } from "node:child_process";
import { randomInt } from "node:crypto";
import { chmod, chown, mkdir, rm, stat, symlink } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { promisify } from "node:util";
import { Failure, messageOf } from "../../../lib/failure.ts";
import type { VaultConfig } from "../../api/vault-config.ts";

export type QemuSandbox = { readonly root: string; readonly args: readonly string[] };

export class SandboxFailure extends Failure<{ readonly code: "SandboxFailed" }> {}

const isRoot = (): boolean => process.geteuid?.() === 0;

export const chooseSandboxUid = ({ firstUid, uidsCount }: VaultConfig["sandbox"]): number =>
  firstUid + randomInt(uidsCount);

/** `files` are those in `root` that QEMU may reopen. Undefined if the sandbox is off, or the vault is not root. */
export async function prepareSandbox(
  { sandbox, qemu }: Pick<VaultConfig, "sandbox" | "qemu">,
  root: string,
  files: readonly string[],
): Promise<QemuSandbox | undefined> {
  if (!sandbox.enabled || !isRoot()) {
    return undefined;
  }
  const uid = chooseSandboxUid(sandbox);
  try {
    await chown(root, 0, uid);
    await chmod(root, 0o710);
    for (const file of files) {
      await shareWithQemu(file);
    }
  } catch (cause) {
    const message =
      `QEMU cannot be confined as uid ${uid} (${messageOf(cause)}): set sandbox.firstUid and sandbox.uidsCount to unused uids ` +
      "that this host and its file system accept, or sandbox.enabled to false to run QEMU as root";
    throw new SandboxFailure({ code: "SandboxFailed" }, message, { cause });
  }
  // Newer releases have replaced both options with -run-with. A QEMU that cannot be run is reported by its launch.
  const { stdout: help } = await promisify(execFile)(qemu, ["-help"]).catch(() => ({ stdout: "" }));
  const args = [
    ...(/^-runas /m.test(help) ? ["-runas", `${uid}:${uid}`] : ["-run-with", `user=${uid}:${uid}`]),
    ...(/^-chroot /m.test(help) ? ["-chroot", root] : ["-run-with", `chroot=${root.replaceAll(",", ",,")}`]),
  ];
  return { root, args };
}

/** Lets QEMU open a file of its run's directory under the same path as outside. Does nothing if that is not a sandbox. */
export async function shareWithQemu(path: string): Promise<void> {
  const root = dirname(path);
  const { gid, mode } = await stat(root);
  if (!isRoot() || (mode & 0o777) !== 0o710) {
    return;
  }
  await chown(path, gid, gid);
  const link = await preparePath(root, path);
  await symlink(relative(dirname(link), path), link);
}

/** Lets QEMU create a socket at `path` during `listen`, which must end before the VM runs. */
export async function shareSocket<Result>(
  sandbox: QemuSandbox | undefined,
  path: string,
  listen: () => Promise<Result>,
): Promise<Result> {
  if (sandbox === undefined) {
    return listen();
  }
  const inside = await preparePath(sandbox.root, path);
  await rm(path, { force: true });
  await symlink(inside, path);
  await chown(dirname(inside), (await stat(sandbox.root)).gid, 0);
  return listen().finally(() => chown(dirname(inside), 0, 0));
}

/** Returns where `path` is in the chroot, with its directories created and no file there. */
async function preparePath(root: string, path: string): Promise<string> {
  const inside = join(root, path);
  await mkdir(dirname(inside), { recursive: true });
  for (let directory = dirname(path); directory !== "/"; directory = dirname(directory)) {
    await chmod(join(root, directory), 0o711);
  }
  await rm(inside, { force: true });
  return inside;
}
