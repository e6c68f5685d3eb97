/** Role timeline of a guest, with one lane per node. */
import { type FaultStatus } from "../../api/fault.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

/** The roles from `at` until the next entry. */
export type GuestTurn = {
  readonly at: string;
  readonly primary?: string | undefined;
  readonly standby?: string | undefined;
  /** True if the guest would have survived the loss of either node. */
  readonly ready: boolean;
  readonly says: string;
  /** The user who requested the change. */
  readonly by?: string | undefined;
};

const findNodes = (status: ShownVm["status"]): Pick<GuestTurn, "primary" | "standby"> => ({
  primary: status?.primary?.node,
  standby: status?.standby?.node,
});

/** Returns the history, newest first, or derives one entry from the conditions if the operator writes none. */
export function listTurns({ status }: ShownVm): readonly GuestTurn[] {
  const { history } = (status ?? {}) as { readonly history?: readonly GuestTurn[] };
  const ready = status?.conditions?.find(({ type }) => type === "Ready");
  if (history !== undefined || ready === undefined) {
    return history ?? [];
  }
  const { primary, standby } = findNodes(status);
  return [{ at: ready.lastTransitionTime, primary, standby, ready: ready.status === "True", says: ready.message }];
}

/** `runs`: primary. `holds`: standby in sync. `copies`: standby resyncing. `lost`: node down. */
export type LanePart = "runs" | "holds" | "copies" | "lost";
export type LaneStretch = { readonly part: LanePart; readonly fromMs: number; readonly toMs: number };
export type Lane = { readonly node: string; readonly stretches: readonly LaneStretch[] };
export type Span = { readonly fromMs: number; readonly toMs: number };

type LifeOfGuest = { readonly turns: readonly GuestTurn[]; readonly faults: readonly FaultStatus[] };

/** Entries may be in any order. */
export function layLanes({ turns, faults }: LifeOfGuest, span: Span): readonly Lane[] {
  const periods = listPeriods(turns, span);
  const nodes = new Set(
    periods.flatMap(({ turn }) => [turn.primary, turn.standby]).filter((node) => node !== undefined),
  );
  return [...nodes].toSorted().map((node) => {
    const occupied = periods.flatMap(({ turn, ...rest }) => {
      const part = findPart(turn, node);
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
    return { node, stretches: joinEqual([...lost, ...occupied]) };
  });
}

function listPeriods(turns: readonly GuestTurn[], span: Span): readonly (Span & { readonly turn: GuestTurn })[] {
  const sorted = turns.toSorted((one, other) => Date.parse(one.at) - Date.parse(other.at));
  return sorted
    .map((turn, index) => ({
      turn,
      fromMs: Math.max(span.fromMs, Date.parse(turn.at)),
      toMs: Math.min(span.toMs, Date.parse(sorted[index + 1]?.at ?? "") || span.toMs),
    }))
    .filter(({ fromMs, toMs }) => toMs > fromMs);
}

function findPart({ primary, standby, ready }: GuestTurn, node: string): LanePart | undefined {
  if (node === primary) {
    return "runs";
  }
  return node === standby ? (ready ? "holds" : "copies") : undefined;
}

function joinEqual(stretches: readonly LaneStretch[]): readonly LaneStretch[] {
  const joined: LaneStretch[] = [];
  for (const next of stretches) {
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
export function measureProtected(turns: readonly GuestTurn[], span: Span): number | undefined {
  const periods = listPeriods(turns, span);
  const sum = (of: typeof periods): number => of.reduce((total, { fromMs, toMs }) => total + toMs - fromMs, 0);
  const known = sum(periods);
  return known === 0 ? undefined : (100 * sum(periods.filter(({ turn }) => turn.ready))) / known;
}
