/**
 * Reads recordings of the prototype, which had one guest, one client that sent several requests a second, and six causes.
 *
 * Its lines are `phase` (before, during, after), `service` and `path` (one request each), and `layers` (the primary's totals, each
 * second). What its lab neither recorded nor ever injected is given as idle: the standby's engine and disk, resyncs, and a limit of
 * the guest's own. It limited CPU time by a quota, which stands for other work on the node. Its `rttMs` is no round trip, and is
 * left out.
 */
import { monitoring } from "../../src/api/monitoring.ts";
import type { NodeStats, SideStats } from "../../src/monitoring/api/node-stats.ts";
import type { Mark, RecordedRound, Recording } from "./lab/recording.ts";

type Total = { readonly count: number; readonly ms: number };
type Schedule = { readonly run: number; readonly wait: number };
type Request = { readonly kind: "service" | "path"; readonly at: number; readonly ms: number };
type Phase = {
  readonly kind: "phase";
  readonly at: number;
  readonly cause: string;
  readonly phase: keyof typeof PHASES;
};
type Layers = Readonly<Record<"vcpu" | "mainLoop" | "engine", Schedule>> & {
  readonly kind: "layers";
  readonly at: number;
  readonly state: string;
  readonly disk: Total;
  readonly hold: Total;
  readonly phases: Readonly<Record<string, Total>>;
  readonly epochs: number;
  readonly dirtyPages: number;
  readonly sentBytes: number;
};
export type PrototypeEntry = Request | Phase | Layers;

const GUEST = "orders";
const PHASES = { before: "healthy", during: "injected", after: "over" } as const;
const EXPECTED: Readonly<Record<string, Mark["expected"]>> = {
  none: "unknown",
  processor: "NodeProcessor",
  disk: "Disk",
  clientLink: "ClientLink",
  replicationLink: "ReplicationLink",
  checkpoint: "Engine",
  guestBusy: "GuestLoad",
};

const toSchedule = ({ run, wait }: Schedule): { runMs: number; waitMs: number } => ({ runMs: run, waitMs: wait });

function toNodes(layers: Layers): NodeStats[] {
  const node = (name: string, side: Omit<SideStats, "guest" | "instance">): NodeStats => ({
    node: name,
    atMs: layers.at,
    coresCount: 2,
    runningCount: 1,
    resyncs: { count: 0, sentBytes: 0 },
    guests: [{ guest: GUEST, instance: name, ...side }],
  });
  const { epochs: count, dirtyPages: dirtyPagesCount, sentBytes, phases } = layers;
  return [
    node("a", {
      role: "primary",
      state: layers.state,
      vcpus: { ...toSchedule(layers.vcpu), count: 1 },
      mainLoop: toSchedule(layers.mainLoop),
      engine: toSchedule(layers.engine),
      limit: { throttledMs: 0 },
      disks: [{ id: "disk0", ...layers.disk }],
      hold: layers.hold,
      checkpoints: { count, dirtyPagesCount, sentBytes, phases },
    }),
    node("b", { role: "standby", state: "holding", engine: { runMs: 0, waitMs: 0 }, disks: [] }),
  ];
}

function toRound(layers: Layers, requests: readonly Request[]): RecordedRound {
  const service = requests.filter(({ kind }) => kind === "service");
  const samples = service.map(({ at, ms }) => ({ ageMs: layers.at - at, ms, phases: {}, roundTripsCount: 1 }));
  const pathMs = requests.filter(({ kind }) => kind === "path").map(({ ms }) => ms);
  const probed = { probes: { service: samples }, services: {}, pathMs };
  const guest = { probed, isInSync: layers.state === "protected", usersMs: service.map(({ ms }) => ms) };
  return { kind: "round", atMs: layers.at, guests: { [GUEST]: guest }, nodes: toNodes(layers) };
}

function toMark({ at, cause, phase }: Phase, strength: Mark["strength"]): Mark {
  const expected = EXPECTED[cause];
  if (expected === undefined) {
    throw new Error(`the prototype has no cause ${cause}; it has ${Object.keys(EXPECTED).join(", ")}`);
  }
  return { kind: "mark", atMs: at, phase: PHASES[phase], guest: GUEST, cause, strength, expected };
}

/** The prototype ran beside other work, so its machine is a busy one. It injected each cause strongly and weakly in turns. */
export function convertPrototype(lines: readonly PrototypeEntry[]): Recording {
  const entries: (RecordedRound | Mark)[] = [];
  const requests: Request[] = [];
  const runsCounts = new Map<string, number>();
  for (const line of lines.toSorted((one, other) => one.at - other.at)) {
    if (line.kind === "layers") {
      entries.push(toRound(line, requests.splice(0)));
    } else if (line.kind === "phase") {
      const runsCount = (runsCounts.get(line.cause) ?? 0) + Number(line.phase === "before");
      runsCounts.set(line.cause, runsCount);
      entries.push(toMark(line, runsCount % 2 === 1 ? "strong" : "weak"));
    } else {
      requests.push(line);
    }
  }
  const spec = monitoring.parse({ probes: [{ name: "service", port: 7015 }] });
  return { head: { kind: "head", machine: "busy", guests: [{ name: GUEST, mode: "FaultTolerant", spec }] }, entries };
}
