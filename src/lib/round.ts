/** Rounds a measurement to three significant digits. */
export function round(value: number): string {
  return String(Number(value.toPrecision(3)));
}
