import { type ReactNode, useDeferredValue, useMemo } from "react";
import { sortVmsBySeverity, formatVmTotals, type Tone, TONES } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { PageLink, useVms, useTitle } from "../live.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { OtherClusters } from "../components/other-clusters.tsx";
import { classOfFeeds, summaryIfLive } from "../components/page-head.tsx";
import { matchesVmSearch, sortVmsByColumn } from "../../core/vm-sorting.ts";
import { NoVms } from "../components/no-vms.tsx";
import { UnprotectedVmTable, useUnprotectedVms } from "../components/unprotected-vms.tsx";
import { VmTable } from "../components/vm-table.tsx";
import { useUrlState } from "../use-url-state.ts";

const STATES: Readonly<Record<Tone, string>> = {
  down: "Down",
  unknown: "Unknown",
  needsAttention: "Needs attention",
  pending: "Not protected yet",
  off: "Stopped",
  good: "Protected",
};

/** Values of `?state=` that differ from the tone's name. They must not change, because users bookmark these URLs. */
const STATE_PARAMS: Readonly<Partial<Record<Tone, string>>> = { needsAttention: "needsYou", pending: "mending" };
const stateParamOf = (tone: Tone): string => STATE_PARAMS[tone] ?? tone;

/** The value of `?state=` for VirtualMachines without a ProtectedVM. */
const UNPROTECTED = "none";

export function VmListPage(): ReactNode {
  useTitle("Virtual machines");
  const { machines, feed } = useVms();
  const unprotected = useUnprotectedVms();
  const [filter, change] = useUrlState("text", "state", "namespace", "sort");
  const { state, namespace, sort } = filter;
  const text = useDeferredValue(filter.text).trim().toLowerCase();
  const sorted = useMemo(() => sortVmsByColumn(sortVmsBySeverity(machines), sort), [machines, sort]);
  const matches = (vm: ProtectedVmView, ownState: string): boolean =>
    ["", ownState].includes(state) && ["", vm.metadata.namespace].includes(namespace) && matchesVmSearch(vm, text);
  const visible = sorted.filter(({ vm, summary }) => matches(vm, stateParamOf(summary.tone)));
  const others = unprotected.objects.filter(({ apiVersion, kind, metadata }) =>
    matches({ apiVersion, kind, metadata }, UNPROTECTED),
  );
  const namespaces = [
    ...new Set([...feed.objects, ...unprotected.objects].map(({ metadata }) => metadata.namespace ?? "")),
  ].sort();
  if (feed.phase === "live" && machines.length === 0) {
    return (
      <>
        <OtherClusters isLoading={false} />
        <NoVms />
        <UnprotectedVmTable machines={unprotected.objects} />
      </>
    );
  }
  return (
    <div className={classOfFeeds(feed)}>
      <header className="tw-head">
        <div>
          <h1>Virtual machines</h1>
          <p className="tw-head__sentence">{summaryIfLive(feed, formatVmTotals(machines))}</p>
        </div>
        <div className="tw-head__actions">
          <PageLink to={{ tag: "import" }} className="pf-v6-c-button pf-m-secondary">
            Import a VM
          </PageLink>
          <PageLink to={{ tag: "create" }} className="pf-v6-c-button pf-m-secondary">
            Create a VM
          </PageLink>
          <PageLink to={{ tag: "protect" }} className="pf-v6-c-button pf-m-primary">
            Protect a VM
          </PageLink>
        </div>
      </header>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      <OtherClusters isLoading={feed.phase === "loading"} />
      <search className="tw-filter">
        <input
          type="search"
          id="search"
          aria-label="Find a name"
          placeholder="Find a name, IP address or node"
          value={filter.text}
          onChange={({ target }) => {
            change("text", target.value);
          }}
        />
        <FilterSelect
          label="State"
          value={filter.state}
          options={[
            ...TONES.map((tone) => [stateParamOf(tone), STATES[tone]] as const),
            [UNPROTECTED, "Without protection"],
          ]}
          onChange={(value) => change("state", value)}
        />
        <FilterSelect
          label="Namespace"
          value={filter.namespace}
          options={namespaces.map((name) => [name, name])}
          onChange={(value) => change("namespace", value)}
        />
      </search>
      {state !== UNPROTECTED && (
        <VmTable machines={visible} sort={sort || "state"} onSort={(value) => change("sort", value)} />
      )}
      {feed.phase === "live" && visible.length + others.length === 0 && <p>No VM matches the filter.</p>}
      <UnprotectedVmTable machines={others} />
      {unprotected.phase === "refused" && (
        <p className="tw-quiet">VMs without protection are not listed: {unprotected.message}</p>
      )}
    </div>
  );
}

type FilterSelectProps = {
  readonly label: string;
  readonly value: string;
  readonly options: readonly (readonly [string, string])[];
  readonly onChange: (value: string) => void;
};

function FilterSelect({ label, value, options, onChange }: FilterSelectProps): ReactNode {
  return (
    <select
      aria-label={label}
      value={value}
      onChange={({ target }) => {
        onChange(target.value);
      }}
    >
      <option value="">{label}: all</option>
      {options.map(([name, label]) => (
        <option key={name} value={name}>
          {label}
        </option>
      ))}
    </select>
  );
}
