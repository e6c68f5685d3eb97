import { memo, type ReactNode, useDeferredValue, useMemo, useState } from "react";
import type { ConsoleObject } from "../../api/console-protocol.ts";
import {
  type SummarizedVm,
  sortVmsBySeverity,
  formatVmTotals,
  type Tone,
  TONES,
} from "../../core/protection-summary.ts";
import { findSyncPercent } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { round } from "../../../lib/round.ts";
import { navigate, PageLink, useLocation, useFeed, useVms, useNow, useTitle } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { OpenChanges } from "../components/open-changes.tsx";
import { OtherClusters } from "../components/other-clusters.tsx";
import { classOfFeeds, summaryIfLive } from "../components/page-head.tsx";
import { PairGlyph } from "../components/pair-glyph.tsx";

/** Rendering all rows would make every update slow. The worst come first. */
const INITIAL_ROWS = 50;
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

type Filter = { readonly text: string; readonly state: string; readonly namespace: string };

/** The filter is stored in the URL, so that it can be shared. */
function useFilter(): readonly [Filter, (change: Partial<Filter>) => void] {
  const [path = "", query = ""] = useLocation().split("?");
  const params = new URLSearchParams(query);
  const read = (name: keyof Filter): string => params.get(name) ?? "";
  const filter = { text: read("text"), state: read("state"), namespace: read("namespace") };
  const change = (next: Partial<Filter>): void => {
    const parts = Object.entries({ ...filter, ...next }).filter(([, value]) => value !== "");
    const text = new URLSearchParams(parts).toString();
    navigate(text === "" ? path : `${path}?${text}`, true);
  };
  return [filter, change];
}

export function VmListPage(): ReactNode {
  useTitle("Virtual machines");
  const { machines, feed } = useVms();
  const [filter, change] = useFilter();
  const deferred = useDeferredValue(filter);
  const sorted = useMemo(() => sortVmsBySeverity(machines), [machines]);
  const visible = useMemo(() => {
    const text = deferred.text.toLowerCase();
    return sorted.filter(
      ({ vm: { metadata }, summary }) =>
        `${metadata.namespace ?? ""}/${metadata.name}`.includes(text) &&
        (deferred.state === "" || stateParamOf(summary.tone) === deferred.state) &&
        (deferred.namespace === "" || metadata.namespace === deferred.namespace),
    );
  }, [sorted, deferred.text, deferred.state, deferred.namespace]);
  const namespaces = useMemo(
    () => [...new Set(machines.map(({ vm }) => vm.metadata.namespace ?? ""))].toSorted(),
    [machines],
  );
  if (feed.phase === "live" && machines.length === 0) {
    return (
      <>
        <OtherClusters isLoading={false} />
        <EmptyState />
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
      <OpenChanges />
      <OtherClusters isLoading={feed.phase === "loading"} />
      <search className="tw-filter">
        <input
          type="search"
          id="search"
          aria-label="Find a name"
          placeholder="Find a name"
          value={filter.text}
          onChange={({ target }) => {
            change({ text: target.value });
          }}
        />
        <FilterSelect
          label="State"
          value={filter.state}
          options={TONES.map((tone) => [stateParamOf(tone), STATES[tone]])}
          onChange={(state) => {
            change({ state });
          }}
        />
        <FilterSelect
          label="Namespace"
          value={filter.namespace}
          options={namespaces.map((name) => [name, name])}
          onChange={(namespace) => {
            change({ namespace });
          }}
        />
      </search>
      <VmTable machines={visible} />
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

function VmTable({ machines }: { readonly machines: readonly SummarizedVm[] }): ReactNode {
  const nowMs = useNow(10_000);
  const [rowsMax, setRowsMax] = useState(INITIAL_ROWS);
  return (
    <>
      <table className="tw-table">
        <thead>
          <tr>
            <th scope="col">Name</th>
            <th scope="col">State</th>
            <th scope="col">Primary</th>
            <th scope="col">Standby</th>
            <th scope="col" className="tw-table__number">
              Added latency
            </th>
            <th scope="col">Mode</th>
          </tr>
        </thead>
        <tbody>
          {machines.slice(0, rowsMax).map((machine) => (
            <VmRow key={machine.vm.metadata.uid ?? machine.vm.metadata.name} machine={machine} nowMs={nowMs} />
          ))}
        </tbody>
      </table>
      {machines.length > rowsMax && (
        <Button
          onPress={() => {
            setRowsMax(Infinity);
          }}
        >
          Show all {machines.length.toLocaleString("en")}
        </Button>
      )}
    </>
  );
}

function formatProgress({ vm, summary: { tone, since } }: SummarizedVm, nowMs: number): string {
  const percent = tone === "pending" ? findSyncPercent(vm) : undefined;
  const age = since === undefined ? "" : `for ${formatAgeOf(since, nowMs)}`;
  return percent === undefined ? age : `${Math.floor(percent)} % copied`;
}

function formatLatency({ vm, summary: { tone } }: SummarizedVm): string {
  const latency = tone === "good" ? vm.status?.checkpoint?.addedLatency.p50Ms : undefined;
  return latency === undefined ? "—" : `${round(latency)} ms`;
}

type VmRowProps = { readonly machine: SummarizedVm; readonly nowMs: number };

const VmRow = memo(function VmRow({ machine: { vm, summary }, nowMs }: VmRowProps): ReactNode {
  const { name, namespace = "" } = vm.metadata;
  const { tone, word } = summary;
  const { primary, standby } = vm.status ?? {};
  return (
    <tr>
      <th scope="row">
        <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
        <small>{namespace}</small>
      </th>
      <td>
        <div className="tw-table__state">
          <PairGlyph tone={tone} />
          <span>
            {word}
            <small>{formatProgress({ vm, summary }, nowMs)}</small>
          </span>
        </div>
      </td>
      <td className="tw-table__wide">{primary?.node ?? "—"}</td>
      <td className="tw-table__wide">{standby?.node ?? "—"}</td>
      <td className="tw-table__wide tw-table__number">{formatLatency({ vm, summary })}</td>
      <td className="tw-table__wide">{vm.spec?.mode ?? "—"}</td>
    </tr>
  );
});

function EmptyState(): ReactNode {
  const { objects } = useFeed<ConsoleObject>("VirtualMachine");
  return (
    <div className="tw-empty">
      <OpenChanges />
      <PairGlyph tone="off" />
      <h1>No virtual machine is protected yet</h1>
      <p>
        A protected VM has a standby on a second node, a few milliseconds behind. When its node fails, the standby takes
        over.
        {objects.length > 0 && ` Virtual machines in this cluster: ${objects.length}.`}
      </p>
      <PageLink to={{ tag: "protect" }} className="pf-v6-c-button pf-m-primary">
        Protect a VM
      </PageLink>
      <p className="tw-inline">
        <PageLink to={{ tag: "import" }}>Import a VM</PageLink>
        <PageLink to={{ tag: "create" }}>Create a VM</PageLink>
        <PageLink to={{ tag: "doctor" }}>Check the cluster</PageLink>
      </p>
    </div>
  );
}
