/** Accessors and predicates for the state of a side: its role, its session, and what it may do. */
import type { EngineReport, OutputMode } from "../../core/assignment.ts";
import type { Side } from "../../core/side-state.ts";

export function stateName(side: Side): string {
  return side.state.tag;
}

export function roleOf({ state }: Side): EngineReport["role"] {
  if ("role" in state) {
    return state.role;
  }
  return state.tag === "ended" ? "fenced" : "starting";
}

/** The link that carries the current session; null while none does. */
export function linkOf({ state }: Side): string | null {
  return "link" in state ? state.link : null;
}

export function sessionOf({ state }: Side): string | undefined {
  return "session" in state ? state.session : undefined;
}

/**
 * The output mode for the status, whose readers take `held` to mean that a failover keeps the VM's memory. After a change from
 * HighAvailability the gate holds earlier than that: the standby has the memory only with the first checkpoint.
 */
export function reportedOutputModeOf({ state }: Side, gate: OutputMode): OutputMode {
  const isMemoryMissing = state.tag === "protected" && state.epochs.acked < state.epochs.first;
  return gate === "held" && isMemoryMissing ? "leased" : gate;
}

/** True if the quorum knows of a standby that could take over. */
export function canStandbyTakeOver(side: Side): boolean {
  const name = stateName(side);
  return name === "protected" || name === "handingOver";
}

/** True if this side is about to run the guest. */
export function isTakingOver({ state }: Side): boolean {
  return state.tag === "asking" || state.tag === "activating" || (state.tag === "holding" && state.expectsGuest);
}

/** True if the guest runs here with its output open, while its next standby is being created or synced. */
export function isAwaitingStandby({ state }: Side): boolean {
  return state.tag === "alone" || (state.tag === "syncing" && !state.held);
}

/** True if nothing but its disk keeps this side's guest from running. */
export function mayRunAlone(side: Side): boolean {
  return ["alone", "syncing", "declaring"].includes(stateName(side));
}

/** True while the VM's writes reach this side's volumes. */
export function hasCurrentData({ state }: Pick<Side, "state">): boolean {
  if (state.tag === "holding") {
    return state.link !== null;
  }
  if (state.tag === "receiving") {
    return true;
  }
  return "role" in state && state.role === "primary" && !["coldWaiting", "booting", "diverged"].includes(state.tag);
}
