/** Role timeline of a guest, with one lane per node. */
import type { FaultStatus } from "../../api/fault.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

/** The roles from `at` until the next entry. `says` is the message that describes the change. */
export type RoleHistoryEntry = {
  readonly at: string;
  readonly primary?: string | undefined;
  readonly standby?: string | undefined;
  /** True if the guest would have survived the loss of either node. */
  readonly ready: boolean;
  readonly says: string;
  /** The user who requested the change. */
  readonly by?: string | undefined;
};

const findNodes = (status: ProtectedVmView["status"]): Pick<RoleHistoryEntry, "primary" | "standby"> => ({
  primary: status?.primary?.node,
  standby: status?.standby?.node,
});

/** Returns the history, newest first, or derives one entry from the conditions if the operator writes none. */
export function listRoleHistory({ status }: ProtectedVmView): readonly RoleHistoryEntry[] {
  const { history } = (status ?? {}) as { readonly history?: readonly RoleHistoryEntry[] };
  const ready = status?.conditions?.find(({ type }) => type === "Ready");
  if (history !== undefined || ready === undefined) {
    return history ?? [];
  }
  const { primary, standby } = findNodes(status);
  return [{ at: ready.lastTransitionTime, primary, standby, ready: ready.status === "True", says: ready.message }];
}

/** A node's role. A `standby` is in sync; a `syncing` one is not yet. */
export type LaneState = "primary" | "standby" | "syncing" | "lost";
export type LaneInterval = { readonly part: LaneState; readonly fromMs: number; readonly toMs: number };
export type Lane = { readonly node: string; readonly intervals: readonly LaneInterval[] };
export type Span = { readonly fromMs: number; readonly toMs: number };

type GuestHistory = { readonly entries: readonly RoleHistoryEntry[]; readonly faults: readonly FaultStatus[] };

/** Entries may be in any order. */
export function buildLanes({ entries, faults }: GuestHistory, span: Span): readonly Lane[] {
  const periods = listPeriods(entries, span);
  const nodes = new Set(
    periods.flatMap(({ entry }) => [entry.primary, entry.standby]).filter((node) => node !== undefined),
  );
  return [...nodes].toSorted().map((node) => {
    const occupied = periods.flatMap(({ entry, ...rest }) => {
      const part = findState(entry, node);
      return part === undefined ? [] : [{ part, ...rest }];
    });
    const lost = faults
      .filter((fault) => fault.node === node && fault.component === "host")
      .map((fault) => ({
        part: "lost" as const,
        fromMs: Math.max(span.fromMs, Date.parse(fault.lastAt)),
        toMs: fault.repairedAt === undefined ? span.toMs : Math.min(span.toMs, Date.parse(fault.repairedAt)),
      }))
      .filter(({ fromMs, toMs }) => toMs > fromMs);
    return { node, intervals: mergeAdjacent([...lost, ...occupied]) };
  });
}

function listPeriods(
  entries: readonly RoleHistoryEntry[],
  span: Span,
): readonly (Span & { readonly entry: RoleHistoryEntry })[] {
  const sorted = entries.toSorted((one, other) => Date.parse(one.at) - Date.parse(other.at));
  return sorted
    .map((entry, index) => ({
      entry,
      fromMs: Math.max(span.fromMs, Date.parse(entry.at)),
      toMs: Math.min(span.toMs, Date.parse(sorted[index + 1]?.at ?? "") || span.toMs),
    }))
    .filter(({ fromMs, toMs }) => toMs > fromMs);
}

function findState({ primary, standby, ready }: RoleHistoryEntry, node: string): LaneState | undefined {
  if (node === primary) {
    return "primary";
  }
  return node === standby ? (ready ? "standby" : "syncing") : undefined;
}

function mergeAdjacent(intervals: readonly LaneInterval[]): readonly LaneInterval[] {
  const joined: LaneInterval[] = [];
  for (const next of intervals) {
    const last = joined.at(-1);
    if (last?.part === next.part && last.toMs === next.fromMs) {
      joined[joined.length - 1] = { ...last, toMs: next.toMs };
    } else {
      joined.push(next);
    }
  }
  return joined;
}

/** Returns the percentage of the recorded time in which the guest was protected; undefined without records. */
export function measureProtected(entries: readonly RoleHistoryEntry[], span: Span): number | undefined {
  const periods = listPeriods(entries, span);
  const sum = (of: typeof periods): number => of.reduce((total, { fromMs, toMs }) => total + toMs - fromMs, 0);
  const known = sum(periods);
  return known === 0 ? undefined : (100 * sum(periods.filter(({ entry }) => entry.ready))) / known;
}
