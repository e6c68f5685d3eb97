import { type ReactNode, useState } from "react";
import { Button } from "./button.tsx";

/** Rendering all rows would make every update slow. */
const INITIAL_ROWS = 50;

/** Returns the rows to render, and the button that reveals the others. */
export function useRowLimit<Row>(rows: readonly Row[]): readonly [readonly Row[], ReactNode] {
  const [rowsMax, setRowsMax] = useState(INITIAL_ROWS);
  return [
    rows.slice(0, rowsMax),
    rows.length > rowsMax && (
      <Button onPress={() => setRowsMax(Infinity)}>Show all {rows.length.toLocaleString("en")}</Button>
    ),
  ];
}
