import { join } from "node:path";

/** The Node that a source tree has installed. A release is tested with its own, because it can behave differently on a later one. */
export const nodeOf = (tree: string): string => join(tree, "node_modules/.bin/node");
