/** Starts and ends the maintenance of a node, as `kubectl twinrun maintenance` does. */
import { decideMaintenanceStart, encodeMaintenanceStart, encodeMaintenanceEnd } from "../core/node-maintenance.ts";
import type { PowerOffFacts } from "../core/power-off.ts";
import { findMaintenance } from "../../cluster/core/objects/maintenance.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { fetchCurrentUser } from "./current-user.ts";
import { call } from "./api-client.ts";

const patchNode = (cluster: string, { metadata }: Node, patch: Readonly<Record<string, unknown>>): Promise<unknown> =>
  call({ verb: "patch", cluster, kind: "Node", name: metadata.name, patch });

const POLL_INTERVAL_MS = 100;

/**
 * If maintenance starts on two nodes at the same moment, neither may continue: each checks again and removes its
 * annotation. A watch delivers changes in order, so a client that sees its own annotation has seen every earlier one.
 */
export async function startNodeMaintenance(
  cluster: string,
  readSnapshot: () => PowerOffFacts,
  reason: string,
): Promise<void> {
  const { node } = readSnapshot();
  const by = await fetchCurrentUser(cluster);
  await patchNode(cluster, node, encodeMaintenanceStart(node, { by, since: new Date().toISOString(), reason }));
  while (findMaintenance(readSnapshot().node) === undefined) {
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
  const after = readSnapshot();
  const decision = decideMaintenanceStart(after);
  if (decision.tag === "refused") {
    await endNodeMaintenance(cluster, after.node);
    throw new Error(decision.message);
  }
}

export const endNodeMaintenance = (cluster: string, node: Node): Promise<unknown> =>
  patchNode(cluster, node, encodeMaintenanceEnd(node));
