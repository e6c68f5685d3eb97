/** kubectl-style tables: upper-case headers, and columns as wide as their widest cell, three spaces apart. */
import { type Palette, plainPalette } from "./colors.ts";

export type Column<Row> = {
  readonly header: string;
  readonly cell: (row: Row) => string;
  /** The cell's color, if colors are enabled. */
  readonly color?: (row: Row) => keyof Palette | undefined;
};

export type TableStyle = {
  readonly palette?: Palette;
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
  const { palette = plainPalette } = style;
  const widths = measureTable(columns, rows, style.widths);
  const body = rows.map((row) =>
    formatLine(
      columns.map((column) => ({ text: oneLine(column.cell(row)), color: column.color?.(row) })),
      widths,
      palette,
    ),
  );
  const headers = formatLine(
    columns.map(({ header }) => ({ text: header, color: "strong" as const })),
    widths,
    palette,
  );
  return style.noHeaders === true ? body : [headers, ...body];
}

/** The width of each column: its widest cell or its previous width, whichever is greater. */
export function measureTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  before: readonly number[] = [],
): readonly number[] {
  return columns.map(({ header, cell }, index) =>
    Math.max(before[index] ?? 0, header.length, ...rows.map((row) => oneLine(cell(row)).length)),
  );
}

type Cell = { readonly text: string; readonly color: keyof Palette | undefined };

function formatLine(cells: readonly Cell[], widths: readonly number[], palette: Palette): string {
  const last = cells.findLastIndex(({ text }) => text !== "");
  return cells
    .slice(0, last + 1)
    .map(({ text, color }, index) => {
      const colored = color === undefined ? text : palette[color](text);
      return index === last ? colored : colored + " ".repeat((widths[index] ?? 0) - text.length);
    })
    .join(GAP);
}

/** Removes line breaks and control characters from untrusted text, which could corrupt the table or the terminal. */
export function oneLine(text: string): string {
  return text.replaceAll(/\s*[\r\n]+\s*/g, " ").replaceAll(/[\u0000-\u001f\u007f-\u009f]/g, "");
}

/** Like {@link oneLine}, but tabs and line breaks stay. */
export const stripControls = (text: string): string => text.replaceAll(/(?![\t\n]|\r\n)\p{Cc}/gu, "");
