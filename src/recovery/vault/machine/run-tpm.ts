/**
 * The TPM of a guest that runs at the vault: one swtpm for each QEMU, with its state in the directory of the overlays.
 *
 * That state is encrypted with a key that is derived from the TPM state of the run's point. So only the vault's key opens it,
 * no second key is stored, and a key rotation need not rewrite it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { constants, existsSync } from "node:fs";
import { lchown, mkdir, open, readdir, rename, writeFile } from "node:fs/promises";
import type { Socket } from "node:net";
import { join } from "node:path";
import { IMAGE_VARIABLES_OFFSET } from "../../../lib/firmware-image.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { decryptTpmState, encryptTpmState } from "./tpm-encryption.ts";

export type RunTpm = {
  readonly directory: string;
  readonly key: Buffer;
  readonly isCrb: boolean;
  /** swtpm's user; undefined without a sandbox. */
  readonly uid: number | undefined;
};

/** swtpm and QEMU each inherit their end of the control channel as this descriptor, so no other process can connect. */
export const TPM_CHANNEL_FD = 3;
const KEY_FD = 4;
const STATE_FILE = "tpm2-00.permall";

const deriveKey = (pointState: Uint8Array): Buffer => createHmac("sha256", "twinrun run").update(pointState).digest();

/** A run that has a state already continues with it. */
export async function prepareRunTpm(
  overlayDirectory: string,
  pointState: Uint8Array,
  { isCrb, uid }: Pick<RunTpm, "isCrb" | "uid">,
): Promise<RunTpm> {
  const [directory, key] = [join(overlayDirectory, "tpm"), deriveKey(pointState)];
  if (!existsSync(directory)) {
    const staged = `${directory}.new`;
    await mkdir(staged, { recursive: true, mode: 0o700 });
    await writeFile(join(staged, STATE_FILE), encryptTpmState(pointState, key), { mode: 0o600, flush: true });
    await syncPath(staged);
    await rename(staged, directory);
    await syncPath(overlayDirectory);
  }
  if (uid !== undefined) {
    for (const name of [".", ...(await readdir(directory))]) {
      await lchown(join(directory, name), uid, uid);
    }
  }
  return { directory, key, isCrb, uid };
}

/** Returns the run's current TPM state, decrypted. */
export async function readRunTpm(overlayDirectory: string, pointState: Uint8Array): Promise<Uint8Array> {
  const directory = join(overlayDirectory, "tpm");
  if (!existsSync(directory)) {
    return pointState;
  }
  // A guest that has taken over its swtpm controls this directory.
  const file = await open(
    join(directory, STATE_FILE),
    constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK,
  );
  const { buffer, bytesRead } = await file.read(Buffer.alloc(IMAGE_VARIABLES_OFFSET)).finally(() => file.close());
  return decryptTpmState(buffer.subarray(0, bytesRead), deriveKey(pointState));
}

/** The caller passes `channel` to QEMU and closes it. Once QEMU has connected, swtpm exits with it. */
export async function startRunTpm(
  { directory, key, uid }: RunTpm,
  logFd: number,
): Promise<{ readonly child: ChildProcess; readonly channel: Socket }> {
  const args = [
    ...["socket", "--tpm2", "--terminate"],
    // A relative path, because its user may not pass through the vault's directories.
    ...["--tpmstate", "dir=.,mode=0600"],
    ...["--ctrl", `type=unixio,clientfd=${TPM_CHANNEL_FD}`],
    ...["--key", `fd=${KEY_FD},format=binary,mode=aes-256-cbc`],
  ];
  const child = spawn("swtpm", args, {
    detached: true,
    cwd: directory,
    uid,
    gid: uid,
    stdio: ["ignore", logFd, logFd, "pipe", "pipe"],
    env: { PATH: process.env["PATH"] ?? "/usr/bin:/bin" },
  });
  await once(child, "spawn");
  child.unref();
  const keyPipe = child.stdio[KEY_FD] as Socket;
  // If swtpm exits at once, QEMU fails to start and reports their common log.
  keyPipe.on("error", () => undefined).end(key, () => keyPipe.destroy());
  return { child, channel: child.stdio[TPM_CHANNEL_FD] as Socket };
}
