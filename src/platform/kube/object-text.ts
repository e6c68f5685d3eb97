/** JSON and YAML output in kubectl's format. */
import { stringify } from "yaml";
import { KUBE_SCALARS } from "./yaml-documents.ts";

export type ObjectFormat = "json" | "yaml";

/** The text has no line break at its end. */
export function encodeOutput(value: unknown, format: ObjectFormat): string {
  return format === "json"
    ? JSON.stringify(value, undefined, 4)
    : stringify(value, { lineWidth: 0, aliasDuplicateObjects: false, compat: KUBE_SCALARS }).trimEnd();
}
