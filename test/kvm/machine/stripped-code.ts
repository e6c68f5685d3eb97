/**
 * Ahead-of-time type stripping, which would otherwise dominate Node's startup in the KVM test machine. Run on the host,
 * this file writes build/stripped in the given checkout. Preloaded in the machine, it makes Node load modules from
 * there.
 */
import { existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { registerHooks, stripTypeScriptTypes } from "node:module";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

const strippedPathOf = (checkout: string, name: string): string => join(checkout, "build/stripped", `${name}.mjs`);

function stripAll(checkout: string): void {
  const patterns = ["src/**/*.ts", "test/lab/clients/*.ts", "test/kvm/machine/*.ts"];
  for (const name of globSync(patterns, { cwd: checkout, exclude: ["**/*.test.ts", "src/ui/web/**"] })) {
    const path = strippedPathOf(checkout, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, stripTypeScriptTypes(readFileSync(join(checkout, name), "utf8")));
  }
}

function useStripped(checkout: string): void {
  registerHooks({
    load: (url, context, nextLoad) => {
      const path = /^file:.*[.]ts$/.test(url) ? strippedPathOf(checkout, relative(checkout, fileURLToPath(url))) : "";
      return existsSync(path)
        ? { format: "module", source: readFileSync(path), shortCircuit: true }
        : nextLoad(url, context);
    },
  });
}

if (import.meta.main) {
  stripAll(process.argv[2] ?? "");
} else {
  useStripped(import.meta.dirname.replace(/[/]build[/]stripped[/].*/, ""));
}
