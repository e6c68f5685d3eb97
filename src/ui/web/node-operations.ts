/** Starts and ends the maintenance of a node, as `kubectl twinrun maintenance` does. */
import { decideBeginning, encodeBeginning, encodeEnd, type MaintenanceFacts } from "../core/node-maintenance.ts";
import { findMaintenance } from "../../cluster/core/objects/maintenance.ts";
import { type Node } from "../../cluster/core/objects/object-views.ts";
import { readOwnUser } from "./own-user.ts";
import { call } from "./api-client.ts";

const patchNode = (cluster: string, { metadata }: Node, patch: Readonly<Record<string, unknown>>): Promise<unknown> =>
  call({ verb: "patch", cluster, kind: "Node", name: metadata.name, patch });

const LOOK_EVERY_MS = 100;

/**
 * If maintenance starts on two nodes at the same moment, neither may continue: each checks again and removes its
 * annotation. A watch delivers changes in order, so a client that sees its own annotation has seen every earlier one.
 */
export async function beginMaintenance(
  cluster: string,
  readFacts: () => MaintenanceFacts,
  reason: string,
): Promise<void> {
  const { node } = readFacts();
  const by = await readOwnUser(cluster);
  await patchNode(cluster, node, encodeBeginning(node, { by, since: new Date().toISOString(), reason }));
  while (findMaintenance(readFacts().node) === undefined) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS));
  }
  const after = readFacts();
  const answer = decideBeginning(after);
  if (answer.tag === "refused") {
    await endMaintenance(cluster, after.node);
    throw new Error(answer.says);
  }
}

export const endMaintenance = (cluster: string, node: Node): Promise<unknown> =>
  patchNode(cluster, node, encodeEnd(node));
