/**
 * Node maintenance: its start, progress and end. An annotation on the Node requests the evacuation, and each pair reports its
 * completion. power-off.ts decides whether the node can be powered off.
 */
import type { Json } from "../../lib/json-merge.ts";
import { MAINTENANCE_ANNOTATION } from "../../api/requests.ts";
import { encodeMaintenance, findMaintenance, type Maintenance } from "../../cluster/core/objects/maintenance.ts";
import { formatAgeOf } from "../../lib/age.ts";
import type { WaitStep } from "./requests.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import type { Palette } from "../../lib/colors.ts";
import type { Column } from "../../lib/table.ts";
import { type GuestOnNode, listGuestsOn, type NodeSnapshot } from "./node-guests.ts";
import { evaluatePowerOff, type PowerOffFacts } from "./power-off.ts";

export type MaintenanceProgress = { readonly mayBeSwitchedOff: boolean; readonly message: string };

/** Outside a maintenance, a VM may move to the node at any time. */
export function summarizeMaintenance(facts: PowerOffFacts): MaintenanceProgress {
  if (findMaintenance(facts.node) === undefined) {
    return { mayBeSwitchedOff: false, message: formatNotBegun(facts.node.metadata.name, listGuestsOn(facts)) };
  }
  const { tag, message } = evaluatePowerOff(facts, "temporary");
  return { mayBeSwitchedOff: tag === "allowed", message };
}

function formatNotBegun(name: string, guests: readonly GuestOnNode[]): string {
  const running = guests.filter(({ here }) => here === "primary").length;
  return `${name} is not in maintenance; VMs with a replica there: ${guests.length}, primaries: ${running}`;
}

export type MaintenanceStartDecision =
  | { readonly tag: "refused"; readonly message: string }
  | { readonly tag: "begun" }
  | { readonly tag: "possible"; readonly explains: readonly string[] };

export function decideMaintenanceStart(facts: PowerOffFacts): MaintenanceStartDecision {
  const { node, nodes } = facts;
  const { name } = node.metadata;
  const other = nodes.find((each) => each.metadata.name !== name && findMaintenance(each) !== undefined);
  if (other !== undefined) {
    return { tag: "refused", message: formatOtherMaintenance(name, other) };
  }
  if (findMaintenance(node) !== undefined) {
    return { tag: "begun" };
  }
  const decision = evaluatePowerOff(facts, "temporary");
  return decision.tag === "refused"
    ? { tag: "refused", message: decision.refusal }
    : { tag: "possible", explains: explainEvacuation(name, listGuestsOn(facts)) };
}

function formatOtherMaintenance(name: string, other: Node): string {
  const { by, since } = findMaintenance(other) ?? { by: "", since: "" };
  const begun = `${since === "" ? "" : ` since ${since}`}${by === "" ? "" : `, by ${by}`}`;
  return (
    `${other.metadata.name} is in maintenance${begun}, and without both nodes VMs would be lost; end it before ${name} ` +
    `begins: kubectl twinrun maintenance ${other.metadata.name} end`
  );
}

const LISTED_MAX = 10;

function explainEvacuation(name: string, guests: readonly GuestOnNode[]): readonly string[] {
  const moving = guests.filter(({ here }) => here === "primary");
  const lines = moving.slice(0, LISTED_MAX).map(({ guest, otherNode }) => `  ${guest} moves to ${otherNode}`);
  const standbys = guests.filter(({ here }) => here === "standby").length;
  return [
    moving.length === 0
      ? `${name} is cordoned; no VM runs there.`
      : `${name} is cordoned. Its VMs switch over one at a time; clients keep their connections:`,
    ...lines,
    ...(moving.length > LISTED_MAX ? [`  and ${moving.length - LISTED_MAX} more`] : []),
    ...(standbys === 0 ? [] : [`VMs with their standby there: ${standbys}.`]),
    "Standbys move to other nodes where placement allows; otherwise the VM is unprotected until the maintenance ends.",
  ];
}

/** A merge patch of the Node. */
export function encodeMaintenanceStart(node: Node, { by, since, reason }: Omit<Maintenance, "wasCordoned">): Json {
  const wasCordoned = node.spec?.unschedulable === true;
  const mark = encodeMaintenance({ by, since, reason, wasCordoned });
  return {
    metadata: { uid: node.metadata.uid, annotations: { [MAINTENANCE_ANNOTATION]: mark } },
    spec: { unschedulable: true },
  };
}

/** If the node was cordoned before the maintenance, it stays cordoned. */
export function encodeMaintenanceEnd(node: Node): Json {
  const wasCordoned = findMaintenance(node)?.wasCordoned === true;
  return {
    metadata: { annotations: { [MAINTENANCE_ANNOTATION]: null } },
    ...(wasCordoned ? {} : { spec: { unschedulable: null } }),
  };
}

/** Progress until the node can be powered off. A user who may not read the quorum's state gets an evacuated node, and is told so. */
export function decideEvacuationStep(facts: PowerOffFacts): WaitStep {
  if (findMaintenance(facts.node) === undefined) {
    return { tag: "refused", message: "another user ended the maintenance" };
  }
  const decision = evaluatePowerOff(facts, "temporary");
  const isDone = decision.tag === "allowed" || (decision.tag === "unknown" && decision.isDenied);
  return { tag: isDone ? "done" : "waiting", message: decision.message };
}

/** Progress until every guest with a side on the node is protected again. */
export function decideReprotectionStep(snapshot: NodeSnapshot): WaitStep {
  const { name } = snapshot.node.metadata;
  const guests = listGuestsOn(snapshot);
  const unprotected = guests.filter(({ isInSync, here }) => !isInSync && here !== "resting");
  return unprotected.length === 0
    ? { tag: "done", message: `${name} is back in service, and every VM with a replica there is protected` }
    : {
        tag: "waiting",
        message: `${guests.length - unprotected.length} of ${guests.length} VMs are protected; the next is ${unprotected[0]?.guest ?? ""}`,
      };
}

export function formatMaintenance({ metadata }: Node, { by, since, reason }: Maintenance, nowMs: number): string {
  const when = since === "" ? "" : ` since ${since} (${formatAgeOf(since, nowMs)})`;
  const who = by === "" ? "" : `, by ${by}`;
  return `${metadata.name} is in maintenance${when}${who}${reason === "" ? "" : `: ${reason}`}`;
}

const paintAwaited = ({ awaits }: GuestOnNode): keyof Palette => (awaits === undefined ? "good" : "doubtful");

export const guestColumns: readonly Column<GuestOnNode>[] = [
  { header: "GUEST", cell: ({ guest }) => guest },
  { header: "HERE", cell: ({ here }) => here },
  { header: "RUNS-ON", cell: ({ runsOn }) => runsOn ?? "<none>" },
  { header: "OTHER-SIDE", cell: ({ otherNode }) => otherNode },
  { header: "IN-SYNC", cell: ({ isInSync }) => (isInSync ? "yes" : "no") },
  { header: "AWAITS", cell: ({ awaits }) => awaits ?? "nothing", color: paintAwaited },
];
