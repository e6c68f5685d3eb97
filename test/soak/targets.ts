/** Decides which VM a round hits, and which VMs may reboot in it. */
import { present } from "../../src/lib/assert.ts";
import type { Random } from "../../src/lib/random.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import type { Round } from "./catalogue.ts";
import type { FaultContext, FaultName, Requirements } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import type { FaultyDisks } from "./faulty-disks.ts";
import { storeFaults } from "./pair-store.ts";
import { damageFaults } from "./silent-damage.ts";

export const pairedFaults = { ...plainFaults, ...storeFaults };

/** `faultsCount` is the number of faults that its mode has had. */
type Candidate = { readonly name: string; readonly mode: AvailabilityMode; readonly faultsCount: number };

/** What a round requires of its VM, and of the other one. */
function listRequirements(round: Round): readonly [own: Requirements, other: Requirements] {
  if (round.tag === "single" || round.tag === "restart") {
    return [round.tag === "single" ? round.fault : round.restart, {}];
  }
  const [first, second] = [pairedFaults[round.pair.first], pairedFaults[round.pair.second]];
  return round.pair.onOther === true
    ? [first, second]
    : [{ mode: first.mode ?? second.mode, disk: first.disk ?? second.disk }, {}];
}

/** The setting that a round needs for its VM, if any. */
export const findRequiredDurability = (round: Round): boolean | undefined => listRequirements(round)[0].durableCommits;

/** Returns a VM with the required disk, and its mode for the round. Prefers the required mode, or else the one with fewer faults. */
export function chooseTarget(
  round: Round,
  candidates: readonly Candidate[],
  disks: FaultyDisks,
  random: Random,
): Pick<Candidate, "name" | "mode"> {
  const [own, other] = listRequirements(round);
  const hasDisk = ({ name }: Candidate, { disk }: Requirements): boolean =>
    disk === undefined || disks.find(name, disk) !== undefined;
  const possible = candidates.filter((one) => candidates.every((each) => hasDisk(each, each === one ? own : other)));
  const rankOf = ({ mode, faultsCount }: Candidate): number => (mode === own.mode ? -1 : faultsCount);
  const best = possible.filter((one) => rankOf(one) === Math.min(...possible.map(rankOf)));
  const { name, mode } = present(best[random.below(best.length)], `a VM for ${round.name}`);
  return { name, mode: own.mode ?? mode };
}

/** Faults that leave every primary running, and so must not reboot a VM in either mode. */
const SPARING_ALL: ReadonlySet<FaultName> = new Set([
  ...["killStandbyQemu", "killStandbyEngine", "failStandbyWrites", "failStandbyReads", "fillStandbyVolume"],
  ...["slowStandbyDisk", "hangStandbyDisk", "switchOver", "askFullResync", "lowerLevel", "cutOneLink"],
  ...["killQuorum", "stopQuorum", "powerOffQuorum", "fillQuorumVolume", "cutQuorumFromPrimary", "cutQuorumFromStandby"],
  ...["pullPrimaryUplink", "pullStandbyUplink", "rebootPrimary", "rebootStandby"],
  ...["replacePrimaryAgent", "replaceStandbyAgent", "changeTimeout"],
]);
/** Faults of the standby's host, on which another VM may have its primary. */
const SPARING_TARGET: ReadonlySet<FaultName> = new Set([
  "powerOffStandby",
  "isolateStandby",
  "killStandbyAgent",
  "emptyStandbyVolume",
  "renameStandbyDeviceDuringResync",
  ...Object.keys(damageFaults),
]);

/** A FaultTolerant VM may reboot only in a round that expects a reboot. In HighAvailability mode, any failover is one. */
export function listMayReboot(round: Round, { cluster, guest }: FaultContext): readonly string[] {
  const faults = "pair" in round ? [round.pair.first, round.pair.second] : [round.name];
  const isSpared = (name: string): boolean =>
    cluster.modeOf(name) === "FaultTolerant" ||
    faults.every((fault) => SPARING_ALL.has(fault) || (name === guest && SPARING_TARGET.has(fault)));
  return cluster.guests.map(({ name }) => name).filter((name) => round.tag === "restart" || !isSpared(name));
}
