/** What helps against a slowdown. A switchover is offered only after the other side's own figures were looked at. */
import { type Layer, type Slowdown } from "../../../api/monitoring-status.ts";
import { type LayerShare } from "./attribution.ts";
import { type LayerCosts } from "./layer-costs.ts";
import { type MonitoringRound } from "./monitoring-round.ts";
import { type SlowDependency } from "./slow-dependency.ts";
import { nameSubject, nodeNameOf, writeMs } from "./slowdown-messages.ts";

type Remedy = NonNullable<Slowdown["remedy"]>;
type Case = {
  readonly round: MonitoringRound;
  readonly now: LayerCosts;
  readonly dependency: SlowDependency | undefined;
};

/** A move disturbs, so the other side has to be at least twice as good. */
const BETTER = 0.5;
/** On a node where tasks wait for a processor for more of the time, one more guest waits too. */
const PRESSURE_MAX = 0.4;

function offerSwitchover(round: MonitoringRound, says: string, otherwise: string): Remedy {
  // The command lives on in notices. With the node in it, whoever runs it a second time does not move the guest back.
  const to = round.standby === undefined ? "" : ` --to ${round.standby.node.node}`;
  return round.isInSync
    ? { says, command: `kubectl twinrun switchover ${round.name}${to} -n ${round.namespace}` }
    : { says: `${otherwise} A switchover has to wait until the standby is in sync.` };
}

function remedyDisk(share: LayerShare, { round, now }: Case): Remedy {
  const [here, there] = [now.primary, now.standby].map(({ disks }) => disks?.get(share.disk ?? ""));
  const other = nodeNameOf(round, "standby");
  const mend = `See to the storage of ${nameSubject(share, round)}.`;
  if (here === undefined || there === undefined || there.perMs === 0) {
    return { says: `${mend} Whether a switchover helps is not known: the disk of ${other} is not measured.` };
  }
  if (there.ms > BETTER * here.ms) {
    return { says: `${mend} Moving does not help: the disk of ${other} takes ${writeMs(there.ms)} ms.` };
  }
  const then =
    round.mode === "FaultTolerant"
      ? "The slow disk then is the standby's, and still delays answers if it cannot keep up with the writes."
      : "That helps reads; writes are mirrored, and may still wait for the slow disk.";
  const moves = `A switchover moves ${round.name} to ${other}, whose disk answers in ${writeMs(there.ms)} ms.`;
  return offerSwitchover(round, `${moves} ${then}`, mend);
}

function remedyProcessor({ round, now }: Case): Remedy {
  const [own, other] = [nodeNameOf(round, "primary"), nodeNameOf(round, "standby")];
  const [here, there] = [now.primary.pressure, now.standby.pressure];
  const mend = `Take other work off ${own}, or reserve processors for the guest and for Twinrun's agent.`;
  if (here === undefined || there === undefined) {
    return { says: `${mend} Whether a switchover helps is not known: the load of the two nodes is not measured.` };
  }
  const waits = `tasks wait for a processor ${Math.round(100 * there)} % of the time`;
  return there > Math.min(PRESSURE_MAX, BETTER * here)
    ? { says: `${mend} Moving does not help: on ${other} ${waits}.` }
    : offerSwitchover(round, `A switchover moves ${round.name} to ${other}, where ${waits}.`, mend);
}

const REMEDIES: Record<Layer, (share: LayerShare, given: Case) => Remedy> = {
  ClientLink: (share, { round }) => ({ says: `Look for what fills or delays ${nameSubject(share, round)}.` }),
  Dependency: (_, { dependency }) =>
    dependency?.remedy ?? { says: `Look at ${dependency?.chain.at(-1) ?? "the dependency"} first.` },
  GuestLoad: () => ({
    says: "Look for what runs in the guest, or give it more virtual processors. Moving does not help: its work moves along.",
  }),
  GuestMemory: () => ({
    says: "Look for the program that changes so much memory. If it has to, HighAvailability copies no memory, but restarts the guest after a failure.",
  }),
  ProcessorLimit: () => ({
    says: "Raise or remove the limit of processors in the VirtualMachine. Moving does not help: the limit moves along.",
  }),
  NodeProcessor: (_, given) => remedyProcessor(given),
  Engine: ({ role = "primary" }, { round }) => ({
    says: `Give Twinrun's agent on ${nodeNameOf(round, role)} more processor time. Moving does not help: checkpoints need the engines of both nodes.`,
  }),
  Disk: remedyDisk,
  StandbyDisk: (share, { round }) => ({
    says: `See to the storage of ${nameSubject(share, round)}. Do not switch over: the guest would run on that volume.`,
  }),
  ReplicationLink: (share, { round }) => ({
    says: `Look for what fills or delays ${nameSubject(share, round)}. Moving does not help: the same link is used from the other side.`,
  }),
  Resync: () => ({
    says: "It ends with the resync. To slow resyncs down, set resyncMiBPerSecond for the guest that is copied.",
  }),
};

/** Every round trip but one is avoidable. That is worth saying if their holds are a tenth of the request. */
function adviseKeptConnections({ round, now }: Case): string | undefined {
  const tripsCount = Math.round(now.roundTripsCount);
  const savedMs = (tripsCount - 1) * (now.holdMs ?? 0);
  return round.mode === "FaultTolerant" && savedMs >= now.latencyMs / 10
    ? `Each of a request's ${tripsCount} round trips waits for a checkpoint: clients that keep their connections save ${writeMs(savedMs)} ms.`
    : undefined;
}

/** `cause` is the largest share, if that is a cause. Undefined if there is nothing to advise. */
export function chooseRemedy(cause: LayerShare | undefined, given: Case): Remedy | undefined {
  const remedy = cause === undefined ? undefined : REMEDIES[cause.layer](cause, given);
  const says = [remedy?.says, adviseKeptConnections(given)].filter((sentence) => sentence !== undefined).join(" ");
  return says === "" ? undefined : { ...remedy, says: says.slice(0, 512) };
}
