/**
 * Service part of the operator's report to the watchdog: slow or failing services, and each guest's notification labels.
 */
import type { MonitoringSpec } from "../../../api/monitoring.ts";
import type { ProbeStatus, Slowdown } from "../../../api/monitoring-status.ts";
import { filterNotificationLabels } from "../../../api/notification-labels.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import type {
  ReportedAudience,
  ReportedProbeWarning,
  ReportedService,
  ReportedServices,
} from "../../api/watchdog-report.ts";
import { listLatestReports, type PairLike } from "../../../cluster/core/objects/pair-summary.ts";
import { listProbeWarnings } from "../../core/slowdown/objective.ts";
import { formatNameList } from "./guest-impact.ts";
import { isOffOnPurpose } from "../../../cluster/core/guest/power-view.ts";

export type MonitoredVm = {
  readonly metadata: { readonly namespace?: string | undefined; readonly name: string };
  readonly spec: { readonly monitoring?: MonitoringSpec | undefined };
  readonly status?: ProtectedVmStatus | undefined;
};

/** A guest that is meant to run. `Slowed`: it has a slowdown, and still meets its SLOs. */
type MonitoredGuest = {
  readonly namespace: string;
  readonly name: string;
  readonly guest: string;
  readonly state: ProbeStatus["state"] | "Slowed" | "Down";
  readonly probe: ProbeStatus | undefined;
  /** The ongoing slowdown. */
  readonly slowdown: Slowdown | undefined;
  readonly spec: MonitoringSpec;
};

type Guests = ReadonlyMap<string, MonitoredGuest>;

const keyOf = ({ namespace, name }: Pick<MonitoredGuest, "namespace" | "name">): string => `${namespace}/${name}`;
const isUnhealthy = ({ state }: MonitoredGuest): boolean => state === "Slow" || state === "Failing";

const findShutDownGuests = (pairs: readonly PairLike[]): ReadonlySet<string> =>
  new Set(
    pairs
      .filter((pair) => listLatestReports(pair).some(({ role }) => role === "ended"))
      .map(({ metadata }) => metadata.name),
  );

/** Builds the complete report: the slow or failing services (`troubled`), most urgent first, and those of unknown state. */
export function buildServiceReport(protectedVms: readonly MonitoredVm[], pairs: readonly PairLike[]): ReportedServices {
  const shutDownGuests = findShutDownGuests(pairs);
  const all = protectedVms.flatMap((protectedVm) => toMonitoredGuest(protectedVm, shutDownGuests) ?? []);
  const guests = new Map(all.sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)).map((each) => [keyOf(each), each]));
  const roots = new Map<MonitoredGuest, MonitoredGuest>();
  const byRoot = Map.groupBy(all.filter(isUnhealthy), (guest) => findRoot(guest, guests, roots));
  const unhealthy = [...byRoot].flatMap(([root, members]) =>
    root.state === "Down" ? [] : [reportService(root, members)],
  );
  const reported = new Set(unhealthy.map(keyOf));
  const isUnresolved = (guest: MonitoredGuest): boolean =>
    isUnhealthy(guest) || ["Unknown", "Down"].includes(guest.state);
  const unclear = all
    .filter((guest) => hasProbes(guest) && isUnresolved(guest) && !reported.has(keyOf(guest)))
    .map(keyOf);
  const urgent = unhealthy.toSorted((a, b) => Number(b.isFailing) - Number(a.isFailing));
  return { troubled: interleaveNamespaces(urgent), unclear, leftOutCount: 0 };
}

/** Lists the probe warnings of the guests that are meant to run. */
export function listReportedWarnings(
  protectedVms: readonly MonitoredVm[],
  pairs: readonly PairLike[],
): ReportedProbeWarning[] {
  const shutDownGuests = findShutDownGuests(pairs);
  const warnings = protectedVms.flatMap((vm) => {
    const monitored = toMonitoredGuest(vm, shutDownGuests);
    if (monitored === undefined) {
      return [];
    }
    const { namespace, name, guest, spec } = monitored;
    return listProbeWarnings(spec, vm.status?.monitoring).map((warning) => ({ namespace, name, guest, ...warning }));
  });
  return interleaveNamespaces(warnings);
}

/** Guests with the same labels share an entry, so that hundreds of guests fit into one message. */
export function listAudiences(protectedVms: readonly MonitoredVm[]): ReportedAudience[] {
  const labelled = protectedVms.flatMap(({ spec, status }) => {
    const labels = filterNotificationLabels(spec.monitoring?.notify);
    return status?.guest === undefined || Object.keys(labels).length === 0 ? [] : [{ labels, guest: status.guest }];
  });
  return [...Map.groupBy(labelled, ({ labels }) => JSON.stringify(labels)).values()]
    .map((group) => ({ labels: group[0]?.labels ?? {}, guests: group.map(({ guest }) => guest).sort() }))
    .sort((a, b) => JSON.stringify(a.labels).length - JSON.stringify(b.labels).length);
}

const hasProbes = ({ spec }: MonitoredGuest): boolean => (spec.probes ?? []).length > 0;

function toMonitoredGuest(
  { metadata, spec, status = {} }: MonitoredVm,
  shutDownGuests: ReadonlySet<string>,
): MonitoredGuest | undefined {
  const { guest } = status;
  if (guest === undefined || !shouldBeRunning(status, shutDownGuests.has(guest))) {
    return undefined;
  }
  const { monitoring = {} } = spec;
  const { namespace = "", name } = metadata;
  const probe = findWorstProbe(monitoring, status);
  const slowdown = findOngoingSlowdown(status);
  return {
    namespace,
    name,
    guest,
    spec: monitoring,
    probe,
    slowdown,
    state: evaluateServiceState(status, probe, slowdown),
  };
}

/** False for a guest that was never started, is stopped or paused, or is being deleted. */
const shouldBeRunning = (status: ProtectedVmStatus, hasShutDown: boolean): boolean =>
  status.term !== undefined &&
  findReadyReason(status) !== "Deleting" &&
  status.guestState !== "Paused" &&
  !isOffOnPurpose(status, hasShutDown);

const findReadyReason = ({ conditions }: ProtectedVmStatus): string | undefined =>
  conditions?.find(({ type }) => type === "Ready")?.reason;

const findOngoingSlowdown = ({ monitoring }: ProtectedVmStatus): Slowdown | undefined =>
  monitoring?.slowdown?.until === undefined ? monitoring?.slowdown : undefined;

/** The worst probe decides, as for the condition ObjectiveMet. */
function findWorstProbe(
  { probes: desired = [] }: MonitoringSpec,
  { monitoring }: ProtectedVmStatus,
): ProbeStatus | undefined {
  const probes = monitoring?.probes.filter(({ name }) => desired.some((each) => each.name === name)) ?? [];
  return ["Failing", "Slow", "Unknown", "Met"].flatMap((state) => probes.filter((each) => each.state === state))[0];
}

function evaluateServiceState(
  status: ProtectedVmStatus,
  probe: ProbeStatus | undefined,
  slowdown: Slowdown | undefined,
): MonitoredGuest["state"] {
  if (status.primary === undefined || findReadyReason(status) === "NotRunning") {
    return "Down";
  }
  const state = probe?.state ?? "Unknown";
  return state === "Met" && slowdown !== undefined ? "Slowed" : state;
}

/**
 * Finds the root cause along `dependsOn`. In a cycle it is the first guest by name. `roots` memoizes the results, so
 * that each guest is visited once.
 */
function findRoot(guest: MonitoredGuest, guests: Guests, roots: Map<MonitoredGuest, MonitoredGuest>): MonitoredGuest {
  const visited = new Set<MonitoredGuest>();
  let next: MonitoredGuest | undefined = guest;
  while (next !== undefined && !roots.has(next) && !visited.has(next)) {
    visited.add(next);
    next = findFaultyDependency(next, guests);
  }
  const path = [...visited];
  const root =
    next === undefined
      ? (path.at(-1) ?? guest)
      : (roots.get(next) ??
        path.slice(path.indexOf(next)).reduce((first, each) => (each.name < first.name ? each : first)));
  path.forEach((each) => roots.set(each, root));
  return root;
}

/** A failure is attributed to a dependency that fails or is down, and a slowdown to one only if the diagnosis says so. */
function findFaultyDependency(
  { namespace, spec, state, slowdown }: MonitoredGuest,
  guests: Guests,
): MonitoredGuest | undefined {
  const dependencies = (spec.dependsOn ?? []).flatMap(
    ({ protectedVm: name = "" }) => guests.get(keyOf({ namespace, name })) ?? [],
  );
  if (state === "Failing") {
    return dependencies.find((each) => each.state === "Failing" || each.state === "Down");
  }
  const name = state === "Down" ? undefined : findSlowDependencyName(slowdown);
  return dependencies.find((each) => each.name === name && !["Met", "Unknown"].includes(each.state));
}

/** The subject of the share begins with the dependency, as in `ledger -> db: volume db-data on node-a`. */
function findSlowDependencyName(slowdown: Slowdown | undefined): string | undefined {
  const share = slowdown?.shares.find(({ layer }) => layer === "Dependency");
  return slowdown?.causes[0] === "Dependency" ? share?.subject?.split(/ -> |: /)[0] : undefined;
}

function reportService(root: MonitoredGuest, members: readonly MonitoredGuest[]): ReportedService {
  const { namespace, name, guest, state, spec } = root;
  const dependents = members.filter((each) => each !== root).map((each) => each.name);
  const { probe, says: message, remedy } = state === "Failing" ? reportFailure(root.probe) : reportSlowdown(root);
  return {
    namespace,
    name,
    guest,
    isFailing: state === "Failing",
    probe,
    dependents: formatNameList(dependents).slice(0, 512),
    labels: filterNotificationLabels(spec.notify),
    says: message.slice(0, 1_024),
    remedy: remedy.slice(0, 1_024),
  };
}

type ServiceTexts = Pick<ReportedService, "probe" | "says" | "remedy">;

/** A failing probe's problem is the prober's message, which contains nothing of the guest's response but its code. */
const reportFailure = (probe: ProbeStatus | undefined): ServiceTexts => ({
  probe: probe?.name ?? "",
  says: "",
  remedy: probe?.trouble ?? "",
});

function reportSlowdown({ slowdown, probe }: MonitoredGuest): ServiceTexts {
  if (slowdown === undefined) {
    return { probe: probe?.name ?? "", says: "", remedy: "" };
  }
  const remedy = [slowdown.remedy?.says, slowdown.remedy?.command].filter((part) => part !== undefined).join(" ");
  return { probe: slowdown.probe, says: slowdown.says, remedy };
}

/** Namespaces take turns, so that the many problems of one tenant do not push those of another out of the message. */
function interleaveNamespaces<Entry extends { readonly namespace: string }>(services: readonly Entry[]): Entry[] {
  return [...Map.groupBy(services, ({ namespace }) => namespace).values()]
    .flatMap((members) => members.map((service, turn) => ({ service, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ service }) => service);
}
