/**
 * Remedies for a slowdown. A switchover leaves a replica on the slow node, so it is offered only if the standby's own stats show that
 * it would help, and responses need not wait for what is slow there.
 */
import type { Layer, Slowdown } from "../../../api/monitoring-status.ts";
import type { LayerShare } from "./attribution.ts";
import type { LayerCosts } from "./layer-costs.ts";
import type { MonitoringRound } from "./monitoring-round.ts";
import type { SlowDependency } from "./slow-dependency.ts";
import { formatShareSubject, nodeNameOf, formatLatencyMs } from "./slowdown-messages.ts";

type Remedy = NonNullable<Slowdown["remedy"]>;
type RemedyContext = {
  readonly round: MonitoringRound;
  readonly now: LayerCosts;
  readonly dependency: SlowDependency | undefined;
};

/** A switchover is disruptive, so the standby has to be at least twice as good. */
const SWITCHOVER_RATIO_MAX = 0.5;
/** Above this CPU pressure, an additional guest would wait too. */
const PRESSURE_MAX = 0.4;

function offerSwitchover(round: MonitoringRound, message: string, fallback: string): Remedy {
  // The command persists in notifications. Naming the node makes it idempotent, so a second run does not move the guest back.
  const to = round.standby === undefined ? "" : ` --to ${round.standby.node.node}`;
  return round.isInSync
    ? { says: message, command: `kubectl twinrun switchover ${round.name}${to} -n ${round.namespace}` }
    : { says: `${fallback} A switchover has to wait until the standby is in sync.` };
}

/** The most that the status takes. */
const COMMAND_LENGTH_MAX = 512;

/** The VM waits for the disks of both replicas, so the slowdown ends only when neither is on the slow one. */
function offerMove(share: LayerShare, round: MonitoringRound, role: "primary" | "standby"): Remedy {
  const { name, namespace } = round;
  const spare = round.findSpare?.();
  const fix = `Repair the storage of ${formatShareSubject(share, round)}, or move that replica to`;
  const slowNode = round[role]?.node.node ?? "";
  const nodes = spare?.placement.map((node) => (node === slowNode ? spare.node : node));
  const command = `kubectl patch pvm ${name} -n ${namespace} --type merge -p '${JSON.stringify({ spec: { placement: { nodes } } })}'`;
  const switchover = role === "primary" ? " It first switches over, which breaks connections on the pod network." : "";
  return spare?.placement.includes(slowNode) !== true || command.length > COMMAND_LENGTH_MAX
    ? { says: `${fix} another node (spec.placement) or storage class (spec.storage).` }
    : {
        says: `${fix} ${spare.node}. ${name} keeps running, and is unprotected during the copy.${switchover}`,
        command,
      };
}

const addSentence = (remedy: Remedy, sentence: string): Remedy => ({ ...remedy, says: `${remedy.says} ${sentence}` });

function remedyDisk(share: LayerShare, { round, now }: RemedyContext): Remedy {
  const [onPrimary, onStandby] = [now.primary, now.standby].map(({ disks }) => disks?.get(share.disk ?? ""));
  const standbyNode = nodeNameOf(round, "standby");
  const fix = `Check the storage of ${formatShareSubject(share, round)}.`;
  if (onPrimary === undefined || onStandby === undefined || onStandby.perMs === 0) {
    return { says: `${fix} Whether a switchover helps is not known: the disk of ${standbyNode} is not measured.` };
  }
  const standbyMs = formatLatencyMs(onStandby.ms);
  if (onStandby.ms > SWITCHOVER_RATIO_MAX * onPrimary.ms) {
    return { says: `${fix} A switchover does not help: the disk of ${standbyNode} takes ${standbyMs} ms.` };
  }
  if (round.hasDurableCommits === true || round.mode === "HighAvailability") {
    const wait = round.hasDurableCommits === true ? "commit" : "write";
    const warning = `A switchover alone helps only reads: every ${wait} would still wait for the slow disk.`;
    return addSentence(offerMove(share, round, "primary"), warning);
  }
  const moves = `A switchover moves ${round.name} to ${standbyNode}, whose disk responds in ${standbyMs} ms.`;
  const rest = "The slow disk is then the standby's. If it cannot keep up with the writes, move that replica too.";
  return offerSwitchover(round, `${moves} ${rest}`, fix);
}

function remedyCpu({ round, now }: RemedyContext): Remedy {
  const [primaryNode, standbyNode] = [nodeNameOf(round, "primary"), nodeNameOf(round, "standby")];
  const [onPrimary, onStandby] = [now.primary.pressure, now.standby.pressure];
  const fix = `Move other workloads off ${primaryNode}, or reserve CPUs for the VM and for Twinrun's agent.`;
  if (onPrimary === undefined || onStandby === undefined) {
    return { says: `${fix} Whether a switchover helps is not known: the load of the two nodes is not measured.` };
  }
  const waits = `tasks wait for a CPU ${Math.round(100 * onStandby)} % of the time`;
  const rest = `Replication still needs the agent on ${primaryNode}: if a delay remains, move other workloads off that node.`;
  return onStandby > Math.min(PRESSURE_MAX, SWITCHOVER_RATIO_MAX * onPrimary)
    ? { says: `${fix} A switchover does not help: on ${standbyNode} ${waits}.` }
    : offerSwitchover(round, `A switchover moves ${round.name} to ${standbyNode}, where ${waits}. ${rest}`, fix);
}

const REMEDIES: Record<Layer, (share: LayerShare, context: RemedyContext) => Remedy> = {
  ClientLink: (share, { round }) => ({ says: `Look for congestion or delay in ${formatShareSubject(share, round)}.` }),
  Dependency: (_, { dependency }) =>
    dependency?.remedy ?? { says: `Check ${dependency?.chain.at(-1) ?? "the dependency"} first.` },
  GuestLoad: () => ({
    says: "Check what runs in the VM, or give it more vCPUs. Moving does not help: the workload moves with it.",
  }),
  GuestMemory: () => ({
    says: "Find the process that changes so much memory. If that is unavoidable, HighAvailability copies no memory, but restarts the VM after a failure.",
  }),
  ProcessorLimit: () => ({
    says: "Raise or remove the VM's CPU limit, which takes a restart. Moving does not help: the limit applies on both nodes.",
  }),
  NodeProcessor: (_, context) => remedyCpu(context),
  Engine: ({ role = "primary" }, { round }) => ({
    says: `Give Twinrun's agent on ${nodeNameOf(round, role)} more CPU. A switchover does not help: checkpoints need the engines of both nodes.`,
  }),
  Disk: remedyDisk,
  StandbyDisk: (share, { round }) =>
    addSentence(offerMove(share, round, "standby"), "Do not switch over: the VM would run on that volume."),
  ReplicationLink: (share, { round }) => ({
    says: `Look for congestion or delay on ${formatShareSubject(share, round)}. A switchover does not help: the same link is used in the other direction.`,
  }),
  Resync: () => ({
    says: "It ends with the resync. To slow resyncs down, set resyncMiBPerSecond for the VM that is copied.",
  }),
};

/** Every round trip but one is avoidable. That is worth reporting if their buffering is a tenth of the request. */
function adviseConnectionReuse({ round, now }: RemedyContext): string | undefined {
  const tripsCount = Math.round(now.roundTripsCount);
  const savedMs = (tripsCount - 1) * (now.holdMs ?? 0);
  return round.mode === "FaultTolerant" && savedMs >= now.latencyMs / 10
    ? `Each of a request's ${tripsCount} round trips waits for a checkpoint: clients that keep their connections save ${formatLatencyMs(savedMs)} ms.`
    : undefined;
}

/** `cause` is the largest share, if that is a cause. Undefined if there is nothing to advise. */
export function chooseRemedy(cause: LayerShare | undefined, context: RemedyContext): Remedy | undefined {
  const remedy = cause === undefined ? undefined : REMEDIES[cause.layer](cause, context);
  const message = [remedy?.says, adviseConnectionReuse(context)].filter((sentence) => sentence !== undefined).join(" ");
  return message === "" ? undefined : { ...remedy, says: message.slice(0, 512) };
}
