/** Reads the facts for doctor's checks. A denied read becomes an unknown fact; only an abort throws. */
import { machineNameOf } from "../../api/recover-from.ts";
import { type Json } from "../../lib/json-merge.ts";
import { X509Certificate } from "node:crypto";
import { type IncidentReport } from "../../monitoring/watchdog/core/incident-report.ts";
import {
  type CertificateFact,
  type ClusterFacts,
  findGuestSpec,
  type GuestFacts,
  type VmNamespaceFacts,
} from "./core/facts.ts";
import { componentOf } from "../../cluster/core/objects/workloads.ts";
import { listClaims, listNetworkNames } from "./core/guest-checks.ts";
import { known, type Known, valueOr } from "../../lib/known.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import {
  type KubeVirt,
  type Node,
  type ServiceAccount,
  type ShownPolicy,
  type ShownVirtualMachine,
  type ShownVmi,
} from "../../cluster/core/objects/object-views.ts";
import { type Claim, type Volume } from "../../cluster/core/objects/cluster-objects.ts";
import { type ShownPod, type Workload } from "../../cluster/core/objects/pod-views.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { ask, findObject, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";
import { askPair } from "../../cluster/informers/guest-reading.ts";
import { type Inquiry } from "./inquiry.ts";
import { readMonitoringFacts } from "./monitoring-facts.ts";
import { readIncidents } from "./watchdog-pod.ts";

/** The label of everything that belongs to the chart. */
export const OURS = "app.kubernetes.io/name=twinrun";

/** Without `readsSecrets` the facts say nothing about certificates. */
export async function readClusterFacts(
  inquiry: Inquiry,
  { readsSecrets }: { readonly readsSecrets: boolean },
): Promise<ClusterFacts> {
  const { cluster, call, systemNamespace: namespace, ownVersion } = inquiry;
  const scope = { namespace, labelSelector: OURS };
  const list = <T extends KubeObject>(
    kind: (typeof kinds)[keyof typeof kinds],
    where = {},
  ): Promise<Known<readonly T[]>> => ask(listObjects<T>(inquiry, kind, where));
  const [
    version,
    resources,
    kubevirts,
    deployments,
    daemonSets,
    statefulSets,
    pods,
    nodes,
    storageClasses,
    drPolicies,
    certificates,
    hasMacPool,
  ] = await Promise.all([
    ask(cluster.readServerVersion(call)),
    list(kinds.resource),
    list<KubeVirt>(kinds.kubevirt),
    list<Workload>(kinds.deployment, scope),
    list<Workload>(kinds.daemonSet, scope),
    list<Workload>(kinds.statefulSet, scope),
    list<ShownPod>(kinds.pod, scope),
    list<Node>(kinds.node),
    list(kinds.storageClass),
    list<ShownPolicy>(kinds.drPolicy),
    readsSecrets ? readCertificates(inquiry) : ({ tag: "unknown", why: "not checked" } as const),
    ask(readHasMacPool(inquiry)),
  ]);
  const workloads = join([deployments, daemonSets, statefulSets]);
  const watchdog = readsSecrets ? await readWatchdog(inquiry, valueOr(workloads, [])) : undefined;
  return {
    nowMs: Date.now(),
    ownVersion,
    systemNamespace: namespace,
    kubernetesVersion: change(version, ({ gitVersion }) => gitVersion),
    resources: change(resources, (items) => new Set(items.map(({ metadata }) => metadata.name))),
    kubevirts,
    workloads,
    pods,
    nodes,
    storageClasses,
    drPolicies,
    certificates,
    hasMacPool,
    watchdog,
    readsSecrets,
  };
}

async function readWatchdog(
  inquiry: Inquiry,
  workloads: readonly Workload[],
): Promise<Known<IncidentReport> | undefined> {
  const isInstalled = workloads.some((workload) => componentOf(workload) === "watchdog");
  return isInstalled ? ask(readIncidents(inquiry)) : undefined;
}

function change<From, To>(fact: Known<From>, make: (value: From) => To): Known<To> {
  return fact.tag === "known" ? known(make(fact.value)) : fact;
}

/** All lists together, or the reason why one of them is unknown. */
function join<T>(facts: readonly Known<readonly T[]>[]): Known<readonly T[]> {
  return facts.find(({ tag }) => tag === "unknown") === undefined
    ? known(facts.flatMap((fact) => valueOr(fact, [])))
    : (facts.find(({ tag }) => tag === "unknown") as Known<readonly T[]>);
}

/** Reads the service account under which the pods of guests run. */
const readAccount = (inquiry: Inquiry, namespace: string): Promise<Known<ServiceAccount>> =>
  ask(findObject<ServiceAccount>(inquiry, { kind: kinds.serviceAccount, namespace, name: "default" }));

/** kubemacpool's own webhook, by the beginning of its name. */
async function readHasMacPool({ cluster, call }: Inquiry): Promise<boolean> {
  const path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
  const { items } = await cluster.readPath<{ readonly items: readonly KubeObject[] }>(path, undefined, call);
  return items.some(({ metadata }) => metadata.name.startsWith("kubemacpool"));
}

const CERTIFICATE_SECRETS = /^twinrun-.*/;

/** Reads the certificates in Secrets; private keys are not looked at. */
async function readCertificates(inquiry: Inquiry): Promise<Known<readonly CertificateFact[]>> {
  const secrets = await ask(
    listObjects<KubeObject & { readonly data?: Readonly<Record<string, string>> }>(inquiry, kinds.secret, {
      namespace: inquiry.systemNamespace,
    }),
  );
  return change(secrets, (items) =>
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

export async function readGuestFacts(inquiry: Inquiry, facts: ClusterFacts, vm: ShownVm): Promise<GuestFacts> {
  const namespace = vm.metadata.namespace ?? "";
  const vmName = machineNameOf(vm);
  const [virtualMachine, vmis, account, pair, claims, dataVolumes, monitoring] = await Promise.all([
    vmName === undefined
      ? ({ tag: "absent" } as const)
      : ask(findObject<ShownVirtualMachine>(inquiry, { kind: kinds.virtualMachine, namespace, name: vmName })),
    readVmis(inquiry, vm),
    readAccount(inquiry, namespace),
    askPair(inquiry, vm),
    ask(listObjects(inquiry, kinds.claim, { namespace })),
    ask(listObjects(inquiry, kinds.dataVolume, { namespace })),
    readMonitoringFacts(inquiry, vm, facts),
  ]);
  const volumes = change(
    claims,
    (items) => new Set([...items, ...valueOr(dataVolumes, [])].map(({ metadata }) => metadata.name)),
  );
  const networks = known(new Map<string, object>());
  const guest: GuestFacts = { vm, virtualMachine, vmis, account, pair, volumes, networks, monitoring };
  return {
    ...guest,
    namespace: await readNamespace(inquiry, namespace, claims),
    networks: await readNetworks(inquiry, guest),
    boundVolumes: await readBoundVolumes(inquiry, guest),
  };
}

async function readNamespace(
  inquiry: Inquiry,
  namespace: string,
  claims: VmNamespaceFacts["claims"],
): Promise<VmNamespaceFacts> {
  const [object, quotas, limitRanges] = await Promise.all([
    ask(findObject<KubeObject>(inquiry, { kind: kinds.namespace, name: namespace })),
    ask(listObjects(inquiry, kindOf("v1", "ResourceQuota"), { namespace })),
    ask(listObjects(inquiry, kindOf("v1", "LimitRange"), { namespace })),
  ]);
  return { object, quotas, limitRanges, claims };
}

async function readBoundVolumes(inquiry: Inquiry, guest: GuestFacts): Promise<NonNullable<GuestFacts["boundVolumes"]>> {
  const users = [{ metadata: guest.vm.metadata, spec: findGuestSpec(guest) }, ...valueOr(guest.vmis, [])];
  const claims = new Map(
    users.flatMap(({ metadata: { namespace = "" }, spec = {} }) =>
      listClaims(spec).map((name) => [`${namespace}/${name}`, { kind: kinds.claim, namespace, name }] as const),
    ),
  );
  const volumes = await Promise.all(
    [...claims].map(async ([claim, ref]) => {
      const found = await ask(findObject<Claim>(inquiry, ref));
      if (found.tag === "unknown") {
        return [{ claim, volume: found }];
      }
      const name = valueOr(found, undefined)?.spec?.volumeName ?? "";
      return name === ""
        ? []
        : [{ claim, volume: await ask(findObject<Volume>(inquiry, { kind: kinds.volume, name })) }];
    }),
  );
  return volumes.flat();
}

/** The instances of both sides, or that of the VM that is to be protected. */
async function readVmis(inquiry: Inquiry, vm: ShownVm): Promise<Known<readonly ShownVmi[]>> {
  const { metadata, status } = vm;
  const namespace = metadata.namespace ?? "";
  const name = machineNameOf(vm);
  const adopted = name === undefined ? [] : [{ namespace, name }];
  const sides = [status?.primary?.vmi, status?.standby?.vmi].filter((vmi) => vmi !== undefined);
  const refs = new Map([...adopted, ...sides].map((ref) => [`${ref.namespace}/${ref.name}`, ref]));
  const found = await Promise.all(
    [...refs.values()].map((ref) => ask(findObject<ShownVmi>(inquiry, { kind: kinds.vmi, ...ref }))),
  );
  return join(found.map((fact) => change(fact, (vmi) => [vmi])));
}

async function readNetworks(inquiry: Inquiry, guest: GuestFacts): Promise<GuestFacts["networks"]> {
  const namespaces = new Set(listNetworkNames(guest).map((name) => name.split("/")[0] ?? ""));
  const lists = await Promise.all(
    [...namespaces].map((namespace) =>
      ask(listObjects<KubeObject & { readonly spec?: Json }>(inquiry, kinds.network, { namespace })),
    ),
  );
  return change(
    join(lists),
    (items) => new Map(items.map((item) => [`${item.metadata.namespace ?? ""}/${item.metadata.name}`, item])),
  );
}
