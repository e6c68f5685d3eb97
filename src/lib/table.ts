/** kubectl-style tables: upper-case headers, and columns as wide as their widest cell, three spaces apart. */
import { type Paint, plainPaint } from "./colors.ts";

export type Column<Row> = {
  readonly head: string;
  readonly cell: (row: Row) => string;
  /** The cell's color, if colors are enabled. */
  readonly paint?: (row: Row) => keyof Paint | undefined;
};

export type TableStyle = {
  readonly paint?: Paint;
  readonly headless?: boolean;
  /** Widths from an earlier part of the same table, so that later rows stay aligned. */
  readonly widths?: readonly number[];
};

const GAP = "   ";

/** Returns lines without trailing spaces; none if there is nothing to show. */
export function writeTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  style: TableStyle = {},
): readonly string[] {
  const { paint = plainPaint } = style;
  const widths = measureTable(columns, rows, style.widths);
  const body = rows.map((row) =>
    writeLine(
      columns.map((column) => ({ text: oneLine(column.cell(row)), colour: column.paint?.(row) })),
      widths,
      paint,
    ),
  );
  const heads = writeLine(
    columns.map(({ head }) => ({ text: head, colour: "strong" as const })),
    widths,
    paint,
  );
  return style.headless === true ? body : [heads, ...body];
}

/** The width of each column: its widest cell or its previous width, whichever is greater. */
export function measureTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  before: readonly number[] = [],
): readonly number[] {
  return columns.map(({ head, cell }, index) =>
    Math.max(before[index] ?? 0, head.length, ...rows.map((row) => oneLine(cell(row)).length)),
  );
}

type Cell = { readonly text: string; readonly colour: keyof Paint | undefined };

function writeLine(cells: readonly Cell[], widths: readonly number[], paint: Paint): string {
  const last = cells.findLastIndex(({ text }) => text !== "");
  return cells
    .slice(0, last + 1)
    .map(({ text, colour }, index) => {
      const painted = colour === undefined ? text : paint[colour](text);
      return index === last ? painted : painted + " ".repeat((widths[index] ?? 0) - text.length);
    })
    .join(GAP);
}

/** Removes line breaks and control characters from untrusted text, which could corrupt the table or the terminal. */
export function oneLine(text: string): string {
  return text.replaceAll(/\s*[\r\n]+\s*/g, " ").replaceAll(/[\u0000-\u001f\u007f-\u009f]/g, "");
}

/** Like {@link oneLine}, but tabs and line breaks stay. */
export const stripControls = (text: string): string => text.replaceAll(/(?![\t\n]|\r\n)\p{Cc}/gu, "");
