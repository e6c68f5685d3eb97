/** Named values, one per line, in the style of kubectl describe. */
import type { DescribedField } from "../../core/described-fields.ts";
import { oneLine } from "../../../lib/table.ts";

export function formatFieldLines(margin: string, fields: readonly DescribedField[]): readonly string[] {
  const given = fields.filter((field): field is readonly [string, string] => field[1] !== undefined);
  const width = Math.max(0, ...given.map(([name]) => name.length));
  return given.map(([name, value]) => `${margin}${`${name}:`.padEnd(width + 1)}  ${oneLine(value)}`);
}

export const indentLines = (lines: readonly string[]): readonly string[] => lines.map((line) => `  ${line}`);
