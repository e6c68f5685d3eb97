/** Output as `-o` and `--no-headers` select it. */
import type { Json } from "../../../lib/json-merge.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { type Column, formatTable } from "../../../lib/table.ts";
import { encodeOutput, type ObjectFormat } from "../../../platform/kube/object-text.ts";
import type { Session } from "./session.ts";

export const outputFormatOf = ({ invocation }: Session): ObjectFormat | undefined => {
  const output = invocation.texts.get("output");
  return output === "json" || output === "yaml" ? output : undefined;
};

/** Prints `value` and returns true if -o is JSON or YAML. */
export function printStructured(session: Session, value: unknown): boolean {
  const format = outputFormatOf(session);
  if (format !== undefined) {
    session.terminal.print([encodeOutput(value, format)]);
  }
  return format !== undefined;
}

export function printTable<Row>(
  { invocation, terminal }: Session,
  columns: readonly Column<Row>[],
  rows: readonly Row[],
): void {
  terminal.print(
    formatTable(columns, rows, { palette: terminal.paint, noHeaders: invocation.switches.has("no-headers") }),
  );
}

/** A single object if it was asked for by name, else a list as `kubectl get -o json` prints it. */
export function encodeObjects(objects: readonly KubeObject[], isOne: boolean): unknown {
  const cleaned = objects.map(withoutManagedFields);
  return isOne ? cleaned[0] : { apiVersion: "v1", kind: "List", metadata: { resourceVersion: "" }, items: cleaned };
}

/** Leaves out managedFields, which would fill several screens. */
function withoutManagedFields({ metadata, ...rest }: KubeObject): Json {
  const filtered = Object.fromEntries(Object.entries(metadata).filter(([name]) => name !== "managedFields"));
  const { apiVersion, kind, ...others } = rest;
  return { apiVersion, kind, metadata: filtered, ...others };
}
