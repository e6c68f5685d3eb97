/**
 * Exhaustive model checker for a pair. From every reachable world (global state), the pair must be able to become
 * protected again without another fault; otherwise that world is a deadlock.
 */
import type { Side } from "../../src/replication/core/side-state.ts";
import { checkWorld, hasConflict, type Rules } from "./shell.ts";
import { type Fault, listMoves, applyMove, type Move } from "./moves.ts";
import { fingerprintWorld } from "./fingerprint.ts";
import { type Finding, Search, type SearchResult, Violation } from "./search.ts";
import { NODES, type World } from "./world.ts";

export type Exploration = {
  readonly start: World;
  readonly faults: ReadonlySet<Fault>;
  readonly rules: Rules;
  readonly worldsMax: number;
  /** False where no fault that is explored may cost a guest its memory. */
  readonly mayBootCold: boolean;
};

export type ExplorationResult = SearchResult & {
  readonly protectedCount: number;
  /** Moves in which a guest was booted from its disks, its memory being lost. */
  readonly coldBootsCount: number;
  readonly deadlock: Finding | undefined;
};

/** Returns true if the guest runs with the output mode that it should have, and its standby is in sync. */
export function isProtected({ hosts, record, mode }: World): boolean {
  const owner = record?.owner === NODES[0] ? 0 : 1;
  const primary = hosts[owner];
  const standby = hosts[owner === 0 ? 1 : 0];
  const state = primary.engine?.side.state;
  return (
    record?.peerState === "InSync" &&
    state?.tag === "protected" &&
    state.mode === mode &&
    primary.guest?.mode === "running" &&
    primary.guest.gate === (mode === "FaultTolerant" ? "held" : "leased") &&
    standby.engine?.side.state.tag === "holding" &&
    standby.engine.side.state.link !== null &&
    standby.guest?.holds !== undefined &&
    standby.guest.holds !== null
  );
}

const needsOverride = (side: Side): boolean => hasConflict(side) || side.isUnbootable === true;

/** Goal states: protected, the guest shut itself down, or a replica reports that it needs an override. */
function isGoal(world: World): boolean {
  return (
    isProtected(world) ||
    world.hosts.some(({ isShutDown, engine }) => isShutDown || (engine !== null && needsOverride(engine.side)))
  );
}

export function explore({ start, faults, rules, worldsMax, mayBootCold }: Exploration): ExplorationResult {
  let coldBootsCount = 0;
  const search = new Search<World, Move>({
    start,
    worldsMax,
    listMoves: (world) => listMoves(world, faults),
    applyMove: (world, move) => {
      const after = applyMove(world, move, rules);
      checkWorld(after);
      if (after.coldBoots > world.coldBoots && !mayBootCold) {
        throw new Violation("a guest is booted from its disks, its memory is lost");
      }
      coldBootsCount += after.coldBoots - world.coldBoots;
      return after;
    },
    fingerprint: fingerprintWorld,
    label: (world) => (isGoal(world) ? "goal" : ""),
    describe,
  });
  const searched = search.run();
  return {
    ...searched,
    protectedCount: search.labelCounts.get("goal") ?? 0,
    coldBootsCount,
    deadlock: searched.isComplete
      ? search.findDeadlock((label) => label === "goal", "from here protection cannot come back")
      : undefined,
  };
}

/** Formats a world as one line. */
export function describe({ record, hosts, released }: World): string {
  const sides = hosts.map(({ engine, guest }) => {
    const state = engine === null ? "dead" : engine.side.state.tag;
    const guestText = guest === null ? "no QEMU" : `${guest.mode} ${guest.gate} "${guest.past}"`;
    return `${state}, ${guest?.mode === "incoming" ? `holds ${guest.holds?.epoch ?? "nothing"}` : guestText}`;
  });
  const quorum =
    record === null ? "no record" : `v${record.version} t${record.term} ${record.owner} ${record.peerState}`;
  return `${quorum}; a ${sides[0] ?? ""}; b ${sides[1] ?? ""}; seen "${released}"`;
}
