/** CSV output (RFC 4180). */
import { stripControls } from "./table.ts";

type Cell = string | number | boolean | undefined;
export type CsvRow = Readonly<Record<string, Cell>>;

/** Prefixes that a spreadsheet treats as a formula. Some values come from another site and are untrusted. */
const FORMULA = /^[=+\-@\t\r]/;

export function formatCsvCell(cell: Cell = ""): string {
  const clean = stripControls(String(cell));
  const text = typeof cell === "string" && FORMULA.test(clean) ? `'${clean}` : clean;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** A line for each row; the fields of the first row are the headers. An absent value is an empty cell. */
export function formatCsv(rows: readonly CsvRow[]): readonly string[] {
  const headers = Object.keys(rows[0] ?? {});
  const lines = rows.map((row) => headers.map((header) => formatCsvCell(row[header])).join(","));
  return rows.length === 0 ? [] : [headers.join(","), ...lines];
}
