/** The roles of a node, as its labels state them. */
import type { Node } from "../../cluster/core/objects/object-views.ts";

export const hasRole = ({ metadata: { labels = {} } }: Node, ...roles: readonly string[]): boolean =>
  roles.some((role) => `node-role.kubernetes.io/${role}` in labels);

export const isControlPlane = (node: Node): boolean => hasRole(node, "control-plane", "master");
