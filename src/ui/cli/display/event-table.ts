/** The table of `events`. */
import { formatAgeOf } from "../../../lib/age.ts";
import { countOccurrences, findEventTime, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import type { Column } from "../../../lib/table.ts";

export type EventTable = { readonly withNamespace: boolean; readonly withObject: boolean; readonly nowMs: number };

export function listEventColumns({ withNamespace, withObject, nowMs }: EventTable): readonly Column<KubeEvent>[] {
  return [
    ...(withNamespace ? [{ head: "NAMESPACE", cell: ({ metadata }: KubeEvent) => metadata.namespace ?? "" }] : []),
    { head: "LAST SEEN", cell: (event) => formatAgeOf(findEventTime(event), nowMs) },
    {
      head: "TYPE",
      cell: ({ type }) => type ?? "",
      paint: ({ type }) => (type === "Warning" ? "doubtful" : undefined),
    },
    { head: "REASON", cell: ({ reason }) => reason ?? "" },
    ...(withObject ? [{ head: "OBJECT", cell: ({ regarding }: KubeEvent) => formatObject(regarding) }] : []),
    {
      head: "MESSAGE",
      cell: (event) => `${event.note ?? ""}${countOccurrences(event) > 1 ? ` (x${countOccurrences(event)})` : ""}`,
    },
  ];
}

const formatObject = (regarding: KubeEvent["regarding"]): string =>
  `${(regarding?.kind ?? "").toLowerCase()}/${regarding?.name ?? ""}`;
