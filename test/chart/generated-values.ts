/**
 * The chart's generated files: `make generate` runs this file, and values.test.ts fails if they are out of date.
 *
 * Values that the chart copies into a configuration file get their schema from the parser of that file. A reference to
 * `#/$defs/generated.vault.copies` in values.schema.json stands for the field `copies` of the vault's configuration.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import { z } from "zod";
import { present } from "../../src/lib/assert.ts";
import { watchdogConfig } from "../../src/monitoring/api/watchdog-config.ts";
import { vaultConfig } from "../../src/recovery/api/vault-config.ts";
import { consoleConfig } from "../../src/ui/api/console-config.ts";
import { chartPath, type Json } from "./chart.ts";

type Schema = { readonly properties?: Readonly<Record<string, Schema>> };

export const schemaPath = join(chartPath, "values.schema.json");
export const defaultsPath = join(chartPath, "files/defaults.yaml");

export function generateDefaults(): string {
  const values: unknown = parse(readFileSync(join(chartPath, "values.yaml"), "utf8"));
  const head = "# Generated from values.yaml by make generate: change it there. templates/_values.tpl reads it.\n";
  return head + stringify(values, { version: "1.1" });
}

export function generateSchema(): Json {
  const text = readFileSync(schemaPath, "utf8");
  const schema = JSON.parse(text) as { readonly $defs: Json };
  const configs = z.object({ vault: vaultConfig, watchdog: watchdogConfig, console: consoleConfig });
  const source = z.toJSONSchema(configs, { io: "input", target: "draft-7" }) as Schema;
  const generated = [...text.matchAll(/#\/\$defs\/generated[.]([\w.]+)/g)].map(([, path = ""]): [string, unknown] => {
    const field = path.split(".").reduce((parent, name) => present(parent.properties?.[name], path), source);
    // In the chart {} switches a part off, so templates/validation.yaml checks its required fields.
    return [`generated.${path}`, { ...field, required: undefined }];
  });
  const written = Object.entries(schema.$defs).filter(([name]) => !name.startsWith("generated."));
  return { ...schema, $defs: Object.fromEntries([...written, ...generated]) };
}

if (import.meta.main) {
  const { format, resolveConfig } = await import("prettier");
  const options = await resolveConfig(schemaPath, { config: join(chartPath, "../../config/tools/prettier.json") });
  writeFileSync(schemaPath, await format(JSON.stringify(generateSchema()), { ...options, parser: "json" }));
  writeFileSync(defaultsPath, generateDefaults());
}
