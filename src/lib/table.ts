/** kubectl-style tables: upper-case headers, and columns as wide as their widest cell, three spaces apart. */
import { type Palette, plainPalette } from "./colors.ts";

export type Column<Row> = {
  readonly head: string;
  readonly cell: (row: Row) => string;
  /** The cell's color, if colors are enabled. */
  readonly paint?: (row: Row) => keyof Palette | undefined;
};

export type TableStyle = {
  readonly paint?: Palette;
  readonly noHeaders?: boolean;
  /** Widths from an earlier part of the same table, so that later rows stay aligned. */
  readonly widths?: readonly number[];
};

const GAP = "   ";

/** Returns lines without trailing spaces; none if there is nothing to show. */
export function formatTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  style: TableStyle = {},
): readonly string[] {
  const { paint = plainPalette } = style;
  const widths = measureTable(columns, rows, style.widths);
  const body = rows.map((row) =>
    formatLine(
      columns.map((column) => ({ text: oneLine(column.cell(row)), color: column.paint?.(row) })),
      widths,
      paint,
    ),
  );
  const headers = formatLine(
    columns.map(({ head }) => ({ text: head, color: "strong" as const })),
    widths,
    paint,
  );
  return style.noHeaders === true ? body : [headers, ...body];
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

type Cell = { readonly text: string; readonly color: keyof Palette | undefined };

function formatLine(cells: readonly Cell[], widths: readonly number[], paint: Palette): string {
  const last = cells.findLastIndex(({ text }) => text !== "");
  return cells
    .slice(0, last + 1)
    .map(({ text, color }, index) => {
      const painted = color === undefined ? text : paint[color](text);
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
