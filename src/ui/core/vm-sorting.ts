/** The columns of the console's VM list: their values, search and sort order. */
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { findCheckpointMetrics } from "./latency-samples.ts";
import { type SummarizedVm, TONES } from "./protection-summary.ts";

/** The status retains the addresses of a VM that does not run, but others may use them by now. */
export const listVmAddresses = ({ status }: ProtectedVmView): readonly string[] =>
  status?.primary === undefined ? [] : (status.addresses ?? []).map(({ address }) => address);

export const findAddedLatencyMs = ({ vm, summary }: SummarizedVm): number | undefined =>
  summary.tone === "good" ? findCheckpointMetrics(vm)?.addedLatency.p50Ms : undefined;

type SortValue = string | number | undefined;
type VmColumn = { readonly id: string; readonly label: string; readonly read: (machine: SummarizedVm) => SortValue };

/** The IDs appear in URLs. */
export const VM_LIST_COLUMNS: readonly VmColumn[] = [
  { id: "name", label: "Name", read: ({ vm }) => vm.metadata.name },
  { id: "state", label: "State", read: ({ summary }) => TONES.indexOf(summary.tone) },
  { id: "primary", label: "Primary", read: ({ vm }) => vm.status?.primary?.node },
  { id: "standby", label: "Standby", read: ({ vm }) => vm.status?.standby?.node },
  { id: "latency", label: "Added latency", read: findAddedLatencyMs },
  { id: "mode", label: "Mode", read: ({ vm }) => vm.spec?.mode },
  { id: "address", label: "IP address", read: ({ vm }) => listVmAddresses(vm)[0] },
];

/** Puts vm-2 before vm-10, and 10.0.0.9 before 10.0.0.10. */
const collator = new Intl.Collator("en", { numeric: true });

/** `sort` is a column's ID, with a leading minus for descending order. The sort is stable, and empty values come last. */
export function sortVmsByColumn(machines: readonly SummarizedVm[], sort: string): readonly SummarizedVm[] {
  const column = VM_LIST_COLUMNS.find(({ id }) => id === sort.replace(/^-/, ""));
  const direction = sort.startsWith("-") ? -1 : 1;
  const compare = (one: SortValue, other: SortValue): number => {
    if (one === undefined || other === undefined) {
      return Number(one === undefined) - Number(other === undefined);
    }
    return direction * (typeof one === "number" ? one - Number(other) : collator.compare(one, String(other)));
  };
  return column === undefined
    ? machines
    : machines.toSorted((one, other) => compare(column.read(one), column.read(other)));
}

/** Matches a part of the name or the start of an address, or the full name of a node. `text` is in lower case. */
export const matchesVmSearch = (vm: ProtectedVmView, text: string): boolean =>
  `${vm.metadata.namespace ?? ""}/${vm.metadata.name}`.includes(text) ||
  (/[.:]/.test(text) && listVmAddresses(vm).some((address) => address.startsWith(text))) ||
  [vm.status?.primary, vm.status?.standby].some((side) => side?.node === text);
