/** Gives recorded rounds to the real monitor as the operator would: one in ROUND_MS, with the last findings of dependencies. */
import type { MonitoringStatus } from "../../src/api/monitoring-status.ts";
import type { ProbeSample } from "../../src/monitoring/api/prober-protocol.ts";
import { type MonitorEffect, resumeMonitor, stepMonitor } from "../../src/monitoring/core/slowdown/guest-monitor.ts";
import {
  type MeasuredSide,
  type MonitoringRound,
  type Probed,
  ROUND_MS,
} from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { sumOf } from "../../src/monitoring/core/slowdown/request-window.ts";
import type { RecordedGuest, RecordedRound } from "./lab/recording.ts";

export type ReplayedRound = {
  readonly guest: string;
  readonly atMs: number;
  readonly status: MonitoringStatus;
  readonly effects: readonly MonitorEffect[];
};

/** Recorded rounds come a little later than each second, and the one nearest to ROUND_MS ends a group. */
const EARLY_MS = 500;

/** The first group is the first round alone, from whose totals the others count. */
function groupRounds(rounds: readonly RecordedRound[]): readonly (readonly RecordedRound[])[] {
  const groups: RecordedRound[][] = [];
  let open: RecordedRound[] = [];
  let dueMs = -Infinity;
  for (const round of rounds) {
    open.push(round);
    if (round.atMs >= dueMs - EARLY_MS) {
      groups.push(open);
      open = [];
      dueMs = round.atMs + ROUND_MS;
    }
  }
  return groups;
}

/** The response that the prober would have given if it had been queried only at the end of the group. */
function joinProbed(group: readonly RecordedRound[], guest: string, atMs: number): Probed {
  const parts = group.flatMap((round) => {
    const probed = round.guests[guest]?.probed;
    return probed === undefined ? [] : [{ probed, earlierMs: atMs - round.atMs }];
  });
  const join = (kind: "probes" | "services"): Probed["probes"] => {
    const joined: Record<string, ProbeSample[]> = {};
    for (const { probed, earlierMs } of parts) {
      for (const [name, samples] of Object.entries(probed[kind])) {
        const counted = samples.filter(({ isPending }) => isPending !== true || earlierMs === 0);
        (joined[name] ??= []).push(...counted.map((sample) => ({ ...sample, ageMs: sample.ageMs + earlierMs })));
      }
    }
    return joined;
  };
  const own = (field: "waitMs" | "runMs" | "sinceMs"): number =>
    sumOf(parts.map(({ probed }) => probed.own?.[field] ?? 0));
  return {
    probes: join("probes"),
    services: join("services"),
    pathMs: parts.flatMap(({ probed }) => probed.pathMs),
    own: { waitMs: own("waitMs"), runMs: own("runMs"), sinceMs: own("sinceMs") },
  };
}

function findSide({ nodes }: RecordedRound, { name, volumes }: RecordedGuest, role: string): MeasuredSide | undefined {
  return nodes.flatMap(({ guests, ...node }) =>
    guests.filter((side) => side.guest === name && side.role === role).map((side) => ({ node, side, volumes })),
  )[0];
}

/** The rounds of each guest, without the findings of its dependencies. A prober's first response has no samples. */
export function collectRounds(
  guests: readonly RecordedGuest[],
  recorded: readonly RecordedRound[],
): readonly (readonly MonitoringRound[])[] {
  return groupRounds(recorded).map((group, index) =>
    group.slice(-1).flatMap((last) =>
      guests.map((guest) => ({
        atMs: last.atMs,
        namespace: "lab",
        name: guest.name,
        mode: guest.mode,
        spec: guest.spec,
        probed: joinProbed(index === 0 ? [] : group, guest.name, last.atMs),
        primary: findSide(last, guest, "primary"),
        standby: findSide(last, guest, "standby"),
        isInSync: last.guests[guest.name]?.isInSync ?? false,
        dependencies: {},
        changes: [],
      })),
    ),
  );
}

/** Every guest has a new monitor. `alter` changes each round before the monitor gets it. */
export function replayRounds(
  collected: readonly (readonly MonitoringRound[])[],
  alter: (round: MonitoringRound) => MonitoringRound = (round) => round,
): readonly ReplayedRound[] {
  const steps = new Map<string, ReturnType<typeof stepMonitor>>();
  return collected.flatMap((rounds) => {
    const dependencies = Object.fromEntries([...steps].map(([name, { status }]) => [name, status]));
    return rounds.map((round) => {
      const monitor = steps.get(round.name)?.monitor ?? resumeMonitor(undefined);
      const step = stepMonitor(monitor, alter({ ...round, dependencies }));
      steps.set(round.name, step);
      return { guest: round.name, atMs: round.atMs, status: step.status, effects: step.effects };
    });
  });
}
