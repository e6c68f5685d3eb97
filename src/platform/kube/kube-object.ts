/**
 * Kubernetes object types (JSON, so times are strings), the known kinds, and their API paths.
 *
 * An {@link ObjectRef} identifies an object. Caches use its key: `namespace/name`, or `name` if it is cluster-scoped.
 */
import type { ObjectMeta } from "../../api/object-meta.ts";
import { assert } from "../../lib/assert.ts";

/** The fields that every object has. Readers of a kind add the fields that they need. */
export type KubeObject = { readonly apiVersion: string; readonly kind: string; readonly metadata: ObjectMeta };

export type ResourceKind = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly plural: string;
  readonly namespaced: boolean;
};

export type ObjectRef = {
  readonly kind: ResourceKind;
  /** Required for namespaced kinds, and forbidden for others. */
  readonly namespace?: string | undefined;
  readonly name: string;
};

const define = (apiVersion: string, namespaced: boolean, pluralByKind: Readonly<Record<string, string>>) =>
  Object.entries(pluralByKind).map(([kind, plural]): ResourceKind => ({ apiVersion, kind, plural, namespaced }));

const namespaced = true;
const clusterWide = false;

/** Kinds that need no API discovery. Others are discovered once. */
const knownKinds: readonly ResourceKind[] = [
  ...define("v1", clusterWide, { Namespace: "namespaces", Node: "nodes", PersistentVolume: "persistentvolumes" }),
  ...define("v1", namespaced, {
    ConfigMap: "configmaps",
    Event: "events",
    LimitRange: "limitranges",
    PersistentVolumeClaim: "persistentvolumeclaims",
    Pod: "pods",
    PodTemplate: "podtemplates",
    ResourceQuota: "resourcequotas",
    Secret: "secrets",
    Service: "services",
    ServiceAccount: "serviceaccounts",
  }),
  ...define("apps/v1", namespaced, {
    ControllerRevision: "controllerrevisions",
    DaemonSet: "daemonsets",
    Deployment: "deployments",
    StatefulSet: "statefulsets",
  }),
  ...define("batch/v1", namespaced, { Job: "jobs" }),
  ...define("coordination.k8s.io/v1", namespaced, { Lease: "leases" }),
  ...define("discovery.k8s.io/v1", namespaced, { EndpointSlice: "endpointslices" }),
  ...define("events.k8s.io/v1", namespaced, { Event: "events" }),
  ...define("certificates.k8s.io/v1", clusterWide, { CertificateSigningRequest: "certificatesigningrequests" }),
  ...define("authorization.k8s.io/v1", clusterWide, {
    SelfSubjectAccessReview: "selfsubjectaccessreviews",
    SubjectAccessReview: "subjectaccessreviews",
  }),
  ...define("authentication.k8s.io/v1", clusterWide, { SelfSubjectReview: "selfsubjectreviews" }),
  ...define("apiextensions.k8s.io/v1", clusterWide, { CustomResourceDefinition: "customresourcedefinitions" }),
  ...define("apiregistration.k8s.io/v1", clusterWide, { APIService: "apiservices" }),
  ...define("networking.k8s.io/v1", namespaced, { NetworkPolicy: "networkpolicies" }),
  ...define("storage.k8s.io/v1", clusterWide, { StorageClass: "storageclasses" }),
  ...define("snapshot.storage.k8s.io/v1", clusterWide, { VolumeSnapshotClass: "volumesnapshotclasses" }),
  ...define("k8s.cni.cncf.io/v1", namespaced, { NetworkAttachmentDefinition: "network-attachment-definitions" }),
  ...define("kubeovn.io/v1", clusterWide, { Subnet: "subnets" }),
  ...define("loadbalancer.harvesterhci.io/v1beta1", namespaced, { LoadBalancer: "loadbalancers" }),
  ...define("kubevirt.io/v1", namespaced, {
    KubeVirt: "kubevirts",
    VirtualMachine: "virtualmachines",
    VirtualMachineInstance: "virtualmachineinstances",
    VirtualMachineInstanceMigration: "virtualmachineinstancemigrations",
  }),
  ...define("cdi.kubevirt.io/v1beta1", namespaced, { DataSource: "datasources", DataVolume: "datavolumes" }),
  ...define("cdi.kubevirt.io/v1beta1", clusterWide, { CDI: "cdis", StorageProfile: "storageprofiles" }),
  ...define("twinrun.dev/v1alpha1", namespaced, {
    GuestPair: "guestpairs",
    ProtectedVM: "protectedvms",
    UsageHistory: "usagehistories",
  }),
  ...define("twinrun.dev/v1alpha1", clusterWide, { DRPolicy: "drpolicies", SplitSitePair: "splitsitepairs" }),
];

const keyOfKind = (apiVersion: string, kind: string): string => `${apiVersion} ${kind}`;
const kindByName = new Map(knownKinds.map((known) => [keyOfKind(known.apiVersion, known.kind), known]));

export function findKnownKind(apiVersion: string, kind: string): ResourceKind | undefined {
  return kindByName.get(keyOfKind(apiVersion, kind));
}

/** Looks up a known kind. Any other kind is a bug. */
export function kindOf(apiVersion: string, kind: string): ResourceKind {
  const known = findKnownKind(apiVersion, kind);
  assert(known !== undefined, `${apiVersion} ${kind} is not among the known kinds of src/platform/kube/kube-object.ts`);
  return known;
}

/** `namespace/name`, or `name`. */
export function keyOf({ namespace, name }: { readonly namespace?: string | undefined; readonly name: string }): string {
  return namespace === undefined ? name : `${namespace}/${name}`;
}

/** `/api/v1/namespaces/a/pods`; without a namespace those of all namespaces. */
export function pathOfKind({ apiVersion, plural }: ResourceKind, namespace?: string): string {
  const base = apiVersion.includes("/") ? `/apis/${apiVersion}` : `/api/${apiVersion}`;
  return namespace === undefined
    ? `${base}/${plural}`
    : `${base}/namespaces/${encodeURIComponent(namespace)}/${plural}`;
}

export function pathOfObject({ kind, namespace, name }: ObjectRef, subresource?: string): string {
  assert(name !== "", `a ${kind.kind} without a name is a list`);
  assert(kind.namespaced === (namespace !== undefined), `${kind.kind} ${name}: namespace ${namespace ?? "missing"}`);
  const path = `${pathOfKind(kind, namespace)}/${encodeURIComponent(name)}`;
  return subresource === undefined ? path : `${path}/${subresource}`;
}
