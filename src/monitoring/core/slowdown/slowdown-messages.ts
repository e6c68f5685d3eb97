/** User-facing messages for a slowdown. */
import type { Layer, Slowdown } from "../../../api/monitoring-status.ts";
import type { LayerShare } from "./attribution.ts";
import type { SideRole } from "./layer-rates.ts";
import type { MonitoringRound } from "./monitoring-round.ts";
import { formatUtcMinute } from "./recent-changes.ts";
import { entryOf } from "./slow-dependency.ts";
import { attributableMsOf } from "./track-status.ts";

export const nodeNameOf = (round: MonitoringRound, role: SideRole): string =>
  round[role]?.node.node ?? `the ${role}'s node`;

/** Whole milliseconds, and tenths below ten. */
export const formatLatencyMs = (ms: number): string => String(ms < 10 ? Math.round(10 * ms) / 10 : Math.round(ms));

/**
 * Names the component of a share, such as `volume orders-data on node-a`. Subjects of shared layers are stored and compared.
 */
export function formatShareSubject({ layer, role = "primary", disk = "" }: LayerShare, round: MonitoringRound): string {
  const [primary, standby] = [nodeNameOf(round, "primary"), nodeNameOf(round, "standby")];
  const volume = (side: SideRole): string =>
    `volume ${entryOf(round[side]?.volumes, disk) ?? disk} on ${nodeNameOf(round, side)}`;
  const subjects: Record<Layer, string> = {
    ClientLink: `the network between the clients and ${primary}`,
    Dependency: "a dependency",
    GuestLoad: `the workload of ${round.name}`,
    GuestMemory: `the memory that ${round.name} changes`,
    ProcessorLimit: `the CPU limit of ${round.name}`,
    NodeProcessor: `the processors of ${primary}`,
    Engine: `the engine on ${nodeNameOf(round, role)}`,
    Disk: volume("primary"),
    StandbyDisk: volume("standby"),
    ReplicationLink: `the replication link from ${primary} to ${standby}`,
    Resync: `a resync on ${primary} or ${standby}`,
  };
  return subjects[layer];
}

/** Each follows "218 of the extra 260 ms are". */
const PREDICATES: Record<Layer, (subject: string) => string> = {
  ClientLink: (subject) => `lost in ${subject}`,
  Dependency: (subject) => {
    const [chain = "", ...cause] = subject.split(": ");
    const waits = `waits for ${chain.replaceAll(" -> ", ", which waits for ")}`;
    return cause.length === 0 ? `${waits}, which is slow itself` : `${waits}, which is slowed by ${cause.join(": ")}`;
  },
  GuestLoad: (subject) => `waits behind ${subject}, which keeps its vCPUs busy`,
  GuestMemory: (subject) => `the cost of ${subject}, which checkpoints have to copy`,
  ProcessorLimit: (subject) => `waits because ${subject} is used up`,
  NodeProcessor: (subject) => `waits for ${subject}, which other workloads are using`,
  Engine: (subject) => `checkpoints that are late because ${subject} waits for a CPU`,
  Disk: (subject) => `disk requests of ${subject}`,
  StandbyDisk: (subject) => `waits for the standby's ${subject}`,
  ReplicationLink: (subject) => `waits for ${subject}`,
  Resync: (subject) => `waits behind ${subject}`,
};

type Finding = Omit<Slowdown, "says">;

function formatCauses(finding: Finding): string {
  const { causes, shares, healthyMs, unexplainedMs, unmeasured = [] } = finding;
  const total = `the ${healthyMs === undefined ? "" : "extra "}${formatLatencyMs(attributableMsOf(finding))} ms`;
  const named = shares
    .slice(0, Math.max(1, causes.length))
    .map(
      ({ layer, ms, subject = layer }, index) =>
        `${formatLatencyMs(ms)}${index === 0 ? ` of ${total}` : " ms"} are ${PREDICATES[layer](subject)}`,
    );
  const missing = unmeasured.length === 0 ? "" : ` Not measured: ${unmeasured.join(", ")}.`;
  if (causes.length > 0) {
    return `${named.join(", and ")}.${missing}`;
  }
  if (2 * unexplainedMs < attributableMsOf(finding)) {
    return `Cause unknown: the metrics are inconclusive. At most ${named.join("")}.${missing}`;
  }
  const rest = `Cause unknown: ${formatLatencyMs(unexplainedMs)} of ${total} are not explained by anything`;
  return missing === "" ? `${rest} outside the VM; check the application.` : `${rest} that is measured.${missing}`;
}

/** `objective` is the probe's. `isOccasional`: the mean is fine, and only some requests are late. */
export function formatSlowdownMessage(
  name: string,
  finding: Finding,
  objective: { readonly latencyMs: number; readonly isOccasional: boolean } | undefined,
): string {
  const { since, latencyMs, healthyMs, changes = [] } = finding;
  const opening = `${name} is slow since ${formatUtcMinute(Date.parse(since))}:`;
  const baseline =
    healthyMs === undefined
      ? objective === undefined
        ? ""
        : `, and its SLO is ${objective.latencyMs}`
      : ` instead of ${formatLatencyMs(healthyMs)}`;
  const summary =
    objective?.isOccasional === true
      ? `${opening} too many requests take over ${objective.latencyMs} ms, though the mean is ${formatLatencyMs(latencyMs)}. ` +
        "Cause unknown: averages do not show what delays single requests."
      : `${opening} ${formatLatencyMs(latencyMs)} ms${baseline}. ${formatCauses(finding)}`;
  return [summary, ...changes.map((change) => `${change}.`)].join(" ").slice(0, 1_024);
}
