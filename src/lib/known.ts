/** Lookup result: a value, absent, or unknown with a reason. `isDenied` means that the user lacks a permission. */
export type Known<Value> =
  | { readonly tag: "known"; readonly value: Value }
  | { readonly tag: "absent" }
  | { readonly tag: "unknown"; readonly why: string; readonly isDenied?: true };

export const known = <Value>(value: Value): Known<Value> => ({ tag: "known", value });
export const valueOr = <Value, Otherwise>(result: Known<Value>, fallback: Otherwise): Value | Otherwise =>
  result.tag === "known" ? result.value : fallback;
