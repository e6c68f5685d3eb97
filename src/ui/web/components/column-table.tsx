/** Renders a CLI table with the same columns and text. On a phone each row is a block. */
import type { ReactNode } from "react";
import type { Column } from "../../../lib/table.ts";

type ColumnTableProps<Row> = {
  readonly label: string;
  /** The first column names the row. */
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** Custom content for the first column. */
  readonly renderName?: (row: Row) => ReactNode;
  /** Buttons for a last column. The first column must then be unique, so that an open dialog stays with its row. */
  readonly renderActions?: (row: Row) => ReactNode;
};

const formatHeader = ({ header }: { readonly header: string }): string =>
  header.charAt(0) + header.slice(1).toLowerCase().replace("-", " ");

export function ColumnTable<Row>({
  label,
  columns,
  rows,
  renderName,
  renderActions,
}: ColumnTableProps<Row>): ReactNode {
  const [first, ...others] = columns;
  return (
    <div className="tw-columns" tabIndex={0} role="group" aria-label={label}>
      <table className="tw-table">
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column.header} scope="col">
                {formatHeader(column)}
              </th>
            ))}
            {renderActions !== undefined && <td />}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={renderActions === undefined ? index : first?.cell(row)}>
              <th scope="row">{renderName?.(row) ?? first?.cell(row)}</th>
              {others.map((column) => (
                <td
                  key={column.header}
                  data-head={formatHeader(column)}
                  className={column.color?.(row) === "bad" ? "tw-warning" : ""}
                >
                  {column.cell(row).replace("<none>", "—")}
                </td>
              ))}
              {renderActions !== undefined && (
                <td className="tw-table__actions">
                  <div>{renderActions(row)}</div>
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
