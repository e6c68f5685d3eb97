/** Tables and remedies of `faults`. */
import { formatClearFaultsCommand } from "../../api/remedies.ts";
import type { FaultStatus } from "../../api/fault.ts";
import { formatAgeOf } from "../../lib/age.ts";
import type { Palette } from "../../lib/colors.ts";
import { listAllFaults } from "../../cluster/core/faults/hardware-faults.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { Column } from "../../lib/table.ts";

export type FaultView = { readonly vm: ProtectedVmView; readonly fault: FaultStatus };

export const listFaultViews = (vms: readonly ProtectedVmView[]): readonly FaultView[] =>
  vms.flatMap((vm) => listAllFaults(vm.status).map((fault) => ({ vm, fault })));

export type FaultTable = {
  readonly withNamespace: boolean;
  readonly withName: boolean;
  readonly isWide: boolean;
  readonly nowMs: number;
};

const PAINTS: Readonly<Record<FaultStatus["state"], keyof Palette>> = {
  Isolated: "bad",
  OutOfService: "doubtful",
  InService: "good",
};

export function listFaultColumns({ withNamespace, withName, isWide, nowMs }: FaultTable): readonly Column<FaultView>[] {
  const column = (header: string, cell: (fault: FaultStatus) => string): Column<FaultView> => ({
    header,
    cell: ({ fault }) => cell(fault),
  });
  const age = (time: string | undefined): string => (time === undefined ? "<none>" : formatAgeOf(time, nowMs));
  return [
    ...(withNamespace ? [{ header: "NAMESPACE", cell: ({ vm }: FaultView) => vm.metadata.namespace ?? "" }] : []),
    ...(withName ? [{ header: "NAME", cell: ({ vm }: FaultView) => vm.metadata.name }] : []),
    column("NODE", ({ node }) => node),
    column("COMPONENT", ({ component }) => component),
    { ...column("STATE", ({ state }) => state), color: ({ fault }) => PAINTS[fault.state] },
    column("FAULT", ({ code }) => code),
    column("COUNT", ({ count }) => String(count)),
    ...(isWide ? [column("FIRST SEEN", ({ firstAt }) => age(firstAt))] : []),
    column("LAST SEEN", ({ lastAt }) => age(lastAt)),
    column("REPAIRED", ({ repairedAt }) => age(repairedAt)),
    ...(isWide ? [column("CLEARED", ({ clearedAt }) => age(clearedAt))] : []),
    column("MESSAGE", ({ message }) => message),
    ...(isWide ? [column("DONE", ({ done }) => done), column("WHAT TO DO", ({ remedy }) => remedy)] : []),
  ];
}

/** The remedy for each component that is not in service, once for each component. */
export function formatRemedies(faults: readonly FaultView[]): readonly string[] {
  const lines = faults.filter(({ fault }) => fault.state !== "InService").map(formatRemedy);
  return lines.length === 0 ? [] : ["", "What to do:", ...new Set(lines)];
}

function formatRemedy({ vm: { metadata }, fault: { node, component, state, remedy } }: FaultView): string {
  const { name, namespace = "default" } = metadata;
  const clear = formatClearFaultsCommand({ name, namespace }, `${node}/${component}`);
  return `  ${component} of ${node}: ${remedy}${state === "Isolated" ? `; then ${clear}` : ""}`;
}

/** Machine-readable form: each record with the name of its ProtectedVM. */
export const encodeFaults = (faults: readonly FaultView[]): unknown => ({
  faults: faults.map(({ vm: { metadata }, fault }) => ({
    namespace: metadata.namespace,
    protectedVm: metadata.name,
    ...fault,
  })),
});
