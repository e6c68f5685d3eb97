/** What the recovery from a lost server will do, as the user sees and confirms it; see server-recovery.ts. */
import { formatAge } from "../../lib/age.ts";
import type { PairStoreReport } from "../../replication/core/pair-store-report.ts";
import type { RecoveryConsent } from "../api/console-protocol.ts";
import { formatContent } from "./content-text.ts";
import { formatNodeNames, viewControlPlane } from "./control-plane.ts";
import { listUncheckedVms, type OldServer, type ServerFacts, viewOldServer } from "./server-checks.ts";
import { evaluateVmNeed, findPairStore, findQuorumCondition, findSignOfLife, type VmNeed } from "./server-loss.ts";
import { identifyCopy } from "./server-recovery.ts";
import { formatObjectName } from "./server-volumes.ts";
import { findVmState } from "./vm-state.ts";

export type ServerRecoveryPlan = {
  readonly tag: "possible";
  /** The control plane and the quorum. */
  readonly explains: readonly string[];
  readonly needs: readonly VmNeed[];
  /** The VMs whose volumes on the server may have writes that they will lack. */
  readonly overridden: readonly VmNeed[];
  readonly consent: RecoveryConsent;
};

export const FAILED_SERVER_PAGE = "docs/troubleshooting/server-failed.md";

/** What to do if the API server does not respond. */
export const formatControlPlaneAdvice = (name: string): string =>
  [
    `Do not reboot the remaining server: its VMs could not start again. See ${FAILED_SERVER_PAGE}.`,
    `- With a witness node: run this command on the remaining server. If that fails too, start the witness or ${name}.`,
    `- If ${name} was the only control plane: start it, or rebuild that (docs/guides/rebuild-control-plane.md), and repeat this.`,
    "- If the VMs of a pair store are paused, that page also shows how to let the remaining server continue now.",
  ].join("\n");

export const explainForceSole = (node: string, peerNode: string): readonly string[] => [
  `${node} decides alone, without ${peerNode} and without the witness.`,
  `Decisions that ${peerNode} has made alone are lost, so a VM may continue from outdated disks.`,
];

export function planServerRecovery(
  facts: ServerFacts,
  server: OldServer,
  why: string,
): ServerRecoveryPlan | { readonly tag: "refused"; readonly message: string } {
  const { name, loss } = facts;
  const life = findSignOfLife(facts, server);
  if (life !== undefined) {
    const remedy = "if it has just failed, wait a minute; to replace a working server, give no reason";
    return { tag: "refused", message: `${life}, so it is not known to be down: ${remedy}` };
  }
  if (loss?.outage !== undefined) {
    return { tag: "refused", message: `the state of the VMs is Unknown, because ${loss.outage}` };
  }
  const store = findPairStore(facts);
  const waiting = store?.standing === "Waiting" ? store : undefined;
  if (waiting !== undefined && waiting.peerNode !== name) {
    return { tag: "refused", message: `the pair store on ${waiting.node} waits, but not for ${name}` };
  }
  const needs = server.vms.map((vm) => evaluateVmNeed(facts, server, vm));
  const helped = needs.filter(({ tag }) => tag === "quorum" || tag === "override");
  // The API server may be restored from a backup, so only the store could show that a stopped VM has not run since.
  const mayLackWrites = ({ tag, isRunning }: VmNeed): boolean =>
    tag === "override" || (waiting !== undefined && !isRunning);
  const vms = helped.map((need) => ({
    uid: need.vm.metadata.uid ?? "",
    node: need.node,
    starts: need.needsStart,
    copy: need.tag === "override" ? identifyCopy(need) : undefined,
  }));
  return {
    tag: "possible",
    explains: [explainControlPlane(facts), ...explainQuorum(facts, needs, waiting)],
    needs,
    overridden: needs.filter(mayLackWrites),
    consent: {
      why,
      vms,
      soleNode: waiting?.node,
      removesServer: needs.every(({ tag }) => tag !== "blocked" && tag !== "unknown"),
      requested: [],
    },
  };
}

function explainControlPlane({ name, nodes }: ServerFacts): string {
  const others = viewControlPlane(nodes).failed.filter(({ metadata }) => metadata.name !== name);
  return `The control plane responds${others.length === 0 ? "" : `, but does not work on ${formatNodeNames(others)}`}.`;
}

function explainQuorum(
  facts: ServerFacts,
  needs: readonly VmNeed[],
  waiting: PairStoreReport | undefined,
): readonly string[] {
  const { name, loss } = facts;
  if (waiting !== undefined) {
    const { problem } = waiting.witness;
    const cause = problem === undefined ? `for ${name}.` : `(${problem}). Fix that instead, if you can.`;
    return [
      `The pair store on ${waiting.node} waits ${cause}`,
      `OVERRIDE: ${explainForceSole(waiting.node, name).join(" ")}`,
    ];
  }
  const conditions = needs.flatMap(({ vm, node }) => findQuorumCondition(facts, vm, node) ?? []);
  const failure = conditions.find(({ reason }) => reason === "Unreachable");
  const unread = loss?.store?.tag === "unknown" ? [`The state of the pair store is Unknown: ${loss.store.why}.`] : [];
  if (failure !== undefined) {
    const remedy = "No VM can start or fail over until that is fixed: start the witness, or the quorum's other hosts.";
    return [`The quorum has a problem: ${failure.message ?? ""}. ${remedy}`, ...unread];
  }
  const responds = conditions.some(({ status }) => status !== "Unknown");
  return [
    responds ? "The quorum responds." : "Whether the quorum responds is Unknown: no replica reports it.",
    ...unread,
  ];
}

function explainCopyAge({ nowMs }: ServerFacts, { node, content }: VmNeed): string {
  const { time } = content ?? {};
  const age = time === undefined ? "of Unknown age" : `${formatAge(nowMs - Date.parse(time))} old`;
  return `Its copy on ${node} was last reported as ${formatContent(content)}, ${age}.`;
}

const needsCheck = (facts: ServerFacts, { vm }: VmNeed): boolean =>
  listUncheckedVms(facts, viewOldServer(facts)).includes(vm);

/** One line for a VM. */
export function explainNeed(facts: ServerFacts, { overridden }: ServerRecoveryPlan, need: VmNeed): string {
  const { vm, tag, summary, isRunning } = need;
  const head = `${formatObjectName(vm)} ${summary}.`;
  if (isRunning || tag === "blocked" || tag === "unknown") {
    return head;
  }
  if (tag !== "override") {
    const doubt = overridden.includes(need)
      ? ` Whether ${facts.name} has later writes is Unknown: they would be LOST.`
      : "";
    // The age of a copy that has the end of a stop is only that of the stop.
    const isCurrent = tag === "nothing" && doubt === "" && needsCheck(facts, need);
    return isCurrent
      ? `${head} Its copy on ${need.node} is checked before anything is deleted.`
      : `${head} ${explainCopyAge(facts, need)}${doubt}`;
  }
  return `${head} ${explainCopyAge(facts, need)} ${explainOverride(facts, need)}${explainNewerPoint(need)}`;
}

function explainOverride(facts: ServerFacts, { vm, node, content }: VmNeed): string {
  const isCertain = findVmState(vm) === "Down" && findQuorumCondition(facts, vm, node)?.status === "True";
  const lost = content?.time === undefined ? "writes that it lacks" : "later writes";
  const override = isCertain ? "An OVERRIDE" : "Unless the quorum lets it start there, an OVERRIDE";
  return `${override} starts it from that copy, and all ${lost} are LOST.`;
}

/** A primary that ran alone has continued to send recovery points. */
function explainNewerPoint({ vm: { metadata, status }, content }: VmNeed): string {
  const [point] = status?.disasterRecovery?.points ?? [];
  const time = content?.time;
  return point === undefined || Date.parse(point.at) <= Date.parse(time ?? "")
    ? ""
    : ` Its vault has a ${time === undefined ? "" : "NEWER "}copy, as of ${point.at}: kubectl twinrun restore ` +
        `${metadata.name} ${point.number} -n ${metadata.namespace ?? ""} returns to that afterwards.`;
}

export const explainOverrideRisks = (
  { name }: ServerFacts,
  { overridden, consent }: ServerRecoveryPlan,
): readonly string[] =>
  overridden.length === 0 && consent.soleNode === undefined
    ? []
    : [
        "A copy whose server has lost power too may also lack some earlier writes.",
        `If ${name} still runs a VM, the result is SPLIT BRAIN: clients see two VMs, and the writes of one are lost.`,
        ...explainOtherSites(overridden),
      ];

/** Only the replica that sends recovery points learns of a failover to another site, and that may be the lost one. */
function explainOtherSites(needs: readonly VmNeed[]): readonly string[] {
  const names = needs.flatMap(({ vm }) => (vm.spec?.disasterRecovery === undefined ? [] : formatObjectName(vm)));
  return names.length === 0
    ? []
    : [
        `If one of these was started at another site, it runs twice at least until it reaches its vault: ${names.join(", ")}.`,
      ];
}
