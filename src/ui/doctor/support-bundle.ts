/** Collects a support bundle with the caller's permissions. Unreadable items are omitted and listed. */
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import type { SupportBundle } from "../api/support-bundle.ts";
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { encodeReport, formatFindings } from "./core/findings.ts";
import { listFaultColumns, listFaultViews } from "../core/fault-table.ts";
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { isProbed } from "../core/service-summary.ts";
import { tryLookup, isTolerableKubeError, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { KubeObject, ResourceKind } from "../../platform/kube/kube-object.ts";
import { valueOr } from "../../lib/known.ts";
import { plainPalette } from "../../lib/colors.ts";
import { formatTable } from "../../lib/table.ts";
import { type Collected, type CollectedLog, listBundleFiles } from "./bundle-files.ts";
import { runDoctorChecks } from "./run-checks.ts";
import { isForGuest, listEvents } from "./guest-events.ts";
import type { DoctorContext } from "./doctor-context.ts";
import { PROBER_POD_SELECTOR } from "./monitoring-facts.ts";
import { TWINRUN_SELECTOR, readClusterFacts } from "./read-facts.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

export type BundleOptions = {
  readonly vms: readonly ProtectedVmView[];
  /** Maximum age of log lines. Default: unlimited. */
  readonly sinceMs?: number | undefined;
  /** Maximum number of lines per container. */
  readonly tailLines: number;
  /** Total size limit of the logs. Logs beyond it are omitted and listed. */
  readonly logsBytesMax?: number;
  readonly onProgress?: (line: string) => void;
};

type ListQuery = {
  readonly kind: ResourceKind;
  readonly scope?: { readonly namespace?: string; readonly labelSelector?: string };
  readonly filter?: (object: KubeObject) => boolean;
};

/** Reads no Secret, and redacts the rest. Throws a KubeFailure when it is aborted. */
export async function collectBundle(context: DoctorContext, options: BundleOptions): Promise<SupportBundle> {
  const { vms, onProgress } = options;
  const now = new Date();
  onProgress?.("reading objects");
  const collected = await Promise.all(listQueries(context, vms).map((query) => collect(context, query)));
  const probers = await collectProbers(context, vms);
  const kindsCollected = mergeKinds([...collected, ...probers, await collectEvents(context, vms)]);
  // The first list of pods is Twinrun's own. Those of guests are left out, because their logs have the serial console.
  const pods = collected.find(({ plural }) => plural === kinds.pod.plural)?.objects ?? [];
  const { logs, errors } = await readLogs(context, [...pods, ...probers.flatMap(({ objects }) => objects)], options);
  onProgress?.("running doctor");
  const facts = await readClusterFacts(context, { readsSecrets: false });
  const groups = await runDoctorChecks(context, facts, { tag: "known", value: vms });
  const name = `twinrun-support-${now.toISOString().replaceAll(/[-:]|\..*/g, "")}`;
  const columns = listFaultColumns({ withNamespace: true, withName: true, isWide: true, nowMs: now.getTime() });
  const files = listBundleFiles({
    root: name,
    faults: `${formatTable(columns, listFaultViews(vms)).join("\n")}\n`,
    createdAt: now.toISOString(),
    ownVersion: context.ownVersion,
    logs,
    doctor: { text: `${formatFindings(groups, plainPalette, true).join("\n")}\n`, report: encodeReport(groups) },
    errors,
    collected: kindsCollected,
  });
  return { name, madeAtMs: now.getTime(), files };
}

/** Secret is not among the kinds, and never will be. */
function listQueries(
  { systemNamespace: namespace }: DoctorContext,
  vms: readonly ProtectedVmView[],
): readonly ListQuery[] {
  const ours = { namespace, labelSelector: TWINRUN_SELECTOR };
  const guests = new Set(vms.flatMap(({ status }) => status?.guest ?? []));
  const keys = new Set(vms.map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`));
  const machines = new Set(vms.map((vm) => `${vm.metadata.namespace ?? ""}/${virtualMachineNameOf(vm) ?? ""}`));
  const isOfGuest = (object: KubeObject): boolean =>
    isForGuest(object) &&
    guests.has(object.metadata.labels?.[GUEST_LABEL] ?? object.metadata.annotations?.[GUEST_LABEL] ?? "");
  const ofGuests = { labelSelector: GUEST_LABEL };
  return [
    { kind: kinds.node },
    { kind: kinds.kubevirt },
    { kind: kinds.storageClass },
    { kind: kinds.drPolicy },
    { kind: kinds.protectedVm, filter: ({ metadata }) => keys.has(`${metadata.namespace ?? ""}/${metadata.name}`) },
    { kind: kinds.guestPair, scope: { namespace }, filter: ({ metadata }) => guests.has(metadata.name) },
    {
      kind: kinds.virtualMachine,
      filter: ({ metadata }) => machines.has(`${metadata.namespace ?? ""}/${metadata.name}`),
    },
    { kind: kinds.vmi, scope: ofGuests, filter: isOfGuest },
    { kind: kinds.claim, scope: ofGuests, filter: isOfGuest },
    { kind: kinds.dataVolume, scope: ofGuests, filter: isOfGuest },
    { kind: kinds.deployment, scope: ours },
    { kind: kinds.daemonSet, scope: ours },
    { kind: kinds.statefulSet, scope: ours },
    { kind: kinds.pod, scope: ours },
    { kind: kinds.service, scope: ours },
    { kind: kinds.endpointSlice, scope: { namespace } },
    { kind: kinds.lease, scope: { namespace } },
    { kind: kinds.pod, scope: ofGuests, filter: isOfGuest },
  ];
}

async function collect(context: DoctorContext, { kind, scope, filter = () => true }: ListQuery): Promise<Collected> {
  const found = await tryLookup(listObjects(context, kind, scope));
  if (found.tag === "known") {
    return { plural: kind.plural, objects: found.value.filter(filter) };
  }
  return {
    plural: kind.plural,
    objects: [],
    missing: found.tag === "absent" ? "the cluster does not have this resource type" : found.why,
  };
}

/** The probers of the system namespace are among Twinrun's own pods already. */
async function collectProbers(context: DoctorContext, vms: readonly ProtectedVmView[]): Promise<readonly Collected[]> {
  const namespaces = new Set(vms.filter(isProbed).map(({ metadata }) => metadata.namespace ?? "default"));
  namespaces.delete(context.systemNamespace);
  const collected: Collected[] = [];
  for (const namespace of namespaces) {
    collected.push(
      await collect(context, { kind: kinds.pod, scope: { namespace, labelSelector: PROBER_POD_SELECTOR } }),
    );
  }
  return collected;
}

/** Events of the guests, and all events of the system namespace. */
async function collectEvents(context: DoctorContext, vms: readonly ProtectedVmView[]): Promise<Collected> {
  const [ofGuests, ofSystem] = await Promise.all([
    tryLookup(listEvents(context, vms)),
    tryLookup(listObjects<KubeEvent>(context, kinds.event, { namespace: context.systemNamespace })),
  ]);
  const all = [...valueOr(ofGuests, []), ...valueOr(ofSystem, [])];
  const objects = [...new Map(all.map((event) => [event.metadata.uid, event])).values()];
  const missing = [ofGuests, ofSystem].flatMap((fact) => (fact.tag === "unknown" ? [fact.why] : []));
  return {
    plural: kinds.event.plural,
    objects,
    ...(missing.length > 0 && objects.length === 0 ? { missing: missing.join("; ") } : {}),
  };
}

/** Joins collections of the same kind, such as two lists of pods. */
function mergeKinds(collected: readonly Collected[]): readonly Collected[] {
  const plurals = [...new Set(collected.map(({ plural }) => plural))];
  return plurals.map((plural) => {
    const same = collected.filter((each) => each.plural === plural);
    const missing = same.find((each) => each.missing !== undefined)?.missing;
    const objects = same.flatMap((each) => each.objects);
    return { plural, objects, ...omitUndefined({ missing }) };
  });
}

/** Reads the logs sequentially, to limit the load on the kubelets. */
async function readLogs(
  { cluster, call }: DoctorContext,
  pods: readonly PodView[],
  { sinceMs, tailLines, logsBytesMax = Infinity, onProgress }: BundleOptions,
): Promise<{ readonly logs: readonly CollectedLog[]; readonly errors: readonly string[] }> {
  const sinceSeconds = sinceMs === undefined ? undefined : Math.max(1, Math.ceil(sinceMs / 1_000));
  const logs: CollectedLog[] = [];
  const errors: string[] = [];
  let bytes = 0;
  for (const { namespace, pod, container, previous } of pods.flatMap(listLogs)) {
    if (bytes >= logsBytesMax) {
      errors.push(`log of ${pod}/${container}: the bundle is full; kubectl twinrun support-bundle has no limit`);
      continue;
    }
    onProgress?.(`reading the log of ${pod}/${container}`);
    const limitBytes = logsBytesMax === Infinity ? undefined : logsBytesMax - bytes;
    const query = { container, previous, timestamps: true, tailLines, sinceSeconds, limitBytes };
    try {
      const text = await cluster.readText({ kind: kinds.pod, namespace, name: pod }, "log", query, call);
      bytes += Buffer.byteLength(text);
      logs.push({ namespace, pod, container, previous, text });
      if (bytes >= logsBytesMax) {
        errors.push(`log of ${pod}/${container}: its newest lines are cut off, because the bundle is full`);
      }
    } catch (error) {
      if (!isTolerableKubeError(error)) {
        throw error;
      }
      errors.push(`log of ${pod}/${container}: ${error.message}`);
    }
  }
  return { logs, errors };
}

/** The log of a container's previous run is asked for only if it was restarted. */
function listLogs({ metadata, spec, status }: PodView): readonly Omit<CollectedLog, "text">[] {
  const names = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].map(({ name }) => name);
  return names.flatMap((container) => {
    const restarts = status?.containerStatuses?.find(({ name }) => name === container)?.restartCount ?? 0;
    const log = { namespace: metadata.namespace ?? "", pod: metadata.name, container };
    return [{ ...log, previous: false }, ...(restarts > 0 ? [{ ...log, previous: true }] : [])];
  });
}
