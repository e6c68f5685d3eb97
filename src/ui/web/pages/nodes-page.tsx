import { type ReactNode, useEffect, useRef, useState } from "react";
import { summarizeAgent } from "../../core/agent-summary.ts";
import {
  decideBeginning,
  guestColumns,
  judgeNode,
  listGuestsOn,
  type MaintenanceFacts,
  sayMaintenance,
} from "../../core/node-maintenance.ts";
import {
  listAilingParts,
  listFailedComponents,
  listLinksToPeers,
  listNodeComplaints,
  listNodeHardware,
} from "../../core/node-hardware.ts";
import { type NodeSummary, summarizeNode } from "../../core/node-summary.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { type Node } from "../../../cluster/core/objects/object-views.ts";
import { type ShownPod } from "../../../cluster/core/objects/pod-views.ts";
import { type ShownPair, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import { type Feed } from "../live-store.ts";
import { PageLink, useFeed, useMachines, useMissingRight, useNow, useConsole, useTitle } from "../live.tsx";
import { beginMaintenance, endMaintenance } from "../node-operations.ts";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { ColumnTable } from "../components/column-table.tsx";
import { FactList } from "../components/fact-list.tsx";
import { FeedNotice } from "../components/feed-notice.tsx";
import { TextField } from "../components/form-controls.tsx";
import { LazyFold } from "../components/lazy-fold.tsx";
import { classOfFeeds, sayIfLive } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";

export function NodesPage(): ReactNode {
  useTitle("Nodes");
  const nodes = useFeed<Node>("Node");
  const { machines, feed } = useMachines();
  const summaries = nodes.objects
    .map((node) => summarizeNode(node, machines))
    .toSorted((one, other) => rank(one) - rank(other) || (one.node.metadata.name < other.node.metadata.name ? -1 : 1));
  return (
    <div className={classOfFeeds(nodes, feed)}>
      <header className="tw-head">
        <div>
          <h1>Nodes</h1>
          <p className="tw-head__sentence">{sayIfLive(nodes, sayReady(summaries))}</p>
        </div>
      </header>
      <FeedNotice feed={nodes} kind="Node" />
      {nodes.phase === "live" && <FeedNotice feed={feed} kind="ProtectedVM" />}
      <ul className="tw-nodes">
        {summaries.map((summary) => (
          <NodeItem key={summary.node.metadata.name} summary={summary} nodes={nodes.objects} vms={feed} />
        ))}
      </ul>
    </div>
  );
}

const rank = ({ isReady, maintenance }: NodeSummary): number => (isReady ? (maintenance === undefined ? 2 : 1) : 0);

function sayReady(summaries: readonly NodeSummary[]): string {
  const away = summaries.filter(({ isReady }) => !isReady).map(({ node }) => node.metadata.name);
  return away.length === 0 ? "All nodes are ready." : `Not ready: ${away.join(", ")}.`;
}

type NodeItemProps = {
  readonly summary: NodeSummary;
  readonly nodes: readonly Node[];
  readonly vms: Feed<ShownVm>;
};

function NodeItem({ summary, nodes, vms }: NodeItemProps): ReactNode {
  const nowMs = useNow();
  const pairs = useFeed<ShownPair>("GuestPair");
  const { node, isReady, maintenance } = summary;
  const { name } = node.metadata;
  const facts: MaintenanceFacts = { node, nodes, pairs: pairs.objects };
  const unknown =
    pairs.phase === "live"
      ? undefined
      : "You cannot see GuestPairs, which are needed to check that maintenance is safe.";
  const word = isReady ? "Ready" : "Not ready";
  return (
    <li className="tw-node">
      <div>
        <h2>{name}</h2>
        <p className="tw-state">
          <StateMark tone={isReady ? (maintenance === undefined ? "good" : "mending") : "needsYou"} />
          <b>{maintenance === undefined ? word : "In maintenance"}</b>
        </p>
        <Agent node={node} pairs={pairs} nowMs={nowMs} />
        <Guests summary={summary} feed={vms} />
        {maintenance !== undefined && (
          <p>
            {toSentence(sayMaintenance(node, maintenance, nowMs))}
            {unknown === undefined && ` ${toSentence(judgeNode(facts).says)}`}
          </p>
        )}
      </div>
      <MaintenanceButton facts={facts} unknown={unknown} isBegun={maintenance !== undefined} />
      <NodeDetails node={node} vms={vms.objects} />
      {maintenance !== undefined && <Leaving facts={facts} />}
    </li>
  );
}

type AgentProps = { readonly node: Node; readonly pairs: Feed<ShownPair>; readonly nowMs: number };

function Agent({ node, pairs, nowMs }: AgentProps): ReactNode {
  const { phase, objects } = useFeed<ShownPod>("AgentPod");
  const pods = phase === "live" ? objects : undefined;
  const { isWrong, sentence } = summarizeAgent(node, { pods, pairs: pairs.objects, nowMs });
  return phase === "loading" ? null : <p className={isWrong ? "tw-warning" : ""}>{sentence}</p>;
}

/** The node's VMs. The impact of a node failure is stated only while their data is current. */
function Guests({ summary, feed }: { readonly summary: NodeSummary; readonly feed: Feed<ShownVm> }): ReactNode {
  const { namespace } = useConsole();
  const { running, standingBy, sentence } = summary;
  const ofLive = namespace === undefined ? sentence : `In namespace ${namespace} only: ${sentence}`;
  return (
    <>
      <p>{feed.phase === "live" ? ofLive : "The impact of its failure is unknown."}</p>
      <GuestLinks says="Runs" keys={running} />
      <GuestLinks says="Standby of" keys={standingBy} />
    </>
  );
}

const UNFOLDED_MAX = 8;

/** `keys` are NAMESPACE/NAME. */
function GuestLinks({ says, keys }: { readonly says: string; readonly keys: readonly string[] }): ReactNode {
  if (keys.length > UNFOLDED_MAX) {
    return (
      <LazyFold says={`${says} ${keys.length.toLocaleString("en")} VMs`}>
        <p>
          <Links keys={keys} />
        </p>
      </LazyFold>
    );
  }
  return keys.length === 0 ? null : (
    <p>
      {says} <Links keys={keys} />.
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
function Leaving({ facts }: { readonly facts: MaintenanceFacts }): ReactNode {
  const guests = listGuestsOn(facts);
  return guests.length === 0 ? null : (
    <div className="tw-node__details">
      <progress
        value={guests.filter(({ awaits }) => awaits === undefined).length}
        max={guests.length}
        aria-label="VMs that no longer need this node"
      />
      <ColumnTable says={`VMs on ${facts.node.metadata.name}`} columns={guestColumns} rows={guests} />
    </div>
  );
}

type Explained = { readonly refusal: string | undefined; readonly explains: readonly string[] };

const explainEnd = (name: string): Explained => ({
  refusal: undefined,
  explains: [`VMs may use ${name} again; those without a standby get one.`],
});

function explainStart(facts: MaintenanceFacts, unknown: string | undefined): Explained {
  const beginning = decideBeginning(facts);
  const refusal = beginning.tag === "refused" ? toSentence(beginning.says) : undefined;
  return { refusal: unknown ?? refusal, explains: beginning.tag === "possible" ? beginning.explains : [] };
}

type MaintenanceButtonProps = {
  readonly facts: MaintenanceFacts;
  /** The reason why the console cannot determine whether maintenance may start. */
  readonly unknown: string | undefined;
  readonly isBegun: boolean;
};

function MaintenanceButton({ facts, unknown, isBegun }: MaintenanceButtonProps): ReactNode {
  const { cluster } = useConsole();
  const [reason, setReason] = useState("");
  const missingRight = useMissingRight({ group: "", resource: "nodes", verb: "patch" });
  const latest = useRef(facts);
  useEffect(() => {
    latest.current = facts;
  });
  const { name } = facts.node.metadata;
  const { refusal, explains } = isBegun ? explainEnd(name) : explainStart(facts, unknown);
  const verb = isBegun ? "End" : "Start";
  const question = { asks: `${verb} the maintenance of ${name}?`, explains };
  const send = (): Promise<unknown> =>
    isBegun ? endMaintenance(cluster, facts.node) : beginMaintenance(cluster, () => latest.current, reason.trim());
  return (
    <ConfirmButton label={`${verb} maintenance`} question={question} refused={missingRight ?? refusal} onConfirm={send}>
      {!isBegun && (
        <TextField says="Reason" hint="It is recorded, with your name." value={reason} onChange={setReason} />
      )}
    </ConfirmButton>
  );
}

/** The node's problems, hardware and link states. */
function NodeDetails({ node, vms }: { readonly node: Node; readonly vms: readonly ShownVm[] }): ReactNode {
  const { name } = node.metadata;
  const wrong = [
    ...listNodeComplaints(node),
    ...listAilingParts(name, vms),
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
      {wrong.map((says) => (
        <p key={says} className="tw-warning">
          {toSentence(says)}
        </p>
      ))}
      <FactList facts={[...listNodeHardware(node), ...links]} />
    </div>
  );
}
