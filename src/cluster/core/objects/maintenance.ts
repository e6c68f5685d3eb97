/**
 * Node maintenance annotation, set together with a cordon and removed afterwards. The operator only reads it, so it
 * needs no permission to modify nodes.
 */
import { MAINTENANCE_ANNOTATION } from "../../../api/requests.ts";
import { isJson, asText } from "../../../lib/json-merge.ts";
import type { ClusterObject } from "./cluster-objects.ts";
import type { Unchecked } from "../../../api/kube-types.ts";

export type Maintenance = {
  readonly by: string;
  /** ISO 8601, or empty if unknown. */
  readonly since: string;
  readonly reason: string;
  /** The node was cordoned before the maintenance, and stays cordoned after it. */
  readonly wasCordoned: boolean;
};

export const encodeMaintenance = (maintenance: Maintenance): string => JSON.stringify(maintenance);

/** Undefined when the node is not in maintenance. An annotation that cannot be parsed counts as maintenance, too. */
export function findMaintenance(node: Pick<ClusterObject, "metadata"> | undefined): Maintenance | undefined {
  const text = node?.metadata.annotations?.[MAINTENANCE_ANNOTATION];
  if (text === undefined) {
    return undefined;
  }
  const parsed = parseAnnotation(text);
  return {
    by: asText(parsed?.by) ?? "",
    since: asText(parsed?.since) ?? "",
    reason: asText(parsed?.reason) ?? (parsed === undefined ? text : ""),
    wasCordoned: parsed?.wasCordoned === true,
  };
}

function parseAnnotation(text: string): Unchecked<Maintenance> | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    return isJson(parsed) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

/** Identifies one maintenance window, so that reports about an earlier one are ignored. */
export const maintenanceIdOf = (node: string, { since }: Maintenance): string => `${node}@${since}`;
