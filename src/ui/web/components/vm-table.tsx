/** The table of protected VMs, with sorting, row actions and bulk actions. */
import { lazy, memo, type ReactNode, Suspense, useCallback, useEffect, useRef, useState } from "react";
import { findSyncPercent } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { round } from "../../../lib/round.ts";
import type { SummarizedVm } from "../../core/protection-summary.ts";
import { findAddedLatencyMs, listVmAddresses, VM_LIST_COLUMNS } from "../../core/vm-sorting.ts";
import { PageLink, useNow } from "../live.tsx";
import { ActionMenu } from "./action-menu.tsx";
import type { SentOperation } from "./operation-button.tsx";
import { PairGlyph } from "./pair-glyph.tsx";
import { useRowLimit } from "./row-limit.tsx";
import { SelectionCell, type SelectRows, useSelection } from "./row-selection.tsx";

/** Operations are loaded on first use, to keep the first page small. */
const RowActions = lazy(async () => ({ default: (await import("./vm-actions.tsx")).RowActions }));
const BulkActions = lazy(async () => ({ default: (await import("./vm-actions.tsx")).BulkActions }));
const BulkProgress = lazy(async () => ({ default: (await import("./bulk-button.tsx")).BulkProgress }));

/** A selection must not apply to a recreated VM of the same name. */
const uidOf = ({ vm }: SummarizedVm): string => vm.metadata.uid ?? vm.metadata.name;

type VmTableProps = {
  readonly machines: readonly SummarizedVm[];
  readonly sort: string;
  readonly onSort: (sort: string) => void;
};

/** While a row's menu is open the rows do not move, because a moved row would lose its dialog and the user's pointer. */
function useSteadyOrder(machines: readonly SummarizedVm[], openUid: string | undefined): readonly SummarizedVm[] {
  const previous = useRef(machines);
  const byUid = new Map(openUid === undefined ? [] : machines.map((each) => [uidOf(each), each]));
  const isFrozen = byUid.has(openUid ?? "") && previous.current.some((each) => uidOf(each) === openUid);
  const rows = isFrozen
    ? [...new Set([...previous.current.flatMap((each) => byUid.get(uidOf(each)) ?? []), ...machines])]
    : machines;
  useEffect(() => {
    previous.current = rows;
  });
  return rows;
}

export function VmTable({ machines, sort, onSort }: VmTableProps): ReactNode {
  const nowMs = useNow(10_000);
  const [openUid, setOpenUid] = useState<string | undefined>();
  const [rows, showAll] = useRowLimit(useSteadyOrder(machines, openUid));
  const [selection, select] = useSelection();
  const [sent, setSent] = useState<readonly SentOperation[]>([]);
  const onMenu = useCallback((uid: string, isOpen: boolean): void => {
    setOpenUid((before) => (isOpen ? uid : before === uid ? undefined : before));
  }, []);
  // VMs that the filter hides are never acted on.
  const selected = machines.filter((each) => selection.has(uidOf(each))).map(({ vm }) => vm);
  return (
    <>
      <table className="tw-table tw-table--dense tw-vms">
        <thead>
          <tr>
            <SelectionCell
              label="Select all"
              keys={machines.map(uidOf)}
              selectedCount={selected.length}
              onSelect={select}
            />
            {VM_LIST_COLUMNS.map(({ id, label }) => (
              <th
                key={id}
                scope="col"
                className={`tw-vms__${id}`}
                aria-sort={sort === id ? "ascending" : sort === `-${id}` ? "descending" : undefined}
              >
                <button type="button" className="tw-sort" onClick={() => onSort(sort === id ? `-${id}` : id)}>
                  {label}
                </button>
              </th>
            ))}
            <td />
          </tr>
        </thead>
        <tbody>
          {rows.map((machine) => (
            <VmRow
              key={uidOf(machine)}
              machine={machine}
              nowMs={nowMs}
              isSelected={selection.has(uidOf(machine))}
              onSelect={select}
              onMenu={onMenu}
              onSent={setSent}
            />
          ))}
        </tbody>
      </table>
      {showAll}
      <div className="tw-dock">
        <Suspense>{sent.length > 0 && <BulkProgress sent={sent} onDismiss={() => setSent([])} />}</Suspense>
        <Suspense>
          {selection.size > 0 && (
            <BulkActions vms={selected} onSent={setSent} onClear={() => select([...selection], false)} />
          )}
        </Suspense>
      </div>
    </>
  );
}

function formatProgress({ vm, summary: { tone, since } }: SummarizedVm, nowMs: number): string {
  const percent = tone === "pending" ? findSyncPercent(vm) : undefined;
  const age = since === undefined ? "" : `for ${formatAgeOf(since, nowMs)}`;
  const paused = vm.status?.guestState === "Paused" ? "paused" : undefined;
  return percent === undefined ? (paused ?? age) : `${Math.floor(percent)} % copied`;
}

type VmRowProps = {
  readonly machine: SummarizedVm;
  readonly nowMs: number;
  readonly isSelected: boolean;
  readonly onSelect: SelectRows;
  readonly onMenu: (uid: string, isOpen: boolean) => void;
  readonly onSent: (sent: readonly SentOperation[]) => void;
};

const VmRow = memo(function VmRow({ machine, nowMs, isSelected, onSelect, onMenu, onSent }: VmRowProps): ReactNode {
  const { vm, summary } = machine;
  const { name, namespace = "" } = vm.metadata;
  const { primary, standby } = vm.status ?? {};
  const uid = uidOf(machine);
  const latencyMs = findAddedLatencyMs(machine);
  const [address = "—", ...otherAddresses] = listVmAddresses(vm);
  useEffect(() => () => onMenu(uid, false), [uid, onMenu]);
  return (
    <tr>
      <SelectionCell
        label={`Select ${namespace}/${name}`}
        keys={[uid]}
        selectedCount={Number(isSelected)}
        onSelect={onSelect}
      />
      <th scope="row">
        <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
        <small>{namespace}</small>
        <small className="tw-vms__inline" data-text={listVmAddresses(vm)[0]} />
      </th>
      <td className="tw-vms__state">
        <div className="tw-table__state">
          <PairGlyph tone={summary.tone} />
          <span>
            {summary.word}
            <small>{formatProgress(machine, nowMs)}</small>
          </span>
        </div>
      </td>
      {Object.entries({ primary, standby }).map(([role, side]) => (
        <td key={role} className={`tw-vms__${role}`}>
          {side?.node ?? "—"}
        </td>
      ))}
      <td className="tw-vms__latency">{latencyMs === undefined ? "—" : `${round(latencyMs)} ms`}</td>
      <td className="tw-vms__mode">{vm.spec?.mode ?? "—"}</td>
      <td className="tw-vms__address">
        {address}
        {otherAddresses.map((each) => (
          <small key={each}>{each}</small>
        ))}
      </td>
      <td className="tw-table__actions">
        <ActionMenu label={`Actions for ${namespace}/${name}`} isCompact onToggle={(isOpen) => onMenu(uid, isOpen)}>
          {(close) => (
            <Suspense fallback="Loading">
              <RowActions vm={vm} close={close} onSent={(sent) => onSent([sent])} />
            </Suspense>
          )}
        </ActionMenu>
      </td>
    </tr>
  );
});
