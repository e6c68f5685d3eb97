import { navigate, useLocation } from "./live.tsx";

/** Filters and sort order, stored in the URL's query so that they can be shared. An absent value is empty. */
export function useUrlState<Name extends string>(
  ...names: readonly Name[]
): readonly [Readonly<Record<Name, string>>, (name: Name, value: string) => void] {
  const [path = "", query = ""] = useLocation().split("?");
  const params = new URLSearchParams(query);
  const values = Object.fromEntries(names.map((name) => [name, params.get(name) ?? ""]));
  const change = (name: Name, value: string): void => {
    const text = new URLSearchParams(
      Object.entries({ ...values, [name]: value }).filter(([, each]) => each !== ""),
    ).toString();
    navigate(text === "" ? path : `${path}?${text}`, true);
  };
  return [values as Record<Name, string>, change];
}
