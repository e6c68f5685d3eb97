/** OVA writer: a tar of an OVF descriptor, a manifest and one stream-optimized VMDK per disk. */
import { sha256 } from "../../lib/sha.ts";
import { encodeOvf, type OvfSpec } from "./ovf-writer.ts";
import { TAR_BLOCK_BYTES } from "./tar-index.ts";
import { encodeTarHeader, padTar } from "./tar-writer.ts";

export type OvaMachine = Omit<OvfSpec, "disks">;
/** `content` stands for the VMDK, which is too large to be held in memory. `sum` is the SHA-256 of the VMDK, in hexadecimal. */
export type OvaDisk<Content> = {
  readonly content: Content;
  readonly fileBytes: number;
  readonly virtualBytes: number;
  readonly sum: string;
};

/** The parts of the file, in order. The standard requires the descriptor first and the manifest after it. */
export function listOvaParts<Content>(
  machine: OvaMachine,
  sourceDisks: readonly OvaDisk<Content>[],
  nowMs: number,
): readonly (Uint8Array | Content)[] {
  const { name } = machine;
  const firmwareIndex = machine.hasFirmwareState === true ? sourceDisks.length - 1 : -1;
  const disks = sourceDisks.map((disk, index) => ({
    ...disk,
    file: `${name}-${index === firmwareIndex ? "firmware" : `disk${index + 1}`}.vmdk`,
  }));
  const ovf = encodeOvf({ ...machine, disks });
  const manifest = [{ file: `${name}.ovf`, sum: sha256(ovf) }, ...disks]
    .map(({ file, sum }) => `SHA256(${file})= ${sum}\n`)
    .join("");
  const texts = Object.entries({ ovf, mf: manifest }).map(([extension, text]) => {
    const content = new TextEncoder().encode(text);
    return { file: `${name}.${extension}`, content, fileBytes: content.length };
  });
  return [
    ...[...texts, ...disks].flatMap(({ file, content, fileBytes }) => [
      encodeTarHeader(file, fileBytes, nowMs),
      content,
      padTar(fileBytes),
    ]),
    new Uint8Array(2 * TAR_BLOCK_BYTES),
  ];
}
