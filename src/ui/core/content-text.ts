/** What a VM's replicas contain, as text for tables, descriptions and confirmation prompts. */
import type { ReplicaContent } from "../../api/replica-content.ts";
import { readOutageMessage } from "../../cluster/core/objects/operator-outage.ts";
import { listNodes, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { Column } from "../../lib/table.ts";
import type { DescribedField } from "./described-fields.ts";

export type ContentView = Pick<ReplicaContent, "state" | "time" | "message" | "hasAllCommits" | "isDisputed">;

/** `content` is undefined while it is unknown. */
export type ReplicaView = { readonly node: string; readonly content?: ContentView | undefined };

/** The content is unknown until the operator reports it, and while the operator is down: its report may be outdated. */
export function listReplicaViews(vm: ProtectedVmView): readonly ReplicaView[] {
  const replicas = vm.status?.replicas ?? listNodes(vm).map((node) => ({ node }));
  return readOutageMessage(vm) === undefined ? replicas : replicas.map(({ node }) => ({ node }));
}

export const isUnbootable = (content: ContentView | undefined): boolean =>
  content !== undefined && content.state !== "Consistent";

/** True while the replicas' disks differ, and either may be the only good copy. */
export const isInDispute = (vm: ProtectedVmView): boolean =>
  vm.status?.replicas?.some(({ content }) => content?.isDisputed === true) === true;

function formatRemark({ isDisputed, hasAllCommits }: ContentView): string | undefined {
  if (isDisputed === true) {
    return "differs from the other replica";
  }
  return hasAllCommits === true ? "has all commits" : undefined;
}

export function formatContent(content: ContentView | undefined): string {
  if (content === undefined) {
    return "Unknown";
  }
  const { state, time, message = formatRemark(content) } = content;
  const when =
    time === undefined ? "" : ` ${state === "Consistent" ? "as of" : "since"} ${time.replace(/[.]\d+Z$/, "Z")}`;
  return `${state}${when}${message === undefined ? "" : ` (${message})`}`;
}

export const CONTENT_COLUMN: Column<Pick<ReplicaView, "content">> = {
  header: "CONTENT",
  cell: ({ content }) => formatContent(content),
  color: ({ content }) => (isUnbootable(content) ? "bad" : undefined),
};

export const listContentFields = (vm: ProtectedVmView): readonly DescribedField[] =>
  listReplicaViews(vm).map(({ node, content }) => [node, formatContent(content)]);

/** Has no spaces, so that scripts can split the row. */
export const formatContentCell = (vm: ProtectedVmView): string =>
  listReplicaViews(vm)
    .map(({ node, content }) => `${node}=${content?.state ?? "Unknown"}`)
    .join(",") || "<none>";

/** For every prompt that selects or discards a copy. */
export const explainContents = (vm: ProtectedVmView): readonly string[] =>
  listReplicaViews(vm).map(({ node, content }) => `Content of the replica on ${node}: ${formatContent(content)}.`);
