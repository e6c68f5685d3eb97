/**
 * The part of package-lock.json that users install.
 *
 * usage: npm-lock.ts DIRECTORY     adds it as a shrinkwrap to the unpacked npm package in DIRECTORY
 */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { checkout } from "./version.ts";

export type LockedPackage = {
  readonly version: string;
  readonly license?: string;
  readonly integrity?: string;
  readonly dev?: boolean;
  readonly dependencies?: Readonly<Record<string, string>>;
};
/** Packages by their path; the empty path is Twinrun itself. */
export type Lock = { readonly packages: Readonly<Record<string, LockedPackage>> };

const read = (path: string): string => readFileSync(join(checkout, path), "utf8");
const readLock = (): Lock => JSON.parse(read("package-lock.json")) as Lock;

/** The packages that Vite bundles into the console's pages. They are shipped although most are devDependencies. */
export function readConsoleLock(): Lock {
  const { packages } = readLock();
  const sources = globSync("src/ui/web/**/*.{ts,tsx,css}", { cwd: checkout, exclude: ["**/*.test.ts"] });
  const imports = sources.flatMap((path) => read(path).match(/(?<=(from |import[ (])")(@[\w-]+\/)?[\w-]+/g) ?? []);
  const paths = new Set(imports.map((name) => `node_modules/${name}`));
  // The loop also visits what it adds.
  for (const path of paths) {
    for (const name of Object.keys(packages[path]?.dependencies ?? {})) {
      const nested = `${path}/node_modules/${name}`;
      paths.add(nested in packages ? nested : `node_modules/${name}`);
    }
  }
  return { packages: Object.fromEntries(Object.entries(packages).filter(([path]) => paths.has(path))) };
}

/** npm installs everything that the shrinkwrap of a dependency lists, so development tools must not be in it. */
export function readProductionLock(): Lock {
  const lock = readLock();
  const entries = Object.entries(lock.packages)
    .filter(([, { dev }]) => dev !== true)
    .map(([path, entry]) => [path, { ...entry, devDependencies: undefined }] as const);
  return { ...lock, packages: Object.fromEntries(entries) };
}

if (import.meta.main) {
  const directory = present(process.argv[2], "the directory of the package");
  const write = (name: string, value: object): void => {
    writeFileSync(join(directory, name), `${JSON.stringify(value, undefined, 2)}\n`);
  };
  const manifest = JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as object;
  write("npm-shrinkwrap.json", readProductionLock());
  // `npm ci` in the package needs a manifest that matches the shrinkwrap, and has no sources to build.
  write("package.json", { ...manifest, scripts: undefined, devDependencies: undefined });
}
