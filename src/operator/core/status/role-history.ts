/**
 * Role history of a guest: one entry for each change of primary, standby or readiness. Events have the same
 * information, but expire after an hour.
 */
import { isTrue } from "../../../api/conditions.ts";
import { HISTORY_LENGTH_MAX, type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import type { ClusterNode } from "../../../cluster/core/objects/cluster-objects.ts";
import { findMaintenance } from "../../../cluster/core/objects/maintenance.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

type History = NonNullable<ProtectedVmStatus["history"]>;
type HistoryEntry = History[number];

export type RoleHistoryContext = {
  readonly view: PairView | undefined;
  readonly nodes: readonly ClusterNode[];
  /** What has just happened, if that is more than the message of Ready. */
  readonly eventMessage: string | undefined;
  readonly nowMs: number;
};

const MESSAGE_LENGTH_MAX = 256;

/** The latest entry first. A guest that has never run has none. */
export function recordRoleChange(
  previous: History = [],
  status: ProtectedVmStatus,
  context: RoleHistoryContext,
): History {
  const [last] = previous;
  const roles = readRoles(status);
  const isNew = last === undefined ? roles.primary !== undefined : !isSameJson(readRolesOf(last), roles);
  if (!isNew) {
    return previous;
  }
  const by = last?.primary === roles.primary ? undefined : findRequester(last?.primary, context);
  const entry: HistoryEntry = {
    at: encodeTime(context.nowMs),
    ...roles,
    says: truncate(context.eventMessage ?? readReadyMessage(status)),
    ...omitUndefined({ by }),
  };
  return [entry, ...previous].slice(0, HISTORY_LENGTH_MAX);
}

type Roles = Pick<HistoryEntry, "primary" | "standby" | "ready">;

const readRoles = ({ primary, standby, conditions }: ProtectedVmStatus): Roles => ({
  ...(primary === undefined ? {} : { primary: primary.node }),
  ...(standby === undefined ? {} : { standby: standby.node }),
  ready: isTrue(conditions, "Ready"),
});

const readRolesOf = ({ primary, standby, ready }: HistoryEntry): Roles => ({
  ...omitUndefined({ primary, standby }),
  ready,
});

const readReadyMessage = ({ conditions }: ProtectedVmStatus): string =>
  conditions?.find(({ type }) => type === "Ready")?.message ?? "";

/** The user of an override that made this term, or of the maintenance for which the guest left its node. */
function findRequester(previousNode: string | undefined, { view, nodes }: RoleHistoryContext): string | undefined {
  const override = view?.primary?.report?.override;
  if (override !== undefined && override.term === view?.term) {
    return override.who;
  }
  const maintenance = findMaintenance(nodes.find(({ metadata }) => metadata.name === previousNode));
  return maintenance === undefined || maintenance.by === "" ? undefined : maintenance.by;
}

const truncate = (text: string): string => (text === "" ? "no details" : text.slice(0, MESSAGE_LENGTH_MAX));
