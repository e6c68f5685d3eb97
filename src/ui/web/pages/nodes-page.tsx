import { type ReactNode, useEffect, useRef, useState } from "react";
import { summarizeAgent } from "../../core/agent-summary.ts";
import {
  decideMaintenanceStart,
  guestColumns,
  summarizeMaintenance,
  formatMaintenance,
} from "../../core/node-maintenance.ts";
import { listGuestsOn } from "../../core/node-guests.ts";
import type { PowerOffFacts } from "../../core/power-off.ts";
import {
  formatNodeSize,
  listDegradedHardware,
  listFailedComponents,
  listLinksToPeers,
  listNodeProblemConditions,
  listNodeHardware,
} from "../../core/node-hardware.ts";
import { type NodeSummary, summarizeNode } from "../../core/node-summary.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import type { Feed } from "../live-store.ts";
import { useFeed, useVms, useMissingPermission, useNow, useConsole, useTitle } from "../live.tsx";
import { startNodeMaintenance, endNodeMaintenance } from "../node-operations.ts";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { ColumnTable } from "../components/column-table.tsx";
import { DescriptionList } from "../components/description-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { TextField } from "../components/form-controls.tsx";
import { classOfFeeds, summaryIfLive } from "../components/page-head.tsx";
import { ReplaceServerButton } from "../components/replace-server-button.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { VmLinks } from "../components/vm-links.tsx";
import { useQuorumFacts } from "../use-quorum-facts.ts";
import { useUrlState } from "../use-url-state.ts";

export function NodesPage(): ReactNode {
  useTitle("Nodes");
  const nodes = useFeed<Node>("Node");
  const { machines, feed } = useVms();
  const [{ text }, change] = useUrlState("text");
  const summaries = nodes.objects
    .map((node) => summarizeNode(node, machines))
    .toSorted((one, other) => rank(one) - rank(other) || (one.node.metadata.name < other.node.metadata.name ? -1 : 1));
  return (
    <div className={classOfFeeds(nodes, feed)}>
      <header className="tw-head">
        <div>
          <h1>Nodes</h1>
          <p className="tw-head__sentence">{summaryIfLive(nodes, formatSummary(summaries))}</p>
        </div>
        <div className="tw-head__actions">
          <ReplaceServerButton nodes={summaries.map(({ node }) => node.metadata.name)} />
        </div>
      </header>
      <FeedAlert feed={nodes} kind="Node" />
      {nodes.phase === "live" && <FeedAlert feed={feed} kind="ProtectedVM" />}
      <search className="tw-filter">
        <input
          type="search"
          aria-label="Find a node"
          placeholder="Find a node"
          value={text}
          onChange={({ target }) => change("text", target.value)}
        />
      </search>
      <table className="tw-table tw-table--dense tw-nodes">
        <thead>
          <tr>
            {["Name", "State", "Primaries", "Standbys", "Impact of a failure"].map((label) => (
              <th key={label} scope="col">
                {label}
              </th>
            ))}
            <td />
          </tr>
        </thead>
        {summaries
          .filter(({ node }) => node.metadata.name.includes(text.trim().toLowerCase()))
          .map((summary) => (
            <NodeRows key={summary.node.metadata.name} summary={summary} nodes={nodes.objects} vms={feed} />
          ))}
      </table>
    </div>
  );
}

const rank = ({ isReady, maintenance }: NodeSummary): number => (isReady ? (maintenance === undefined ? 2 : 1) : 0);

function formatSummary(summaries: readonly NodeSummary[]): string {
  const notReady = summaries.filter(({ isReady }) => !isReady).map(({ node }) => node.metadata.name);
  return notReady.length === 0 ? "All nodes are ready." : `Not ready: ${notReady.join(", ")}.`;
}

type NodeRowsProps = {
  readonly summary: NodeSummary;
  readonly nodes: readonly Node[];
  readonly vms: Feed<ProtectedVmView>;
};

/** A row, and below it the problems, which are always visible, and the details on request. */
function NodeRows({ summary, nodes, vms }: NodeRowsProps): ReactNode {
  const [isExpanded, setExpanded] = useState(false);
  const nowMs = useNow();
  const pairs = useFeed<GuestPairView>("GuestPair");
  const { node, maintenance, running, standingBy } = summary;
  const { name } = node.metadata;
  const snapshot: PowerOffFacts = { ...useQuorumFacts(), node, nodes, pairs: pairs.objects };
  const unknownReason =
    pairs.phase === "live"
      ? undefined
      : "You cannot see GuestPairs, which are needed to check that maintenance is safe.";
  const count = (keys: readonly string[]): ReactNode => (vms.liveAtMs === 0 ? "—" : keys.length);
  return (
    <tbody aria-label={name}>
      <tr>
        <th scope="row">
          <button
            type="button"
            className="tw-expand"
            aria-expanded={isExpanded}
            onClick={() => setExpanded(!isExpanded)}
          >
            {name}
          </button>
          <small>{formatNodeSize(node)}</small>
        </th>
        <td>
          <NodeState summary={summary} />
        </td>
        <td data-head="Primaries">{count(running)}</td>
        <td data-head="Standbys">{count(standingBy)}</td>
        <td className="tw-nodes__impact">
          <Impact summary={summary} feed={vms} />
        </td>
        <td className="tw-table__actions">
          <MaintenanceButton
            snapshot={snapshot}
            unknownReason={unknownReason}
            isInMaintenance={maintenance !== undefined}
          />
        </td>
      </tr>
      <tr className="tw-nodes__more">
        <td colSpan={6}>
          <NodeProblems node={node} vms={vms.objects} />
          <Agent node={node} pairs={pairs} nowMs={nowMs} isExpanded={isExpanded} />
          {maintenance !== undefined && (
            <>
              <p>
                {toSentence(formatMaintenance(node, maintenance, nowMs))}
                {unknownReason === undefined && ` ${toSentence(summarizeMaintenance(snapshot).message)}`}
              </p>
              <DrainProgress snapshot={snapshot} />
            </>
          )}
          {isExpanded && <NodeDetails summary={summary} vms={vms.objects} />}
        </td>
      </tr>
    </tbody>
  );
}

function NodeState({ summary: { isReady, maintenance } }: { readonly summary: NodeSummary }): ReactNode {
  const label = isReady ? "Ready" : "Not ready";
  return (
    <div className="tw-table__state">
      <StateMark tone={isReady ? (maintenance === undefined ? "good" : "pending") : "needsAttention"} />
      {maintenance === undefined ? label : "In maintenance"}
    </div>
  );
}

type AgentProps = {
  readonly node: Node;
  readonly pairs: Feed<GuestPairView>;
  readonly nowMs: number;
  readonly isExpanded: boolean;
};

function Agent({ node, pairs, nowMs, isExpanded }: AgentProps): ReactNode {
  const { phase, objects } = useFeed<PodView>("AgentPod");
  const pods = phase === "live" ? objects : undefined;
  const { hasProblem, sentence } = summarizeAgent(node, { pods, pairs: pairs.objects, nowMs });
  return (
    phase !== "loading" && (hasProblem || isExpanded) && <p className={hasProblem ? "tw-warning" : ""}>{sentence}</p>
  );
}

/** The impact of a node failure is stated only while the data of its VMs is current. */
function Impact({
  summary: { sentence },
  feed,
}: {
  readonly summary: NodeSummary;
  readonly feed: Feed<ProtectedVmView>;
}): ReactNode {
  const { namespace } = useConsole();
  const liveSummary = namespace === undefined ? sentence : `In namespace ${namespace} only: ${sentence}`;
  return feed.phase === "live" ? liveSummary : "The impact of its failure is unknown.";
}

/** The VMs with a replica on a node in maintenance, and what each is waiting for. */
function DrainProgress({ snapshot }: { readonly snapshot: PowerOffFacts }): ReactNode {
  const guests = listGuestsOn(snapshot);
  return guests.length === 0 ? null : (
    <div className="tw-node__details">
      <progress
        value={guests.filter(({ awaits }) => awaits === undefined).length}
        max={guests.length}
        aria-label="VMs that no longer need this node"
      />
      <ColumnTable label={`VMs on ${snapshot.node.metadata.name}`} columns={guestColumns} rows={guests} />
    </div>
  );
}

type MaintenancePrompt = { readonly refusal: string | undefined; readonly explains: readonly string[] };

const explainEnd = (name: string): MaintenancePrompt => ({
  refusal: undefined,
  explains: [`VMs may use ${name} again; those without a standby get one.`],
});

function explainStart(snapshot: PowerOffFacts, unknownReason: string | undefined): MaintenancePrompt {
  const decision = decideMaintenanceStart(snapshot);
  const refusal = decision.tag === "refused" ? toSentence(decision.message) : undefined;
  return { refusal: unknownReason ?? refusal, explains: decision.tag === "possible" ? decision.explains : [] };
}

type MaintenanceButtonProps = {
  readonly snapshot: PowerOffFacts;
  /** The reason why the console cannot determine whether maintenance may start. */
  readonly unknownReason: string | undefined;
  readonly isInMaintenance: boolean;
};

function MaintenanceButton({ snapshot, unknownReason, isInMaintenance }: MaintenanceButtonProps): ReactNode {
  const { cluster } = useConsole();
  const [reason, setReason] = useState("");
  const missingPermission = useMissingPermission({ group: "", resource: "nodes", verb: "patch" });
  const latest = useRef(snapshot);
  useEffect(() => {
    latest.current = snapshot;
  });
  const { name } = snapshot.node.metadata;
  const { refusal, explains } = isInMaintenance ? explainEnd(name) : explainStart(snapshot, unknownReason);
  const verb = isInMaintenance ? "End" : "Start";
  const confirmation = { asks: `${verb} the maintenance of ${name}?`, explains };
  const send = (): Promise<unknown> =>
    isInMaintenance
      ? endNodeMaintenance(cluster, snapshot.node)
      : startNodeMaintenance(cluster, () => latest.current, reason.trim());
  return (
    <ConfirmButton
      label={`${verb} maintenance`}
      confirmation={confirmation}
      disabledReason={missingPermission ?? refusal}
      onConfirm={send}
    >
      {!isInMaintenance && (
        <TextField label="Reason" hint="It is recorded, with your name." value={reason} onChange={setReason} />
      )}
    </ConfirmButton>
  );
}

function NodeProblems({ node, vms }: { readonly node: Node; readonly vms: readonly ProtectedVmView[] }): ReactNode {
  const { name } = node.metadata;
  const problems = [
    ...listNodeProblemConditions(node),
    ...listDegradedHardware(name, vms),
    ...listFailedComponents(name, vms).map(
      ({ component, state, message }) =>
        `${component} is ${state === "Isolated" ? "isolated" : "out of service"}: ${message}`,
    ),
    ...listLinksToPeers(name, vms).flatMap((link) => (link.alive ? [] : [`link ${link.name} to ${link.peer} is down`])),
  ];
  return problems.map((problem) => (
    <p key={problem} className="tw-warning">
      {toSentence(problem)}
    </p>
  ));
}

/** The node's VMs, hardware and link states. */
function NodeDetails({
  summary,
  vms,
}: {
  readonly summary: NodeSummary;
  readonly vms: readonly ProtectedVmView[];
}): ReactNode {
  const { node, running, standingBy } = summary;
  const links = listLinksToPeers(node.metadata.name, vms).map(
    ({ peer, name: link, alive, rttMs }) =>
      [`${link} to ${peer}`, alive ? `up${rttMs === undefined ? "" : `, ${round(rttMs)} ms`}` : "DOWN"] as const,
  );
  return (
    <>
      <VmLinks label="Runs" keys={running} />
      <VmLinks label="Standby of" keys={standingBy} />
      <DescriptionList items={[...listNodeHardware(node), ...links]} />
    </>
  );
}
