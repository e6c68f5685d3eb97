/**
 * Pure state machine of an application-consistent cut (with frozen file systems), on the side that creates the recovery
 * point. The messages between the two sides are in replication/core/journal/freeze.ts.
 *
 *   none --request-> freezing --frozen--> frozen --cut--> thawing --thawed--> none, and now the kind of the point is known
 *                       |                    |
 *                       +-- thawed, aborted -+---> none, and the point is crash-consistent
 *
 * If the file systems are not frozen within the time that the courier allows, the point is made without the freeze.
 */
import type { FreezeUpdate, FreezeRequest } from "../../core/journal/freeze.ts";

export type FrozenCut =
  | { readonly tag: "none" }
  | { readonly tag: "freezing" }
  /** All that was written before the freeze is in this epoch, or an earlier one. */
  | { readonly tag: "frozen"; readonly epoch: number }
  /** The cut is made. `thawed` reports whether the guest stayed frozen until then. */
  | { readonly tag: "thawing" };

export type FrozenCutEvent =
  | { readonly tag: "request" }
  | (FreezeUpdate & { readonly epoch: number })
  | { readonly tag: "cut" }
  /** The freeze timed out, or the side that runs the guest is gone; `why` is shown to users. */
  | { readonly tag: "aborted"; readonly why: string };

export type FrozenCutEffect =
  | { readonly tag: "send"; readonly request: FreezeRequest }
  /** Cut without frozen file systems. */
  | { readonly tag: "cutAnyway"; readonly why: string }
  /** Reports whether the guest was frozen at the cut; if it was not, `why` has the reason. */
  | { readonly tag: "reportResult"; readonly why: string };

export type FrozenCutStep = { readonly state: FrozenCut; readonly effects: readonly FrozenCutEffect[] };

export const NO_FROZEN_CUT: FrozenCut = { tag: "none" };

export function stepFrozenCut(state: FrozenCut, event: FrozenCutEvent): FrozenCutStep {
  switch (event.tag) {
    case "request":
      return { state: { tag: "freezing" }, effects: [{ tag: "send", request: "freeze" }] };
    case "frozen":
      return onFrozen(state, event.epoch);
    case "cut":
      return state.tag === "frozen"
        ? { state: { tag: "thawing" }, effects: [{ tag: "send", request: "thaw" }] }
        : { state, effects: [] };
    case "thawed":
      return finish(state, event.why, []);
    case "aborted":
      return finish(state, event.why, [{ tag: "send", request: "thaw" }]);
  }
}

function onFrozen(state: FrozenCut, epoch: number): FrozenCutStep {
  switch (state.tag) {
    case "freezing":
      return { state: { tag: "frozen", epoch }, effects: [] };
    case "none":
      return { state, effects: [{ tag: "send", request: "thaw" }] }; // The freeze came after the cut stopped waiting.
    default:
      return { state, effects: [] };
  }
}

function finish(state: FrozenCut, why: string, precedingEffects: readonly FrozenCutEffect[]): FrozenCutStep {
  switch (state.tag) {
    case "none":
      return { state, effects: [] };
    case "thawing":
      return { state: NO_FROZEN_CUT, effects: [...precedingEffects, { tag: "reportResult", why }] };
    default:
      return { state: NO_FROZEN_CUT, effects: [...precedingEffects, { tag: "cutAnyway", why }] };
  }
}
