/**
 * Resolves file references in a descriptor or manifest. An href is a URI (DSP0243, 7.1), but many tools write the plain
 * name. Names are Unicode-normalized, because macOS decomposes letters such as ü in file names.
 */

/** `name` is as written in the file `from`, and relative to it. */
export function findFileNamed<File extends { readonly name: string }>(
  files: readonly File[],
  name: string,
  from: Pick<File, "name">,
): File | undefined {
  const directory = from.name.replace(/[^/]*$/, "");
  const candidates = [name, decodeUri(name)].map((each) => (directory + each.replace(/^([.]\/+)+/, "")).normalize());
  return candidates
    .map((each) => files.find((file) => file.name.normalize() === each))
    .find((found) => found !== undefined);
}

function decodeUri(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // A percent sign that is part of the name.
  }
}
