/** Model configurations: small worlds with their faults, which together cover all rules. */
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { explore, type ExplorationResult, isProtected } from "./explore.ts";
import { fingerprintWorld } from "./fingerprint.ts";
import { type Fault, listMoves, applyMove } from "./moves.ts";
import { productionRules, type Rules } from "./shell.ts";
import { type Budget, createWorld, emptyLink, type World } from "./world.ts";

export type Configuration = {
  readonly name: string;
  /** `stopped`: after a clean stop, and the standby is told to start the VM. */
  readonly from: "nothing" | "protected" | "stopped";
  /** The owner is told to leave that start to the standby. Otherwise they race. */
  readonly ownerWaits?: boolean;
  readonly mode?: AvailabilityMode;
  /** Set, even to false, where it matters what a standby has synced. */
  readonly durableCommits?: boolean;
  readonly links: number;
  readonly budget: Budget;
  /** Set if the faults may legitimately cost the guest its memory. */
  readonly mayBootCold?: boolean;
  readonly faults: readonly Fault[];
  /** In addition to the budget, the quorum's store is lost once, or restored to what it held at the start. */
  readonly store?: "lost" | "restored";
};

const crashes: readonly Fault[] = ["linkLost", "engineCrash", "guestCrash", "hostCrash"];
const quorum: readonly Fault[] = ["responseLost", "requestLost", "duplicate"];

export const configurations: readonly Configuration[] = [
  {
    name: "start",
    from: "nothing",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: [...crashes, ...quorum, "guestFailed"],
  },
  {
    name: "any fault",
    from: "protected",
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 1, switchovers: 0, releases: 0, modes: 0 },
    faults: [...crashes, ...quorum, "earlyTimer", "applyFailed", "guestFailed", "shutDown"],
  },
  {
    name: "switchover",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 1, releases: 0, modes: 0 },
    faults: [...crashes, ...quorum, "earlyTimer", "applyFailed", "guestFailed", "handOverCancelled"],
  },
  {
    name: "a standby that is another machine",
    from: "nothing",
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 1, releases: 0, modes: 0 },
    faults: ["otherMachine"],
  },
  ...(["FaultTolerant", "HighAvailability"] as const).map((mode): Configuration => ({
    name: `${mode}, a switchover whose load fails`,
    from: "protected",
    mode,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 1, releases: 0, modes: 0 },
    faults: ["loadFails", "handOverCancelled"],
  })),
  {
    // The modes differ only once the VM runs. With a lost host as well, this has 26,000 states and also passes.
    name: "both replicas start after a clean stop",
    from: "stopped",
    mode: "HighAvailability",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 0, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["responseLost"],
  },
  {
    name: "the standby starts after a clean stop",
    from: "stopped",
    ownerWaits: true,
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 0, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["responseLost", "requestLost", "moved"],
  },
  {
    name: "release",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 2, modes: 0 },
    // A release closes a link, so an undetected death of the standby's QEMU would be a second fault, and waste a delta.
    faults: ["linkLost", "engineCrash"],
  },
  {
    name: "links and quorum",
    from: "protected",
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "responseLost", "duplicate"],
  },
  {
    name: "links and engines",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "engineCrash", "earlyTimer"],
  },
  {
    // With an engine crash as well, this has 700,000 states and also passes.
    name: "a standby's engine is replaced",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["engineReplaced", "linkLost"],
  },
  {
    name: "crashes",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["engineCrash", "guestCrash", "hostCrash", "applyFailed"],
  },
  {
    name: "impaired, and another quorum",
    from: "protected",
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "impaired", "moved"],
  },
  {
    name: "two links",
    from: "protected",
    links: 2,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "engineCrash"],
  },
  {
    name: "HighAvailability, two links",
    from: "protected",
    mode: "HighAvailability",
    links: 2,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost"],
  },
  {
    name: "two links that both fail",
    from: "protected",
    links: 2,
    budget: { faults: 2, outputs: 0, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost"],
  },
  ...(["FaultTolerant", "HighAvailability"] as const).map((mode): Configuration => ({
    name: `${mode}, a preferred link`,
    from: "protected",
    mode,
    links: 2,
    budget: { faults: 1, outputs: 1, epochs: mode === "FaultTolerant" ? 1 : 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkPreferred"],
  })),
  {
    name: "HighAvailability, start",
    from: "nothing",
    mode: "HighAvailability",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: [...crashes, "responseLost"],
  },
  {
    name: "HighAvailability, any fault",
    from: "protected",
    mode: "HighAvailability",
    links: 1,
    budget: { faults: 1, outputs: 2, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: [...crashes, ...quorum, "applyFailed", "guestFailed", "shutDown"],
  },
  {
    name: "HighAvailability, links and quorum",
    from: "protected",
    mode: "HighAvailability",
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "responseLost", "duplicate"],
  },
  {
    name: "HighAvailability, crashes",
    from: "protected",
    mode: "HighAvailability",
    mayBootCold: true,
    links: 1,
    budget: { faults: 2, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["linkLost", "engineCrash", "hostCrash"],
  },
  {
    name: "HighAvailability, switchover",
    from: "protected",
    mode: "HighAvailability",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 1, releases: 0, modes: 0 },
    faults: [...crashes, "responseLost", "handOverCancelled"],
  },
  {
    name: "to FaultTolerant",
    from: "protected",
    mode: "HighAvailability",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 1 },
    faults: ["linkLost", "engineCrash"],
  },
  {
    // With a lost link or an engine crash as well, this has a million states and also passes (2026-11-28).
    name: "to HighAvailability",
    from: "protected",
    mayBootCold: true,
    links: 1,
    budget: { faults: 0, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 1 },
    faults: [],
  },
  ...(["FaultTolerant", "HighAvailability"] as const).flatMap((mode): Configuration[] => {
    const durable = { mode, durableCommits: true, from: "protected", links: 1 } as const;
    const epochs = mode === "FaultTolerant" ? 1 : 0;
    const budget = { faults: 1, outputs: 1, epochs, switchovers: 0, releases: 0, modes: 0 };
    return [
      { ...durable, name: `${mode}, durable commits`, budget, faults: crashes },
      {
        ...durable,
        name: `${mode}, durable commits from the start to a blackout`,
        from: "nothing",
        mayBootCold: true,
        budget,
        faults: ["blackout"],
      },
      {
        ...durable,
        name: `${mode}, durable commits, a lost link and a blackout`,
        mayBootCold: true,
        budget: { ...budget, faults: 2 },
        faults: ["blackout", "linkLost"],
      },
      {
        ...durable,
        name: `${mode}, durable commits, a preferred link`,
        links: 2,
        budget,
        faults: ["linkPreferred"],
      },
    ];
  }),
  {
    name: "volumes that are empty or half copied",
    from: "nothing",
    mayBootCold: true,
    links: 1,
    budget: { faults: 1, outputs: 0, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
    faults: ["volumesLost", "forcedInResync"],
  },
  ...(["FaultTolerant", "HighAvailability"] as const).flatMap((mode) =>
    (["lost", "restored"] as const).map((store): Configuration => ({
      name: `${mode}, the quorum's store is ${store}`,
      from: "protected",
      mode,
      store,
      mayBootCold: true,
      links: 1,
      budget: { faults: 1, outputs: 1, epochs: 0, switchovers: 0, releases: 0, modes: 0 },
      faults: ["linkLost", "hostCrash"],
    })),
  ),
];

export function runConfiguration(configuration: Configuration, rules: Rules = productionRules): ExplorationResult {
  const { from, links, budget, faults, mode, durableCommits, store, mayBootCold = false } = configuration;
  const none = { faults: 0, outputs: 0, epochs: 0, switchovers: 0, releases: 0, modes: 0 };
  const initial = { ...createWorld(links, none, mode), durableCommits };
  const start: World = { ...(from === "nothing" ? initial : startProtected(initial)), budget };
  if (from === "stopped") {
    stopCleanly(start, configuration.ownerWaits === true);
  }
  start.tracksContent = faults.includes("volumesLost") || faults.includes("forcedInResync");
  if (store !== undefined) {
    start.storeLoss = { replacement: store === "lost" ? null : start.record, hasHappened: false };
  }
  return explore({ start, faults: new Set(faults), rules, worldsMax: 4_000_000, mayBootCold });
}

function stopCleanly(world: World, ownerWaits: boolean): void {
  const { hosts, links } = world;
  const stopped = { engine: null, guest: null, isShutDown: false, isCleanStop: true, text: "" };
  const generation = hosts[0].generation;
  world.hosts = [
    { ...stopped, generation, coldStart: ownerWaits ? "Wait" : undefined },
    { ...stopped, generation: generation && { ...generation, isOwner: false }, coldStart: "Claim" },
  ];
  world.links = links.map(({ name }) => emptyLink(name));
  world.calls = [];
}

/** The nearest protected world with production's rules. */
function startProtected(initial: World): World {
  const seen = new Set<string>();
  let level: World[] = [initial];
  while (level.length > 0) {
    const found = level.find(
      (world) => isProtected(world) && (world.durableCommits !== true || world.hosts[1].durableSince !== undefined),
    );
    if (found !== undefined) {
      return found;
    }
    const next: World[] = [];
    for (const world of level) {
      for (const move of listMoves(world, new Set())) {
        const after = applyMove(world, move, productionRules);
        const { low, high } = fingerprintWorld(after);
        const key = `${low}.${high}`;
        if (!seen.has(key)) {
          seen.add(key);
          next.push(after);
        }
      }
    }
    level = next;
  }
  throw new Error("without any fault the pair never becomes protected");
}
