/** `maintenance NODE begin|end|status`: annotates the node and waits for the operator. */
import type { Json } from "../../../lib/json-merge.ts";
import { findMaintenance } from "../../../cluster/core/objects/maintenance.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitUntil } from "../shell/follow.ts";
import type { WaitStep } from "../../core/requests.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import {
  decideMaintenanceStart,
  decideEvacuationStep,
  decideReprotectionStep,
  encodeMaintenanceStart,
  encodeMaintenanceEnd,
  guestColumns,
  summarizeMaintenance,
  formatMaintenance,
} from "../../core/node-maintenance.ts";
import { listGuestsOn } from "../../core/node-guests.ts";
import type { PowerOffFacts } from "../../core/power-off.ts";
import { readQuorumFacts } from "../../doctor/quorum-facts.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import type { GuestPairView } from "../../../cluster/core/objects/vm-views.ts";
import { CLI_FIELD_MANAGER, kinds, listObjects, type Session, sortObjects, type Command } from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { pickFlags } from "../shell/command.ts";

const MAINTENANCE_SUBCOMMANDS = ["begin", "end", "status"] as const;

export const MAINTENANCE_COMMAND: Command = {
  summary: "evacuate a node so that it can be powered off, and return it to service",
  usage: "NODE begin|end|status",
  arguments: { min: 2, max: 2, completes: "node", last: MAINTENANCE_SUBCOMMANDS },
  flags: pickFlags("reason", "yes", "wait", "timeout", "output"),
  outputs: ["table", "json", "yaml"],
  waits: { isDefault: true, until: "the node can be powered off, or is back in service", timeoutMs: 30 * 60_000 },
  details: [
    "begin annotates and cordons the node. The operator switches the VMs that run there over to their standbys, " +
      "one at a time, and moves standbys to other nodes where placement allows. The command returns when " +
      "the node can be powered off without data loss. It is refused while another node is in " +
      "maintenance, while the only complete copy of a VM is on this node, while clients could not reach a VM on " +
      "its other node, while the quorum is unreachable, and while the quorum or a degraded control plane needs the node.",
    "end removes the annotation and uncordons the node, unless it was cordoned before. The command returns when every " +
      "VM with a replica on the node is protected again. begin and end need permission to patch nodes.",
  ],
  examples: [
    { line: 'maintenance node-a begin --reason "kernel update"', summary: "wait until the node can be powered off" },
    { line: "maintenance node-a status", summary: "which VMs are on the node, and what each waits for" },
    { line: "maintenance node-a end", summary: "when the node is back" },
  ],
  run: runMaintenance,
};

function runMaintenance(session: Session): Promise<number> {
  const [name = "", subcommand = ""] = session.invocation.names;
  switch (subcommand) {
    case "begin":
      return begin(session, name);
    case "end":
      return end(session, name);
    case "status":
      return showStatus(session, name);
    default:
      throw usageError(`maintenance needs ${MAINTENANCE_SUBCOMMANDS.join(", ")} after the node, not ${subcommand}`);
  }
}

async function readSnapshot(session: Session, name: string): Promise<PowerOffFacts> {
  const { systemNamespace } = session;
  const [nodes, pairs, quorum] = await Promise.all([
    listObjects<Node>(session, kinds.node),
    listObjects<GuestPairView>(session, kinds.guestPair, { namespace: systemNamespace }),
    readQuorumFacts(session),
  ]);
  const node = nodes.find(({ metadata }) => metadata.name === name);
  if (node === undefined) {
    const names = sortObjects(nodes).map(({ metadata }) => metadata.name);
    throw new CliFailure("Failed", `there is no node ${name}; there are ${names.join(", ")}`);
  }
  return { ...quorum, node, nodes, pairs };
}

async function begin(session: Session, name: string): Promise<number> {
  const snapshot = await readSnapshot(session, name);
  const decision = decideMaintenanceStart(snapshot);
  if (decision.tag === "refused") {
    throw new CliFailure("Refused", decision.message);
  }
  if (decision.tag === "possible") {
    await confirm(session, { explains: decision.explains, asks: `Begin the maintenance of ${name}?` });
    await annotateNode(session, snapshot);
  }
  if (!shouldWait(session)) {
    session.terminal.print([`the maintenance of ${name} has begun; see: kubectl twinrun maintenance ${name} status`]);
    return 0;
  }
  return wait(session, name, decideEvacuationStep);
}

/** If maintenance begins on two nodes at once, neither may proceed: each checks again and removes its annotation. */
async function annotateNode(session: Session, { node }: PowerOffFacts): Promise<void> {
  const reason = session.invocation.texts.get("reason") ?? "";
  const since = new Date().toISOString();
  const { name } = node.metadata;
  await patchNode(session, name, encodeMaintenanceStart(node, { by: await readUsername(session), since, reason }));
  const after = await readSnapshot(session, name);
  const decision = decideMaintenanceStart(after);
  if (decision.tag === "refused") {
    await patchNode(session, name, encodeMaintenanceEnd(after.node));
    throw new CliFailure("Refused", decision.message);
  }
}

async function patchNode({ cluster, call }: Session, name: string, patch: Json): Promise<void> {
  await cluster.patch({ kind: kinds.node, name }, patch, { ...call, fieldManager: CLI_FIELD_MANAGER });
}

type SelfReview = KubeObject & { readonly status?: { readonly userInfo?: { readonly username?: string } } };

/** The name of the user, as the API server knows it. */
async function readUsername({ cluster, call }: Session): Promise<string> {
  const review = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview", metadata: { name: "self" } };
  try {
    return (await cluster.create<SelfReview>(review, call)).status?.userInfo?.username ?? "";
  } catch (error) {
    if (hasKubeCode(error, "Forbidden", "NotFound")) {
      return "";
    }
    throw error;
  }
}

async function end(session: Session, name: string): Promise<number> {
  const { node } = await readSnapshot(session, name);
  if (findMaintenance(node) === undefined) {
    session.terminal.print([`${name} is not in maintenance`]);
    return 0;
  }
  await patchNode(session, name, encodeMaintenanceEnd(node));
  if (!shouldWait(session)) {
    session.terminal.print([`the maintenance of ${name} has ended`]);
    return 0;
  }
  return wait(session, name, decideReprotectionStep);
}

async function wait(session: Session, name: string, decide: (snapshot: PowerOffFacts) => WaitStep): Promise<number> {
  const message = await waitUntil(session, {
    timeoutHint: `it continues in the background; check with: kubectl twinrun maintenance ${name} status`,
    poll: async () => decide(await readSnapshot(session, name)),
  });
  session.terminal.print([message]);
  return 0;
}

async function showStatus(session: Session, name: string): Promise<number> {
  const snapshot = await readSnapshot(session, name);
  const { terminal, invocation } = session;
  const output = invocation.texts.get("output");
  const maintenance = findMaintenance(snapshot.node);
  const guests = listGuestsOn(snapshot);
  const verdict = summarizeMaintenance(snapshot);
  if (output === "json" || output === "yaml") {
    const { mayBeSwitchedOff, message } = verdict;
    terminal.print([
      encodeOutput({ node: name, maintenance: maintenance ?? null, mayBeSwitchedOff, says: message, guests }, output),
    ]);
    return 0;
  }
  if (maintenance !== undefined) {
    terminal.print([formatMaintenance(snapshot.node, maintenance, Date.now())]);
  }
  if (guests.length > 0) {
    terminal.print(formatTable(guestColumns, guests, { palette: terminal.paint }));
  }
  terminal.print([verdict.message]);
  return 0;
}
