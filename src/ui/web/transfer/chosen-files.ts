/** The files that the user selected, inspected in the same way as by the CLI. Only the browser opens them. */
import type { FileSource, FoundFile } from "../../../transfer/files/file-source.ts";
import { ImageDisk } from "../../../transfer/files/image-disk.ts";
import {
  explainFailure,
  type ImageSource,
  type InspectOptions,
  searchImages,
} from "../../../transfer/files/image-search.ts";
import { ImageFailure } from "../../../transfer/core/image-failure.ts";
import { present } from "../../../lib/assert.ts";
import { startHash } from "../../../lib/sha.ts";
import { readDiskTraits } from "../../../transfer/files/traits-reader.ts";
import type { DiskTraits } from "../../../transfer/core/disk-traits.ts";

export type ChosenImages = ImageSource & {
  readonly files: FileSource;
  /** True for a single file that is a CD or DVD image. */
  readonly isIso: boolean;
  readonly traits: readonly (DiskTraits | undefined)[];
};

/** Inspects the files without reading all of their content. Throws a Failure that names the file. */
export async function inspectChosenFiles(chosen: readonly File[], options: InspectOptions): Promise<ChosenImages> {
  const files = openChosen(chosen);
  const names = chosen.map(({ name }) => name);
  // An OVF names its disks and its manifest itself. Other files are disks, which a browser lists in no certain order.
  const descriptors = names.filter((name) => /[.]ovf$/i.test(name));
  const disks = names.toSorted(new Intl.Collator("en", { numeric: true }).compare);
  const source = await searchImages(files, descriptors.length > 0 ? descriptors : disks, options);
  const traits: (DiskTraits | undefined)[] = [];
  for (const disk of source.disks) {
    const opened = await explainFailure(disk.name, () => ImageDisk.open(files, disk));
    traits.push(await readDiskTraits(disk, (at, bytes) => opened.read(at, bytes)));
  }
  return { ...source, files, traits, isIso: source.disks[0]?.header.isIso === true };
}

function openChosen(chosen: readonly File[]): FileSource {
  const byName = new Map(chosen.map((file) => [file.name, file]));
  if (byName.size < chosen.length) {
    throw new ImageFailure("FormatRefused", "two of the files have the same name; rename one of them");
  }
  const describe = ({ name, size, lastModified }: File): FoundFile => ({
    name,
    path: name,
    bytes: size,
    modifiedMs: lastModified,
  });
  const find = (path: string): File => present(byName.get(path), "a file that was chosen");
  return {
    find: (path) => Promise.resolve(describe(find(path))),
    listSiblings: ({ name }) => Promise.resolve(chosen.filter((file) => file.name !== name).map(describe)),
    read: async (path, offset, bytes) => {
      try {
        return new Uint8Array(
          await find(path)
            .slice(offset, offset + bytes)
            .arrayBuffer(),
        );
      } catch (cause) {
        throw new ImageFailure("Damaged", "it has been changed or moved since it was chosen; choose it again", {
          cause,
        });
      }
    },
    startHash,
  };
}
