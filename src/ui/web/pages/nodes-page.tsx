import { type ReactNode, useEffect, useRef, useState } from "react";
import { summarizeAgent } from "../../core/agent-summary.ts";
import {
  decideMaintenanceStart,
  guestColumns,
  evaluatePowerOff,
  listGuestsOn,
  type MaintenanceSnapshot,
  formatMaintenance,
} from "../../core/node-maintenance.ts";
import {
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
import { PageLink, useFeed, useVms, useMissingPermission, useNow, useConsole, useTitle } from "../live.tsx";
import { startNodeMaintenance, endNodeMaintenance } from "../node-operations.ts";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { ColumnTable } from "../components/column-table.tsx";
import { DescriptionList } from "../components/description-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { TextField } from "../components/form-controls.tsx";
import { LazyDetails } from "../components/lazy-details.tsx";
import { classOfFeeds, summaryIfLive } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";

export function NodesPage(): ReactNode {
  useTitle("Nodes");
  const nodes = useFeed<Node>("Node");
  const { machines, feed } = useVms();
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
      </header>
      <FeedAlert feed={nodes} kind="Node" />
      {nodes.phase === "live" && <FeedAlert feed={feed} kind="ProtectedVM" />}
      <ul className="tw-nodes">
        {summaries.map((summary) => (
          <NodeItem key={summary.node.metadata.name} summary={summary} nodes={nodes.objects} vms={feed} />
        ))}
      </ul>
    </div>
  );
}

const rank = ({ isReady, maintenance }: NodeSummary): number => (isReady ? (maintenance === undefined ? 2 : 1) : 0);

function formatSummary(summaries: readonly NodeSummary[]): string {
  const notReady = summaries.filter(({ isReady }) => !isReady).map(({ node }) => node.metadata.name);
  return notReady.length === 0 ? "All nodes are ready." : `Not ready: ${notReady.join(", ")}.`;
}

type NodeItemProps = {
  readonly summary: NodeSummary;
  readonly nodes: readonly Node[];
  readonly vms: Feed<ProtectedVmView>;
};

function NodeItem({ summary, nodes, vms }: NodeItemProps): ReactNode {
  const nowMs = useNow();
  const pairs = useFeed<GuestPairView>("GuestPair");
  const { node, isReady, maintenance } = summary;
  const { name } = node.metadata;
  const snapshot: MaintenanceSnapshot = { node, nodes, pairs: pairs.objects };
  const unknownReason =
    pairs.phase === "live"
      ? undefined
      : "You cannot see GuestPairs, which are needed to check that maintenance is safe.";
  const stateLabel = isReady ? "Ready" : "Not ready";
  return (
    <li className="tw-node">
      <div>
        <h2>{name}</h2>
        <p className="tw-state">
          <StateMark tone={isReady ? (maintenance === undefined ? "good" : "pending") : "needsAttention"} />
          <b>{maintenance === undefined ? stateLabel : "In maintenance"}</b>
        </p>
        <Agent node={node} pairs={pairs} nowMs={nowMs} />
        <Guests summary={summary} feed={vms} />
        {maintenance !== undefined && (
          <p>
            {toSentence(formatMaintenance(node, maintenance, nowMs))}
            {unknownReason === undefined && ` ${toSentence(evaluatePowerOff(snapshot).message)}`}
          </p>
        )}
      </div>
      <MaintenanceButton
        snapshot={snapshot}
        unknownReason={unknownReason}
        isInMaintenance={maintenance !== undefined}
      />
      <NodeDetails node={node} vms={vms.objects} />
      {maintenance !== undefined && <DrainProgress snapshot={snapshot} />}
    </li>
  );
}

type AgentProps = { readonly node: Node; readonly pairs: Feed<GuestPairView>; readonly nowMs: number };

function Agent({ node, pairs, nowMs }: AgentProps): ReactNode {
  const { phase, objects } = useFeed<PodView>("AgentPod");
  const pods = phase === "live" ? objects : undefined;
  const { hasProblem, sentence } = summarizeAgent(node, { pods, pairs: pairs.objects, nowMs });
  return phase === "loading" ? null : <p className={hasProblem ? "tw-warning" : ""}>{sentence}</p>;
}

/** The node's VMs. The impact of a node failure is stated only while their data is current. */
function Guests({ summary, feed }: { readonly summary: NodeSummary; readonly feed: Feed<ProtectedVmView> }): ReactNode {
  const { namespace } = useConsole();
  const { running, standingBy, sentence } = summary;
  const liveSummary = namespace === undefined ? sentence : `In namespace ${namespace} only: ${sentence}`;
  return (
    <>
      <p>{feed.phase === "live" ? liveSummary : "The impact of its failure is unknown."}</p>
      <GuestLinks label="Runs" keys={running} />
      <GuestLinks label="Standby of" keys={standingBy} />
    </>
  );
}

const EXPANDED_MAX = 8;

/** `keys` are NAMESPACE/NAME. */
function GuestLinks({ label, keys }: { readonly label: string; readonly keys: readonly string[] }): ReactNode {
  if (keys.length > EXPANDED_MAX) {
    return (
      <LazyDetails label={`${label} ${keys.length.toLocaleString("en")} VMs`}>
        <p>
          <Links keys={keys} />
        </p>
      </LazyDetails>
    );
  }
  return keys.length === 0 ? null : (
    <p>
      {label} <Links keys={keys} />.
    </p>
  );
}

function Links({ keys }: { readonly keys: readonly string[] }): ReactNode {
  return keys.map((key, index) => {
    const [namespace = "", name = ""] = key.split("/");
    return (
      <span key={key}>
        {index > 0 && ", "}
        <PageLink to={{ tag: "machine", namespace, name }}>{key}</PageLink>
      </span>
    );
  });
}

/** The VMs with a replica on a node in maintenance, and what each is waiting for. */
function DrainProgress({ snapshot }: { readonly snapshot: MaintenanceSnapshot }): ReactNode {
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

function explainStart(snapshot: MaintenanceSnapshot, unknownReason: string | undefined): MaintenancePrompt {
  const decision = decideMaintenanceStart(snapshot);
  const refusal = decision.tag === "refused" ? toSentence(decision.message) : undefined;
  return { refusal: unknownReason ?? refusal, explains: decision.tag === "possible" ? decision.explains : [] };
}

type MaintenanceButtonProps = {
  readonly snapshot: MaintenanceSnapshot;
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

/** The node's problems, hardware and link states. */
function NodeDetails({ node, vms }: { readonly node: Node; readonly vms: readonly ProtectedVmView[] }): ReactNode {
  const { name } = node.metadata;
  const problems = [
    ...listNodeProblemConditions(node),
    ...listDegradedHardware(name, vms),
    ...listFailedComponents(name, vms).map(
      ({ component, state, message }) =>
        `${component} is ${state === "Isolated" ? "isolated" : "out of service"}: ${message}`,
    ),
  ];
  const links = listLinksToPeers(name, vms).map(
    ({ peer, name: link, alive, rttMs }) =>
      [`${link} to ${peer}`, alive ? `up${rttMs === undefined ? "" : `, ${round(rttMs)} ms`}` : "DOWN"] as const,
  );
  return (
    <div className="tw-node__details">
      {problems.map((problem) => (
        <p key={problem} className="tw-warning">
          {toSentence(problem)}
        </p>
      ))}
      <DescriptionList items={[...listNodeHardware(node), ...links]} />
    </div>
  );
}
