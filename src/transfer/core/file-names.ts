/**
 * Finds the files that a descriptor or a manifest means. An href is a URI (DSP0243, 7.1), but many writers put the plain name there;
 * and a Mac takes letters such as ü apart in the names of files, but not in texts.
 */

/** `name` as it stands in the text of `from`, which lies beside the file. */
export function findFileNamed<File extends { readonly name: string }>(
  files: readonly File[],
  name: string,
  from: Pick<File, "name">,
): File | undefined {
  const folder = from.name.replace(/[^/]*$/, "");
  const wanted = [name, decodeUri(name)].map((each) => (folder + each.replace(/^([.]\/+)+/, "")).normalize());
  return wanted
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
