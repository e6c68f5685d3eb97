/** Slowdown texts: latency breakdown, unmeasured layers and remedy. */
import type { Layer, Slowdown } from "../../api/monitoring-status.ts";
import { formatAge, formatAgeOf } from "../../lib/age.ts";
import { round } from "../../lib/round.ts";
import { attributableMsOf } from "../../monitoring/core/slowdown/track-status.ts";
import type { DescribedField } from "./described-fields.ts";
import { toSentence } from "./protection-summary.ts";

const LAYER_LABELS: Readonly<Partial<Record<string, string>>> = {
  ClientLink: "client network",
  Dependency: "dependency",
  GuestLoad: "VM's own load",
  GuestMemory: "VM's dirty memory",
  ProcessorLimit: "VM's CPU limit",
  NodeProcessor: "node's CPUs",
  Engine: "engine",
  Disk: "disk",
  StandbyDisk: "standby's disk",
  ReplicationLink: "replication link",
  Resync: "resync",
} satisfies Record<Layer, string>;

/** A newer operator may name a layer that this release does not know. */
const formatLayer = (layer: Layer): string => LAYER_LABELS[layer] ?? layer;

export const formatCauses = ({ causes }: Slowdown): string =>
  causes.length === 0 ? "unknown" : causes.map(formatLayer).join(" and ");

export type ShareView = {
  readonly label: string;
  /** The affected instance of the layer; empty if there is only one. */
  readonly subject: string;
  readonly ms: number;
  /** The fraction of the total latency, from 0 to 1. */
  readonly fraction: number;
  readonly role: "cause" | "other" | "unexplained";
};

/** The largest first, and the unexplained rest last, even if it is zero. */
export function listShareViews({ shares, causes, unexplainedMs }: Slowdown): readonly ShareView[] {
  const totalMs = shares.reduce((sum, { ms }) => sum + ms, unexplainedMs);
  const fractionOf = (ms: number): number => (totalMs > 0 ? ms / totalMs : 0);
  const explained = shares
    .filter(({ ms }) => ms > 0)
    .sort((one, other) => other.ms - one.ms)
    .map(({ layer, ms, subject = "" }): ShareView => {
      const role = causes.includes(layer) ? "cause" : "other";
      return { label: formatLayer(layer), subject, ms, fraction: fractionOf(ms), role };
    });
  const rest = { label: "unexplained", subject: "", ms: unexplainedMs, fraction: fractionOf(unexplainedMs) };
  return [...explained, { ...rest, role: "unexplained" }];
}

/** The title of the shares. */
export const formatBreakdownTitle = (slowdown: Slowdown): string =>
  `Where the ${slowdown.healthyMs === undefined ? "" : "extra "}${round(attributableMsOf(slowdown))} ms of probe ${slowdown.probe} go`;

export function listSlowdownFields({ unmeasured = [], changes = [] }: Slowdown): readonly DescribedField[] {
  return [
    ["Not measured", unmeasured.length === 0 ? undefined : unmeasured.map(formatLayer).join(", ")],
    ["At the onset", changes.length === 0 ? undefined : changes.map(toSentence).join(" ")],
  ];
}

/** The title of a slowdown that is over. */
export const formatPastSlowdown = ({ since, until = since }: Slowdown, nowMs: number): string =>
  `The last slowdown ended ${formatAgeOf(until, nowMs)} ago, after ${formatAge(Date.parse(until) - Date.parse(since))}`;

/** The name of the guest that the command of a remedy switches over; undefined for any other command. */
export const findSwitchedGuest = (command: string): string | undefined =>
  /^kubectl twinrun switchover ([-a-z0-9.]+) /.exec(command)?.[1];
