/** Node needs libatomic, which a minimal Debian lacks. The packages bring a copy, and src/main/start.sh uses it on such a host. */
import { copyFileSync, existsSync, mkdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";

const NAME = "libatomic.so.1";

/** Copies the library of this process into build/lib of the tree at `root`. On macOS, Node needs none. */
export function copyNodeLibrary(root: string): void {
  const { sharedObjects } = process.report.getReport() as { readonly sharedObjects: readonly string[] };
  const path = sharedObjects.find((each) => basename(each) === NAME);
  const copy = join(root, "build/lib", NAME);
  // A running process may have the copy mapped.
  if (path !== undefined && !existsSync(copy)) {
    mkdirSync(dirname(copy), { recursive: true });
    copyFileSync(path, copy);
  }
}
