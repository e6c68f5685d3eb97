/** Reads the facts for doctor's checks. A denied read becomes an unknown fact; only an abort throws. */
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { type Json, readObjects, readText } from "../../lib/json-merge.ts";
import { X509Certificate } from "node:crypto";
import type { IncidentReport } from "../../monitoring/watchdog/core/incident-report.ts";
import {
  type CertificateFact,
  type ClusterFacts,
  findGuestSpec,
  type GuestFacts,
  type VmNamespaceFacts,
} from "./core/facts.ts";
import { readPairStoreState } from "./quorum-facts.ts";
import { componentOf, listFlagValues } from "../../cluster/core/objects/workloads.ts";
import { listClaims, listNetworkNames } from "./core/guest-checks.ts";
import { listKubeOvnInterfaces } from "./core/kube-ovn-checks.ts";
import { hasAddressPerReplica } from "./core/load-balancer-checks.ts";
import { known, type Known, valueOr } from "../../lib/known.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type {
  KubeVirt,
  Node,
  ServiceAccount,
  DrPolicyView,
  VirtualMachineView,
  VmiView,
} from "../../cluster/core/objects/object-views.ts";
import type { Claim, Volume } from "../../cluster/core/objects/cluster-objects.ts";
import type { PodView, Workload } from "../../cluster/core/objects/pod-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { tryLookup, findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import { tryReadPair } from "../../cluster/informers/guest-reading.ts";
import type { DoctorContext } from "./doctor-context.ts";
import { readMonitoringFacts } from "./monitoring-facts.ts";
import { readPlacementFacts } from "./placement-facts.ts";
import { isUnplaced } from "./core/placement-checks.ts";
import { readIncidents } from "./watchdog-pod.ts";
import { expandGuestFacts } from "./expanded-facts.ts";

/** The label of everything that belongs to the chart. */
export const TWINRUN_SELECTOR = "app.kubernetes.io/name=twinrun";

/** Without `readsSecrets` the facts say nothing about certificates. */
export async function readClusterFacts(
  context: DoctorContext,
  { readsSecrets }: { readonly readsSecrets: boolean },
): Promise<ClusterFacts> {
  const { cluster, call, systemNamespace: namespace, ownVersion } = context;
  const scope = { namespace, labelSelector: TWINRUN_SELECTOR };
  const list = <T extends KubeObject>(
    kind: (typeof kinds)[keyof typeof kinds],
    where = {},
  ): Promise<Known<readonly T[]>> => tryLookup(listObjects<T>(context, kind, where));
  const [
    version,
    resources,
    kubevirts,
    deployments,
    daemonSets,
    statefulSets,
    pods,
    nodes,
    pairs,
    storageClasses,
    snapshotClasses,
    drPolicies,
    certificates,
    hasMacPool,
  ] = await Promise.all([
    tryLookup(cluster.readServerVersion(call)),
    list(kinds.resource),
    list<KubeVirt>(kinds.kubevirt),
    list<Workload>(kinds.deployment, scope),
    list<Workload>(kinds.daemonSet, scope),
    list<Workload>(kinds.statefulSet, scope),
    list<PodView>(kinds.pod, scope),
    list<Node>(kinds.node),
    list<GuestPairView>(kinds.guestPair, { namespace }),
    list(kinds.storageClass),
    list(kindOf("snapshot.storage.k8s.io/v1", "VolumeSnapshotClass")),
    list<DrPolicyView>(kinds.drPolicy),
    readsSecrets ? readCertificates(context) : ({ tag: "unknown", why: "not checked" } as const),
    tryLookup(readHasMacPool(context)),
  ]);
  const workloads = joinKnown([deployments, daemonSets, statefulSets]);
  const watchdog = readsSecrets ? await readWatchdog(context, valueOr(workloads, [])) : undefined;
  return {
    nowMs: Date.now(),
    ownVersion,
    systemNamespace: namespace,
    kubernetesVersion: mapKnown(version, ({ gitVersion }) => gitVersion),
    resources: mapKnown(resources, (items) => new Set(items.map(({ metadata }) => metadata.name))),
    kubevirts,
    workloads,
    pods,
    nodes,
    pairs,
    storageClasses,
    snapshotClasses,
    vaultHosts: await readVaultHosts(context, valueOr(workloads, [])),
    drPolicies,
    certificates,
    hasMacPool,
    watchdog,
    pairStore: await readPairStore(context, valueOr(workloads, [])),
    readsSecrets,
  };
}

async function readWatchdog(
  context: DoctorContext,
  workloads: readonly Workload[],
): Promise<Known<IncidentReport> | undefined> {
  const isInstalled = workloads.some((workload) => componentOf(workload) === "watchdog");
  return isInstalled ? tryLookup(readIncidents(context)) : undefined;
}

async function readVaultHosts(context: DoctorContext, workloads: readonly Workload[]): Promise<readonly string[]> {
  if (!workloads.some((workload) => componentOf(workload) === "vault")) {
    return [];
  }
  const [name, namespace] = ["twinrun-vault", context.systemNamespace];
  const service = valueOr(await tryLookup(findObject(context, { kind: kinds.service, namespace, name })), undefined);
  const external = readObjects(service, "status", "loadBalancer", "ingress").flatMap(({ ip, hostname }) => [
    ip,
    hostname,
  ]);
  const names = ["", ".svc", ".svc.cluster.local"].map((suffix) => `${name}.${namespace}${suffix}`);
  return [name, ...names, readText(service, "spec", "clusterIP"), ...external].filter(
    (host) => typeof host === "string",
  );
}

async function readPairStore(
  context: DoctorContext,
  workloads: readonly Workload[],
): Promise<ClusterFacts["pairStore"]> {
  const hasPairStore = listFlagValues(workloads, "quorum", "store").some((store) => store.startsWith("pair:"));
  return hasPairStore ? readPairStoreState(context) : undefined;
}

function mapKnown<From, To>(fact: Known<From>, map: (value: From) => To): Known<To> {
  return fact.tag === "known" ? known(map(fact.value)) : fact;
}

/** All lists together, or the reason why one of them is unknown. */
function joinKnown<T>(facts: readonly Known<readonly T[]>[]): Known<readonly T[]> {
  return facts.find(({ tag }) => tag === "unknown") === undefined
    ? known(facts.flatMap((fact) => valueOr(fact, [])))
    : (facts.find(({ tag }) => tag === "unknown") as Known<readonly T[]>);
}

/** Reads the service account under which the pods of guests run. */
const readAccount = (context: DoctorContext, namespace: string): Promise<Known<ServiceAccount>> =>
  tryLookup(findObject<ServiceAccount>(context, { kind: kinds.serviceAccount, namespace, name: "default" }));

/** Detects kubemacpool by the name prefix of its webhook. */
async function readHasMacPool({ cluster, call }: DoctorContext): Promise<boolean> {
  const path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
  const { items } = await cluster.readPath<{ readonly items: readonly KubeObject[] }>(path, undefined, call);
  return items.some(({ metadata }) => metadata.name.startsWith("kubemacpool"));
}

const CERTIFICATE_SECRETS = /^twinrun-.*/;

/** Reads the certificates in Secrets; private keys are not looked at. */
async function readCertificates(context: DoctorContext): Promise<Known<readonly CertificateFact[]>> {
  const secrets = await tryLookup(
    listObjects<KubeObject & { readonly data?: Readonly<Record<string, string>> }>(context, kinds.secret, {
      namespace: context.systemNamespace,
    }),
  );
  return mapKnown(secrets, (items) =>
    items
      .filter(({ metadata }) => CERTIFICATE_SECRETS.test(metadata.name))
      .flatMap(({ metadata, data }) =>
        ["ca.crt", "tls.crt"].flatMap((entry) => parseCertificate(`${metadata.name}/${entry}`, data?.[entry])),
      ),
  );
}

function parseCertificate(name: string, base64: string | undefined): readonly CertificateFact[] {
  if (base64 === undefined) {
    return [];
  }
  try {
    const { validFromDate, validToDate } = new X509Certificate(Buffer.from(base64, "base64"));
    return [{ name, validFromMs: validFromDate.getTime(), validUntilMs: validToDate.getTime() }];
  } catch {
    return []; // Not a certificate, despite its name.
  }
}

export async function readGuestFacts(
  context: DoctorContext,
  facts: ClusterFacts,
  vm: ProtectedVmView,
): Promise<GuestFacts> {
  const namespace = vm.metadata.namespace ?? "";
  const vmName = virtualMachineNameOf(vm);
  const [virtualMachine, vmis, account, pair, claims, dataVolumes, monitoring] = await Promise.all([
    vmName === undefined
      ? ({ tag: "absent" } as const)
      : tryLookup(findObject<VirtualMachineView>(context, { kind: kinds.virtualMachine, namespace, name: vmName })),
    readVmis(context, vm),
    readAccount(context, namespace),
    tryReadPair(context, vm),
    tryLookup(listObjects(context, kinds.claim, { namespace })),
    tryLookup(listObjects(context, kinds.dataVolume, { namespace })),
    readMonitoringFacts(context, vm, facts),
  ]);
  const volumes = mapKnown(
    claims,
    (items) => new Set([...items, ...valueOr(dataVolumes, [])].map(({ metadata }) => metadata.name)),
  );
  const networks = known(new Map<string, object>());
  const guest = await expandGuestFacts(context, {
    vm,
    virtualMachine,
    vmis,
    account,
    pair,
    volumes,
    networks,
    monitoring,
  });
  return {
    ...guest,
    namespace: await readNamespace(context, namespace, claims),
    ...(await readNetworkFacts(context, guest)),
    loadBalancers: await readLoadBalancers(context, facts, guest),
    boundVolumes: await readBoundVolumes(context, guest),
    placement: isUnplaced(guest) ? await readPlacementFacts(context, vm) : undefined,
  };
}

async function readNamespace(
  context: DoctorContext,
  namespace: string,
  claims: VmNamespaceFacts["claims"],
): Promise<VmNamespaceFacts> {
  const [object, quotas, limitRanges] = await Promise.all([
    tryLookup(findObject<KubeObject>(context, { kind: kinds.namespace, name: namespace })),
    tryLookup(listObjects(context, kindOf("v1", "ResourceQuota"), { namespace })),
    tryLookup(listObjects(context, kindOf("v1", "LimitRange"), { namespace })),
  ]);
  return { object, quotas, limitRanges, claims };
}

async function readBoundVolumes(
  context: DoctorContext,
  guest: GuestFacts,
): Promise<NonNullable<GuestFacts["boundVolumes"]>> {
  const users = [{ metadata: guest.vm.metadata, spec: findGuestSpec(guest) }, ...valueOr(guest.vmis, [])];
  const claims = new Map(
    users.flatMap(({ metadata: { namespace = "" }, spec = {} }) =>
      listClaims(spec).map((name) => [`${namespace}/${name}`, { kind: kinds.claim, namespace, name }] as const),
    ),
  );
  const volumes = await Promise.all(
    [...claims].map(async ([claim, ref]) => {
      const found = await tryLookup(findObject<Claim>(context, ref));
      if (found.tag === "unknown") {
        return [{ claim, volume: found }];
      }
      const name = valueOr(found, undefined)?.spec?.volumeName ?? "";
      return name === ""
        ? []
        : [{ claim, volume: await tryLookup(findObject<Volume>(context, { kind: kinds.volume, name })) }];
    }),
  );
  return volumes.flat();
}

/** The instances of both sides, or that of the VM that is to be protected. */
async function readVmis(context: DoctorContext, vm: ProtectedVmView): Promise<Known<readonly VmiView[]>> {
  const { metadata, status } = vm;
  const namespace = metadata.namespace ?? "";
  const name = virtualMachineNameOf(vm);
  const adopted = name === undefined ? [] : [{ namespace, name }];
  const sides = [status?.primary?.vmi, status?.standby?.vmi].filter((vmi) => vmi !== undefined);
  const refs = new Map([...adopted, ...sides].map((ref) => [`${ref.namespace}/${ref.name}`, ref]));
  const found = await Promise.all(
    [...refs.values()].map((ref) => tryLookup(findObject<VmiView>(context, { kind: kinds.vmi, ...ref }))),
  );
  return joinKnown(found.map((fact) => mapKnown(fact, (vmi) => [vmi])));
}

/** A user who may not list resource definitions is not bothered with a denial, because most clusters are not Harvester's. */
async function readLoadBalancers(
  context: DoctorContext,
  { resources }: ClusterFacts,
  guest: GuestFacts,
): Promise<GuestFacts["loadBalancers"]> {
  const isInstalled = valueOr(resources, undefined)?.has("loadbalancers.loadbalancer.harvesterhci.io");
  if (isInstalled === false || !hasAddressPerReplica(guest)) {
    return undefined;
  }
  const kind = kindOf("loadbalancer.harvesterhci.io/v1beta1", "LoadBalancer");
  const found = await tryLookup(listObjects(context, kind, { namespace: guest.vm.metadata.namespace ?? "" }));
  return isInstalled === true || found.tag === "known" ? found : undefined;
}

async function readNetworkFacts(
  context: DoctorContext,
  guest: GuestFacts,
): Promise<Pick<GuestFacts, "networks" | "subnets">> {
  const networks = await readNetworks(context, guest);
  return listKubeOvnInterfaces({ ...guest, networks }).length === 0
    ? { networks }
    : { networks, subnets: await tryLookup(listObjects(context, kindOf("kubeovn.io/v1", "Subnet"))) };
}

async function readNetworks(context: DoctorContext, guest: GuestFacts): Promise<GuestFacts["networks"]> {
  const namespaces = new Set(listNetworkNames(guest).map((name) => name.split("/")[0] ?? ""));
  const lists = await Promise.all(
    [...namespaces].map((namespace) =>
      tryLookup(listObjects<KubeObject & { readonly spec?: Json }>(context, kinds.network, { namespace })),
    ),
  );
  return mapKnown(
    joinKnown(lists),
    (items) => new Map(items.map((item) => [`${item.metadata.namespace ?? ""}/${item.metadata.name}`, item])),
  );
}
