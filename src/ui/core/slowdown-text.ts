/** Slowdown texts: latency breakdown, unmeasured layers and remedy. */
import { type Layer, type Slowdown } from "../../api/monitoring-status.ts";
import { writeAge, writeAgeOf } from "../../lib/age.ts";
import { round } from "../../lib/round.ts";
import { sharedMsOf } from "../../monitoring/core/slowdown/track-status.ts";
import { type DescribedField } from "./described-fields.ts";
import { toSentence } from "./protection-summary.ts";

const LAYER_WORDS: Readonly<Partial<Record<string, string>>> = {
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
const sayLayer = (layer: Layer): string => LAYER_WORDS[layer] ?? layer;

export const sayCauses = ({ causes }: Slowdown): string =>
  causes.length === 0 ? "unknown" : causes.map(sayLayer).join(" and ");

export type ShownShare = {
  readonly says: string;
  /** The affected instance of the layer; empty if there is only one. */
  readonly subject: string;
  readonly ms: number;
  /** Its part of all shares, from 0 to 1. */
  readonly part: number;
  readonly role: "cause" | "other" | "unexplained";
};

/** The largest first, and the unexplained rest last, even if it is zero. */
export function listShownShares({ shares, causes, unexplainedMs }: Slowdown): readonly ShownShare[] {
  const wholeMs = shares.reduce((sum, { ms }) => sum + ms, unexplainedMs);
  const partOf = (ms: number): number => (wholeMs > 0 ? ms / wholeMs : 0);
  const explained = shares
    .filter(({ ms }) => ms > 0)
    .sort((one, other) => other.ms - one.ms)
    .map(({ layer, ms, subject = "" }): ShownShare => {
      const role = causes.includes(layer) ? "cause" : "other";
      return { says: sayLayer(layer), subject, ms, part: partOf(ms), role };
    });
  const rest = { says: "unexplained", subject: "", ms: unexplainedMs, part: partOf(unexplainedMs) };
  return [...explained, { ...rest, role: "unexplained" }];
}

/** The title of the shares. */
export const sayShared = (slowdown: Slowdown): string =>
  `Where the ${slowdown.healthyMs === undefined ? "" : "extra "}${round(sharedMsOf(slowdown))} ms of probe ${slowdown.probe} go`;

export function listSlowdownFields({ unmeasured = [], changes = [] }: Slowdown): readonly DescribedField[] {
  return [
    ["Not measured", unmeasured.length === 0 ? undefined : unmeasured.map(sayLayer).join(", ")],
    ["Changed then", changes.length === 0 ? undefined : changes.map(toSentence).join(" ")],
  ];
}

/** The title of a slowdown that is over. */
export const sayPastSlowdown = ({ since, until = since }: Slowdown, nowMs: number): string =>
  `The last slowdown ended ${writeAgeOf(until, nowMs)} ago, after ${writeAge(Date.parse(until) - Date.parse(since))}`;

/** The name of the guest that the command of a remedy switches over; undefined for any other command. */
export const findSwitchedGuest = (command: string): string | undefined =>
  /^kubectl twinrun switchover ([-a-z0-9.]+) /.exec(command)?.[1];
