/**
 * Converts between a firmware image and the volume in which KubeVirt stores a VM's persistent state:
 *
 *   nvram/INSTANCE_VARS.fd
 *   swtpm/UUID/tpm2/tpm2-00.permall      UUID is the VM's firmware UUID
 */
import { mkdir, readFile, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { encodeFirmwareImage, FirmwareImageFailure, parseFirmwareImage } from "../../lib/firmware-image.ts";
import { syncPath } from "./atomic-file.ts";
import { globSync } from "node:fs";

export type FirmwareOwner = { readonly instance: string; readonly uuid: string };

const variablesPath = (instance: string): string => `nvram/${instance}_VARS.fd`;
const tpmPath = (uuid: string): string => `swtpm/${uuid}/tpm2/tpm2-00.permall`;

/** Resolves when the files are durable. No VM may use the volume. */
export async function unpackFirmwareVolume(
  root: string,
  image: Uint8Array,
  { instance, uuid }: FirmwareOwner,
): Promise<void> {
  const { variables, tpm } = parseFirmwareImage(image);
  for (const [path, content] of [
    [variablesPath(instance), variables],
    [tpmPath(uuid.toLowerCase()), tpm],
  ] as const) {
    if (content !== undefined) {
      await mkdir(dirname(join(root, path)), { recursive: true, mode: 0o770 });
      await writeFile(join(root, path), content, { mode: 0o600, flush: true });
      for (let entry = path; entry !== "."; entry = dirname(entry)) {
        await syncPath(join(root, dirname(entry)));
      }
    }
  }
}

/** The flags of the image are those of a Windows VM. An import takes them from the OVF instead. */
export async function packFirmwareVolume(root: string): Promise<Uint8Array> {
  const [variables, tpm] = [await readNewest(root, variablesPath("*")), await readNewest(root, tpmPath("*"))];
  if (variables === undefined && tpm === undefined) {
    throw new FirmwareImageFailure("the volume has no UEFI variables and no TPM state: start the VM once");
  }
  return encodeFirmwareImage({ variables, tpm, needsSmm: true, isCrb: true });
}

/** A volume retains the files of an earlier name or UUID. */
async function readNewest(root: string, pattern: string): Promise<Buffer | undefined> {
  const paths = globSync(pattern, { cwd: root }).map((path) => join(root, path));
  const files = await Promise.all(paths.map(async (path) => ({ path, atMs: (await stat(path)).mtimeMs })));
  const [newest] = files.toSorted((left, right) => right.atMs - left.atMs);
  return newest && readFile(newest.path);
}
