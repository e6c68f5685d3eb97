/**
 * Converts untrusted layers into a raw image. A qcow2 file can refer to other files on this host, so each backing file
 * is passed to QEMU explicitly, and a layer with an external data file is refused.
 */
import { execFile } from "node:child_process";
import { open } from "node:fs/promises";
import { promisify } from "node:util";
import { KEY_ID, listKeyOptions } from "../store/layer-file.ts";
import { CopyFailure } from "./copy-failure.ts";

const MAGIC = 0x514649fb;
const HEADER_BYTES = 104;
const FEATURES_AT = 72;
/**
 * The only feature that a vault's layers use: extended L2 entries. The other bits mean an external data file, damage,
 * or features that no vault uses.
 */
const FEATURES_USED = 1n << 4n;

/** Throws a {@link CopyFailure} if the file is not in the vault's layer format. */
export async function assertPlainLayer(path: string): Promise<void> {
  const header = Buffer.alloc(HEADER_BYTES);
  const file = await open(path, "r");
  try {
    await file.read(header, 0, HEADER_BYTES, 0);
  } finally {
    await file.close();
  }
  if (header.readUInt32BE(0) !== MAGIC || (header.readBigUInt64BE(FEATURES_AT) & ~FEATURES_USED) !== 0n) {
    throw new CopyFailure("Damaged", `${path} is not a layer that a vault created`);
  }
}

/** Converts layers, the lowest first, into a raw image. They are treated as encrypted only if `keyFile` is given. */
export async function convertLayers(
  layers: readonly string[],
  image: string,
  keyFile: string | undefined,
): Promise<void> {
  const encrypt = keyFile === undefined ? {} : { encrypt: { format: "luks", "key-secret": KEY_ID } };
  const stack = layers.reduce<object | null>(
    (backing, filename) => ({ driver: "qcow2", file: { driver: "file", filename }, backing, ...encrypt }),
    null,
  );
  const args = ["convert", ...listKeyOptions(keyFile), "-O", "raw", `json:${JSON.stringify(stack)}`, image];
  await promisify(execFile)("qemu-img", args).catch((error: unknown) => {
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    const remedy = isMissing ? "install it (Debian: qemu-utils)" : "check the free space and the key";
    const { stderr = "" } = error as { readonly stderr?: string };
    throw new CopyFailure(
      "Local",
      `qemu-img could not create the image: ${stderr.trim() || String(error)}; ${remedy}`,
      error,
    );
  });
}
