/** Writes an OVA: an OVF descriptor, a manifest and a stream-optimised VMDK per disk, in a tar. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { listOvaParts, type OvaDisk } from "../core/ova-writer.ts";
import type { Json } from "../../lib/json-merge.ts";
import { describeOvaMachine } from "../steps/export-plan.ts";

export type OvaSpec = {
  readonly name: string;
  /** The guest's spec, written as in a VirtualMachine. */
  readonly machine: Json;
  readonly path: string;
  /** The directory for the VMDKs until they are in the archive. */
  readonly directory: string;
  readonly copies: readonly { readonly disk: string; readonly rawPath: string }[];
  readonly convert: (
    from: { readonly disk: string; readonly rawPath: string },
    to: string,
    options: readonly string[],
  ) => Promise<void>;
};

const VMDK = ["-O", "vmdk", "-o", "subformat=streamOptimized,adapter_type=lsilogic"];

export async function writeOva({ name, machine, path, directory, copies, convert }: OvaSpec): Promise<void> {
  const disks: OvaDisk<string>[] = [];
  try {
    for (const [index, copy] of copies.entries()) {
      const content = join(directory, `.${name}-disk${index + 1}.vmdk`);
      await convert(copy, content, VMDK);
      const [{ size: fileBytes }, { size: virtualBytes }] = await Promise.all([stat(content), stat(copy.rawPath)]);
      disks.push({ content, fileBytes, virtualBytes, sum: await hashFile(content) });
    }
    await writeArchive(path, listOvaParts(describeOvaMachine(name, machine, copies), disks, Date.now()));
  } finally {
    await Promise.all(disks.map(({ content }) => rm(content, { force: true })));
  }
}

/** A part is bytes, or the path of a file. */
async function writeArchive(path: string, parts: readonly (Uint8Array | string)[]): Promise<void> {
  const archive = await open(path, "w", 0o600);
  try {
    for (const part of parts) {
      for await (const bytes of typeof part === "string" ? createReadStream(part) : [part]) {
        await archive.write(bytes as Uint8Array);
      }
    }
    await archive.sync();
  } finally {
    await archive.close();
  }
}

async function hashFile(path: string): Promise<string> {
  const hash = createHash("sha256");
  for await (const part of createReadStream(path)) {
    hash.update(part as Buffer);
  }
  return hash.digest("hex");
}
