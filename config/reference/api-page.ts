/** Reference page of the custom resources. */
import { API_VERSION } from "../../src/api/custom-resource.ts";
import { customResources } from "../../src/api/custom-resources.ts";
import { encodeStructural } from "../../src/api/structural.ts";
import { code, formatPage, formatParagraph } from "./markdown.ts";
import { formatFieldTables, type JsonSchema } from "./schema-tables.ts";

const INTRODUCTION =
  `The fields of the custom resources in ${code(API_VERSION)}. Field names are relative to their section, and \`[]\` marks ` +
  "the elements of a list. A field is only required if its parent is present, and a dash means that it is unset by default. " +
  "Twinrun writes every `status`. For the reasons of conditions, see docs/troubleshooting/conditions.md.";

export function generateApiPage(): string {
  const blocks = customResources.flatMap((resource) => [
    `## ${resource.kind}`,
    formatParagraph(resource.description),
    `Scope: ${resource.scope}. Names for kubectl: ${[resource.plural, ...resource.shortNames].map(code).join(", ")}.`,
    ...(["spec", "status"] as const).flatMap((path) => {
      const schema = encodeStructural(resource[path]) as JsonSchema;
      return formatFieldTables({ path, schema, description: schema.description });
    }),
  ]);
  return formatPage("API reference", "src/api", INTRODUCTION, blocks);
}
