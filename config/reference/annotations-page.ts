/** Reference page of annotations and labels. test/reference.test.ts compares its keys with those in the source and the chart. */
import { parse } from "yaml";
import { code, formatEntries, formatPage, formatParagraph } from "./markdown.ts";

type Section = {
  readonly introduction: string;
  readonly keys: Readonly<Record<string, readonly [type: string, description: string]>>;
};

const INTRODUCTION =
  "All keys with the prefix `twinrun.dev/`. Values are strings, and the type gives their format. A dash means that the key " +
  "is unset by default.";

export function generateAnnotationsPage(catalog: string): string {
  const blocks = Object.entries(parse(catalog) as Readonly<Record<string, Section>>).flatMap(([title, section]) => {
    const entries = Object.entries(section.keys).map(([key, [type, description]]) => ({
      name: `twinrun.dev/${key}`,
      type: code(type),
      description,
    }));
    return [`## ${title}`, formatParagraph(section.introduction), formatEntries("Key", entries)];
  });
  return formatPage("Annotations and labels", "config/reference/annotations.yaml", INTRODUCTION, blocks);
}
