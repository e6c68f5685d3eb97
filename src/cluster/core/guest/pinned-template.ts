/**
 * The part of a VMI template that stays fixed while the VM runs. That is its whole spec, including fields of later KubeVirt
 * versions, except for those that concern only the pod.
 */
import { type EditFallback, parsePin, type PinnedTemplate } from "../../../api/pinned-machine.ts";
import { isJson, isSameJson, type Json, mergeJson, asObjects, asObject, asText } from "../../../lib/json-merge.ts";
import type { Vmi } from "../objects/cluster-objects.ts";
import { findAnySource, type GuestSource } from "./guest-source.ts";
import type { Observed } from "./plan-types.ts";
import type { InstanceSpec, InstanceNetwork, InstanceTemplate } from "../../../api/kube-types.ts";

/** An edit of these applies to the next replica. The chart's policy guest-devices has the same list. */
const POD_FIELDS = [
  ...["affinity", "nodeSelector", "tolerations", "topologySpreadConstraints", "priorityClassName", "schedulerName"],
  ...["evictionStrategy", "startStrategy", "terminationGracePeriodSeconds", "readinessProbe", "livenessProbe"],
];
/** The annotations by which Multus and Kube-OVN choose a pod's networks. */
const NETWORK_ANNOTATION = /^k8s\.v1\.cni\.cncf\.io\/networks$|^v1\.multus-cni\.io\/default-network$|\/logical_switch$/;
/** Those that decide whether a port on a Kube-OVN attachment gets the VM's frames. */
const FLOODING_ANNOTATION = /\.ovn(\.\w+)?\.kubernetes\.io\/(layer2_forward|port_security)$/;
/** Inline cloud-init data may hold passwords, and every agent can read a GuestPair. The standby gets a copy of the image. */
export const CLOUD_INIT_KINDS = ["cloudInitNoCloud", "cloudInitConfigDrive"] as const;
export const CLOUD_INIT_FIELDS = ["userData", "userDataBase64", "networkData", "networkDataBase64"];
/** All annotations of a GuestPair together may have 256 KiB. */
const TEMPLATE_LENGTH_MAX = 65_536;
const POD_LENGTH_MAX = 16_384;

type Template = Pick<GuestSource, "labels" | "annotations" | "spec">;

const filterKeys = <T>(object: Readonly<Record<string, T>>, isIncluded: (key: string) => boolean): Record<string, T> =>
  Object.fromEntries(Object.entries(object).filter(([key]) => isIncluded(key)));

const isPodField = (field: string): boolean => POD_FIELDS.includes(field);
const isNetworkAnnotation = (name: string): boolean => NETWORK_ANNOTATION.test(name) || FLOODING_ANNOTATION.test(name);

function mapCloudInit(
  spec: InstanceSpec,
  convert: (data: Json, kind: (typeof CLOUD_INIT_KINDS)[number], name: unknown) => Json,
): Json {
  const volumes = asObjects(spec.volumes).map((volume) => {
    const kind = CLOUD_INIT_KINDS.find((each) => isJson(volume[each]));
    return kind === undefined ? volume : { ...volume, [kind]: convert(asObject(volume[kind]), kind, volume.name) };
  });
  return volumes.length === 0 ? spec : { ...spec, volumes };
}

/** Undefined for a template that is too large to store. */
export function extractPinnedTemplate({ annotations, spec }: Template): Json | undefined {
  const template = {
    annotations: filterKeys(annotations, isNetworkAnnotation),
    spec: mapCloudInit(
      filterKeys(spec, (field) => !isPodField(field)),
      (data) => filterKeys(data, (field) => !CLOUD_INIT_FIELDS.includes(field)),
    ),
  };
  return JSON.stringify(template).length > TEMPLATE_LENGTH_MAX ? undefined : template;
}

/** Replaces the fixed part of `source`. */
export function applyPinnedTemplate(source: GuestSource, template: PinnedTemplate): GuestSource {
  const pinned = mapCloudInit(asObject(template.spec), (data, kind, name) => {
    const current = asObjects(source.spec.volumes).find((volume) => volume.name === name);
    const all = { ...data, ...filterKeys(asObject(current?.[kind]), (field) => CLOUD_INIT_FIELDS.includes(field)) };
    // KubeVirt rejects a volume without data, which results if the edit has removed it.
    return Object.keys(all).length === 0 ? { userData: "#cloud-config\n" } : all;
  });
  return {
    ...source,
    annotations: {
      ...filterKeys(source.annotations, (name) => !isNetworkAnnotation(name)),
      ...(asObject(template.annotations) as GuestSource["annotations"]),
    },
    spec: { ...pinned, ...filterKeys(source.spec, isPodField) },
  };
}

/** KubeVirt's annotations may hold Ignition data, which is as secret as that of cloud-init. */
const isPodAnnotation = (name: string): boolean =>
  !isNetworkAnnotation(name) && !/(kubevirt\.io|twinrun\.dev)\//.test(name);

/** The part whose edits apply to the next replica. Undefined if it is too large to store. */
export function extractPodSettings({ labels, annotations, spec }: Template): Json | undefined {
  const pod = { labels, annotations: filterKeys(annotations, isPodAnnotation), spec: filterKeys(spec, isPodField) };
  return JSON.stringify(pod).length > POD_LENGTH_MAX ? undefined : pod;
}

/** Replaces the pod settings of `source`, and before a boot also its fixed part, with those that have last worked. */
export function applyFallback(source: GuestSource, { pod, template, restoresLabels }: EditFallback): GuestSource {
  const { annotations, spec } = template === undefined ? source : applyPinnedTemplate(source, template);
  return {
    ...source,
    labels: restoresLabels === true ? (asObject(pod.labels) as GuestSource["labels"]) : source.labels,
    annotations: {
      ...filterKeys(annotations, (name) => !isPodAnnotation(name)),
      ...(asObject(pod.annotations) as GuestSource["annotations"]),
    },
    spec: { ...filterKeys(spec, (field) => !isPodField(field)), ...asObject(pod.spec) },
  };
}

export const omitFailedEdit = (source: GuestSource, fallback: EditFallback | undefined): GuestSource =>
  fallback?.failure === undefined ? source : applyFallback(source, fallback);

/** Finds the source without the edits that wait for a restart, or are rolled back. */
export function findSourceInUse(observed: Observed): GuestSource | undefined {
  const choice = findAnySource(observed);
  if (choice.tag !== "found") {
    return undefined;
  }
  const { template, hasRun, fallback } = parsePin(observed.pair?.metadata.annotations);
  const source = omitFailedEdit(choice.source, fallback);
  return template !== undefined && hasRun === true ? applyPinnedTemplate(source, template) : source;
}

/** Names the fields that differ, such as `spec.domain.devices.disks`. */
export const listTemplateEdits = (before: Template, after: Template): readonly string[] => [
  ...listDifferences(before.spec, after.spec, "spec"),
  ...listDifferences(before.labels, after.labels, "metadata.labels"),
  ...listDifferences(before.annotations, after.annotations, "metadata.annotations"),
];

function listDifferences(before: unknown, after: unknown, path: string): readonly string[] {
  if (isJson(before) && isJson(after)) {
    const names = [...new Set([...Object.keys(before), ...Object.keys(after)])].toSorted();
    return names.flatMap((name) => listDifferences(before[name], after[name], `${path}.${name}`));
  }
  // KubeVirt adds the empty map to every template that it reads.
  const isDefault = path === "spec.domain.resources" && isSameJson(before ?? after, {});
  return isDefault || isSameJson(before, after) ? [] : [path];
}

/** Lists the networks of `vmi` that `spec` has under the same name, but with another attachment. */
export function listOtherNetworks(
  spec: InstanceSpec,
  vmi: Vmi | undefined,
  namespace: string,
): readonly InstanceNetwork[] {
  const attachmentOf = (network: InstanceNetwork): string | undefined =>
    asText(network.multus?.networkName)?.replace(/^[^/]+$/, `${namespace}/$&`);
  return asObjects(vmi?.spec?.networks).filter((network) =>
    asObjects(spec.networks).some((each) => each.name === network.name && attachmentOf(each) !== attachmentOf(network)),
  );
}

/** Corrects a template that was edited between the creation of the primary's VMI and the moment in which it was stored. */
export function adoptRunningNetworks(template: InstanceTemplate, vmi: Vmi | undefined, namespace: string): Json {
  const others = listOtherNetworks(asObject(template.spec), vmi, namespace);
  const networks = asObjects(template.spec?.networks).map(
    (network) => others.find(({ name }) => name === network.name) ?? network,
  );
  return others.length === 0 ? template : mergeJson(template, { spec: { networks } });
}
