/** Debounced fault detection for a guest's uplinks on this node. */
import { LOST_PORT_PREFIX } from "../../api/fault.ts";
import { FLAP_MS } from "./uplink-hand-over.ts";
import { type FaultEvent, SETTLE_MS } from "../../cluster/core/faults/fault-log.ts";

export type ObservedUplink = { readonly name: string; readonly up: boolean };
/** An uplink's state, and the time of its last change. */
type WatchedUplink = ObservedUplink & { readonly sinceMs: number; readonly isReported: boolean };
export type UplinkWatch = readonly WatchedUplink[];
export type UplinkStep = { readonly watch: UplinkWatch; readonly events: readonly FaultEvent[] };

export function stepUplinks(
  watch: UplinkWatch,
  seen: readonly ObservedUplink[],
  { node, nowMs }: { readonly node: string; readonly nowMs: number },
): UplinkStep {
  const events: FaultEvent[] = [];
  const after = seen.map(({ name, up }): WatchedUplink => {
    const known = watch.find((each) => each.name === name);
    const [sinceMs, wasReported] = known?.up === up ? [known.sinceMs, known.isReported] : [nowMs, false];
    const isDue = !wasReported && nowMs - sinceMs >= (up ? SETTLE_MS : FLAP_MS);
    if (isDue) {
      events.push(encodeEvent(node, { name, up }));
    }
    return { name, up, sinceMs, isReported: wasReported || isDue };
  });
  return { watch: after, events };
}

/** `down`: all of a guest's uplinks are down, for a cause at this node. `degraded`: any other failure of an uplink. */
export type UplinkHealth = "up" | "degraded" | "down";

/** A lost port alone is never `down`, because it does not show that this node is cut off from its peer. */
export function evaluateUplinks(all: readonly ObservedUplink[], isLocal: () => boolean): UplinkHealth {
  if (all.every(({ up }) => up)) {
    return "up";
  }
  const uplinks = all.filter(({ name }) => !name.startsWith(LOST_PORT_PREFIX));
  return uplinks.length === 0 || uplinks.some(({ up }) => up) || !isLocal() ? "degraded" : "down";
}

function encodeEvent(node: string, { name, up }: ObservedUplink): FaultEvent {
  const component = `uplink/${name}` as const;
  const message = name.startsWith(LOST_PORT_PREFIX)
    ? `the VM's port ${name.slice(LOST_PORT_PREFIX.length)} on ${node} has left its bridge`
    : `${name} of ${node} is down`;
  return up
    ? { tag: "repaired", node, component, code: "UplinkDown" }
    : { tag: "faulted", node, component, code: "UplinkDown", message };
}
