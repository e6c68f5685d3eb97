/** The table of `events`. */
import { formatAgeOf } from "../../../lib/age.ts";
import { countOccurrences, findEventTime, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import type { Column } from "../../../lib/table.ts";

export type EventTable = { readonly withNamespace: boolean; readonly withObject: boolean; readonly nowMs: number };

export function listEventColumns({ withNamespace, withObject, nowMs }: EventTable): readonly Column<KubeEvent>[] {
  return [
    ...(withNamespace ? [{ header: "NAMESPACE", cell: ({ metadata }: KubeEvent) => metadata.namespace ?? "" }] : []),
    { header: "LAST SEEN", cell: (event) => formatAgeOf(findEventTime(event), nowMs) },
    {
      header: "TYPE",
      cell: ({ type }) => type ?? "",
      color: ({ type }) => (type === "Warning" ? "doubtful" : undefined),
    },
    { header: "REASON", cell: ({ reason }) => reason ?? "" },
    ...(withObject ? [{ header: "OBJECT", cell: ({ regarding }: KubeEvent) => formatObject(regarding) }] : []),
    {
      header: "MESSAGE",
      cell: (event) => `${event.note ?? ""}${countOccurrences(event) > 1 ? ` (x${countOccurrences(event)})` : ""}`,
    },
  ];
}

const formatObject = (regarding: KubeEvent["regarding"]): string =>
  `${(regarding?.kind ?? "").toLowerCase()}/${regarding?.name ?? ""}`;
