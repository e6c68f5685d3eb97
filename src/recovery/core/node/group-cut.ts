/**
 * State machine for a group's simultaneous snapshot (cut). Pure. journal/group-cut.ts gives the rationale.
 *
 *   idle --the first one is ready--> gathering --all are--> cutting --all have cut--> idle
 *                                       |                      |
 *                                       +-- one is missing ----+--> idle, and their points are taken separately
 *
 * Each engine has its own timeout, so none is needed here.
 */
import type { GroupCutUpdate, GroupCutStep } from "../../../replication/core/journal/group-cut.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type GroupCut = {
  readonly tag: "idle" | "gathering" | "cutting";
  /** While `gathering`, the guests that are ready; while `cutting`, the guests that have cut. */
  readonly done: readonly string[];
  readonly sinceMs: number;
};

/** A message to an engine, or to the courier of a guest that must be cut too. */
export type GroupCutEffect =
  | { readonly to: "engine"; readonly guest: string; readonly step: GroupCutStep }
  | { readonly to: "courier"; readonly guest: string };

export type GroupCutTransition = { readonly state: GroupCut; readonly effects: readonly GroupCutEffect[] };

export const NO_GROUP_CUT: GroupCut = { tag: "idle", done: [], sinceMs: 0 };
/** After this time every engine has aborted the cut. */
const STALE_MS = 10_000;

/** Applies an update from one of `members`. `absent` lists the guests whose points are not sent from this node. */
export function advanceGroupCut(
  before: GroupCut,
  { guest, update }: { readonly guest: string; readonly update: GroupCutUpdate },
  context: GroupContext,
): GroupCutTransition {
  const state = elapsedSince(before.sinceMs, context.nowMs) > STALE_MS ? NO_GROUP_CUT : before;
  if (update === "ready") {
    return onReady(state, guest, context);
  }
  return state.tag === "cutting" ? onCut(state, guest, context.members) : { state, effects: [] };
}

function onReady(state: GroupCut, guest: string, { members, absent, nowMs }: GroupContext): GroupCutTransition {
  const reason = findBlocker(members, absent);
  if (reason !== undefined) {
    return { state: NO_GROUP_CUT, effects: [...state.done, guest].map(toEngine({ tag: "over", why: reason })) };
  }
  const isFirst = state.tag !== "gathering";
  const ready = isFirst ? [guest] : [...new Set([...state.done, guest])];
  if (members.every((member) => ready.includes(member))) {
    const step: GroupCutStep = { tag: "cut", atMs: nowMs, groupSize: members.length };
    return { state: { tag: "cutting", done: [], sinceMs: nowMs }, effects: members.map(toEngine(step)) };
  }
  const others = members.filter((member) => member !== guest);
  return {
    state: { tag: "gathering", done: ready, sinceMs: isFirst ? nowMs : state.sinceMs },
    effects: isFirst ? others.map((other) => ({ to: "courier", guest: other })) : [],
  };
}

function findBlocker(members: readonly string[], absent: readonly string[]): string | undefined {
  if (absent.length > 0) {
    return `no recovery points of ${absent.join(" and ")} are sent from this node, or the first one is still in progress`;
  }
  return members.length > 1 ? undefined : "no other VM of the group has its recovery points sent from this node";
}

type GroupContext = { readonly members: readonly string[]; readonly absent: readonly string[]; readonly nowMs: number };

function onCut(state: GroupCut, guest: string, members: readonly string[]): GroupCutTransition {
  const done = [...new Set([...state.done, guest])];
  return members.every((member) => done.includes(member))
    ? { state: NO_GROUP_CUT, effects: members.map(toEngine({ tag: "over", why: "" })) }
    : { state: { ...state, done }, effects: [] };
}

const toEngine =
  (step: GroupCutStep) =>
  (guest: string): GroupCutEffect => ({ to: "engine", guest, step });
