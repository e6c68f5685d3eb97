/** Checkboxes that select table rows for a bulk action. */
import { type ReactNode, useCallback, useState } from "react";

export type SelectRows = (keys: readonly string[], isSelected: boolean) => void;

export function useSelection(): readonly [ReadonlySet<string>, SelectRows] {
  const [selection, setSelection] = useState<ReadonlySet<string>>(new Set());
  const select = useCallback<SelectRows>((keys, isSelected) => {
    setSelection((before) => {
      const after = new Set(before);
      keys.forEach((key) => (isSelected ? after.add(key) : after.delete(key)));
      return after;
    });
  }, []);
  return [selection, select];
}

type SelectionCellProps = {
  readonly label: string;
  readonly keys: readonly string[];
  readonly selectedCount: number;
  readonly onSelect: SelectRows;
};

export function SelectionCell({ label, keys, selectedCount, onSelect }: SelectionCellProps): ReactNode {
  const isAll = selectedCount > 0 && selectedCount === keys.length;
  return (
    <td className="tw-table__select">
      {keys.length > 0 && (
        <input
          type="checkbox"
          aria-label={label}
          checked={isAll}
          ref={(input) => {
            if (input !== null) {
              input.indeterminate = selectedCount > 0 && !isAll;
            }
          }}
          onChange={() => onSelect(keys, !isAll)}
        />
      )}
    </td>
  );
}
